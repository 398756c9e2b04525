//go:build unix

package child

import (
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

// recordedWrites keeps each write separately.
type recordedWrites []string

func (r *recordedWrites) Write(p []byte) (int, error) {
	*r = append(*r, string(p))
	return len(p), nil
}

// prefixInChunks passes a text through a linePrefixer in chunks of the given size.
func prefixInChunks(prefix, text string, size int) (writes recordedWrites) {
	w := &linePrefixer{to: &writes, prefix: prefix}
	for chunk := range slices.Chunk([]byte(text), size) {
		_, _ = w.Write(chunk)
	}
	w.flush()
	return writes
}

func TestLinePrefixerPrefixesEveryLineAndSplitsLongLines(t *testing.T) {
	full, longPrefix := strings.Repeat("x", maxWriteBytes-len("a | \n")), strings.Repeat("p", maxWriteBytes)
	for name, tt := range map[string]struct{ prefix, text, want string }{
		"no output":                 {"a | ", "", ""},
		"lines":                     {"a | ", "one\n\ntwo\r\n", "a | one\na | \na | two\r\n"},
		"no final newline":          {"a | ", "one\ntwo", "a | one\na | two\n"},
		"the longest line":          {"a | ", full + "\n", "a | " + full + "\n"},
		"a longer line":             {"a | ", full + full + "y\n", "a | " + full + "\na | " + full + "\na | y\n"},
		"a character at the limit":  {"a | ", full[1:] + "€\n", "a | " + full[1:] + "\na | €\n"},
		"a prefix beyond the limit": {longPrefix, "one\n", longPrefix + "one\n"},
		"no prefix":                 {"", full + full + "\n\x00two", full + full + "\n\x00two"},
	} {
		for _, size := range []int{1, 7, 1 << 15} {
			if got := strings.Join(prefixInChunks(tt.prefix, tt.text, size), ""); got != tt.want {
				t.Errorf("%s, in chunks of %d bytes: the output is %q, want %q", name, size, got, tt.want)
			}
		}
	}
}

// FuzzLinePrefixer checks that no text is lost, and that every write is atomic and consists of whole, prefixed lines.
func FuzzLinePrefixer(f *testing.F) {
	f.Add("a line\n", uint16(2000), uint16(9000))
	f.Add("€", uint16(5000), uint16(100))
	f.Add("\x80", uint16(9000), uint16(5000))
	f.Fuzz(func(t *testing.T, piece string, count, size uint16) {
		text := strings.Repeat(piece[:min(len(piece), 16)], int(count))
		var got strings.Builder
		for _, write := range prefixInChunks("a | ", text, int(size)+1) {
			if len(write) > maxWriteBytes {
				t.Fatalf("a write has %d bytes, want at most %d", len(write), maxWriteBytes)
			}
			if utf8.ValidString(text) && !utf8.ValidString(write) {
				t.Fatalf("the write %q splits a character, want valid UTF-8", write)
			}
			for line := range strings.Lines(write) {
				if !strings.HasPrefix(line, "a | ") || !strings.HasSuffix(line, "\n") {
					t.Fatalf("a write contains %q, want a whole line with its prefix", line)
				}
				got.WriteString(line[len("a | ") : len(line)-1])
			}
		}
		if want := strings.ReplaceAll(text, "\n", ""); got.String() != want {
			t.Fatalf("the written lines without their prefixes and newlines are %q, want %q", &got, want)
		}
	})
}
