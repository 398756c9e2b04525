package main

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/testcache"
	"github.com/conch-lock/conch/testkit/tier"
)

func TestMain(m *testing.M) {
	testcache.Disable() // the runner runs the go command
	m.Run()
}

const sampleTests = `package a

import (
	"os"
	"testing"
)

func TestPasses(t *testing.T) { t.Log("output of a passing test") }

func TestFails(t *testing.T) {
	t.Run("part", func(t *testing.T) { t.Errorf("seed %s, short %v, tier %s", os.Getenv("RAPID_SEED"), testing.Short(), os.Getenv("TEST_TIER")) })
}

func TestNeedsRoot(t *testing.T) { t.Log("not the reason"); t.Skip("needs root:\nrun it with sudo") }

func TestIsLong(t *testing.T) { t.Skip("runs in make suite NAME=jobs: it takes an hour") }
`

const crashingTests = `package b

import (
	"os"
	"testing"
)

func TestWaitsForItsTurn(t *testing.T) { t.Parallel() }

func TestExits(t *testing.T) { os.Exit(3) }
`

// runSteps runs steps in a directory with the given files, and returns the progress output and the summary.
func runSteps(t *testing.T, root string, files map[string]string, steps ...step) (progress, summary string, passed bool) {
	t.Helper()
	for i := range steps {
		steps[i].tier = cmp.Or(steps[i].tier, tier.Quick)
	}
	for name, text := range files {
		name = filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	var during, after bytes.Buffer
	results := newExecutor(root, &during).runAll(t.Context(), steps)
	if err := writeReports(root, results); err != nil {
		t.Fatal(err)
	}
	passed = printSummary(&after, "make test", results, time.Second)
	return during.String(), after.String(), passed
}

func readSkips(t *testing.T, root string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(root, skipsFile))
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

func requireContains(t *testing.T, text string, wants ...string) {
	t.Helper()
	for _, want := range wants {
		if !strings.Contains(text, want) {
			t.Errorf("the output lacks %q, want it included; the output is:\n%s", want, text)
		}
	}
}

func TestSummaryCountsSkipsAndListsCommandsThatRerunFailures(t *testing.T) {
	tier.Require(t, tier.CI, "runs go test")
	t.Setenv(seedVariable, "it's 77")
	root := t.TempDir()
	tests := goTest("tests", "my module", []string{"./...", "-ignored"}, "-short")
	tests.tier = tier.CI
	progress, summary, passed := runSteps(t, root, map[string]string{
		"my module/go.mod":            "module sample\n\ngo 1.27\n",
		"my module/a/a_test.go":       sampleTests,
		"my module/b/b_test.go":       crashingTests,
		"my module/c/c_test.go":       "package c\n\nvar _ = undefinedName\n",
		"my module/ignored/i_test.go": "package ignored\n\nvar _ = ignoredName\n",
	},
		step{name: "broken", command: []string{"sh", "-c", "echo first step failed; exit 3"}, exclusive: true},
		tests,
		step{name: "last", command: []string{"echo", "last step ran"}},
	)
	if passed {
		t.Error("a run with failing steps passed, want it to fail")
	}
	const failureMessage = "seed it's 77, short true, tier ci"
	requireContains(t, progress, "first step failed", "last step ran", failureMessage, "undefinedName")
	for _, noise := range []string{"output of a passing test", "ignoredName"} {
		if strings.Contains(progress, noise) {
			t.Errorf("the progress output contains %q, want it hidden:\n%s", noise, progress)
		}
	}
	requireContains(t, readSkips(t, root),
		"sample/a TestIsLong: runs in make suite NAME=jobs: it takes an hour\n", "sample/a TestNeedsRoot: needs root: run it with sudo\n")
	requireContains(t, summary,
		"Skipped tests: 1 of other tiers, and 1 for other reasons",
		"sh -c 'echo first step failed; exit 3'\n",
		"-run '^(TestFails)$' sample/a)\n", "-run '^(TestExits)$' sample/b)\n", "-count=1 sample/c)\n",
		"  TestFails/part\n    a_test.go:11: "+failureMessage+"\n",
		"make test: FAILED in broken, tests after",
	)

	// The offered command reproduces the failure in a shell that has none of the settings.
	t.Setenv(seedVariable, "")
	for line := range strings.Lines(summary) {
		if strings.Contains(line, "^(TestFails)$") {
			rerun := exec.CommandContext(t.Context(), "sh", "-c", line)
			rerun.Dir = root
			output, _ := rerun.CombinedOutput()
			requireContains(t, string(output), failureMessage)
		}
	}
}

func TestFailureExcerptOmitsNodeLogsAndShortensLongOutput(t *testing.T) {
	const message, noise = "    a_test.go:5: got 1, want 2\n", "        noise\n"
	for name, c := range map[string]struct {
		output []string
		want   string
	}{
		"split log": {[]string{message, `    a_test.go:9: {"level":"info",`, `"node":"n1"}` + "\n", "--- FAIL: TestA\n"}, message},
		"long line": {[]string{strings.Repeat("é", 1000)}, strings.Repeat("é", 400) + "\n"},
		"many lines": {
			[]string{message, strings.Repeat(noise, 100), message},
			message + strings.Repeat(noise, 5) + "    ...\n" + strings.Repeat(noise, 5) + message,
		},
	} {
		if got := failureExcerpt(c.output); got != c.want {
			t.Errorf("%s: failureExcerpt = %q, want %q", name, got, c.want)
		}
	}
}

func TestRerunCommandKeepsTestFlagsAndRelevantEnvironment(t *testing.T) {
	failure := packageFailure{pkg: "m/p", tests: []string{"TestA", "TestB"}}
	r := result{step: goTest("race", "", []string{"./..."}, "-race"), failures: []packageFailure{failure}}
	got := rerunCommands(r, []string{"RAPID_SEED=5", "HOME=/home", "GOFLAGS=-vet=off -ldflags=-w", "TEST_TIER=jobs", "CONCH_BINARY="})
	want := `GOFLAGS='-vet=off -ldflags=-w' RAPID_SEED=5 TEST_TIER=quick go test -race -timeout=60m -count=1 -run '^(TestA|TestB)$' m/p`
	if len(got) != 1 || got[0] != want {
		t.Errorf("rerunCommands = %q, want only %q", got, want)
	}
}

func TestStepReportsWhyPackagesCannotBeListed(t *testing.T) {
	withoutModule := map[string]string{"a/a_test.go": sampleTests}
	progress, _, _ := runSteps(t, t.TempDir(), withoutModule, goTest("tests", "", []string{"./..."}))
	requireContains(t, progress, "tests FAILED: go list: pattern ./...: ", "does not contain main module")
}

func TestStepFailsIfItLeavesTemporaryFiles(t *testing.T) {
	temp := t.TempDir()
	t.Setenv("TMPDIR", temp)
	_, summary, _ := runSteps(t, t.TempDir(), nil,
		step{name: "tidy", command: []string{"sh", "-c", `touch "$TMPDIR/file" && rm "$TMPDIR/file"`}},
		step{name: "untidy", command: []string{"sh", "-c", `mkdir "$TMPDIR/conch-dev-1"`}},
	)
	requireContains(t, summary, "FAILED in untidy after", "left in its temporary directory: conch-dev-1")
	if left, _ := os.ReadDir(temp); len(left) > 0 {
		t.Errorf("the runner left %v in TMPDIR, want no files", left)
	}
}

func TestFailedStepKeepsItsTemporaryFilesUnderAnotherName(t *testing.T) {
	root, temp := t.TempDir(), t.TempDir()
	t.Setenv("TMPDIR", temp)
	failing := step{name: "failing", command: []string{"sh", "-c", `echo "$TMPDIR" >>names; touch "$TMPDIR/log"; exit 1`}}
	for range 2 { // The second run must not see or remove the files of the first run.
		_, summary, _ := runSteps(t, root, nil, failing)
		requireContains(t, summary, "its temporary files are in "+temp)
	}
	if logs, _ := filepath.Glob(filepath.Join(temp, "*", "log")); len(logs) != 2 {
		t.Errorf("the failed step left the log files %q, want one for each of 2 runs", logs)
	}
	names, _ := os.ReadFile(filepath.Join(root, "names"))
	if first, second, _ := strings.Cut(strings.TrimSpace(string(names)), "\n"); first == "" || first != second {
		t.Errorf("the runs used the directories %q and %q, want the same name, which keeps Go's test cache valid", first, second)
	}
}

func TestBinaryIsPassedToTestsOnlyAfterSuccessfulBuild(t *testing.T) {
	tier.Require(t, tier.CI, "runs go test")
	t.Setenv(binaryVariable, "")
	root := t.TempDir()
	files := map[string]string{
		"go.mod":    "module sample\n\ngo 1.27\n",
		"a_test.go": `package a; import ("os"; "testing"); func TestA(t *testing.T) { t.Skipf("test has <%s>", os.Getenv("CONCH_BINARY")) }`,
	}
	for build, want := range map[string]string{"true": filepath.Join(root, "conch"), "false": ""} {
		progress, _, passed := runSteps(t, root, files,
			step{name: "build", command: []string{build}, builds: "conch", exclusive: true},
			goTest("tests", "", []string{"./..."}),
			step{name: "command", command: []string{"sh", "-c", `echo "command has <$CONCH_BINARY>"`}},
		)
		requireContains(t, readSkips(t, root), "test has <"+want+">")
		requireContains(t, progress, "command has <>")
		if passed != (build == "true") {
			t.Errorf("with the build command %q, the run has passed = %t, want %t", build, passed, build == "true")
		}
	}
}

func TestSummaryListsTenSlowestTestsWithoutTheirPauses(t *testing.T) {
	events := newEventReader(io.Discard)
	event := func(second int, action, test string) {
		fmt.Fprintf(events, `{"Time":"2000-01-01T00:00:%02dZ","Action":%q,"Package":"m/a","Test":%q}`+"\n", second, action, test)
	}
	for i := range 12 {
		name := fmt.Sprint("Test", i)
		event(0, "run", name)
		event(0, "pause", name)
		event(30, "cont", name)
		event(30, "run", name+"/part")
		event(30+i, "pass", name+"/part")
		event(30+i, "pass", name)
	}
	var got strings.Builder
	printSlowestTests(&got, []result{{times: events.times}})
	want := "\nSlowest tests:\n"
	for i := 11; i >= 2; i-- {
		want += fmt.Sprintf("  %5d s  m/a Test%[1]d\n", i)
	}
	if got.String() != want {
		t.Errorf("the summary lists:%s\nwant:%s", &got, want)
	}
}

// Two ordinary steps wait for each other, and the step of deadlines requires that both have ended.
func TestDeadlineStepRunsBesideNoOrdinaryStep(t *testing.T) {
	meeting := func(own, other string) step {
		const script = `: >$0-started; for i in $(seq 600); do test -e $1-started && break; sleep 0.1; done
			test -e $1-started && sleep 0.2 && : >$0-ended`
		return step{name: own, command: []string{"sh", "-c", script, own, other}}
	}
	next := step{name: "next", command: []string{"sh", "-c", "test -e a-ended && test -e b-ended"}, idle: true}
	steps := []step{meeting("a", "b"), meeting("b", "a"), next}
	if progress, summary, passed := runSteps(t, t.TempDir(), nil, steps...); !passed {
		t.Errorf("a step failed, want a and b to overlap, and next to follow them:\n%s%s", progress, summary)
	}
}
