package cli

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/cmd/conch/host"
	"github.com/conch-lock/conch/testkit/docexamples"
	"github.com/conch-lock/conch/testkit/memcell"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// recordingConch is a script that replaces conch, and records its arguments and input. The script prints only the handle
// of conch locks acquire.
const recordingConch = `#!/bin/bash
IFS= read -r -d '' input
printf '%s\0' "$input" "$@" > "$RECORDED/$$"
[[ "$1 $2" != "locks acquire" ]] || echo "$HANDLE 91"
`

// exampleHandle is a well-formed lock handle of the default cell.
const exampleHandle = "lock1_AAAAAAAAAAAAAAAAAAAAAAEBZGVmYXVsdABkZXBsb3l_1czk"

// shellPrelude prepares the shell for an example. A polling loop ends at the first sleep, because the loop's condition
// never changes here.
const shellPrelude = `fpath=(- .)
shopt -s expand_aliases
cat() { [[ $1 == reboot.handle ]] && echo "$HANDLE"; }
sudo() { "$@"; }
in_container() { [[ $* == *exec*' conch '* ]] || return 0; local words=$*; conch ${words##* conch }; }
alias docker=in_container kubectl=in_container
kill() { :; } # A killed conch would leave an incomplete record.
alias sleep='break; :'
`

// shellExample is text that the documentation tells a user to type or paste into a shell.
type shellExample struct{ where, text string }

// allShellExamples returns each example line of the help texts. From the Markdown files, the result has the shell blocks,
// the crontabs, and the commands in sentences and tables.
func allShellExamples(t *testing.T) (out []shellExample) {
	t.Helper()
	a, _, _ := newTestApp(nil, nil, nil)
	var walk func(*cobra.Command)
	walk = func(c *cobra.Command) {
		for line := range strings.Lines(strings.ReplaceAll(c.Example, "\\\n", " ")) {
			out = append(out, shellExample{c.CommandPath() + " --help", line})
		}
		for _, below := range c.Commands() {
			walk(below)
		}
	}
	walk(newRootCommand(a))
	for _, page := range documentationPages(t) {
		var blocks []string
		for _, e := range page.Examples {
			switch e.Language {
			case "sh":
				if page.Name == "docs/kubernetes.md" {
					continue // Package packaging/kubetest runs these examples.
				}
				blocks = append(blocks, e.Text)
			case "crontab":
				if strings.Contains(e.Text, "# conch:") {
					continue // TestDocumentedJobRecipesRun in package e2e runs this example.
				}
				blocks = append(blocks, regexp.MustCompile(`(?m)^((\S+ +){5}|[A-Z_]+=.*$)`).ReplaceAllString(
					strings.ReplaceAll(e.Text, "/etc/conch-cron.env", os.DevNull), ""))
			case "ini": // a systemd unit
				for _, m := range regexp.MustCompile(`(?m)^ExecStart=\S*/(conch .*)$`).FindAllStringSubmatch(e.Text, -1) {
					blocks = append(blocks, m[1])
				}
			}
		}
		for _, m := range regexp.MustCompile("`(conch [^`\n]* -- [^`\n]+)`").FindAllStringSubmatch(page.Text, -1) {
			blocks = append(blocks, m[1])
		}
		for _, block := range blocks {
			if regexp.MustCompile(`(?m)(^|\s)conch [a-z]`).MatchString(block) {
				out = append(out, shellExample{page.Name, block})
			}
		}
	}
	return out
}

