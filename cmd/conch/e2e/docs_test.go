//go:build unix

package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/docexamples"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testcache"
	"github.com/conch-lock/conch/testkit/tier"
)

const repository = "../../.."

// defaultEndpoint is the client address in the examples.
const defaultEndpoint = "127.0.0.1:7654"

// loopbackSubnet is the first three bytes of loopback addresses, such as "127.70.80.". Examples use
// fixed ports, so each page runs in a subnet of its own.
type loopbackSubnet string

// newLoopbackSubnet returns a subnet that no other test uses, in this process or another.
// It derives the subnet from a reserved port.
func newLoopbackSubnet(t *testing.T) loopbackSubnet {
	t.Helper()
	ports, err := cluster.FreePorts(1)
	must(t, err)
	return loopbackSubnet(fmt.Sprintf("127.%d.%d.", ports[0]/256, ports[0]%256))
}

// rewriteAddresses moves the addresses 127.0.0.x in a text to the subnet.
func (s loopbackSubnet) rewriteAddresses(text string) string {
	return strings.ReplaceAll(text, "127.0.0.", string(s))
}

// TestDocumentationExamplesRun runs the examples of each page in order, in one shell. Package docexamples describes how to mark an
// example that cannot run here.
func TestDocumentationExamplesRun(t *testing.T) {
	tier.Require(t, tier.CI, "runs every example of the manual")
	t.Parallel()
	runDocExamples(t, repository,
		append(markdownPages(t, repository), clientHeaderExamples(t, repository), packageDocExamples(t, repository)))
}

// TestReleasedDocExamplesRunWithCurrentBinary checks that the examples of the newest release run with today's binary and Go client,
// and with the release's other clients. It leaves pages with unchanged examples to TestDocumentationExamplesRun.
func TestReleasedDocExamplesRunWithCurrentBinary(t *testing.T) {
	tier.Require(t, tier.Upgrades, "runs the examples of a release again")
	t.Parallel()
	today := map[string]string{}
	for _, p := range append(markdownPages(t, repository), packageDocExamples(t, repository)) {
		today[p.Name] = commandsIn(p)
	}
	source := released.Newest().NeedSource(t)
	pages := append(markdownPages(t, source), packageDocExamples(t, source))
	pages = slices.DeleteFunc(pages, func(p docexamples.Page) bool { return commandsIn(p) == today[p.Name] })
	for _, p := range pages {
		for i := range p.Examples {
			p.Examples[i].Prints = nil // Human-readable output may change between releases.
		}
	}
	runDocExamples(t, source, append(pages, clientHeaderExamples(t, source)))
}

// markdownPages returns the Markdown files below root.
func markdownPages(t *testing.T, root string) []docexamples.Page {
	t.Helper()
	pages, err := docexamples.Pages(root)
	must(t, err)
	return pages
}

func commandsIn(p docexamples.Page) (all string) {
	for _, e := range p.Examples {
		all += e.Language + e.Reason + "\n" + e.Text
	}
	return all
}

