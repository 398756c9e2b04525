package jobrecord

import (
	"strings"
	"testing"
	"unicode/utf8"
)

func TestShortenedOutputHasOneMarkerThatCountsAllOmittedBytes(t *testing.T) {
	head, tail := strings.Repeat("é", 1000), strings.Repeat("x", 2000)
	for text, total := range map[string]int{
		head + tail:                              4000,
		head + "\n" + OmissionLine(19893) + tail: 23893,
	} {
		for limit := len(text) - 1; limit > 3000; limit -= 7 {
			short := cutMiddle(text, limit)
			keptHead, keptTail, omitted := splitAtOmission(short)
			if !strings.HasPrefix(head, keptHead) || !strings.HasSuffix(tail, keptTail) {
				t.Fatalf("at the limit %d, the text is %q, want the start, one marker and the end", limit, short)
			}
			if !utf8.ValidString(short) {
				t.Fatalf("at the limit %d, the text is %q, want whole characters", limit, short)
			}
			if got := len(keptHead) + int(omitted) + len(keptTail); got != total || len(short) > limit {
				t.Fatalf("at the limit %d, %d bytes account for %d bytes of output, want %d", limit, len(short), got, total)
			}
			text = short
		}
	}
}

func FuzzShortenOutput(f *testing.F) {
	f.Add(StdoutHeading+"a\n"+OmissionLine(999999999999999999)+"é\n"+StderrHeading+"b\n"+OmissionLine(1), uint8(200))
	f.Fuzz(func(t *testing.T, part string, count uint8) {
		const limit = MaxOutputBytes / 2
		if short := shortenOutput(strings.Repeat(strings.ToValidUTF8(part, "?"), int(count)), limit); len(short) > limit {
			t.Errorf("the shortened output has %d bytes, want at most %d", len(short), limit)
		}
	})
}
