package jobrecord

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// The headings in the [Run.Stderr] of a run that has kept text from its standard output.
const (
	StdoutHeading = "[standard output]\n"
	StderrHeading = "[standard error]\n"
)

// OmissionLine returns the line that stands for the omitted middle of a stream.
func OmissionLine(bytes int64) string { return fmt.Sprintf("[bytes omitted: %d]\n", bytes) }

// omissionPattern matches an OmissionLine with the line break before it.
var omissionPattern = regexp.MustCompile(`\n\[bytes omitted: (\d{1,18})]\n`)

// maxOmissionBytes exceeds the length of any match of omissionPattern.
const maxOmissionBytes = 40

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

// cutMiddle returns at most limit bytes of a stream's text, with one OmissionLine that also counts the bytes that were omitted before. If
// the text is longer, limit must exceed maxOmissionBytes.
func cutMiddle(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	head, tail, omitted := splitAtOmission(text)
	forHead, forTail := divide(limit-maxOmissionBytes, len(head), len(tail))
	keptHead, keptTail := strings.ToValidUTF8(head[:forHead], ""), LastBytes(tail, forTail)
	omitted += int64(len(head) - len(keptHead) + len(tail) - len(keptTail))
	return strings.TrimSuffix(keptHead, "\n") + "\n" + OmissionLine(omitted) + keptTail
}

// splitAtOmission splits a text at its OmissionLine, or else in the middle. The command may have printed such a line too, so the line
// that is nearest to the middle counts.
func splitAtOmission(text string) (head, tail string, omitted int64) {
	middle := len(text) / 2
	matches := omissionPattern.FindAllStringSubmatchIndex(text, -1)
	if matches == nil {
		for middle > 0 && !utf8.RuneStart(text[middle]) {
			middle--
		}
		return text[:middle], text[middle:], 0
	}
	distance := func(match []int) int { return max(match[0]-middle, middle-match[0]) }
	m := slices.MinFunc(matches, func(a, b []int) int { return distance(a) - distance(b) })
	omitted, _ = strconv.ParseInt(text[m[2]:m[3]], 10, 64) // The pattern admits only numbers that fit.
	return text[:m[0]], text[m[1]:], omitted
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
