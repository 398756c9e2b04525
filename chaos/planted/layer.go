package planted

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/chaos/planted/bug"
	"github.com/conch-lock/conch/chaos/runs"
	"github.com/conch-lock/conch/testkit/tier"
)

// layer is a test program that finds a bug by failing: the simulation, or the tests of a package.
type layer struct {
	name        string
	dir         string // The working directory.
	program     string
	args        []string
	tier        tier.Tier      // The tier whose tests run.
	timeout     time.Duration  // Exceeding the timeout counts as finding the bug.
	stopPattern *regexp.Regexp // The program is stopped as soon as its output matches. May be nil.
	flaky       []string       // Tests that fail intermittently regardless of the bug. These tests are skipped.
}

// finding describes how a layer found a bug.
type finding struct {
	layer   string
	failure string // The seed or the test that failed.
	took    time.Duration
}

// findBug runs the layer with a bug enabled. A failure only counts if it does not occur without the bug. A failed test must also fail
// a second time with the bug, because load on the machine may have caused the first failure.
func (l *layer) findBug(ctx context.Context, b bug.Bug) (*finding, error) {
	for {
		again := l.skipArgs(l.flaky)
		f, err := l.runWithBug(ctx, b, again...)
		if err != nil || f == nil {
			return nil, err
		}
		test, _, _ := strings.Cut(f.failure, "/")
		tested := strings.HasPrefix(test, "Test")
		if seed, ok := strings.CutPrefix(f.failure, "seed "); ok {
			again = []string{"-seed", seed, "-seeds", "1"}
		} else if tested {
			again = []string{"-test.run", "^" + test + "$"}
		}
		baseline, err := l.runWithBug(ctx, bug.None, again...)
		switch {
		case err != nil:
			return nil, err
		case !tested && baseline != nil:
			return nil, fmt.Errorf("%s fails without any bug: %s", l.name, baseline.failure)
		case !tested:
			return f, nil
		}
		if repeated, err := l.runWithBug(ctx, b, again...); err != nil || (repeated != nil && baseline == nil) {
			return f, err
		}
		l.flaky = append(l.flaky, test)
	}
}

// skipArgs returns the arguments that skip the given tests.
func (l *layer) skipArgs(tests []string) []string {
	if len(tests) == 0 {
		return nil
	}
	return []string{"-test.skip", "^(" + strings.Join(tests, "|") + ")$"}
}

// runWithBug runs the layer once with a bug, which may be bug.None. It returns a finding if the layer fails.
func (l *layer) runWithBug(ctx context.Context, b bug.Bug, more ...string) (*finding, error) {
	limited, cancel := context.WithTimeoutCause(ctx, l.timeout, runs.ErrNotNeeded)
	defer cancel()
	limited, stop := context.WithCancelCause(limited)
	defer stop(nil)
	out := &outputWatcher{stopPattern: l.stopPattern, stop: func() { stop(runs.ErrNotNeeded) }}
	cmd := exec.Command(l.program, append(slices.Clip(l.args), more...)...)
	cmd.Dir = l.dir
	cmd.Env = append(os.Environ(), l.tier.Setting())
	if b != bug.None {
		cmd.Env = append(cmd.Env, bug.Environment+"="+b.String())
	}
	cmd.Stdout, cmd.Stderr = out, out
	start := time.Now()
	err := runs.Execute(limited, cmd)
	took := time.Since(start)
	if out.matched {
		return &finding{layer: l.name, failure: failureName(out.Bytes()), took: took}, nil
	}
	var failed *exec.ExitError
	switch {
	case err == nil:
		return nil, nil
	case limited.Err() != nil && ctx.Err() == nil:
		return &finding{layer: l.name, failure: "does not end", took: took}, nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case !errors.As(err, &failed) || failed.ExitCode() == bug.ExitUnknownBug:
		return nil, fmt.Errorf("%s with %s: %w\n%s", l.name, b, err, out.Bytes())
	}
	how := failureName(out.Bytes())
	if how == "" {
		return nil, fmt.Errorf("%s with %s ended with %v without reporting a failure:\n%s", l.name, b, err, out.Bytes())
	}
	return &finding{layer: l.name, failure: how, took: took}, nil
}

// outputWatcher collects the output of a layer, and stops the layer when the output matches stopPattern.
type outputWatcher struct {
	bytes.Buffer
	stopPattern *regexp.Regexp
	stop        func()
	matched     bool
}

// Write implements io.Writer.
func (o *outputWatcher) Write(p []byte) (int, error) {
	n, err := o.Buffer.Write(p)
	if !o.matched && o.stopPattern != nil && o.stopPattern.Match(o.Bytes()) {
		o.matched = true
		o.stop()
	}
	return n, err
}

var (
	violationLine = regexp.MustCompile(`(?m)^VIOLATION\b.*\n`)
	failedSeed    = regexp.MustCompile(`(?i)\bseed[ =](\d+)`)
	failedTest    = regexp.MustCompile(`(?m)^\s*--- FAIL: (\S+)`)
	panicked      = regexp.MustCompile(`(?m)^(?:panic|fatal error): (.*)$`)
	testInStack   = regexp.MustCompile(`(?m)\.(Test\w+)\(`)
)

// failureName returns the seed or the test that failed, according to the output of a layer.
func failureName(out []byte) string {
	if m := failedSeed.FindSubmatch(out); m != nil && violationLine.Match(out) {
		return "seed " + string(m[1])
	}
	if m := failedTest.FindSubmatch(out); m != nil {
		test := string(m[1])
		for _, m := range failedTest.FindAllSubmatch(out, -1) {
			if strings.HasPrefix(string(m[1]), test+"/") { // A failed subtest is printed after its parent.
				test = string(m[1])
			}
		}
		return test
	}
	if panicked.Match(out) {
		if m := testInStack.FindSubmatch(out); m != nil {
			return string(m[1])
		}
		return "panic"
	}
	return ""
}
