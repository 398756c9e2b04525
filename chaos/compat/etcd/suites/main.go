// Suites runs etcd's own tests against conch serve, each in a separate process:
//
//	go run ./suites            all tests that apply to Conch
//	go run ./suites -quick     a subset
//	go run ./suites -run NAME  the tests whose names match
//
// The first test, named answers, runs the etcdctl commands in answers.txt against etcd and Conch, and compares the output.
//
// The other tests are compiled unmodified from etcd's module, and start the standin binary in place of etcd. Suites prints one
// line per test, and exits with code 1 if a test fails. Some tests have timeouts of 100 ms, which even etcd misses on a busy
// machine, so run the suites on an idle machine. A failed test is not retried.
package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testcache"
)

// testTimeout is how long a single test may take.
const testTimeout = 5 * time.Minute

func main() {
	quick := flag.Bool("quick", false, "run a part of the tests that has some of each kind")
	only := flag.String("run", "", "run the tests whose names match this regular expression")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := runSuites(ctx, *quick, *only); err != nil {
		fmt.Fprintln(os.Stderr, "suites:", err)
		os.Exit(1)
	}
}

func runSuites(ctx context.Context, quick bool, only string) error {
	testcache.Disable()
	match, err := regexp.Compile(only)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "etcdsuites-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	if err := buildPrograms(ctx, dir); err != nil {
		return err
	}
	failed, passed := 0, 0
	if !quick && match.MatchString("answers") {
		differences, err := compareEtcdctlOutput(ctx, dir)
		if err != nil {
			return err
		}
		for _, d := range differences {
			failed++
			fmt.Printf("FAIL  answers: %s\n", d)
		}
		if failed == 0 {
			passed++
			fmt.Println("ok    answers")
		}
	}
	for _, s := range suites {
		binary := filepath.Join(dir, s.name+".test")
		if err := runCommand(ctx, "go", "test", "-c", "-tags", "e2e", "-o", binary, etcdTestsPrefix+s.name); err != nil {
			return err
		}
		folder, err := commandOutput(ctx, "go", "list", "-f", "{{.Dir}}", etcdTestsPrefix+s.name)
		if err != nil {
			return err
		}
		names, err := s.listTests(ctx, binary, folder)
		if err != nil {
			return err
		}
		for _, name := range names {
			if !match.MatchString(name) || (quick && !s.quick.MatchString(name)) || s.exclusionReason(name) != "" {
				continue
			}
			began := time.Now()
			output, err := runTest(ctx, binary, folder, dir, name)
			took := time.Since(began).Round(100 * time.Millisecond)
			if err == nil {
				passed++
				fmt.Printf("ok    %s %s %v\n", s.name, name, took)
				continue
			}
			if ctx.Err() != nil {
				return ctx.Err()
			}
			failed++
			fmt.Printf("FAIL  %s %s %v: %v\n%s\n", s.name, name, took, err, lastLines(output))
		}
	}
	fmt.Printf("%d passed, %d failed\n", passed, failed)
	if failed > 0 || passed == 0 {
		return errors.New("not all tests passed")
	}
	return nil
}

// buildPrograms builds the programs that the suites start.
func buildPrograms(ctx context.Context, dir string) error {
	testcache.Disable()
	conch, err := cluster.Build(ctx, dir)
	if err != nil {
		return err
	}
	if own := filepath.Join(dir, "conch"); conch != own {
		if err := os.Symlink(conch, own); err != nil {
			return err
		}
	}
	err = runCommand(ctx, "go", "build", "-o", filepath.Join(dir, "etcd"), "github.com/conch-lock/conch/chaos/compat/etcd/standin")
	if err != nil {
		return err
	}
	return runCommand(ctx, "go", "build", "-o", filepath.Join(dir, "etcdctl"), "go.etcd.io/etcd/etcdctl/v3")
}

func runCommand(ctx context.Context, name string, args ...string) error {
	_, err := commandOutput(ctx, name, args...)
	return err
}

func commandOutput(ctx context.Context, name string, args ...string) (string, error) {
	var stderr bytes.Buffer
	c := exec.CommandContext(ctx, name, args...)
	c.Stderr = &stderr
	out, err := c.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w\n%s", name, strings.Join(args, " "), err, stderr.String())
	}
	return strings.TrimSpace(string(out)), nil
}

// runTest runs one test in its own process. The suites check for leaked goroutines, so in a shared process one failure would cause
// many more.
func runTest(ctx context.Context, binary, folder, programs, name string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, testTimeout)
	defer cancel()
	c := exec.CommandContext(ctx, binary, "-bin-dir", programs, "-test.run", "^"+name+"$", "-test.v")
	c.Dir, c.Env = folder, append(os.Environ(), "E2E_TEST_MINIMAL=1")
	c.WaitDelay = time.Second
	return c.CombinedOutput()
}

// lastLines returns the last 60 lines of a test's output.
func lastLines(output []byte) string {
	lines := strings.Split(strings.TrimSpace(string(output)), "\n")
	return strings.Join(lines[max(0, len(lines)-60):], "\n")
}
