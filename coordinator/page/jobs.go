package page

import (
	"context"
	"strings"
	"time"

	"github.com/conch-lock/conch/coordinator/internal/jobindex"
)

const (
	// jobsView provides the state of all jobs or, if the request has a name, of one job. The browser reads the jobs' records itself.
	jobsView = "jobs"
	// maxJobRows is how many jobs the list shows.
	maxJobRows = 500
)

// jobRow has the facts about a job that follow from its schedule, so that the browser needs no rules for them.
type jobRow struct {
	Problem string `json:"problem,omitempty"`
	NextDue int64  `json:"next,omitempty"` // in Unix milliseconds; 0 during a pause without an end
}

// updateJobs keeps the jobs of a tab that shows them up to date. It must not be called on the event loop.
func (p *Page) updateJobs(ctx context.Context, t *tab) {
	if t.request.View == jobsView && p.cfg.Jobs != nil && time.Since(t.jobsUpdated) >= warningInterval {
		t.jobs, t.jobsUpdated = jobTable(p.cfg.Jobs.Refresh(ctx, warningInterval), &t.request), time.Now()
	}
}

func jobTable(s *jobindex.Snapshot, q *Request) *table {
	result := &table{}
	for _, j := range s.Jobs {
		if (q.Name != "" && j.Name != q.Name) || !q.visiblePart.showsJob(j.Name) {
			continue
		}
		result.total++
		if result.total > maxJobRows {
			continue
		}
		row := jobRow{Problem: j.Problem(s.Now, j.Running)}
		if !j.Paused(s.Now) || !j.Pause.Indefinite() {
			row.NextDue = j.NextPeriod.UnixMilli()
		}
		result.add(strings.ToValidUTF8(j.Name, "\uFFFD"), row)
	}
	return result
}
