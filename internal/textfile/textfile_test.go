package textfile

import (
	"strings"
	"testing"
)

func TestDecodeFollowsByteOrderMark(t *testing.T) {
	for content, want := range map[string]string{
		"":                                      "",
		"a":                                     "a",
		"a€\r\n":                                "a€\r\n",
		"\ufeff":                                "",
		"\ufeffa€\r\n":                          "a€\r\n",
		"\xff\xfea\x00\xac\x20\x3d\xd8\x00\xde": "a€😀",
		"\xfe\xff\x00a\x20\xac\xd8\x3d\xde\x00": "a€😀",
		"\xff\xfea\x00b":                        "a\ufffd",
		"Latin-1 \xfc":                          "Latin-1 \xfc",
		"\ufeffLatin-1 \xfc":                    "Latin-1 \xfc",
		"\xff\xfe" + strings.Repeat("\xac\x20", 5000): strings.Repeat("€", 5000),
	} {
		if got := string(Decode([]byte(content))); got != want {
			t.Errorf("Decode(%.30q) = %.30q, want %.30q", content, got, want)
		}
	}
}
