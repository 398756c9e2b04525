package app

import (
	"fmt"
	"io"

	"github.com/conch-lock/conch/cmd/conch/report"
)

// errorPriority returns the journal priority of a command's error. A skipped job and a held lock are expected outcomes.
func errorPriority(err error) report.Priority {
	switch ExitCodeOf(err) {
	case ExitSuccess:
		return report.PriorityInfo
	case ExitNotAcquired:
		return report.PriorityWarning
	}
	return report.PriorityError
}

// ErrWithPriority returns standard error. If standard error is the journal, the lines that are written get the priority.
func ErrWithPriority(a *App, priority report.Priority) io.Writer {
	if !a.ErrJournal {
		return a.Err
	}
	return report.NewJournalWriter(a.Err, priority)
}

// Warn is [App.Notify] for a problem. The journal records the message as a warning.
func Warn(a *App, format string, args ...any) {
	if !a.Quiet {
		a.NotifyAlways(format, args...)
	}
}

// InformAlways is [App.NotifyAlways] for a message that is not a problem.
func InformAlways(a *App, format string, args ...any) {
	printMessage(a, report.PriorityInfo, format, args...)
}

func printMessage(a *App, priority report.Priority, format string, args ...any) {
	a.StderrMu.Lock()
	defer a.StderrMu.Unlock()
	fmt.Fprintf(ErrWithPriority(a, priority), "conch: %s\n", report.SingleLine(fmt.Sprintf(format, args...)))
}
