package run

import (
	"bytes"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/conch-lock/conch/internal/jobrecord"
)

func TestExcerptKeepsBothEndsHoweverTheTextIsSplit(t *testing.T) {
	for text, want := range map[string]string{
		"":                  "",
		"abcdefg\n":         "abcdefg\n",
		"abcäöü":            "abc\n[bytes omitted: 2]\nöü",
		"abcä":              "abcä",
		"abc\n123456789z\n": "abc\n[bytes omitted: 7]\n89z\n",
		"äöüäö€ü":           "äö\n[bytes omitted: 9]\nü",
		"a\xffb":            "a?b",
	} {
		for size := 1; size <= len(text)+1; size++ {
			e := &excerpt{endBytes: 4}
			for chunk := range slices.Chunk([]byte(text), size) {
				_, _ = e.Write(chunk)
			}
			if got := e.String(); got != want {
				t.Errorf("%q in writes of %d bytes gave %q, want %q", text, size, got, want)
			}
		}
	}
}

func TestKeptOutputAlwaysFitsIntoRecord(t *testing.T) {
	noise := make([]byte, 10_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	for _, written := range [][]byte{noise, bytes.Repeat([]byte("a\xff"), 5000), bytes.Repeat([]byte{0x80}, 5000)} {
		k := (&Job{KeepOutput: true}).keepOutput(&holder{})
		for _, e := range []*excerpt{k.stdout, k.stderr} {
			_, _ = e.Write(written)
			e.total = math.MaxInt64
		}
		got := k.String()
		if len(got) > jobrecord.MaxOutputBytes {
			t.Errorf("the text has %d bytes, want at most %d", len(got), jobrecord.MaxOutputBytes)
		}
		if !utf8.ValidString(got) || !strings.Contains(got, "\n[standard error]\n") {
			t.Errorf("got the text %q, want both streams in valid UTF-8", got)
		}
	}
}
