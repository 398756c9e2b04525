package jobrecord

import (
	"strings"
	"unicode/utf8"
)

// MaxOutputBytes limits [Run.Stderr]. With a longer text, the largest record would exceed [MaxBytes].
const MaxOutputBytes = 8 << 10

// The values of [Run.Keeps]. Readers ignore other values.
const (
	KeepsStderr = "stderr"
	KeepsOutput = "output" // both streams
)

// KeepStderr stores the output of a failed or lost run, and removes that of earlier runs. The text may be empty. The run with that
// token must be over. KeepStderr returns false, and has no effect, if that run has succeeded or is not the last run.
func KeepStderr(r *Record, token uint64, text string) bool {
	last := r.Last()
	if last == nil || last.Token != token || !last.failed(false) {
		return false
	}
	for i := range r.Runs {
		r.Runs[i].dropStderr()
	}
	last.Stderr = LastBytes(text, MaxOutputBytes)
	return true
}

// LastBytes returns the end of a text as valid UTF-8 of at most n bytes.
func LastBytes(text string, n int) string {
	text = strings.ToValidUTF8(text, string(utf8.RuneError)) // JSON would replace each invalid byte by three bytes.
	start := max(0, len(text)-n)
	for start < len(text) && !utf8.RuneStart(text[start]) {
		start++
	}
	return text[start:]
}

// ExplainMissingOutput says where the output is, if a job's latest failure on a host has stored none. last is the job's last run.
// isInLog is false if the failed run had no output at all.
func ExplainMissingOutput(last *Run, host string) (text string, isInLog bool) {
	seeLog := "see the scheduler's log on " + host
	isSilent := last.Exit != nil && last.failed(false) // Otherwise the text may have been lost with the machine.
	switch {
	case last.Keeps == KeepsOutput && isSilent:
		return "the command wrote no output", false
	case last.Keeps == KeepsOutput:
		return "no output was stored; " + seeLog, true
	case last.Keeps == KeepsStderr && isSilent:
		return "the command wrote nothing to standard error; for its standard output, " + seeLog + ", or add --keep-output to the job", true
	}
	return "for its output, " + seeLog + "; add --keep-output to the job to see it here", true
}