// The system's cron mails a crontab's variables, and all users can read a program's arguments.
func TestNoRecipeShowsSecretInMailOrProcessList(t *testing.T) {
	urlInCrontab := regexp.MustCompile(`(?m)^CONCH_URL=`)
	secretArgument := regexp.MustCompile(`(?i)\bcurl [^|\n]*"[^"\n]*\$\{?(\w*(token|secret_access_key|password)|CHAT_URL|HEARTBEAT_URL)\b`)
	throughFile := regexp.MustCompile(`<\(echo [^)]*\)`)
	recipes := map[string]string{}
	for _, page := range documentationPages(t) {
		for i, e := range page.Examples {
			if e.Language == "sh" || e.Language == "crontab" {
				recipes[fmt.Sprint(e.Language, " ", i, " of ", page.Name)] = e.Text
			}
		}
	}
	example, err := os.ReadFile("../../../examples/backup/crontab")
	if err != nil {
		t.Fatal(err)
	}
	recipes["crontab of examples/backup"] = string(example)
	for name, text := range recipes {
		if strings.HasPrefix(name, "crontab") && urlInCrontab.MatchString(text) {
			t.Errorf("the %s sets CONCH_URL, want the URL in a file of its own", name)
		}
		if found := secretArgument.FindString(throughFile.ReplaceAllString(strings.ReplaceAll(text, "\\\n", " "), "")); found != "" {
			t.Errorf("the %s has %q, want curl to read the secret from a file or a pipe", name, found)
		}
	}
}

// documentationPages returns the pages of the documentation.
func documentationPages(t *testing.T) []docexamples.Page {
	t.Helper()
	all, err := docexamples.Pages("../../..")
	if err != nil || len(all) == 0 {
		t.Fatalf("found %d documentation pages with the error %v, want at least 1 and no error", len(all), err)
	}
	return all
}

