package data

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/internal/textfile"
)

// FuzzTxn checks that any text is either parsed as a transaction or rejected with its line number. The transaction never
// contains more than the text says.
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
		f.Fatalf("the valid seed parses as %+v, error %v, want 1 else operation and no error", txn, err)
	}
	f.Fuzz(func(t *testing.T, text string) {
		txn, err := parseTxn(strings.NewReader(text))
		if err != nil {
			var u *app.UsageError
			if !errors.As(err, &u) && len(text) < maxTxnInputBytes {
				t.Fatalf("parseTxn(%q) returned %v, want a UsageError", text, err)
			}
			return
		}
		text, lines := string(textfile.Decode([]byte(text))), 0
		for line := range strings.Lines(text) {
			if s := strings.TrimSpace(line); s != "" && !strings.HasPrefix(s, "#") {
				lines++
			}
		}
		if n := len(txn.If) + len(txn.Then) + len(txn.Else); n == 0 || n > lines {
			t.Fatalf("parseTxn(%q) has %d conditions and operations, want 1 to %d, the number of lines", text, n, lines)
		}
		// Quoting must round-trip: splitting a line, quoting the words and splitting again gives the same words.
		for line := range strings.Lines(text) {
			words, err := splitWords(line)
			if err != nil {
				t.Fatalf("splitWords rejects the line %q, which parseTxn accepted: %v", line, err)
			}
			var quoted []string
			for _, w := range words {
				quoted = append(quoted, strconv.Quote(w))
			}
			again, err := splitWords(strings.Join(quoted, " "))
			if err != nil || strings.Join(again, "\x00") != strings.Join(words, "\x00") {
				t.Fatalf("the quoted words of %q split into %q, error %v, want %q and no error", line, again, err, words)
			}
		}
	})
}

func TestParseTxnAcceptsValidInputAndExplainsSyntaxErrors(t *testing.T) {
	good := "# a comment\nif lock backup = 91\nif value \"a key\" != \"x\\n\"\nif version k > 0\n\nput k \"some value\"\nput k v 17\nget k\nget prefix k/\nelse\ndel k\ndel prefix \"\"\n"
	txn, err := parseTxn(strings.NewReader(good))
	if err != nil {
		t.Fatalf("parseTxn rejects the valid transaction: %v", err)
	}
	if len(txn.If) != 3 {
		t.Errorf("the parsed transaction has %d conditions, want 3", len(txn.If))
	}
	if len(txn.Then) != 4 {
		t.Errorf("the parsed transaction has %d operations before else, want 4", len(txn.Then))
	}
	if len(txn.Else) != 2 {
		t.Errorf("the parsed transaction has %d operations after else, want 2", len(txn.Else))
	}
	for text, says := range map[string]string{
		"put k":               `line 1 of standard input: cannot parse "put k": expected put KEY VALUE`,
		"put k v x":           `put: the session ID must be a positive integer, got "x"`,
		"get a b":             `"get a b": expected put KEY VALUE`,
		"get k\nif mod k = 1": "line 2 of standard input: conditions must come before operations",
		"if mod k = x":        `mod must be compared with a number, got "x"`,
		"if mod k ~ 1":        `the operator must be =, !=, < or >, got "~"`,
		"if colour k = 1":     `session or lock, got "colour"`,
		"if lock k > 1":       "must use the operator =",
		"if mod k":            "a condition must have the form",
		"else\nelse":          "else must appear only once",
		`put "k v`:            "unclosed quote",
		"\n#\n":               "no transaction",
	} {
		_, err := parseTxn(strings.NewReader(text))
		if err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("parseTxn(%q) returned %v, want %q in the error", text, err, says)
		}
		if app.ExitCodeOf(err) != app.ExitUsage {
			t.Errorf("the error for %q has the exit code %d, want %d", text, app.ExitCodeOf(err), app.ExitUsage)
		}
	}
}

func TestSplitWordsKeepsQuotedTextAndRejectsMisplacedQuotes(t *testing.T) {
	for line, want := range map[string][]string{
		`put 'a b' 'c "d" \n'`: {"put", "a b", `c "d" \n`}, `put a ''`: {"put", "a", ""},
		"put a it's": {"put", "a", "it's"}, `put "it's" 'x'  `: {"put", "it's", "x"},
	} {
		if got, err := splitWords(line); !slices.Equal(got, want) || err != nil {
			t.Errorf("splitWords(%q) = %q, error %v, want %q and no error", line, got, err, want)
		}
	}
	for _, line := range []string{"put a 'b", "put a 'it's'", "'", "put 'a'b"} {
		got, err := splitWords(line)
		if err == nil || !strings.Contains(err.Error(), "use double quotes for a word that contains a single quote") {
			t.Errorf("splitWords(%q) = %q, error %v, want an error that suggests double quotes", line, got, err)
		}
	}
}
