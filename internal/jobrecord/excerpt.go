package jobrecord

import (
	"strings"
	"unicode/utf8"
)

// The headings in the [Run.Stderr] of a run that has kept text from its standard output.
const (
	StdoutHeading = "[standard output]\n"
	StderrHeading = "[standard error]\n"
)

// cutMark replaces the middle of an excerpt that is shortened further.
const cutMark = "\n[shortened]\n"

// divide splits a limit between two texts with the lengths a and b. Each text gets half, and whatever the other text does not need.
func divide(limit, a, b int) (forA, forB int) {
	forA = min(a, max(limit/2, limit-b))
	return forA, limit - forA
}

// shortenOutput returns at most limit bytes of a [Run.Stderr]. It keeps the start and the end of each stream.
func shortenOutput(text string, limit int) string {
	i := strings.Index(text, "\n"+StderrHeading)
	if i < 0 {
		return cutMiddle(text, limit)
	}
	forStdout, forStderr := divide(limit, i, len(text)-i)
	return cutMiddle(text[:i], forStdout) + cutMiddle(text[i:], forStderr)
}

// cutMiddle returns at most limit bytes of a text. If the text is longer, limit must exceed the length of cutMark.
func cutMiddle(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	half := (limit - len(cutMark)) / 2
	return strings.ToValidUTF8(text[:half], "") + cutMark + LastBytes(text, half)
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
