//go:build unix

package child

import (
	"bytes"
	"io"
	"unicode/utf8"
)

const (
	// maxWriteBytes limits one write of prefixed lines. It is PIPE_BUF on Linux, up to which the kernel does not mix a write with
	// the writes of other jobs.
	maxWriteBytes = 4096
	// minLineBytes is the text that a line may have however long its prefix is.
	minLineBytes = 256
)

// linePrefixer writes a prefix before each line. Every write consists of whole lines, so that several processes can share the
// destination. A line that does not fit into one write is split into several lines. Without a prefix, all bytes pass unchanged.
type linePrefixer struct {
	to     io.Writer
	prefix string

	partial []byte // the start of a line whose end has not arrived
	batch   []byte // prefixed lines that have not been written
}

// Write implements io.Writer. It never fails: text that the destination rejects is dropped.
func (w *linePrefixer) Write(p []byte) (int, error) {
	if w.prefix == "" {
		_, _ = w.to.Write(p)
		return len(p), nil
	}
	limit := max(maxWriteBytes-len(w.prefix)-1, minLineBytes)
	for piece := range bytes.Lines(p) {
		text, isComplete := bytes.CutSuffix(piece, []byte("\n"))
		w.partial = append(w.partial, text...)
		for len(w.partial) > limit {
			w.endLine(characterStart(w.partial, limit))
		}
		if isComplete {
			w.endLine(len(w.partial))
		}
	}
	w.writeBatch()
	return len(p), nil
}

// flush writes a last line that has no newline, and adds the newline.
func (w *linePrefixer) flush() {
	if len(w.partial) > 0 {
		w.endLine(len(w.partial))
		w.writeBatch()
	}
}

// endLine moves the first n bytes of the partial line to the batch, as one line.
func (w *linePrefixer) endLine(n int) {
	if len(w.batch)+len(w.prefix)+n+1 > maxWriteBytes {
		w.writeBatch()
	}
	w.batch = append(w.batch, w.prefix...)
	w.batch = append(w.batch, w.partial[:n]...)
	w.batch = append(w.batch, '\n')
	w.partial = append(w.partial[:0], w.partial[n:]...)
}

func (w *linePrefixer) writeBatch() {
	if len(w.batch) > 0 {
		_, _ = w.to.Write(w.batch)
		w.batch = w.batch[:0]
	}
}

// characterStart returns the index at which the UTF-8 character that contains text[i] starts, or i if the text is not UTF-8.
func characterStart(text []byte, i int) int {
	for start := i; start > i-utf8.UTFMax; start-- {
		if utf8.RuneStart(text[start]) {
			return start
		}
	}
	return i
}
