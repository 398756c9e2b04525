package shellcmd

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/programs"
)

func TestFormatQuotesValuesForTheShell(t *testing.T) {
	for _, c := range []struct {
		template string
		values   []string
		want     string
	}{
		{"conch jobs status %s", []string{"team-a/backup_1.x"}, "conch jobs status team-a/backup_1.x"},
		{"conch jobs status %s", []string{"büro/備份"}, "conch jobs status büro/備份"},
		{"conch jobs status %s", []string{"x;>marker"}, "conch jobs status 'x;>marker'"},
		{"conch jobs status %s", []string{"--help"}, "conch jobs status -- --help"},
		{"conch jobs status %s", []string{"a\u202eb"}, `conch jobs status $'a\342\200\256b'`},
		{"conch cells move %s %s", []string{"%s", "n1"}, "conch cells move %s n1"},
		{"conch cells move %s %s", []string{"a", "-n"}, "conch cells move -- a -n"},
		{"conch cells move %s --on=NODES", []string{"a"}, "conch cells move a --on NODES"},
		{"conch cells move %s --on=NODES", []string{"-a;b"}, "conch cells move --on NODES -- '-a;b'"},
		{"conch members add --learner %s HOST:PORT", []string{"-n"}, "conch members add --learner -- -n HOST:PORT"},
		{"conch members recover --data-dir=%s", []string{"-a=b c"}, "conch members recover --data-dir '-a=b c'"},
	} {
		if got := Format(c.template, c.values...); got != c.want {
			t.Errorf("Format(%q, %q) = %s, want %s", c.template, c.values, got, c.want)
		}
	}
}

var hostileWords = []string{
	"", " ", "a  b", "x;>marker", "$(touch marker)", "`touch marker`", "it's", `';touch marker;'`, `\';touch marker;#`, `"`, `a\`, "*",
	"~", "{a,b}", "#", "!!", "=ls", "a&b|c", "\n>marker", "\u202e';touch marker;'", "\x1b[2J\\", "\xff7", "a\u3164b",
}

// shellArguments returns what a shell passes for a word, with a NUL byte after each argument.
func shellArguments(t *testing.T, shell, word string) string {
	t.Helper()
	programs.Require(t, shell)
	cmd := exec.Command(shell, "-c", `printf '%s\0' `+word)
	cmd.Dir = t.TempDir()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s cannot read the word %s: %v: %s", shell, word, err, out)
	}
	return string(out)
}

func FuzzBashReadsTheOriginalWord(f *testing.F) {
	for _, s := range hostileWords {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		s = strings.ReplaceAll(s, "\x00", "") // no argument can contain a NUL byte
		if got := shellArguments(t, "bash", Quote(s)); got != s+"\x00" {
			t.Errorf("bash reads %s as %q, want the one argument %q", Quote(s), got, s)
		}
	})
}

func TestQuotedWordStaysOneArgumentIfBackslashesAreDoubled(t *testing.T) {
	var words []string
	for _, s := range hostileWords {
		words = append(words, strings.ReplaceAll(Quote(s), `\`, `\\`))
	}
	for _, shell := range []string{"sh", "bash"} {
		if got := shellArguments(t, shell, strings.Join(words, " ")); strings.Count(got, "\x00") != len(words) {
			t.Errorf("%s reads %d arguments from the quoted words, want %d: %q", shell, strings.Count(got, "\x00"), len(words), got)
		}
	}
}
