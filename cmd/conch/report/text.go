package report

import (
	"fmt"
	"io"
	"iter"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode/utf16"
	"unicode/utf8"
)

// These constants list Unicode ranges in hexadecimal. The web UI has the same lists in coordinator/webui/files/text.js.
const (
	// invisibleRanges are the characters that are invisible or change how other characters appear: controls, unusual spaces,
	// direction marks, joiners, variation selectors, tags and private-use characters.
	invisibleRanges = "0-1f 7f-a0 ad 34f 61c 115f-1160 1680 17b4-17b5 180b-180f 2000-200f 2028-202f 205f-206f 2800 3000 3164 d800-f8ff " +
		"fe00-fe0f feff ffa0 fff0-ffff 13430-1343f 1bca0-1bca3 1d159 1d173-1d17a e0000-10ffff"
	// joiningScriptRanges are the scripts whose letters change shape next to a joiner, such as Arabic and the Indic scripts.
	joiningScriptRanges = "620-8ff 900-109f 1780-17b3 17b6-180a 1810-18af"
	// emojiRanges are the emoji, which can be joined and have a text and a color presentation.
	emojiRanges = "a9 ae 203c 2049 2122 2139 2190-21ff 2300-27bf 2934-2935 2b00-2bff 3030 303d 3297 3299 1f000-1faff"
)

// These characters are escaped, except where they legitimately modify a neighboring character.
const (
	zeroWidthNonJoiner, zeroWidthJoiner = 0x200c, 0x200d
	textPresentation, emojiPresentation = 0xfe0e, 0xfe0f // the variation selectors for emoji
	emojiKeycap                         = 0x20e3
)

type runeRanges [][2]rune

func parseRanges(text string) (list runeRanges) {
	for part := range strings.FieldsSeq(text) {
		first, last, several := strings.Cut(part, "-")
		if !several {
			last = first
		}
		from, _ := strconv.ParseInt(first, 16, 32) // the input is constant, and a test checks it
		to, _ := strconv.ParseInt(last, 16, 32)
		list = append(list, [2]rune{rune(from), rune(to)})
	}
	return list
}

func (l runeRanges) contains(c rune) bool {
	_, found := slices.BinarySearchFunc(l, c, func(r [2]rune, c rune) int {
		switch {
		case c < r[0]:
			return 1
		case c > r[1]:
			return -1
		}
		return 0
	})
	return found
}

// characterClasses holds the parsed Unicode ranges that decide what is escaped.
type characterClasses struct{ invisible, joining, emoji runeRanges }

var loadCharacterClasses = sync.OnceValue(func() characterClasses {
	return characterClasses{parseRanges(invisibleRanges), parseRanges(joiningScriptRanges), parseRanges(emojiRanges)}
})

// needsEscape reports whether c would be invisible or misleading between its neighbors. before is 0 if the previous character
// was escaped.
func (s *characterClasses) needsEscape(before, c, next rune) bool {
	switch {
	case (c >= ' ' && c <= '~') || !s.invisible.contains(c):
		return false
	case c == zeroWidthJoiner && (s.emoji.contains(before) || before == emojiPresentation) && s.emoji.contains(next):
		return false
	case c == zeroWidthJoiner || c == zeroWidthNonJoiner:
		return !s.joining.contains(before) || !s.joining.contains(next)
	case c == textPresentation || c == emojiPresentation:
		digit := before == '#' || before == '*' || (before >= '0' && before <= '9')
		return !s.emoji.contains(before) && !(digit && next == emojiKeycap)
	}
	return true
}

// classifyCharacters yields each character of s, and whether the character must be escaped.
func classifyCharacters(s string) iter.Seq2[string, bool] {
	lists := loadCharacterClasses()
	return func(yield func(string, bool) bool) {
		before := rune(0)
		for i := 0; i < len(s); {
			c, size := utf8.DecodeRuneInString(s[i:])
			next, _ := utf8.DecodeRuneInString(s[i+size:])
			odd := lists.needsEscape(before, c, next)
			before = c
			if odd {
				before = 0
			}
			if !yield(s[i:i+size], odd) {
				return
			}
			i += size
		}
	}
}

// Escape makes s safe to print. Characters that are invisible, reverse the text direction or move the cursor are escaped in Go
// syntax. Backslashes, text in any language and emoji sequences are unchanged.
func Escape(s string) string {
	if !strings.ContainsFunc(s, func(c rune) bool { return c < ' ' || c > '~' }) {
		return s
	}
	var out strings.Builder
	for c, odd := range classifyCharacters(s) {
		if odd {
			q := strconv.QuoteToASCII(c)
			c = q[1 : len(q)-1]
		}
		_, _ = out.WriteString(c) // writing to a strings.Builder cannot fail
	}
	return out.String()
}

// NewLogEscaper returns a writer that escapes invisible characters in log lines with JSON's \u syntax, so that JSON values stay
// exact. ASCII control characters pass through, because the logger uses them for newlines and colors.
func NewLogEscaper(to io.Writer) io.Writer { return logEscaper{to} }

type logEscaper struct{ to io.Writer }

func (l logEscaper) Write(b []byte) (int, error) {
	if !slices.ContainsFunc(b, func(c byte) bool { return c >= utf8.RuneSelf }) {
		return l.to.Write(b)
	}
	out := make([]byte, 0, len(b)+16)
	for c, odd := range classifyCharacters(string(b)) {
		if !odd || c[0] < utf8.RuneSelf {
			out = append(out, c...)
			continue
		}
		for _, unit := range utf16.Encode([]rune(c)) {
			out = fmt.Appendf(out, `\u%04x`, unit)
		}
	}
	if _, err := l.to.Write(out); err != nil {
		return 0, err
	}
	return len(b), nil
}
