package report

import (
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/sdk/once"
)

// shownDueTimes is the number of due times that conch cron --check prints for each job.
const shownDueTimes = 3

// CrontabJob is a job in the file of conch cron.
type CrontabJob struct {
	Name, Command string
	Position      string // the file and the line; empty unless the crontab is named
	Schedule      once.Schedule
}

// Crontab prints the jobs of a file with their next due times, each in the job's own time zone.
func (p *Printer) Crontab(jobs []CrontabJob) error {
	type entry struct {
		Name        string      `json:"name"`
		Cron        string      `json:"cron"`
		Zone        string      `json:"tz"`
		GraceMillis int64       `json:"grace_ms"`
		Command     string      `json:"command"`
		Next        []time.Time `json:"next"`
		Position    string      `json:"position,omitempty"`
	}
	entries, rows, now := []entry{}, [][]string(nil), p.Now()
	for _, job := range jobs {
		s := job.Schedule
		e := entry{Name: job.Name, Cron: s.Cron(), Zone: s.Zone.String(), GraceMillis: s.Grace.Milliseconds(), Command: job.Command}
		var times []string
		for due := now; len(e.Next) < shownDueTimes; {
			due = s.Period(due).End.In(s.Zone)
			e.Next, times = append(e.Next, due), append(times, due.Format("Mon 2006-01-02 15:04"))
		}
		e.Position = job.Position
		entries = append(entries, e)
		row := []string{Escape(e.Name), e.Cron, Escape(e.Zone), ExactDuration(s.Grace), strings.Join(times, ", ")}
		if job.Position != "" {
			row = slices.Insert(row, 1, Escape(job.Position))
		}
		rows = append(rows, row)
	}
	if p.JSON {
		return p.WriteJSON(map[string]any{"jobs": entries})
	}
	if len(rows) == 0 {
		return nil
	}
	header := []string{"JOB", "SCHEDULE", "TIME ZONE", "GRACE", "NEXT DUE TIMES"}
	if jobs[0].Position != "" {
		header = slices.Insert(header, 1, "LINE")
	}
	t := p.newTextReport()
	t.addTable("", header, rows)
	return t.write()
}
