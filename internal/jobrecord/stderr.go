package jobrecord

import (
	"strings"
	"unicode/utf8"
)

// MaxStderrBytes limits the standard error that a record stores.
const MaxStderrBytes = 2 << 10

// KeepStderr stores the end of a failed or lost run's standard error, and removes that of earlier runs. The text may be empty. The
// run with that token must be over. KeepStderr returns false, and has no effect, if that run has succeeded or is not the last run.
func KeepStderr(r *Record, token uint64, text string) bool {
	last := r.Last()
	if last == nil || last.Token != token || !last.failed(false) {
		return false
	}
	for i := range r.Runs {
		r.Runs[i].dropStderr()
	}
	text = strings.ToValidUTF8(text, string(utf8.RuneError)) // JSON would replace each invalid byte by three bytes.
	start := max(0, len(text)-MaxStderrBytes)
	for start < len(text) && !utf8.RuneStart(text[start]) {
		start++
	}
	last.Stderr = text[start:]
	return true
}