// TestDocumentedExampleCommandsCauseNoUsageError runs the example commands through a shell, and checks that conch rejects none of them as a
// usage error.
func TestDocumentedExampleCommandsCauseNoUsageError(t *testing.T) {
	tier.Require(t, tier.CI, "runs every command of the manual")
	bash := programs.Path(t, "bash")
	home := t.TempDir()
	if err := os.WriteFile(filepath.Join(home, "conch"), []byte(recordingConch), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{"state.json", "motd.txt", "reboot.handle", "secret.txt", "leaked.env"} { // The examples read these.
		if err := os.WriteFile(filepath.Join(home, file), []byte("{}"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.MkdirAll(filepath.Join(home, ".config/fish/completions"), 0o700); err != nil {
		t.Fatal(err)
	}
	settings := filepath.Join(home, "conch.toml")
	if err := os.WriteFile(settings, []byte(`data-dir = "/var/lib/conch"`), 0o600); err != nil {
		t.Fatal(err)
	}
	all := allShellExamples(t)
	if len(all) < 80 {
		t.Fatalf("found %d shell examples, want at least 80", len(all))
	}
	t.Chdir(home) // The commands write their files here.
	for _, it := range all {
		recorded := t.TempDir()
		// No program but conch is available, so the other commands on a line have no effect.
		shell := exec.Command(bash, "-c", shellPrelude+it.text+"\nwait")
		shell.Dir, shell.Env = home, []string{
			"PATH=" + home, "HOME=" + home, "RECORDED=" + recorded, "CONCH_TOKEN=91", "HANDLE=" + exampleHandle,
		}
		said, _ := shell.CombinedOutput() // The error is ignored because jq and other programs are missing.
		calls, err := os.ReadDir(recorded)
		if err != nil || len(calls) == 0 {
			t.Errorf("%s: the example ran conch %d times, ReadDir error %v, want at least once and no error:\n%s\nthe shell printed: %s",
				it.where, len(calls), err, it.text, said)
		}
		for _, call := range calls {
			text, err := os.ReadFile(filepath.Join(recorded, call.Name()))
			if err != nil {
				t.Fatal(err)
			}
			words := strings.Split(strings.TrimSuffix(string(text), "\x00"), "\x00")
			if i := slices.Index(words, "/etc/conch.toml"); i > 0 {
				words[i] = settings
			}
			if i := slices.Index(words, packagedSecretFile); i > 0 {
				words[i] = newSecretFile(t)
			}
			if i := slices.Index(words, "--"); i > 0 && words[1] == "supervise" { // Outside Linux, the program would replace this process.
				words[i+1] = filepath.Join(home, "missing")
			}
			code, errs := runAgainstRejectingCluster(t, words[0], words[1:])
			lacksInput := strings.Contains(errs, "missing S3 credentials") || strings.Contains(errs, os.DevNull+" has no job ") ||
				strings.Contains(errs, "the input has no access token") || strings.Contains(errs, "the crontab has no jobs")
			if code == app.ExitUsage && !lacksInput {
				t.Errorf("%s: the example exits with code 64, want no usage error:\n%s\nstderr: %s", it.where, it.text, errs)
			}
		}
	}
}

// packagedSecretFile is where the examples expect the cluster secret.
const packagedSecretFile = "/etc/conch/secret"

// newSecretFile returns the path of a file with a new cluster secret.
func newSecretFile(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(path, []byte(certificates.NewSecret()), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// runAgainstRejectingCluster runs a command line against a cluster and servers that reject everything. Errors in the
// command line itself are reported before any request.
func runAgainstRejectingCluster(t *testing.T, input string, args []string) (code int, errs string) {
	t.Helper()
	c := clitest.NewCell(t)
	c.Freeze() // Hundreds of cells exist until the test ends.
	c.FailAll(memcell.Reject(api.Code_HELD, ""))
	env := map[string]string{"CONCH_TOKEN": "91", "CONCH_TIMEOUT": "", "CONCH_TTL": ""}
	if slices.Contains(args, "import") || slices.Contains(args, "snapshot") || slices.Contains(args, "ui") { // these dial by themselves
		own := httptest.NewServer(http.NotFoundHandler())
		defer own.Close()
		env["CONCH_ENDPOINTS"], env["CONCH_TIMEOUT"] = own.Listener.Addr().String(), "100ms"
		for i := range args {
			args[i] = regexp.MustCompile(`[\w.-]+:\d{4}\b`).ReplaceAllString(args[i], env["CONCH_ENDPOINTS"])
		}
	}
	if slices.Contains(args, "certs") || slices.Contains(args, "restore") { // these use the settings of the node on the machine
		env["CONCH_SECRET"], env["CONCH_DATA_DIR"] = certificates.NewSecret(), t.TempDir()
	}
	a, _, said := newTestApp(c, nil, env)
	a.In = strings.NewReader(cmp.Or(input, "typed at the terminal\n"))
	a.StartNode = func(host.Spec) (host.Node, error) { return nil, errors.New("not started") }
	if args[0] == "cron" { // would run until a signal; TestDocumentedJobRecipesRun in package e2e runs the files
		args = slices.DeleteFunc(args, func(arg string) bool {
			return !strings.HasPrefix(arg, "--") && (strings.Contains(arg, "crontab") || strings.HasSuffix(arg, ".d"))
		})
		args = append(args, os.DevNull)
		if !slices.Contains(args, "--run") { // --run excludes --check, and stops because the file lacks the job.
			args = append(args, "--check")
		}
	}
	if slices.Contains([]string{"dev", "init", "join"}, args[0]) { // would take ports, or contact the listed hosts
		command, _, _ := newRootCommand(a).Find(args[:1])
		if err := command.ParseFlags(args[1:]); err != nil {
			return app.ExitUsage, err.Error()
		}
		return app.ExitFailed, ""
	}
	return runCommandLine(a, args), said.String()
}

// TestDocumentedTOMLExamplesAreAcceptedByServe checks that the settings in the documentation are valid node settings.
func TestDocumentedTOMLExamplesAreAcceptedByServe(t *testing.T) {
	found := 0
	for _, page := range documentationPages(t) {
		for _, e := range page.Examples {
			if e.Language != "toml" {
				continue
			}
			found++
			path := filepath.Join(t.TempDir(), "conch.toml")
			if err := os.WriteFile(path, []byte(strings.ReplaceAll(e.Text, packagedSecretFile, newSecretFile(t))), 0o600); err != nil {
				t.Fatal(err)
			}
			code, errs := runAgainstRejectingCluster(t, "", []string{"serve", "--config", path})
			if code != app.ExitFailed || !strings.Contains(errs, "not started") {
				t.Errorf("serve with the settings of %s:%d: got exit code %d and stderr %q, want %d and \"not started\"",
					page.Name, e.Line, code, errs, app.ExitFailed)
			}
		}
	}
	if found == 0 {
		t.Error("found no TOML example in the documentation, want at least 1")
	}
}
