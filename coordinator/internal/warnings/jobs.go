package warnings

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/conch-lock/conch/coordinator/internal/jobindex"
	"github.com/conch-lock/conch/internal/bounds"
	"github.com/conch-lock/conch/internal/shellcmd"
)

// ForJobs returns a warning for each job that has a problem; see [jobindex.Job.Problem].
// After MaxPerKind warnings, one more warning counts the remaining jobs. The teams take turns, so that one team's problems do not
// displace another team's.
func ForJobs(s *jobindex.Snapshot) (list []Warning) {
	type candidate struct {
		job  *jobindex.Job
		turn int // how many of the team's jobs come before this job
	}
	var candidates []candidate
	turns := map[string]int{}
	for i := range s.Jobs {
		if j := &s.Jobs[i]; j.Problem(s.Now) != "" {
			team := jobindex.TeamOf(j.Name)
			candidates = append(candidates, candidate{j, turns[team]})
			turns[team]++
		}
	}
	slices.SortStableFunc(candidates, func(a, b candidate) int { return cmp.Compare(a.turn, b.turn) })
	shown := candidates[:min(len(candidates), MaxPerKind)]
	slices.SortFunc(shown, func(a, b candidate) int { return cmp.Compare(a.job.Name, b.job.Name) })
	for _, c := range shown {
		list = append(list, forJob(s.Cell, c.job, s.Now))
	}
	if omitted := len(candidates) - len(shown); omitted > 0 {
		text := fmt.Sprintf("more jobs have a problem (%d): see %s", omitted, shellcmd.InCell(s.Cell, "conch jobs ls --check"))
		list = append(list, Warning{Kind: "job", Text: text})
	}
	return list
}

// forJob returns the warning for a job that has a problem.
func forJob(cell string, j *jobindex.Job, now time.Time) Warning {
	w, problem := Warning{Kind: "job", Name: strings.ToValidUTF8(j.Name, "\uFFFD")}, j.Problem(now)
	switch {
	case j.Invalid != nil:
	case j.Last() == nil:
		w.Since = j.DeclaredSince.UnixMilli()
		problem += " (it has never run)"
	default:
		w.Since, w.Host = j.Last().Started.UnixMilli(), strings.ToValidUTF8(j.Last().Host, "")
	}
	if w.Host != "" {
		problem += " (last run on " + quoteIfNeeded(w.Host) + ")"
	}
	hint := shellcmd.Format("conch jobs status %s", j.Name)
	if bounds.CheckName(j.Name) != nil { // Any key can be written, but conch jobs status accepts only the name of a lock.
		hint = "conch jobs ls --check"
	}
	subject := quoteIfNeeded(j.Name)
	if j.Summary != nil {
		subject = j.Coverage.WithPosition(subject)
	}
	w.Text = fmt.Sprintf("job %s %s: see %s", subject, problem, shellcmd.InCell(cell, hint))
	return w
}

// quoteIfNeeded quotes a name that contains spaces, control characters or invalid UTF-8.
func quoteIfNeeded(name string) string {
	if strings.ContainsFunc(name, func(r rune) bool { return r == ' ' || r == unicode.ReplacementChar || !unicode.IsPrint(r) }) {
		return strconv.Quote(name)
	}
	return name
}
