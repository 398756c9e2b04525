package run

import (
	"strings"
	"unicode/utf8"

	"github.com/conch-lock/conch/internal/jobrecord"
)

// The number of bytes that are kept from each end of a stream. With both streams, the headings and the lines about omitted bytes must fit
// into [jobrecord.MaxOutputBytes] too.
const (
	endBytesOfOneStream  = 2 << 10
	endBytesOfTwoStreams = 2000
)

// retainedOutput collects the text that the record stores if the run fails.
type retainedOutput struct {
	stdout, stderr *excerpt // nil unless the stream is kept
}

// keeps returns the job's value of [jobrecord.Run.Keeps].
func (j *Job) keeps() string {
	switch {
	case j.KeepOutput:
		return jobrecord.KeepsOutput
	case j.KeepStderr:
		return jobrecord.KeepsStderr
	}
	return ""
}

// keepOutput makes the holder copy the streams that the job keeps.
func (j *Job) keepOutput(h *holder) (k retainedOutput) {
	switch j.keeps() {
	case jobrecord.KeepsOutput:
		k.stdout, k.stderr = &excerpt{endBytes: endBytesOfTwoStreams}, &excerpt{endBytes: endBytesOfTwoStreams}
		h.stdoutCopy, h.stderrCopy = k.stdout, k.stderr
	case jobrecord.KeepsStderr:
		k.stderr = &excerpt{endBytes: endBytesOfOneStream}
		h.stderrCopy = k.stderr
	}
	return k
}

// String puts standard error after standard output.
func (k retainedOutput) String() string {
	stdout, stderr := k.stdout.String(), k.stderr.String()
	if stdout == "" {
		return stderr
	}
	text := jobrecord.StdoutHeading + stdout
	if stderr != "" {
		text = endLine(text) + jobrecord.StderrHeading + stderr
	}
	return text
}

// excerpt keeps the first and the last bytes that are written to it.
type excerpt struct {
	endBytes   int
	head, tail []byte
	total      int64
}

// Write implements io.Writer.
func (e *excerpt) Write(p []byte) (int, error) {
	e.total += int64(len(p))
	toHead := min(len(p), e.endBytes-len(e.head))
	e.head = append(e.head, p[:toHead]...)
	e.tail = append(e.tail, p[max(toHead, len(p)-e.endBytes):]...)
	e.tail = e.tail[max(0, len(e.tail)-e.endBytes):]
	return len(p), nil
}

// String returns valid UTF-8. A nil excerpt is empty.
func (e *excerpt) String() string {
	if e == nil {
		return ""
	}
	// A question mark, unlike U+FFFD, never makes the text longer.
	if e.total == int64(len(e.head)+len(e.tail)) {
		return strings.ToValidUTF8(string(e.head)+string(e.tail), "?")
	}
	// Drop the parts of the characters that the cuts have split.
	head, tail := e.head, e.tail
	for range utf8.UTFMax - 1 {
		if c, size := utf8.DecodeLastRune(head); c == utf8.RuneError && size == 1 {
			head = head[:len(head)-1]
		}
		if !utf8.RuneStart(tail[0]) {
			tail = tail[1:]
		}
	}
	omitted := jobrecord.OmissionLine(e.total - int64(len(head)+len(tail)))
	return strings.ToValidUTF8(endLine(string(head))+omitted+string(tail), "?")
}

func endLine(text string) string { return strings.TrimSuffix(text, "\n") + "\n" }

// omitOutput replaces all stored output of a record by a short note.
func omitOutput(r *jobrecord.Record) {
	const note = "[omitted because of a quota]\n"
	hadOutput := r.Last() != nil && r.Last().Stderr != ""
	jobrecord.DropOutput(r)
	if hadOutput {
		r.Last().Stderr = note
	}
}
