package cli

import (
	"errors"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/conch-lock/conch/bounds"
	"github.com/conch-lock/conch/cmd/conch/config"
)

// FuzzTxn: any text is a transaction or refused with its line; it is never
// taken for more than it says.
func FuzzTxn(f *testing.F) {
	f.Add("if lock backup = 7\nput backup/last \"now \\\"x\\\"\"\nelse\nget prefix a\ndel k\n")
	f.Add("# comment\n\n  put k v 9\nif value k < \"\\xff\"")
	f.Add("\ufeffput 'a b' 'c'\r\nput 'd'e 'f")
	f.Add("\xff\xfep\x00u\x00t\x00 \x00a\x00 \x00b\x00")
	f.Add("if version k = 99999999999999999999")
	f.Add("put \"")
	const valid = "if lock backup = 7\nput k v\nelse\nget k\n"
	f.Add(valid)
	if txn, err := parseTxn(strings.NewReader(valid)); err != nil || len(txn.Else) != 1 {
		f.Fatalf("the valid seed: %+v, %v", txn, err)
	}
	f.Fuzz(func(t *testing.T, text string) {
		txn, err := parseTxn(strings.NewReader(text))
		if err != nil {
			var u *usageError
			if !errors.As(err, &u) && len(text) < maxTxnInputBytes {
				t.Fatalf("%q: %v is no error of usage", text, err)
			}
			return
		}
		saved, err := config.DecodeText([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		text, lines := string(saved), 0
		for line := range strings.Lines(text) {
			if s := strings.TrimSpace(line); s != "" && !strings.HasPrefix(s, "#") {
				lines++
			}
		}
		if n := len(txn.If) + len(txn.Then) + len(txn.Else); n == 0 || n > lines {
			t.Fatalf("%q: %d conditions and operations of %d lines", text, n, lines)
		}
		// Quoting is exact: what was split and quoted again splits the same.
		for line := range strings.Lines(text) {
			words, err := splitWords(line)
			if err != nil {
				t.Fatalf("%q passed before: %v", line, err)
			}
			var quoted []string
			for _, w := range words {
				quoted = append(quoted, strconv.Quote(w))
			}
			again, err := splitWords(strings.Join(quoted, " "))
			if err != nil || strings.Join(again, "\x00") != strings.Join(words, "\x00") {
				t.Fatalf("%q: %q, and quoted %q, %v", line, words, again, err)
			}
		}
	})
}

// FuzzArguments: names, labels and numbers of the command line that pass are
// within the bounds of the contract.
func FuzzArguments(f *testing.F) {
	f.Add("a", "k=v", "7", "2s")
	f.Add("", "=", "0", "")
	f.Add("\x00", strings.Repeat("k", 65)+"=v", "18446744073709551615", "1ns")
	_, err := parseNumber("N", "7")
	if err := errors.Join(err, checkName("NAME", "a"), parseLabels(map[string]string{}, []string{"k=v", "k=v"})); err != nil {
		f.Fatalf("the valid seed: %v", err)
	}
	f.Fuzz(func(t *testing.T, name, label, number, command string) {
		if checkName("NAME", name) == nil && (name == "" || !bounds.Text(name, bounds.Name)) {
			t.Fatalf("the name %q passed", name)
		}
		into := map[string]string{}
		if parseLabels(into, []string{label, label}) == nil {
			for k, v := range into {
				if k == "" || len(k) > bounds.LabelKey || len(v) > bounds.LabelValue || !utf8.ValidString(k+v) {
					t.Fatalf("the label %q=%q passed", k, v)
				}
			}
		}
		if n, err := parseNumber("N", number); err == nil && n == 0 {
			t.Fatalf("%q is %d", number, n)
		}
		if s := truncateLabelValue(command); !bounds.Text(s, bounds.LabelValue) {
			t.Fatalf("%q became %q", command, s)
		}
		for _, withArgs := range []bool{false, true} {
			for k, v := range processLabels([]string{command, name}, withArgs) {
				if len(k) > bounds.LabelKey || !bounds.Text(v, bounds.LabelValue) {
					t.Fatalf("own label %q=%q", k, v)
				}
			}
		}
	})
}
