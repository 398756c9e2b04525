package config

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf16"
)

func TestParseDurationAcceptsCommonSpellingsAndExplainsErrors(t *testing.T) {
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{
		"10s": 10 * time.Second, "1h30m": 90 * time.Minute, "1.5h": 90 * time.Minute, "500ms": 500 * time.Millisecond,
		"0": 0, "-1s": -time.Second,
		"10s ": 10 * time.Second, "\t10s\r\n": 10 * time.Second, `"10s"`: 10 * time.Second, "'10 s'": 10 * time.Second,
		"1d": day, "1.5d": 36 * time.Hour, "2w": 14 * day, "1d12h": 36 * time.Hour, "-1d": -day, "+1d": day,
		"1 min": time.Minute, "1\u00a0min": time.Minute, "5 minutes": 5 * time.Minute, "2 hours 30 minutes": 150 * time.Minute,
		"10S": 10 * time.Second, "100MS": 100 * time.Millisecond, "1 Day": day, "0.5 sec": 500 * time.Millisecond, "1D 2H": 26 * time.Hour,
	} {
		if got, err := ParseDuration(text); got != want || err != nil {
			t.Errorf("ParseDuration(%q) = %v, error %v, want %v and no error", text, got, err, want)
		}
	}
	for text, says := range map[string]string{
		"30": "unit is missing: write 30s for seconds", "1.5": "unit is missing", "1,5h": "a comma: write 1.5h", "5M": "minutes or months",
		"": "a duration such as", "soon": "a duration such as", "1 month": "a duration such as",
		"1d 5": "a duration such as", "1.2.3s": "a duration such as", "1:30": "a duration such as",
		"200000d": "must be at most", "100000d 100000d": "must be at most", "-100000d 100000d": "must be at most",
		"99999999999999999999d": "a duration such as",
	} {
		if got, err := ParseDuration(text); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("ParseDuration(%q) = %v, error %v, want %q in the error", text, got, err, says)
		}
	}
}

func TestParseSizeAcceptsBinaryAndDecimalUnitsAndRejectsOtherText(t *testing.T) {
	for text, want := range map[string]uint64{
		"1073741824": 1 << 30, "1g": 1 << 30, "1 GiB": 1 << 30, "1.5GB": 1.5e9, "500M": 500 << 20, `"2TiB" `: 2 << 40, "7 bytes": 7, "0": 0,
	} {
		if got, err := ParseSize(text); got != want || err != nil {
			t.Errorf("ParseSize(%q) = %v, error %v, want %v and no error", text, got, err, want)
		}
	}
	for _, text := range []string{"", "GiB", "-1G", "1,5G", "1.2.3G", "10 apples", "9000000TiB"} {
		if got, err := ParseSize(text); err == nil || !strings.Contains(err.Error(), "a size such as") {
			t.Errorf("ParseSize(%q) = %v, error %v, want \"a size such as\" in the error", text, got, err)
		}
	}
}

func TestParseAddressesSplitsListStripsSchemeAndRejectsEmptyItems(t *testing.T) {
	two := []string{"a:1", "b:2"}
	for text, want := range map[string][]string{
		"a:1,b:2": two, "a:1, b:2": two, " a:1 ,b:2, ": two, "a:1,b:2,": two, "a:1 b:2": two, "a:1\r\nb:2\r\n": two,
		"a:1;b:2;": two, `"a:1,b:2"`: two,
		"http://a:1,https://b:2/": two, "HTTP://a:1/ b:2": two, "": nil, "  ": nil,
		"n1=a:1,n2=b:2": {"n1=a:1", "n2=b:2"}, "n1 = a:1, n2= b:2,": {"n1=a:1", "n2=b:2"},
		"n1=http://a:1 n2 =https://b:2": {"n1=a:1", "n2=b:2"},
		"http://a:1/path":               {"a:1/path"}, "ftp://a:1": {"ftp://a:1"}, "[::1]:7": {"[::1]:7"},
	} {
		if got, err := ParseAddresses(text); !slices.Equal(got, want) || err != nil {
			t.Errorf("ParseAddresses(%q) = %q, error %v, want %q and no error", text, got, err, want)
		}
	}
	for text, says := range map[string]string{
		"a:1,,b:2": "item 2 of the list is empty", ",a:1": "item 1", ",": "item 1", "a:1,,": "item 2",
	} {
		if got, err := ParseAddresses(text); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("ParseAddresses(%q) = %q, error %v, want %q in the error", text, got, err, says)
		}
	}
	if got, err := SplitList("a b, 'c' ,"); !slices.Equal(got, []string{"a b", "'c'"}) || err != nil {
		t.Errorf("SplitList = %q, error %v, want the items \"a b\" and \"'c'\" and no error", got, err)
	}
}

