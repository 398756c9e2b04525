//go:build unix

package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// programLanguage says where the user programs of a client are, and how to run them.
type programLanguage struct {
	client     string   // the directory under clients
	programs   string   // relative to that directory
	extensions []string // of the files that are programs
	command    []string
}

var programLanguages = []programLanguage{
	{"python", "tests/programs", []string{".py"}, []string{"python3", "-B"}},
	{"node", "test/programs", []string{".mjs", ".cjs"}, []string{"node"}},
}

// TestUserProgramsBehaveTheSameWithCurrentAndReleasedClients runs short programs, written as users of the released clients write them, with
// the newest release's client and with the current one. The standard output and the exit code must be the same.
//
// A program finds its client in the directory CONCH_CLIENT_DIR, which is also PYTHONPATH. CONCH names the conch binary.
// Each client has a node of its own, which the programs of a language share, so a program needs its own lock names.
// The programs of a language run one after the other. A file whose name begins with "_" is a helper, not a program.
//
// The file differences.txt beside the programs lists the intended differences, one on a line, as in
// "exit_stack.py 1.6.0: the reason". A line that begins with "#" is a comment. If a program differs from the
// release, a file such as exit_stack.py.out has its expected output.
func TestUserProgramsBehaveTheSameWithCurrentAndReleasedClients(t *testing.T) {
	tier.Require(t, tier.Upgrades, "runs every program with released clients too")
	t.Parallel()
	for _, language := range programLanguages {
		t.Run(language.client, func(t *testing.T) {
			t.Parallel()
			language.comparePrograms(t)
		})
	}
}

func (l programLanguage) comparePrograms(t *testing.T) {
	programs.Require(t, l.command[0])
	dir := absolutePath(t, filepath.Join(repository, "clients", l.client, l.programs))
	names := l.listPrograms(t, dir)
	intended := readDifferences(t, filepath.Join(dir, "differences.txt"), names)
	current := l.newRunner(t, absolutePath(t, repository))
	previous := l.newRunner(t, released.Newest().NeedSource(t))
	for _, program := range names {
		t.Run(program, func(t *testing.T) {
			path := filepath.Join(dir, program)
			got := current.run(t, path)
			if got.stdout == "" || got.exitCode == 1 { // Both languages exit with 1 after an uncaught exception.
				t.Fatalf("with the current client, the program ended with %v\nwant some output, and no uncaught exception (exit code 1)",
					got)
			}
			before := previous.run(t, path)
			if before.equal(got) && intended[program] {
				t.Errorf("the current and the released client have the same outcome, want the difference that differences.txt lists: %v", got)
			}
			if !before.equal(got) && !intended[program] {
				t.Errorf("with the current client, the program ended with %v\nwant the outcome with the released client: %v", got, before)
			}
			if _, err := os.Stat(path + ".out"); err == nil || intended[program] {
				checkRecordedOutput(t, path+".out", got)
			}
		})
	}
}

// listPrograms returns the names of the programs in a directory.
func (l programLanguage) listPrograms(t *testing.T, dir string) []string {
	entries, err := os.ReadDir(dir)
	must(t, err)
	var programs []string
	for _, entry := range entries {
		if slices.Contains(l.extensions, filepath.Ext(entry.Name())) && !strings.HasPrefix(entry.Name(), "_") {
			programs = append(programs, entry.Name())
		}
	}
	if len(programs) == 0 {
		t.Fatalf("%s has no programs, want files that end in %q", dir, l.extensions)
	}
	return programs
}

// readDifferences returns the set of programs that are meant to differ from the newest release.
func readDifferences(t *testing.T, path string, programs []string) map[string]bool {
	text, err := os.ReadFile(path)
	must(t, err)
	intended := map[string]bool{}
	for i, line := range strings.Split(string(text), "\n") {
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		subject, reason, _ := strings.Cut(line, ":")
		fields := strings.Fields(subject)
		if len(fields) != 2 || strings.TrimSpace(reason) == "" {
			t.Fatalf("%s:%d: the line is %q, want \"PROGRAM VERSION: REASON\"", path, i+1, line)
		}
		program := fields[0]
		if !slices.Contains(programs, program) {
			t.Fatalf("%s:%d: the line names the program %s, want one of %q", path, i+1, program, programs)
		}
		if want := released.Newest().Version; fields[1] != want {
			t.Fatalf("%s:%d: the line names version %s, want only differences from the newest release, %s", path, i+1, fields[1], want)
		}
		intended[program] = true
	}
	return intended
}

// checkRecordedOutput compares the output of a program with a file.
func checkRecordedOutput(t *testing.T, path string, got programOutcome) {
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatalf("reading the expected output of a program that differs from the release failed: %v\nthe program ended with %v", err, got)
	}
	if got.stdout != string(want) {
		t.Errorf("with the current client, the program ended with %v\nwant the output in %s:\n%s", got, filepath.Base(path), want)
	}
}

// programRunner runs programs with one version of a client, against a node that no other version uses.
type programRunner struct {
	command, env []string
}

// newRunner returns a runner for the client in a source tree.
func (l programLanguage) newRunner(t *testing.T, source string) programRunner {
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: t.TempDir(), Nodes: 1})
	must(t, err)
	closeAtCleanup(t, c)
	startAll(t, c)
	dir := filepath.Join(source, "clients", l.client)
	if l.client == "python" {
		dir = filepath.Join(dir, "src") // This is the Python package, as pip installs it.
	}
	return programRunner{command: l.command, env: append(scriptEnv(c), "CONCH_CLIENT_DIR="+dir, "PYTHONPATH="+dir)}
}

func (r programRunner) run(t *testing.T, path string) programOutcome {
	ctx := timeoutContext(t, time.Minute)
	cmd := exec.CommandContext(ctx, r.command[0], append(slices.Clone(r.command[1:]), path)...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	cmd.Dir, cmd.Env = t.TempDir(), append(os.Environ(), r.env...)
	cmd.WaitDelay = 10 * time.Second // A child process may keep the output open.
	err := cmd.Run()
	var exit *exec.ExitError
	if ctx.Err() != nil {
		t.Fatalf("the program timed out with the environment %q: %v\n%s%s", r.env, err, &stdout, &stderr)
	}
	if err != nil && !errors.As(err, &exit) {
		t.Fatalf("running the program with the environment %q failed: %v\n%s%s", r.env, err, &stdout, &stderr)
	}
	return programOutcome{stdout: stdout.String(), stderr: stderr.String(), exitCode: cmd.ProcessState.ExitCode()}
}

// programOutcome is the result of a program's run.
type programOutcome struct {
	stdout   string
	stderr   string // explains a failure, and is not compared
	exitCode int    // -1 if a signal ended the program
}

func (o programOutcome) equal(other programOutcome) bool {
	return o.stdout == other.stdout && o.exitCode == other.exitCode
}

func (o programOutcome) String() string {
	return fmt.Sprintf("exit code %d\n--- stdout\n%s--- stderr\n%s", o.exitCode, o.stdout, o.stderr)
}