// runDocExamples runs the examples of each page in a parallel subtest, with the Python and Node clients below root.
func runDocExamples(t *testing.T, root string, pages []docexamples.Page) {
	requireShell(t)
	programs.Require(t, "bash")
	dir := t.TempDir()
	steps, subnets := make([][]exampleStep, len(pages)), make([]loopbackSubnet, len(pages))
	for i, p := range pages {
		if loose := regexp.MustCompile(`\n\n    (bin/|cd|conch|curl|go|make).*`).FindString(p.Text); loose != "" {
			t.Errorf("%s: this example is not in a fenced block, so no test runs it: %s", p.Name, loose)
		}
		subnets[i] = newLoopbackSubnet(t)
		for _, e := range p.Examples {
			if s := (exampleStep{example: e, commands: commandsOf(t, dir, subnets[i], p, e)}); s.commands != "" {
				steps[i] = append(steps[i], s)
			}
		}
	}
	must(t, os.WriteFile(filepath.Join(dir, "main.go"), []byte(goMain), 0o600))
	testcache.Disable()
	build := exec.CommandContext(t.Context(), "go", "build", "-o", filepath.Join(dir, "examples"))
	sources, err := filepath.Glob(filepath.Join(dir, "*.go"))
	must(t, err)
	build.Args, build.Dir = append(build.Args, sources...), repository
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("building the Go examples failed: %v\n%s", err, out)
	}
	must(t, os.Symlink(binary, filepath.Join(dir, "conch")))
	must(t, os.WriteFile(filepath.Join(dir, "make"), []byte("#!/bin/sh\n"), 0o700)) // The binary is already built.

	clients, err := filepath.Abs(filepath.Join(root, "clients"))
	must(t, err)
	must(t, os.Symlink(clients+"/node/conch.mjs", filepath.Join(dir, "conch.mjs")))
	must(t, os.Mkdir(filepath.Join(dir, "node_modules"), 0o700))
	must(t, os.Symlink(clients+"/node", filepath.Join(dir, "node_modules", "conch-client")))
	for i, p := range pages {
		if len(steps[i]) == 0 {
			continue
		}
		t.Run(strings.ReplaceAll(p.Name, "/", "-"), func(t *testing.T) {
			t.Parallel()
			endpoint := subnets[i].rewriteAddresses(defaultEndpoint)
			env := []string{
				"PATH=" + dir + ":" + os.Getenv("PATH"), "PYTHONPATH=" + clients + "/python", "PYTHONDONTWRITEBYTECODE=1",
				"CONCH_TIMEOUT=1m",
			}
			begin, all := "set -e", ""
			for _, s := range steps[i] {
				all += s.commands
			}
			for program, call := range map[string]string{
				"age":     "age-keygen",
				"curl":    "curl",
				"jq":      "jq",
				"openssl": "openssl",
				"python3": "python3",
				"node":    "node " + dir,
			} {
				if strings.Contains(all, call) {
					programs.Require(t, program)
				}
			}
			createsCluster := strings.Contains(all, "conch init")
			if !createsCluster {
				env = append(env, "CONCH_ENDPOINTS="+endpoint, "CONCH_LISTEN="+endpoint)
			}
			if !createsCluster && !strings.Contains(all, "conch dev") {
				begin += "\ntouch ready\nconch dev --nodes 1 >ready &\nuntil grep -q ready ready; do sleep 0.02; done"
			}
			runInShell(t, t.TempDir(), env, begin, steps[i])
		})
	}
}

// clientHeaderExamples returns the examples in the header comments of the single-file clients.
func clientHeaderExamples(t *testing.T, root string) docexamples.Page {
	t.Helper()
	page := docexamples.Page{Name: "clients"}
	for _, c := range []struct{ file, language, upload string }{
		{"clients/python/conch.py", "python", "def upload(token): pass\n"},
		{"clients/node/conch.mjs", "js", "function upload() {}\n"},
	} {
		text, err := os.ReadFile(filepath.Join(root, c.file))
		must(t, err)
		plain := regexp.MustCompile(`(?m)^ \* ?`).ReplaceAllString(string(text), "") // This strips the prefix of a JavaScript comment.
		example := regexp.MustCompile(`(?m)^    import .*\n(?:    .*\n|\n)+`).FindString(plain)
		if example == "" {
			t.Errorf("the header comment of %s has no example, want one", c.file)
		}
		example = regexp.MustCompile(`(?m)^    `).ReplaceAllString(example, "")
		page.Examples = append(page.Examples, docexamples.Example{
			Line: len(page.Examples) + 1, Language: c.language, Text: c.upload + example,
		})
	}
	return page
}

// packageDocExamples returns the examples in the package comments of the public Go packages. The example of conchtest is a
// test that runs in that package, and the example of sdk/gocron is in a separate module.
func packageDocExamples(t *testing.T, root string) docexamples.Page {
	t.Helper()
	page := docexamples.Page{Name: "packages"}
	for i, name := range []string{"sdk", "sdk/fence", "sdk/group", "sdk/once"} {
		text, err := os.ReadFile(filepath.Join(root, name, "doc.go"))
		must(t, err)
		about, _, _ := strings.Cut(string(text), "\n// # ")
		example := regexp.MustCompile(`(?m)(?:^//\t.*\n)+`).FindString(about)
		if example == "" {
			t.Errorf("the package comment of %s has no example before its first heading, want one", name)
		}
		page.Examples = append(page.Examples, docexamples.Example{
			Line: i + 1, Language: "go", Text: regexp.MustCompile(`(?m)^//\t`).ReplaceAllString(example, ""),
		})
	}
	page.Examples[0].Prints = []string{"backup is locked, token …"}
	page.Examples[1].Prints = []string{"by the holder", `fence: "report": token 41 is stale: …`}
	page.Examples[2].Prints = []string{"1 workers <nil>"}
	page.Examples[3].Prints = []string{"this call is for the run that was due at 2026-03-13 02:30:00 …"}
	return page
}

