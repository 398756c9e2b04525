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
)

// layer is something that may find a bug: a program that fails when it does.
type layer struct {
	name    string
	dir     string // where it runs
	program string
	args    []string
	limit   time.Duration  // without an end after that it has found something
	enough  *regexp.Regexp // what it prints when there is no need to go on; nil: nothing
	noisy   []string       // tests that fail with and without a bug now and then; they find nothing
}

// finding says how a layer found a bug.
type finding struct {
	layer string
	how   string // the seed, or the test
	took  time.Duration
}

// find runs the layer with a bug on. What it finds must not happen without the bug. A test also has to find it again: one
// that the load of the machine makes fail finds nothing.
func (l *layer) find(ctx context.Context, b bug.Bug) (*finding, error) {
	for {
		again := l.without(l.noisy)
		f, err := l.run(ctx, b, again...)
		if err != nil || f == nil {
			return nil, err
		}
		test, _, _ := strings.Cut(f.how, "/")
		tested := strings.HasPrefix(test, "Test")
		if seed, ok := strings.CutPrefix(f.how, "seed "); ok {
			again = []string{"-seed", seed, "-seeds", "1"}
		} else if tested {
			again = []string{"-test.run", "^" + test + "$"}
		}
		sound, err := l.run(ctx, bug.None, again...)
		switch {
		case err != nil:
			return nil, err
		case !tested && sound != nil:
			return nil, fmt.Errorf("%s fails without any bug: %s", l.name, sound.how)
		case !tested:
			return f, nil
		}
		if repeated, err := l.run(ctx, b, again...); err != nil || repeated != nil && sound == nil {
			return f, err
		}
		l.noisy = append(l.noisy, test)
	}
}

// without are the arguments that leave out tests.
func (l *layer) without(tests []string) []string {
	if len(tests) == 0 {
		return nil
	}
	return []string{"-test.skip", "^(" + strings.Join(tests, "|") + ")$"}
}

// run runs the layer with a bug on, or none. It gives the finding when that fails.
func (l *layer) run(ctx context.Context, b bug.Bug, more ...string) (*finding, error) {
	limited, cancel := context.WithTimeoutCause(ctx, l.limit, runs.ErrEnough)
	defer cancel()
	limited, stop := context.WithCancelCause(limited)
	defer stop(nil)
	out := &output{enough: l.enough, stop: func() { stop(runs.ErrEnough) }}
	cmd := exec.Command(l.program, append(slices.Clip(l.args), more...)...)
	cmd.Dir = l.dir
	cmd.Env = os.Environ()
	if b != bug.None {
		cmd.Env = append(cmd.Env, bug.Environment+"="+b.String())
	}
	cmd.Stdout, cmd.Stderr = out, out
	start := time.Now()
	err := runs.Execute(limited, cmd)
	took := time.Since(start)
	if out.matched {
		return &finding{layer: l.name, how: howOf(out.Bytes()), took: took}, nil
	}
	var failed *exec.ExitError
	switch {
	case err == nil:
		return nil, nil
	case limited.Err() != nil && ctx.Err() == nil:
		return &finding{layer: l.name, how: "does not end", took: took}, nil
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case !errors.As(err, &failed) || failed.ExitCode() == bug.BadName:
		return nil, fmt.Errorf("%s with %s: %w\n%s", l.name, b, err, out.Bytes())
	}
	how := howOf(out.Bytes())
	if how == "" {
		return nil, fmt.Errorf("%s with %s ended with %v and said of no failure:\n%s", l.name, b, err, out.Bytes())
	}
	return &finding{layer: l.name, how: how, took: took}, nil
}

// output gathers what a layer prints, and stops it once that is enough.
type output struct {
	bytes.Buffer
	enough  *regexp.Regexp
	stop    func()
	matched bool
}

// Write implements io.Writer.
func (o *output) Write(p []byte) (int, error) {
	n, err := o.Buffer.Write(p)
	if !o.matched && o.enough != nil && o.enough.Match(o.Bytes()) {
		o.matched = true
		o.stop()
	}
	return n, err
}

var (
	violation  = regexp.MustCompile(`(?m)^VIOLATION\b.*\n`)
	failedSeed = regexp.MustCompile(`(?i)\bseed[ =](\d+)`)
	failedTest = regexp.MustCompile(`(?m)^\s*--- FAIL: (\S+)`)
	panicked   = regexp.MustCompile(`(?m)^(?:panic|fatal error): (.*)$`)
	ofTest     = regexp.MustCompile(`(?m)\.(Test\w+)\(`)
)

// howOf finds in the output of a layer what failed.
func howOf(out []byte) string {
	if m := failedSeed.FindSubmatch(out); m != nil && violation.Match(out) {
		return "seed " + string(m[1])
	}
	if m := failedTest.FindSubmatch(out); m != nil {
		test := string(m[1])
		for _, m := range failedTest.FindAllSubmatch(out, -1) {
			if strings.HasPrefix(string(m[1]), test+"/") { // a part of it, which is told after it
				test = string(m[1])
			}
		}
		return test
	}
	if panicked.Match(out) {
		if m := ofTest.FindSubmatch(out); m != nil {
			return string(m[1])
		}
		return "panic"
	}
	return ""
}
