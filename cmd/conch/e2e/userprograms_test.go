//go:build unix

package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/internal/testing/cluster"
	"github.com/conch-lock/conch/internal/testing/programs"
	"github.com/conch-lock/conch/internal/testing/tier"
)

// comparedReleases are the releases whose clients run the user programs.
var comparedReleases = released.Since("1.1.0")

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
// released clients and with the current one. The standard output and the exit code must be the same.
//
// A program finds its client in the directory CONCH_CLIENT_DIR, which is also PYTHONPATH. CONCH names the conch binary.
// Each client has a node of its own, which the programs of a language share, so a program needs its own lock names.
// The programs of a language run one after the other. A file whose name begins with "_" is a helper, not a program.
//
// The file differences.txt beside the programs lists the intended differences, one on a line, as in
// "exit_stack.py 1.1.0 1.2.0: the reason". A line that begins with "#" is a comment. If a program differs from every
// release, a file such as exit_stack.py.out has its expected output.
func TestUserProgramsBehaveTheSameWithCurrentAndReleasedClients(t *testing.T) {
	tier.Require(t, tier.Release, "runs every program with released clients too")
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
	runners := map[string]programRunner{}
	for _, r := range released.OldestAndNewest(comparedReleases) {
		runners[r.Version] = l.newRunner(t, r.NeedSource(t))
	}
	for _, program := range names {
		t.Run(program, func(t *testing.T) {
			path := filepath.Join(dir, program)
			got := current.run(t, path)
			if got.stdout == "" || got.exitCode == 1 { // Both languages exit with 1 after an uncaught exception.
				t.Fatalf("with the current client, the program ended with %v\nwant some output, and no uncaught exception (exit code 1)",
					got)
			}
			for _, version := range slices.Sorted(maps.Keys(runners)) {
				before, listed := runners[version].run(t, path), intended[program][version]
				if before.equal(got) && listed {
					t.Errorf("the current client and version %s have the same outcome, want the difference that differences.txt lists: %v",
						version, got)
				}
				if !before.equal(got) && !listed {
					t.Errorf("with the current client, the program ended with %v\nwant the outcome with version %s: %v",
						got, version, before)
				}
			}
			if _, err := os.Stat(path + ".out"); err == nil || len(intended[program]) == len(comparedReleases) {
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

// readDifferences returns, for each program, the set of versions from which the program is meant to differ.
func readDifferences(t *testing.T, path string, programs []string) map[string]map[string]bool {
	text, err := os.ReadFile(path)
	must(t, err)
	intended := map[string]map[string]bool{}
	for i, line := range strings.Split(string(text), "\n") {
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		subject, reason, _ := strings.Cut(line, ":")
		fields := strings.Fields(subject)
		if len(fields) < 2 || strings.TrimSpace(reason) == "" {
			t.Fatalf("%s:%d: the line is %q, want \"PROGRAM VERSION...: REASON\"", path, i+1, line)
		}
		program := fields[0]
		if !slices.Contains(programs, program) {
			t.Fatalf("%s:%d: the line names the program %s, want one of %q", path, i+1, program, programs)
		}
		if intended[program] == nil {
			intended[program] = map[string]bool{}
		}
		for _, version := range fields[1:] {
			if !slices.ContainsFunc(comparedReleases, func(r released.Release) bool { return r.Version == version }) {
				t.Fatalf("%s:%d: got version %s, want a release since %s", path, i+1, version, comparedReleases[0].Version)
			}
			intended[program][version] = true
		}
	}
	return intended
}

// checkRecordedOutput compares the output of a program with a file.
func checkRecordedOutput(t *testing.T, path string, got programOutcome) {
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatalf("reading the expected output of a program that differs from every release failed: %v\nthe program ended with %v", err, got)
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
	if _, err := os.Stat(filepath.Join(dir, "src", "conch")); err == nil {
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
