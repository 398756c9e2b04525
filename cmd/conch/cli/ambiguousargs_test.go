package cli

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
)

// usageMessage runs an invalid command line, and returns the first line of the error message.
func usageMessage(t *testing.T, args ...string) string {
	t.Helper()
	a, out, errs := newTestApp(nil, errors.New("unexpected connection to a cluster"), nil)
	code := runCommandLine(a, args)
	first, _, _ := strings.Cut(errs.String(), "\n")
	if code != 64 || out.Len() > 0 {
		t.Errorf("conch %s: got exit code %d and stdout %.60q, want 64 and none; stderr: %s", app.ShellQuote(args), code, out, errs)
	}
	if strings.Contains(first, `\n`) || strings.Contains(first, `\t`) {
		t.Errorf("conch %s: the usage error is %s, want no escaped newline or tab in it", app.ShellQuote(args), first)
	}
	return strings.TrimPrefix(first, "conch: ")
}

// TestChildCommandWithoutDoubleDashIsRejected checks that the flags of a command that follows without -- are not parsed as conch's own
// flags. The command must not run, and the exit code and the message must say so.
func TestChildCommandWithoutDoubleDashIsRejected(t *testing.T) {
	for _, command := range []string{"lock", "elect", "kv watch"} {
		conch := strings.Fields(command)
		for _, tt := range []struct{ args, says []string }{
			{[]string{"disk", "df", "-h"}, []string{"disk -- df -h"}},
			{[]string{"disk", "df", "--help"}, []string{"disk -- df --help"}},
			{[]string{"disk", "-h", "df"}, []string{"disk -- df"}},
			{[]string{"disk", "sh", "-c", "exit 3"}, []string{"disk -- sh -c 'exit 3'"}},
			{[]string{"disk", "ls", "-lh", "it's"}, []string{`disk -- ls -lh 'it'"'"'s'`}},
			{[]string{"disk", "curl", "-o", "json", "-E", "cert"}, []string{"disk -- curl -o json -E cert"}},
			{[]string{"disk", "tar", "--timeout", "5", "-h", "--", "x"}, []string{"disk -- tar --timeout 5 -h -- x"}},
			{[]string{"--timeout", "3s", "disk", "--cell=default", "df", "-h"}, []string{"--timeout 3s disk --cell=default -- df -h"}},
		} {
			got := usageMessage(t, append(slices.Clone(conch), tt.args...)...)
			if want := "put -- before the command: conch " + command + " " + tt.says[0]; got != want {
				t.Errorf("conch %s %s: the usage error is %q, want %q", command, strings.Join(tt.args, " "), got, want)
			}
		}
	}
	got := usageMessage(t, append([]string{"lock", "x", "rm"}, slices.Repeat([]string{"a-file"}, 10000)...)...)
	if len(got) > 2*app.MaxEchoedCommandBytes || !strings.HasSuffix(got, "…") {
		t.Errorf("lock with 10000 arguments: the usage error has %d bytes and ends with %q, want at most %d bytes and a final ellipsis",
			len(got), got[max(0, len(got)-40):], 2*app.MaxEchoedCommandBytes)
	}
}

// TestValidCommandLineIsNotRejectedForMissingDoubleDash checks that valid command lines are not mistaken for ones with a missing --.
func TestValidCommandLineIsNotRejectedForMissingDoubleDash(t *testing.T) {
	for _, args := range []string{
		"lock x --try -- df -h", "lock --try x -- df -h", "lock --wait 1s -E 5 x --ttl 1s -- df",
		"lock -E5 x -- df", "elect --value v x -- df", "--timeout 1s lock x -- df a b",
	} {
		if cmd, err := checkAmbiguousArgs(newRootCommand(&app.App{}), strings.Fields(args)); err != nil {
			t.Errorf("conch %s: got the error %v for %s, want none", args, err, cmd.CommandPath())
		}
	}
	for _, args := range []string{"lock --help", "lock x --help", "lock x -h", "elect x --help", "help lock", "help locks show", "help"} {
		if got := execute(nil, strings.Fields(args)...); got.code != 0 || !strings.Contains(got.out, "Usage:") {
			t.Errorf("conch %s: got %v, want exit code 0 and %q in stdout", args, got, "Usage:")
		}
	}
}

