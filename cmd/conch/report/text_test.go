package report

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// pageText is the same in the page.
const pageText = "../../../coordinator/webui/files/text.js"

// texts are what is shown, by what others chose.
var texts = map[string]string{
	"plain": "plain", `a "quoted" word`: `a "quoted" word`, `C:\dir`: `C:\dir`, "größe": "größe", "東京・部署": "東京・部署",
	"a\x1b[2J": `a\x1b[2J`, "a\nb": `a\nb`, "a\tb\x7f": `a\tb\x7f`, "\"\n": `"\n`, "C:\\dir\u200b": `C:\dir\u200b`,

	"pay/\u202edorp/bd":      `pay/\u202edorp/bd`,
	"\u2066a\u2069":          `\u2066a\u2069`,
	"a\u200eb":               `a\u200eb`,
	"a\u00a0b\u3000c":        `a\u00a0b\u3000c`,
	"a\u2028b\u0085":         `a\u2028b\u0085`,
	"a\U000e0041b":           `a\U000e0041b`,
	"\u3164\u115f\u2800":     `\u3164\u115f\u2800`,
	"prod\ufe0f \ufe01":      `prod\ufe0f \ufe01`,
	"a\u200db \u200c":        `a\u200db \u200c`,
	"7\ufe0f":                `7\ufe0f`,
	"\U000e0100\ufeff\ue000": `\U000e0100\ufeff\ue000`,

	"שלום/עולם":                       "שלום/עולם",
	"قفل/الإنتاج ٤٢":                  "قفل/الإنتاج ٤٢",
	"می\u200cخواهم":                   "می\u200cخواهم",
	"ක්\u200dෂ क्\u200dष":             "ක්\u200dෂ क्\u200dष",
	"می\u200c\u200cخواهم":             `می\u200c\u200cخواهم`,
	"👩🏽\u200d💻 ❤\ufe0f 7\ufe0f\u20e3": "👩🏽\u200d💻 ❤\ufe0f 7\ufe0f\u20e3",
	"🏳\ufe0f\u200d🌈 🇩🇪":               "🏳\ufe0f\u200d🌈 🇩🇪",
	"❤\ufe0f\ufe0e\u200d🌈":            `❤` + "\ufe0f" + `\ufe0e\u200d🌈`,
}

// TestEscapeRevealsHiddenCharacters checks that untrusted text cannot hide characters, reverse the adjacent text or move the cursor.
func TestEscapeRevealsHiddenCharacters(t *testing.T) {
	for s, want := range texts {
		if got := Escape(s); got != want {
			t.Errorf("Escape(%+q) = %+q, want %+q", s, got, want)
		}
		if got := Escape(Escape(s)); got != Escape(s) {
			t.Errorf("escaping %+q twice gives %+q, want %+q as after once", s, got, Escape(s))
		}
	}
	if got := Escape("a\xff\xe2\x80"); got != `a\xff\xe2\x80` {
		t.Errorf("Escape of invalid UTF-8 = %+q, want each invalid byte as a hex escape", got)
	}
}

// TestInvisibleCharacterListCoversUnicodeCategories checks that the list of invisible characters has every character that Unicode
// classifies as ignorable, a control, a space or a direction mark.
func TestInvisibleCharacterListCoversUnicodeCategories(t *testing.T) {
	// These are the ordinary space, and signs that stand before or around numbers.
	visible := parseRanges("20 600-605 6dd 70f 890-891 8e2 110bd 110cd")
	lists := loadCharacterClasses()
	for c := rune(0); c <= unicode.MaxRune; c++ {
		hides := unicode.In(c, unicode.Other_Default_Ignorable_Code_Point, unicode.Variation_Selector,
			unicode.Cc, unicode.Cf, unicode.Co, unicode.Z, unicode.Bidi_Control)
		if hides && !visible.contains(c) && !lists.invisible.contains(c) {
			t.Errorf("%U is invisible according to Unicode, but is missing from the list of invisible characters", c)
		}
		if lists.invisible.contains(c) && (lists.joining.contains(c) || lists.emoji.contains(c)) {
			t.Errorf("%U is listed as invisible, and also as a joining character or an emoji", c)
		}
	}
	for _, l := range []runeRanges{lists.invisible, lists.joining, lists.emoji} {
		if !slices.IsSortedFunc(l, func(a, b [2]rune) int { return int(a[0] - b[1]) }) {
			t.Errorf("the character ranges %x are out of order, want ascending order", l)
		}
	}
}

// TestWebUIEscapesTextLikeCLI checks that the web UI escapes text in the same way.
func TestWebUIEscapesTextLikeCLI(t *testing.T) {
	tier.Require(t, tier.CI, "runs Node")
	script, err := os.ReadFile(pageText)
	if err != nil {
		t.Fatal(err)
	}
	for name, list := range map[string]string{"hidden": invisibleRanges, "joining": joiningScriptRanges, "pictures": emojiRanges} {
		if !strings.Contains(string(script), "const "+name+" = ranges('"+list+"');") {
			t.Errorf("the list %q in %s differs from the Go list %q", name, pageText, list)
		}
	}
	node := programs.Path(t, "node")
	var in []string
	for s := range texts {
		in = append(in, s)
	}
	for c := range rune(0x20000) { // Higher code points are only invisible and Chinese characters.
		if utf8.ValidRune(c) {
			in = append(in, fmt.Sprintf(`a%c\`, c))
		}
	}
	b, err := json.Marshal(in)
	if err != nil {
		t.Fatal(err)
	}
	run := exec.Command(node, "--input-type=module", "-e", string(script)+`
		let all = ''; for await (const part of process.stdin.setEncoding('utf8')) all += part;
		process.stdout.write(JSON.stringify(JSON.parse(all).map(text)));`)
	run.Stdin, run.Stderr = bytes.NewReader(b), t.Output()
	said, err := run.Output()
	var out []string
	if err == nil {
		err = json.Unmarshal(said, &out)
	}
	if err != nil || len(out) != len(in) {
		t.Fatalf("the web UI's function returned %d texts, error %v, want %d and no error", len(out), err, len(in))
	}
	for i, s := range in {
		if want := Escape(s); out[i] != want {
			t.Errorf("the web UI escapes %+q as %+q, want %+q as from Escape", s, out[i], want)
		}
	}
}

// TestLogEscaperEscapesInvisibleCharactersWithoutChangingValues checks that the log preserves exact values, and escapes the characters
// that would be invisible to a reader of the file.
func TestLogEscaperEscapesInvisibleCharactersWithoutChangingValues(t *testing.T) {
	const name = "größe \u202edorp \U000e0041\ufe0f"
	var out bytes.Buffer
	log := zerolog.New(NewLogEscaper(&out))
	log.Info().Str("name", name).Msg("audit")
	if want := `{"level":"info","name":"größe \u202edorp \udb40\udc41\ufe0f","message":"audit"}` + "\n"; out.String() != want {
		t.Errorf("the JSON log line is %q, want %q", &out, want)
	}
	var line struct{ Name string }
	if err := json.Unmarshal(out.Bytes(), &line); err != nil || line.Name != name {
		t.Errorf("the logged name decodes as %+q, error %v, want %+q and no error", line.Name, err, name)
	}
	out.Reset()
	log = zerolog.New(zerolog.ConsoleWriter{Out: NewLogEscaper(&out), NoColor: true})
	log.Info().Str("name", "prod\ufe0f").Msg("audit\u202e")
	if s := out.String(); strings.ContainsAny(s, "\ufe0f\u202e") || strings.Count(s, "\n") != 1 {
		t.Errorf("the text log is %+q, want 1 line without invisible characters", s)
	}
}