// commandsOf returns the shell commands that run an example, or "". Examples in other languages are written to files in
// dir.
func commandsOf(t *testing.T, dir string, subnet loopbackSubnet, p docexamples.Page, e docexamples.Example) string {
	t.Helper()
	name := regexp.MustCompile(`\W`).ReplaceAllString(p.Name, "_") + fmt.Sprint(e.Line)
	text := subnet.rewriteAddresses(e.Text)
	switch e.Language {
	case "sh", "python", "js", "go":
		if e.Reason != "" {
			return ""
		}
	case "toml", "crontab", "ini", "text", "": // Package cli tests the first three.
		return ""
	case "java", "xml", "sql":
		if e.Reason == "" {
			t.Errorf("%s:%d: the %s example names no test, want the name of the test that runs it", p.Name, e.Line, e.Language)
		}
		return ""
	default:
		t.Errorf("%s:%d: the example has the language %q, want a language that the tests can run or check", p.Name, e.Line, e.Language)
		return ""
	}
	switch e.Language {
	case "python":
		file := filepath.Join(dir, name+".py")
		must(t, os.WriteFile(file, []byte(text), 0o600))
		return "python3 " + file
	case "js":
		file := filepath.Join(dir, name+".mjs")
		must(t, os.WriteFile(file, []byte(text), 0o600))
		return "node " + file
	case "go":
		must(t, os.WriteFile(filepath.Join(dir, name+".go"), []byte(goSource(name, text)), 0o600))
		return "examples " + name
	}
	return text
}

// goMain runs the example that its argument names.
const goMain = `package main

import "os"

var examples = map[string]func(){}

func main() { examples[os.Args[1]]() }
`

// goSource turns an example into a part of the test program. The example is either a whole program, or the body of a
// function that has a context and a client and returns an error.
func goSource(name, text string) string {
	register := "\n\nfunc init() { examples[\"" + name + "\"] = " + name + " }\n"
	if strings.HasPrefix(text, "package main\n") {
		return strings.Replace(text, "func main()", "func "+name+"()", 1) + register
	}
	source := "package main\n"
	text = `func ` + name + `() {
	ctx := context.Background()
	cfg, err := sdk.ConfigFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	client, err := sdk.Dial(ctx, cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	if err := func() error {
` + text + `
		return nil
	}(); err != nil {
		log.Fatal(err)
	}
}`
	for _, path := range []string{
		"context", "errors", "fmt", "log", "net/http", "os", "time", "github.com/conch-lock/conch/sdk",
		"github.com/conch-lock/conch/sdk/fence", "github.com/conch-lock/conch/sdk/group", "github.com/conch-lock/conch/sdk/once",
		"hash/crc32", "github.com/conch-lock/conch/sdk/shards",
	} {
		if regexp.MustCompile(`\b` + filepath.Base(path) + `\.`).MatchString(text) {
			source += fmt.Sprintf("import %q\n", path)
		}
	}
	return source + text + register
}

// exampleStep is an example, with the commands that run the example.
type exampleStep struct {
	example  docexamples.Example
	commands string
}

// runInShell runs the steps in one shell, and compares the output of each step with the page.
func runInShell(t *testing.T, dir string, env []string, begin string, steps []exampleStep) {
	t.Helper()
	const mark = "=== the next step"
	script := begin + "\necho '" + mark + "'\n"
	for _, s := range steps {
		script += s.commands + "\necho '" + mark + "'\n"
	}
	shell := exec.CommandContext(timeoutContext(t, 4*time.Minute), "bash", "-c", script)
	shell.Dir, shell.Env = dir, append(os.Environ(), env...)
	shell.Env = append(shell.Env, "TMPDIR="+t.TempDir()) // conch dev cannot remove its data when it is killed below.
	shell.SysProcAttr = cluster.ProcessAttributes()
	shell.Cancel = func() error { return syscall.Kill(-shell.Process.Pid, syscall.SIGKILL) }
	file := filepath.Join(dir, "printed") // A background process would keep a pipe open.
	out, err := os.Create(file)
	must(t, err)
	defer out.Close()
	shell.Stdout, shell.Stderr = out, out
	err = shell.Run()
	if killed := shell.Cancel(); killed != nil && !errors.Is(killed, syscall.ESRCH) { // This kills the background processes.
		t.Errorf("killing the background processes returned %v, want no error or ESRCH", killed)
	}
	printed, readErr := os.ReadFile(file)
	must(t, readErr)
	t.Logf("%s", printed)
	said := strings.Split(string(printed), mark+"\n")[1:]
	for i, s := range steps {
		if i >= len(said)-1 {
			t.Fatalf("line %d: the shell exited (error: %v) before it finished this example:\n%s", s.example.Line, err, s.example.Text)
		}
		if missing := s.example.Missing(said[i]); missing != "" {
			t.Errorf("line %d: the output lacks %q. The example is\n%s\nIt printed\n%s", s.example.Line, missing, s.example.Text, said[i])
		}
	}
	if err != nil {
		t.Errorf("the shell that ran the examples ended with %v, want exit code 0", err)
	}
}