func TestMistypedCommandGetsSuggestion(t *testing.T) {
	for args, want := range map[string]string{
		"unlock x --token 5":       `unknown command "unlock": did you mean conch locks break?`,
		"lokc x -- df -h":          `unknown command "lokc": did you mean conch lock?`,
		"electon":                  `unknown command "electon": did you mean conch elect or conch elections?`,
		"comp":                     `unknown command "comp": did you mean conch completion?`,
		"ls":                       `unknown command "ls": did you mean conch cells ls, conch elections ls, conch jobs ls, conch locks ls, conch members ls, conch sessions ls or conch snapshot ls?`,
		"put k v":                  `unknown command "put": did you mean conch kv put?`,
		"nonsense":                 `unknown command "nonsense"`,
		"locks shwo x":             `unknown command "shwo": did you mean conch locks show?`,
		"locks brek x --token 5":   `unknown command "brek": did you mean conch locks break?`,
		"--timeout 1s kv gte":      `unknown command "gte": did you mean conch kv get?`,
		"leader move":              `unknown command "move": expected conch leader transfer NODE`,
		"help unlock":              `unknown command "unlock": did you mean conch locks break?`,
		"help locks brek":          `unknown command "brek": did you mean conch locks break?`,
		"status --timeuot 5s":      "unknown flag: --timeuot: did you mean --timeout?",
		"lock x --nonsense -- df":  "unknown flag: --nonsense; put the command and its flags after --",
		"lock -n x -- df":          "unknown shorthand flag: 'n' in -n: did you mean --try?",
		"elect x -w 5 -- df":       "unknown shorthand flag: 'w' in -w: did you mean --wait?",
		"elect x -s -- df":         "unknown shorthand flag: 's' in -s; put the command and its flags after --",
		"lock x -l":                "unknown shorthand flag: 'l' in -l; put the command and its flags after --",
		"locks break x --reson no": "unknown flag: --reson: did you mean --reason?",
	} {
		if got := usageMessage(t, strings.Fields(args)...); got != want {
			t.Errorf("conch %s: the usage error is %q, want %q", args, got, want)
		}
	}
	got := execute(nil, "-o", "json", "unlock")
	if got.err != `{"code":"USAGE","message":"unknown command \"unlock\": did you mean conch locks break?","definite":true}`+"\n" {
		t.Errorf("conch -o json unlock: stderr is %q, want %q", got.err,
			`{"code":"USAGE","message":"unknown command \"unlock\": did you mean conch locks break?","definite":true}`+"\n")
	}
}

// FuzzWords checks that PositionalIndexes finds the same positional arguments as the flag parser.
func FuzzWords(f *testing.F) {
	vocabulary := []string{
		"x", "", "-", "--", "df", "-h", "--help", "--try", "--try=false", "-E", "-E5", "-E=5", "7", "--wait", "1s", "--wait=1s",
		"--label", "a=b", "-o", "json", "-ojson", "-hE", "-hojson", "--timeout", "--nonsense", "-l", "-h=true",
	}
	for i := range vocabulary {
		f.Add([]byte{0, byte(i), 4, byte(i), 12, byte(i)})
	}
	a, _, _ := newTestApp(nil, nil, nil)
	lock, _, err := newRootCommand(a).Find([]string{"lock"})
	if err != nil {
		f.Fatal(err)
	}
	if err := lock.ParseFlags([]string{"x", "--try", "df", "--try", "7", "--try"}); err != nil {
		f.Fatalf("ParseFlags of a valid lock command line returned the error %v, want none", err)
	}
	f.Fuzz(func(t *testing.T, picks []byte) {
		var args []string
		for _, p := range picks {
			args = append(args, vocabulary[int(p)%len(vocabulary)])
		}
		a, _, _ := newTestApp(nil, nil, nil)
		lock, _, err := newRootCommand(a).Find([]string{"lock"})
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, i := range app.PositionalIndexes(lock, args) {
			got = append(got, args[i])
		}
		if lock.ParseFlags(args) != nil {
			return
		}
		want := lock.Flags().Args()
		if dash := lock.ArgsLenAtDash(); dash >= 0 {
			want = want[:dash]
		}
		if !slices.Equal(got, want) {
			t.Fatalf("the positional arguments of %q are %q, want %q", args, got, want)
		}
	})
}
