package warnings

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"

	"github.com/conch-lock/conch/coordinator/internal/jobindex"
	"github.com/conch-lock/conch/internal/shellcmd"
)

// ForJobs returns a warning for each job whose last run failed, that is late or has missed a period since, or whose record is invalid.
// After MaxPerKind warnings, one more warning counts the remaining jobs.
func ForJobs(s *jobindex.Snapshot) (list []Warning) {
	omitted := 0
	for _, j := range s.Jobs {
		problem := j.Problem(s.Now)
		if problem == "" {
			continue
		}
		if len(list) == MaxPerKind {
			omitted++
			continue
		}
		name := quoteIfNeeded(j.Name)
		w := Warning{Kind: "job", Name: strings.ToValidUTF8(j.Name, "\uFFFD")}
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
		w.Text = fmt.Sprintf("job %s %s: see %s", name, problem, shellcmd.Format("conch once status %s", j.Name))
		list = append(list, w)
	}
	if omitted > 0 {
		list = append(list, Warning{
			Kind: "job",
			Text: fmt.Sprintf("more jobs have failed or missed a run (%d): see conch once ls --check", omitted),
		})
	}
	return list
}

// quoteIfNeeded quotes a name that contains spaces, control characters or invalid UTF-8.
func quoteIfNeeded(name string) string {
	if strings.ContainsFunc(name, func(r rune) bool { return r == ' ' || r == unicode.ReplacementChar || !unicode.IsPrint(r) }) {
		return strconv.Quote(name)
	}
	return name
}
