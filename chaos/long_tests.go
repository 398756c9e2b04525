package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conch-lock/conch/chaos/runs"
	"github.com/conch-lock/conch/testkit/tier"
)

// longTest is a Go test that chaos runs for longer, or under more load, than make test does. Such checks must be Go tests, because
// only tests have virtual time and access to unexported state.
type longTest struct {
	pkg  string
	name string   // If empty, args selects the tests.
	args []string // Arguments of go test.
	env  []string // Environment variables that the test reads.
	// count adds the figures in the test's output to a tally.
	count func(output []byte, done *runs.Tally)
}

// requirePositive returns a validation function that rejects a duration of 0 or less.
func requirePositive(length *time.Duration) func() error {
	return func() error {
		if *length <= 0 {
			return fmt.Errorf("-for %v: must be above 0", *length)
		}
		return nil
	}
}

// runCrashes cuts the power before each disk operation of a node.
func runCrashes(args []string) int {
	f := runs.NewFlags("crashes")
	operations := f.Uint("operations", 1000, "number of disk operations")
	return f.Run(args, func() error { return nil }, func(ctx context.Context) (*runs.Tally, error) {
		return longTest{pkg: "./raftnode", name: "TestAcknowledgedStateSurvivesPowerCuts",
			env: []string{fmt.Sprint("CONCH_CRASH_OPERATIONS=", *operations)}, count: countCrashes}.runGoTest(ctx, os.Stdout)
	})
}

// runOverload lets abusive clients overload a cluster, and measures how other clients are served.
func runOverload(args []string) int {
	f := runs.NewFlags("overload")
	length := f.Duration("for", 15*time.Second, "how long the abusive clients run")
	return f.Run(args, requirePositive(length), func(ctx context.Context) (*runs.Tally, error) {
		return longTest{pkg: "./coordinator", name: "TestThroughputRecoversAfterOverload",
			env: []string{"CONCH_OVERLOAD=" + length.String()}}.runGoTest(ctx, os.Stdout)
	})
}

// runFailover kills the leaders of servers that are built with the race detector.
func runFailover(args []string) int {
	f := runs.NewFlags("failover")
	length := f.Duration("for", 10*time.Minute, "how long the longest test kills leaders")
	tests := f.String("tests", "", "pattern of the tests to run (default those of the gate and of the suite failover)")
	return f.Run(args, requirePositive(length), func(ctx context.Context) (*runs.Tally, error) {
		dir, err := os.MkdirTemp("", "failover-")
		if err != nil {
			return nil, err
		}
		defer os.RemoveAll(dir)
		program := filepath.Join(dir, "conch-race")
		build := exec.CommandContext(ctx, "go", slices.Concat([]string{"build"}, raceFlags(), []string{"-o", program, "./cmd/conch"})...)
		if output, err := build.CombinedOutput(); err != nil {
			return nil, fmt.Errorf("build conch: %w\n%s", err, output)
		}
		// The race detector makes servers several times slower. They need minutes to fill a disk, cannot keep up
		// with the load of the TestMultiCellCluster tests, and leave no CPU for more parallel tests. The tests of deadlines
		// are skipped, because their bounds do not hold for such servers.
		t := longTest{
			pkg: "./cmd/conch/e2e", count: countFailover,
			args: []string{"-parallel", "2", "-skip", "^(TestClusterKeepsLocksAndRecoversWhenDisksFillUp|TestMultiCellCluster.*)$"},
			env: []string{
				"CONCH_BINARY=" + program, "CONCH_E2E_LENGTH=" + length.String(), tier.Failover.Setting(),
				"GORACE=atexit_sleep_ms=0", // By default, each command's supervisor sleeps for 1 s at its exit, while the lock is held.
			},
		}
		if *tests != "" {
			t.args = append(t.args, "-run", *tests)
		}
		return t.runGoTest(ctx, os.Stdout)
	})
}

func countCrashes(output []byte, done *runs.Tally) {
	done.Counts[runs.Crashes] = sumMatches(output, `(\d+) crashes`)
}

func countFailover(output []byte, done *runs.Tally) {
	done.Faults["SIGKILL of the leader"] = sumMatches(output, `the leader killed (\d+) times`)
}

// sumMatches adds up the numbers that the first group of a pattern matches in the output.
func sumMatches(output []byte, pattern string) (sum uint64) {
	for _, m := range regexp.MustCompile(pattern).FindAllSubmatch(output, -1) {
		n, _ := strconv.ParseUint(string(m[1]), 10, 64) // The pattern matches only digits.
		sum += n
	}
	return sum
}

// runGoTest runs the test. A failed test is a violation, and so is a test that did not run, which go test reports as a success.
func (t longTest) runGoTest(ctx context.Context, out io.Writer) (*runs.Tally, error) {
	args := slices.Concat([]string{"test", "-count=1", "-v", "-timeout", "0"}, t.args)
	if t.name != "" {
		args = append(args, "-run", "^"+t.name+"$")
	}
	var output bytes.Buffer
	cmd := exec.Command("go", append(args, t.pkg)...)
	cmd.Env = append(os.Environ(), t.env...)
	cmd.Stdout = io.MultiWriter(out, &output)
	cmd.Stderr = cmd.Stdout
	err := runs.Execute(ctx, cmd)
	done := runs.New()
	if t.count != nil {
		t.count(output.Bytes(), done)
	}
	if err == nil && t.name != "" && !bytes.Contains(output.Bytes(), []byte("--- PASS: "+t.name+" ")) {
		err = errors.New("it was not run")
	}
	if err != nil && ctx.Err() == nil {
		done.Found = append(done.Found, runs.Violation{
			Property: t.pkg + " " + t.name,
			What:     err.Error(),
			Replay:   strings.Join(append(t.env, cmd.Args...), " "),
		})
		return done, nil
	}
	return done, err
}

// raceFlags returns the flag that enables the race detector, or nil if there is no C compiler.
func raceFlags() []string {
	output, err := exec.Command("go", "env", "CGO_ENABLED", "CC").Output()
	if f := strings.Fields(string(output)); err == nil && len(f) > 1 && f[0] == "1" {
		if _, err := exec.LookPath(f[1]); err == nil {
			return []string{"-race"}
		}
	}
	fmt.Fprintln(os.Stderr, "no C compiler found; building without the race detector")
	return nil
}
