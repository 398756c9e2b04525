package server

import (
	"bytes"
	"io"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/report"
)

// logWriter returns the writer for a node's log in the given format.
func logWriter(a *app.App, format string) io.Writer {
	byPriority := priorityRouter{}
	for _, priority := range []report.Priority{report.PriorityError, report.PriorityWarning, report.PriorityInfo, report.PriorityDebug} {
		out := report.NewLogEscaper(app.ErrWithPriority(a, priority))
		if format == "text" {
			out = zerolog.ConsoleWriter{Out: out, NoColor: !a.ErrTerminal, TimeFormat: "15:04:05.000"}
		}
		byPriority[priority] = out
	}
	return byPriority
}

// priorityRouter passes each JSON log line to the writer for the line's priority.
type priorityRouter map[report.Priority]io.Writer

func (r priorityRouter) Write(line []byte) (int, error) { return r[logPriority(line)].Write(line) }

// logPriority returns the priority of a JSON log line. The node queues its lines as bytes, so the level is read from the first field,
// where zerolog writes it.
func logPriority(line []byte) report.Priority {
	rest, _ := bytes.CutPrefix(line, []byte(`{"level":"`))
	level, _, _ := bytes.Cut(rest, []byte(`"`))
	switch string(level) {
	case zerolog.LevelErrorValue, zerolog.LevelFatalValue, zerolog.LevelPanicValue:
		return report.PriorityError
	case zerolog.LevelWarnValue:
		return report.PriorityWarning
	case zerolog.LevelDebugValue, zerolog.LevelTraceValue:
		return report.PriorityDebug
	}
	return report.PriorityInfo
}
