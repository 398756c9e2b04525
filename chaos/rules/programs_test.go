//go:build unix

package rules

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/javaclient"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testcache"
	"github.com/conch-lock/conch/testkit/testenv"
)

// A client is a column of the matrix.
type client string

const (
	command client = "command"
	golang  client = "go"
	java    client = "java"
	threads client = "python-threads"
	asyncio client = "python-asyncio"
	node    client = "node"
)

var clients = []client{command, golang, java, threads, asyncio, node}

// shellWork has the command's version of each kind of work that testdata/worker.go describes.
var shellWork = map[string]string{
	"steps":  "while :; do echo working; sleep 0.1; done",
	"brief":  "echo working",
	"fail":   "echo working; false",
	"exit":   "echo working; exit 3",
	"hang":   "echo working; exec sleep 3600",
	"gated":  `echo working; until [ -e "$GATE" ]; do sleep 0.1; done`,
	"child":  `exec "$CHILD"`,
	"nested": `echo outer; "$BINARY" lock inner -- echo working; true`,
}

var codeBlock = regexp.MustCompile("(?ms)^```\\w+[^\n]*\n(.*?)^```")

// A toolbox has the programs that all cells share. It builds each Go program at its first use.
type toolbox struct {
	root, dir, binary string
	goWorker, goGuide func() (string, error)
	guides            map[client][]string // the commands of the guides' leaders, except for Go
}

func newToolbox(t *testing.T) *toolbox {
	programs.Require(t, "python3", "node", "java")
	root, err := filepath.Abs("../..")
	must(t, err)
	b := &toolbox{root: root, dir: t.TempDir()}
	if err := javaclient.Check(b.path("clients")); err != nil {
		testenv.SkipMissing(t, "%v", err)
	}
	b.binary, err = cluster.Build(t.Context(), b.dir)
	must(t, err)
	b.goWorker = b.goProgram("worker", ".", b.path("chaos/rules/testdata/worker.go"))
	b.writeGuideLeaders(t)
	return b
}

func (b *toolbox) path(name string) string { return filepath.Join(b.root, name) }

// goProgram returns a function that builds a source file with the dependencies of a module.
func (b *toolbox) goProgram(name, module, source string) func() (string, error) {
	testcache.Disable()
	return sync.OnceValues(func() (string, error) {
		program := filepath.Join(b.dir, name)
		if out, err := exec.Command("go", "build", "-C", b.path(module), "-o", program, source).CombinedOutput(); err != nil {
			return "", fmt.Errorf("build %s: %w\n%s", source, err, out)
		}
		return program, nil
	})
}

// writeGuideLeaders turns the leader of each guide, with its shutdown code, into a program.
func (b *toolbox) writeGuideLeaders(t *testing.T) {
	example := func(page, text string) string {
		content, err := os.ReadFile(b.path(page))
		must(t, err)
		for _, block := range codeBlock.FindAllStringSubmatch(string(content), -1) {
			if strings.Contains(block[1], text) {
				return block[1]
			}
		}
		t.Fatalf("%s has no example with %q", page, text)
		return ""
	}
	write := func(name, source string) string {
		file := filepath.Join(b.dir, name)
		must(t, os.WriteFile(file, []byte(source), 0o600))
		return file
	}
	const javaPage, placeholder = "clients/java/README.md", "// The remaining examples go here."
	javaCommand := javaclient.Command(b.path("clients"), "")
	javaSource := strings.Replace(example(javaPage, placeholder), placeholder, example(javaPage, "addShutdownHook"), 1)
	javaCommand[len(javaCommand)-1] = write("Example.java", javaSource)
	must(t, os.Mkdir(filepath.Join(b.dir, "node_modules"), 0o700))
	must(t, os.Symlink(b.path("clients/node"), filepath.Join(b.dir, "node_modules", "conch-client")))

	b.goGuide = b.goProgram("leader", "examples", write("leader.go", example("docs/go-client.md", "SIGTERM")))
	b.guides = map[client][]string{
		command: {b.binary, "elect", name, "--", "sh", "-c", shellWork["steps"]},
		java:    javaCommand,
		threads: {programs.Path(t, "python3"), write("leader.py", example("clients/python/README.md", "signal.SIGTERM"))},
		asyncio: {programs.Path(t, "python3"), write("service.py", example("clients/python/README.md", "add_signal_handler"))},
		node:    {"node", write("leader.mjs", example("clients/node/README.md", "SIGTERM"))},
	}
}

func (b *toolbox) guideCommand(t *testing.T, c client) []string {
	if c != golang {
		return b.guides[c]
	}
	program, err := b.goGuide()
	must(t, err)
	return []string{program}
}

func (b *toolbox) workerCommand(t *testing.T, c client, call, work string, waitSeconds int) []string {
	var program []string
	switch c {
	case command:
		program = b.conchCommand(call, name)
		if waitSeconds > 0 {
			program = append(program, fmt.Sprintf("--wait=%ds", waitSeconds))
		}
		if work == "unhealthy" {
			marker := filepath.Join(t.TempDir(), "worked")
			return append(program, "--health-cmd=test ! -e '"+marker+"'", "--",
				"sh", "-c", `trap '' TERM; touch "$0"; `+shellWork["hang"], marker)
		}
		return append(program, "--", "sh", "-c", shellWork[work])
	case golang:
		worker, err := b.goWorker()
		must(t, err)
		program = []string{worker}
	case java:
		program = javaclient.Command(b.path("clients"), "RulesWorker")
	case threads:
		program = []string{programs.Path(t, "python3"), b.path("chaos/rules/testdata/worker_threads.py")}
	case asyncio:
		program = []string{programs.Path(t, "python3"), b.path("chaos/rules/testdata/worker_asyncio.py")}
	case node:
		program = []string{"node", b.path("chaos/rules/testdata/worker.mjs")}
	}
	return slices.Concat(program, []string{call, work, strconv.Itoa(waitSeconds)})
}

// conchCommand returns the start of the conch command that makes a worker's call.
func (b *toolbox) conchCommand(call, name string) []string {
	switch call {
	case "lead":
		return []string{b.binary, "elect", name}
	case "once":
		return []string{b.binary, "once", name, "--cron=@yearly", "--tz=UTC", "--attempts=2"}
	}
	return []string{b.binary, "lock", name}
}

func (b *toolbox) environment() []string {
	return append(os.Environ(), "BINARY="+b.binary, "CHILD="+b.path("chaos/rules/testdata/child.sh"),
		"PYTHONPATH="+b.path("clients/python"), "PYTHONPYCACHEPREFIX="+b.dir,
		"PYTHONDONTWRITEBYTECODE=") // Otherwise every Python worker compiles the standard library.
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
