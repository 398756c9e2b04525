package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
)

// packageFailure is a package that failed, with its failed top-level tests. There are no tests if the package did not
// compile, or failed outside a test.
type packageFailure struct {
	pkg      string
	tests    []string
	excerpts []string // one for each failed test or subtest that has output
}

// testEvent is a line of go test -json; see go doc test2json.
type testEvent struct {
	Action, Package, Test, Output string
	Time                          time.Time
}

// testTime is how long a top-level test ran, including its subtests.
type testTime struct {
	pkg, test string
	elapsed   time.Duration
}

// eventReader consumes the output of go test -json. It prints one line for each package and the
// whole output of failed tests, and collects skips, failures and times.
type eventReader struct {
	out      io.Writer
	partial  []byte // the beginning of the next line
	packages map[string]*packageRun

	skips    []skippedTest
	failures []packageFailure
	times    []testTime
}

// packageRun is the state of a package whose tests have not ended.
type packageRun struct {
	output   map[string][]string  // the output of each unfinished test; "" is the package itself
	paused   map[string]bool      // parallel tests that wait for their turn
	began    map[string]time.Time // when each top-level test started, or continued after a pause
	failed   []string
	excerpts []string
}

func newEventReader(out io.Writer) *eventReader {
	return &eventReader{out: out, packages: map[string]*packageRun{}}
}

// Write implements io.Writer. Lines that are not events, such as errors of the go command, are printed unchanged.
func (r *eventReader) Write(p []byte) (int, error) {
	r.partial = append(r.partial, p...)
	for {
		line, rest, complete := bytes.Cut(r.partial, []byte("\n"))
		if !complete {
			return len(p), nil
		}
		r.partial = rest
		var e testEvent
		if json.Unmarshal(line, &e) != nil || e.Action == "" {
			fmt.Fprintf(r.out, "%s\n", line)
			continue
		}
		r.handleEvent(e)
	}
}

func (r *eventReader) handleEvent(e testEvent) {
	if e.Package == "" { // The compiler's events have no package.
		fmt.Fprint(r.out, e.Output)
		return
	}
	run := r.packages[e.Package]
	if run == nil {
		run = &packageRun{output: map[string][]string{}, paused: map[string]bool{}, began: map[string]time.Time{}}
		r.packages[e.Package] = run
	}
	r.measureTest(e, run)
	switch e.Action {
	case "run":
		run.output[e.Test] = nil
	case "pause", "cont":
		run.paused[e.Test] = e.Action == "pause"
	case "output":
		if !progressLine.MatchString(e.Output) {
			run.output[e.Test] = append(run.output[e.Test], e.Output)
		}
	case "pass", "fail", "skip":
		if e.Test == "" {
			r.endPackage(e, run)
		} else {
			r.endTest(e, run)
		}
	}
}

// measureTest records the time of top-level tests. The time that go test reports leaves out parallel subtests.
func (r *eventReader) measureTest(e testEvent, run *packageRun) {
	if e.Test == "" || strings.Contains(e.Test, "/") {
		return
	}
	switch e.Action {
	case "run", "cont":
		run.began[e.Test] = e.Time
	case "pass", "fail":
		r.times = append(r.times, testTime{e.Package, e.Test, e.Time.Sub(run.began[e.Test])})
	}
}

func (r *eventReader) endTest(e testEvent, run *packageRun) {
	switch e.Action {
	case "skip":
		r.skips = append(r.skips, skippedTest{e.Package, e.Test, skipReason(run.output[e.Test])})
	case "fail":
		fmt.Fprint(r.out, strings.Join(run.output[e.Test], ""))
		if excerpt := failureExcerpt(run.output[e.Test]); excerpt != "" {
			run.excerpts = append(run.excerpts, "  "+e.Test+"\n"+excerpt)
		}
		if topLevel, _, _ := strings.Cut(e.Test, "/"); !slices.Contains(run.failed, topLevel) {
			run.failed = append(run.failed, topLevel)
		}
	}
	delete(run.output, e.Test)
}

func (r *eventReader) endPackage(e testEvent, run *packageRun) {
	delete(r.packages, e.Package)
	own := run.output[""]
	switch {
	case e.Action == "pass" && len(own) > 0:
		fmt.Fprint(r.out, own[len(own)-1])
	case e.Action == "fail":
		// After a timeout or a crash, the tests that were running have no result.
		for _, test := range slices.Sorted(maps.Keys(run.output)) {
			if test != "" && !run.paused[test] {
				r.endTest(testEvent{Action: "fail", Test: test}, run)
			}
		}
		fmt.Fprint(r.out, strings.Join(own, ""))
		r.failures = append(r.failures, packageFailure{e.Package, run.failed, run.excerpts})
	}
}

var (
	progressLine = regexp.MustCompile(`^=== (RUN|PAUSE|CONT|NAME) `)
	logPrefix    = regexp.MustCompile(`^\s+\S+\.go:\d+: `)
	nodeLogLine  = regexp.MustCompile(`^\s*(\S+\.go:\d+: )?\{"level":`)
)

// An excerpt has at most maxExcerptLines lines of output, with maxExcerptWidth characters each.
const (
	maxExcerptLines = 12
	maxExcerptWidth = 400
)

// failureExcerpt returns the output of a failed test without the logs of nodes. It keeps both ends of a long output,
// because go test does not mark which lines are failure messages.
func failureExcerpt(output []string) string {
	var lines []string
	for line := range strings.Lines(strings.Join(output, "")) { // A long line arrives in several events.
		if !nodeLogLine.MatchString(line) && !strings.Contains(line, "--- FAIL: ") {
			lines = append(lines, fmt.Sprintf("%.*s\n", maxExcerptWidth, strings.TrimSuffix(line, "\n")))
		}
	}
	if omitted := len(lines) - maxExcerptLines; omitted > 0 {
		lines = slices.Replace(lines, maxExcerptLines/2, maxExcerptLines/2+omitted, "    ...\n")
	}
	return strings.Join(lines, "")
}

// skipReason returns the last message that a skipped test logged, as one line.
func skipReason(output []string) string {
	var words []string
	for _, line := range output {
		if prefix := logPrefix.FindString(line); prefix != "" {
			words = strings.Fields(line[len(prefix):])
		} else if len(words) > 0 && !strings.Contains(line, "--- SKIP: ") {
			words = append(words, strings.Fields(line)...)
		}
	}
	if len(words) == 0 {
		return "no reason given"
	}
	return strings.Join(words, " ")
}
