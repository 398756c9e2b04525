package main

import (
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

const commitCommand = "git -c user.name=test -c user.email=test@example.com commit -q --allow-empty -m change"

// newClone returns a repository with one commit, and gives the test its own cache directory.
func newClone(t *testing.T) string {
	programs.Require(t, "git")
	for _, name := range []string{"HOME", "XDG_CACHE_HOME", "XDG_CONFIG_HOME", "LocalAppData"} {
		t.Setenv(name, t.TempDir())
	}
	for _, setting := range testSettings(os.Environ()) {
		name, _, _ := strings.Cut(setting, "=")
		t.Setenv(name, "")
	}
	root := t.TempDir()
	runShell(t, root, "git init -q && "+commitCommand)
	return root
}

func runShell(t *testing.T, dir, script string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-c", script)
	cmd.Dir = dir
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("the script %q failed: %v: %s", script, err, output)
	}
}

func newResumingExecutor(t *testing.T, root string, rerun bool) *executor {
	t.Helper()
	e := newExecutor(root, io.Discard)
	if err := e.enableResume(rerun); err != nil {
		t.Fatal(err)
	}
	return e
}

func TestResumedRunRepeatsOnlyWhatHasNotPassedOnThisCommit(t *testing.T) {
	root := newClone(t)
	steps := []step{
		{name: "build", command: []string{"true"}, prepares: true},
		{name: "stable", command: []string{"true"}},
		{name: "flaky", command: []string{"test", "-e", ".git/passes"}},
	}
	for _, run := range []struct {
		name, before, goFlags, want string
		rerun                       bool
	}{
		{name: "the first run", want: "build stable flaky"},
		{name: "the run after a failure", before: "touch .git/passes", want: "build flaky"},
		{name: "the run after a success", want: "build"},
		{name: "a run with other flags", goFlags: "-race", want: "build stable flaky"},
		{name: "a run of named steps", before: "rm .git/passes", rerun: true, want: "build stable flaky"},
		{name: "the run after a passed step has failed", want: "build flaky"},
		{name: "a run on a new commit", before: commitCommand, want: "build stable flaky"},
	} {
		runShell(t, root, run.before)
		t.Setenv("GOFLAGS", run.goFlags)
		var ran []string
		for _, r := range newResumingExecutor(t, root, run.rerun).runAll(t.Context(), steps) {
			if !r.passedEarlier {
				ran = append(ran, r.step.name)
			}
		}
		if got := strings.Join(ran, " "); got != run.want {
			t.Errorf("%s ran the steps %q, want %q", run.name, got, run.want)
		}
	}
}

func TestUncommittedChangesDoNotCountForTheCommit(t *testing.T) {
	root := newClone(t)
	edit := step{name: "edit", command: []string{"touch", "new.go"}}
	r := newResumingExecutor(t, root, false).runStep(t.Context(), edit)
	if r.err == nil || !strings.Contains(r.err.Error(), "has changed") {
		t.Errorf("the step ended with the error %v, want an error that the clone has changed", r.err)
	}
	if err := newExecutor(root, io.Discard).enableResume(false); err == nil || !strings.Contains(err.Error(), "uncommitted changes") {
		t.Errorf("enableResume returned the error %v, want an error about uncommitted changes", err)
	}
	runShell(t, root, "rm new.go")
	if _, found := newResumingExecutor(t, root, false).earlierResult(edit); found {
		t.Error("a step that passed with a changed file counts for the commit, want it to run again")
	}
}

func TestResumedRunStillRunsTheTestsThatNeedRoot(t *testing.T) {
	e := newResumingExecutor(t, newClone(t), false)
	passed := result{step: step{name: "unit", tier: tier.Release}, skips: []skippedTest{{"m/a", "TestMount", "needs root: it mounts"}}}
	if err := e.recordResult(passed); err != nil {
		t.Fatal(err)
	}
	if _, found := e.earlierResult(passed.step); found {
		t.Error("the step counts as passed in a run without root, want it to run again")
	}
	e.account = &account{}
	if r, _ := e.earlierResult(passed.step); !slices.Equal(r.skips, passed.skips) {
		t.Errorf("the resumed step leaves the tests %v to root, want %v", r.skips, passed.skips)
	}
}

// A step that crashes reports only some of the tests that need root.
func TestRootStepRunsAgainIfItHasMoreTests(t *testing.T) {
	e := newResumingExecutor(t, newClone(t), false)
	unit, skips := step{name: "unit"}, []skippedTest{{"m/a", "TestMount", ""}, {"m/a", "TestPowerCut", ""}}
	if err := e.recordResult(result{step: rootStep(unit, skips[:1])}); err != nil {
		t.Fatal(err)
	}
	for tests, want := range map[int]bool{1: true, 2: false} {
		if _, got := e.earlierResult(rootStep(unit, skips[:tests])); got != want {
			t.Errorf("the step with %d tests has an earlier result: %t, want %t", tests, got, want)
		}
	}
}

func TestSettingsThatChangeTheTestsDoNotCountForTheCommit(t *testing.T) {
	root := newClone(t)
	for name, value := range map[string]string{"CONCH_BINARY": "old/conch", "RAPID_SEED": "7", "GOFLAGS": "-count=1 -run=TestA"} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(name, value)
			if err := newExecutor(root, io.Discard).enableResume(false); err == nil || !strings.Contains(err.Error(), name) {
				t.Errorf("enableResume returned the error %v, want an error that names %s", err, name)
			}
		})
	}
}
