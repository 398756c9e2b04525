package report

import (
	"bytes"
	"io"
)

// Priority is the syslog priority of a message in systemd's journal.
type Priority byte

// These are the priorities that conch uses.
const (
	PriorityError   Priority = 3
	PriorityWarning Priority = 4
	PriorityInfo    Priority = 6
	PriorityDebug   Priority = 7
)

// NewJournalWriter returns a writer that starts each line with the prefix of a priority, such as "<4>". The journal removes the
// prefix. Each write must consist of whole lines. Informational lines get no prefix, so that the unit's SyslogLevel= applies.
func NewJournalWriter(to io.Writer, priority Priority) io.Writer {
	if priority == PriorityInfo {
		return to
	}
	return journalWriter{to: to, priority: priority}
}

type journalWriter struct {
	to       io.Writer
	priority Priority
}

func (w journalWriter) Write(text []byte) (int, error) {
	var prefixed []byte
	for line := range bytes.Lines(text) {
		prefixed = append(prefixed, '<', '0'+byte(w.priority), '>')
		prefixed = append(prefixed, line...)
	}
	if _, err := w.to.Write(prefixed); err != nil {
		return 0, err
	}
	return len(text), nil
}
