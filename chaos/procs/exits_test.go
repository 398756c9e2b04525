//go:build linux

package procs

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
)

// TestNodeExitWithUnexpectedCodeOrErrorMessageIsReported checks that a panic, a data race, a signal and a wrong reason are unexpected
// exits.
func TestNodeExitWithUnexpectedCodeOrErrorMessageIsReported(t *testing.T) {
	const full = "conch: serve: the node ended: write x: no space left on device"
	for name, c := range map[string]struct {
		code  int
		last  string
		may   []expectedExit
		wrong string
	}{
		"clean shutdown":            {0, "", []expectedExit{exitClean}, ""},
		"error at shutdown":         {1, full, []expectedExit{exitClean}, "exit status 1"},
		"panic at shutdown":         {2, "", []expectedExit{exitClean}, "exit status 2"},
		"data race at shutdown":     {66, "", []expectedExit{exitClean}, "exit status 66"},
		"killed":                    {137, "", []expectedExit{exitKilled}, ""},
		"exited before the kill":    {0, "", []expectedExit{exitKilled}, "exit status 0"},
		"a full disk":               {1, full, []expectedExit{exitDiskFull}, ""},
		"clean exit on a full disk": {0, full, []expectedExit{exitDiskFull}, "exit status 0"},
		"panic on a full disk":      {2, full, []expectedExit{exitDiskFull}, "exit status 2"},
		"another reason":            {1, "conch: serve: the node ended: the state is odd", []expectedExit{exitDiskFull}, "another reason"},
		"no reason":                 {1, "", []expectedExit{exitDiskFull}, "another reason"},
		"one of two expected exits": {1, full, []expectedExit{exitTooManyFiles, exitDiskFull}, ""},
		"a segmentation fault":      {139, "", []expectedExit{exitTooManyFiles, exitKilled}, "exit status 139"},
	} {
		got := describeUnexpectedExit(c.code, c.last, c.may...)
		if (got == "") != (c.wrong == "") || !strings.Contains(got, c.wrong) {
			t.Errorf("%s: describeUnexpectedExit = %q, want a text with %q (empty for an expected exit)", name, got, c.wrong)
		}
	}
}

// crashRun returns a runner whose only node is a shell script.
func crashRun(t *testing.T, script string) *runner {
	t.Helper()
	dir := t.TempDir()
	program := filepath.Join(dir, "node")
	if err := os.WriteFile(program, []byte("#!/bin/sh\n"+script), 0o755); err != nil {
		t.Fatal(err)
	}
	c, err := cluster.New(cluster.Config{Binary: program, Dir: dir, Nodes: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	r := bareRunner(t, 1)
	r.cluster = c
	if err := c.Nodes()[0].Start(); err != nil {
		t.Fatal(err)
	}
	return r
}

func bareRunner(t *testing.T, nodes int) *runner {
	return newRunner(t.Context(), config{nodes: nodes, seed: 1, length: time.Second, out: os.Stderr, dir: t.TempDir()})
}

// TestNodePanicsAndDataRacesAreViolations checks that a recovered panic in a node's log, and a panic during shutdown, are violations.
func TestNodePanicsAndDataRacesAreViolations(t *testing.T) {
	for name, c := range map[string]struct {
		script string
		wrong  []string
	}{
		"good": {"trap 'exit 0' TERM\necho ready now\nwhile :; do sleep 0.01; done\n", nil},
		"it panicked": {
			"trap 'echo panic: boom >&2; exit 2' TERM\necho ready now\nwhile :; do sleep 0.01; done\n",
			[]string{"exit status 2", "panic: boom"},
		},
		"a recovered panic": {
			"trap 'exit 0' TERM\necho '{\"level\":\"error\",\"panic\":\"boom\"}' >&2\necho ready now\nwhile :; do sleep 0.01; done\n",
			[]string{`"panic":"boom"`},
		},
		"a data race": {
			"trap 'echo WARNING: DATA RACE >&2; exit 66' TERM\necho ready now\nwhile :; do sleep 0.01; done\n",
			[]string{"exit status 66", "DATA RACE"},
		},
	} {
		r := crashRun(t, c.script)
		if err := r.node(0).Ready(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := r.terminateAll(); err != nil {
			t.Fatal(err)
		}
		r.checkLogsForCrashes()
		found := r.history.Violations()
		if len(found) != len(c.wrong) {
			t.Errorf("%s: the violations are %q, want one for each of %q", name, found, c.wrong)
			continue
		}
		for i, want := range c.wrong {
			if !strings.Contains(found[i], want) {
				t.Errorf("%s: violation %d is %q, want it to contain %q", name, i, found[i], want)
			}
		}
	}
}

// TestFailedNodeStartIsAViolation checks that a node that fails to start is a violation, and does not abort the run unchecked.
func TestFailedNodeStartIsAViolation(t *testing.T) {
	r := crashRun(t, "echo panic: at once >&2; exit 2\n")
	if _, err := r.node(0).Ended(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := r.restartNodes(t.Context(), 0); err != nil {
		t.Errorf("restartNodes returned %v, want no error, because a failed start is a violation", err)
	}
	if found := r.history.Violations(); len(found) != 1 || !strings.Contains(found[0], "at once") {
		t.Errorf("the violations are %q, want one that quotes the node's panic", found)
	}
}