func TestLogLevelsAndBooleansAcceptAlternativeSpellings(t *testing.T) {
	for text, want := range map[string]string{"INFO": "info", "warning": "warn", " Warn\r": "warn", `"debug"`: "debug", "loud": "loud"} {
		if got := NormalizeLogLevel(text); got != want {
			t.Errorf("NormalizeLogLevel(%q) = %q, want %q", text, got, want)
		}
	}
	for text, want := range map[string]bool{
		"true":  true,
		"YES":   true,
		"on ":   true,
		"1":     true,
		"False": false,
		"no":    false,
		"off":   false,
		"0":     false,
	} {
		if got, err := ParseBool(text); got != want || err != nil {
			t.Errorf("ParseBool(%q) = %v, error %v, want %v and no error", text, got, err, want)
		}
	}
	if _, err := ParseBool("perhaps"); !strings.Contains(fmt.Sprint(err), "must be true or false") {
		t.Errorf("ParseBool(perhaps) returned %v, want \"must be true or false\"", err)
	}
}

// utf16Text is text as PowerShell saves it.
func utf16Text(text string, bigEndian bool) string {
	var b []byte
	for _, u := range utf16.Encode([]rune("\ufeff" + text)) {
		if bigEndian {
			b = append(b, byte(u>>8), byte(u))
		} else {
			b = append(b, byte(u), byte(u>>8))
		}
	}
	return string(b)
}

func TestConfigurationFileMayHaveBOMOrBeUTF16(t *testing.T) {
	const text = "name = \"n1\" # ü€😀\r\n"
	for what, saved := range map[string]string{
		"plain": text, "with a BOM": "\ufeff" + text, "UTF-16": utf16Text(text, false),
		"UTF-16, big-endian": utf16Text(text, true),
	} {
		path := filepath.Join(t.TempDir(), "conch.toml")
		if err := os.WriteFile(path, []byte(saved), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := ReadFile(path, knownKeys); err != nil || got[KeyName] != "n1" {
			t.Errorf("%s: ReadFile = %v, error %v, want the name n1 and no error", what, got, err)
		}
	}
}

// FuzzValues checks that a parsed value parses the same after it is formatted canonically, and that every duration that Go
// accepts keeps its meaning.
func FuzzValues(f *testing.F) {
	for _, seed := range []string{
		"1h30m", "1 min", "2d 3h", "-5M", "n1 = http://a:1, n2=b:2,", "a:1;b:2 ", "\"x\"", "10s\r\n", "9999999w", "=,=", "http://",
	} {
		f.Add(seed)
	}
	if list, err := ParseAddresses("a:1;b:2 "); err != nil || len(list) != 2 {
		f.Fatalf("the valid seed parses as %q, error %v, want 2 addresses and no error", list, err)
	}
	f.Fuzz(func(t *testing.T, text string) {
		d, err := ParseDuration(text)
		if plain, wrong := time.ParseDuration(text); wrong == nil && (err != nil || d != plain) {
			t.Fatalf("ParseDuration(%q) = %v, error %v, want %v as from time.ParseDuration and no error", text, d, err, plain)
		}
		if again, wrong := ParseDuration(d.String()); wrong != nil || again != d {
			t.Fatalf("ParseDuration(%q) = %v, but its canonical form parses as %v, error %v, want the same value and no error",
				text, d, again, wrong)
		}
		list, err := ParseAddresses(text)
		if err != nil {
			return
		}
		for _, one := range list {
			if one != strings.Join(strings.Fields(one), "") || strings.ContainsAny(one, ",;") {
				t.Fatalf("ParseAddresses(%q) has the item %q, want no white space or separator in it", text, one)
			}
		}
	})
}
