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

	"github.com/conch-lock/conch/internal/testing/cluster"
	"github.com/conch-lock/conch/internal/testing/testcache"
)

// patience is how long a test may take.
const patience = 5 * time.Minute

func main() {
	quick := flag.Bool("quick", false, "run a part of the tests that has some of each kind")
	only := flag.String("run", "", "run the tests whose names match this regular expression")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, *quick, *only); err != nil {
		fmt.Fprintln(os.Stderr, "suites:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, quick bool, only string) error {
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
	if err := programs(ctx, dir); err != nil {
		return err
	}
	failed, passed := 0, 0
	if !quick && match.MatchString("answers") {
		differences, err := answers(ctx, dir)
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
		if err := command(ctx, "go", "test", "-c", "-tags", "e2e", "-o", binary, tests+s.name); err != nil {
			return err
		}
		folder, err := output(ctx, "go", "list", "-f", "{{.Dir}}", tests+s.name)
		if err != nil {
			return err
		}
		names, err := s.list(ctx, binary, folder)
		if err != nil {
			return err
		}
		for _, name := range names {
			if !match.MatchString(name) || quick && !s.quick.MatchString(name) || s.reason(name) != "" {
				continue
			}
			began := time.Now()
			said, err := test(ctx, binary, folder, dir, name)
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
			fmt.Printf("FAIL  %s %s %v: %v\n%s\n", s.name, name, took, err, tail(said))
		}
	}
	fmt.Printf("%d passed, %d failed\n", passed, failed)
	if failed > 0 || passed == 0 {
		return errors.New("not all tests passed")
	}
	return nil
}

// programs builds what the suites start.
func programs(ctx context.Context, dir string) error {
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
	if err := command(ctx, "go", "build", "-o", filepath.Join(dir, "etcd"), "github.com/conch-lock/conch/chaos/compat/etcd/standin"); err != nil {
		return err
	}
	return command(ctx, "go", "build", "-o", filepath.Join(dir, "etcdctl"), "go.etcd.io/etcd/etcdctl/v3")
}

func command(ctx context.Context, name string, args ...string) error {
	_, err := output(ctx, name, args...)
	return err
}

func output(ctx context.Context, name string, args ...string) (string, error) {
	var complaints bytes.Buffer
	c := exec.CommandContext(ctx, name, args...)
	c.Stderr = &complaints
	out, err := c.Output()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w\n%s", name, strings.Join(args, " "), err, complaints.String())
	}
	return strings.TrimSpace(string(out)), nil
}

// test runs one test. The suites look for goroutines that an earlier one left, so that one
// failure in a shared process would be many.
func test(ctx context.Context, binary, folder, programs, name string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	c := exec.CommandContext(ctx, binary, "-bin-dir", programs, "-test.run", "^"+name+"$", "-test.v")
	c.Dir, c.Env = folder, append(os.Environ(), "E2E_TEST_MINIMAL=1")
	c.WaitDelay = time.Second
	return c.CombinedOutput()
}

// tail is the end of what a test said.
func tail(said []byte) string {
	lines := strings.Split(strings.TrimSpace(string(said)), "\n")
	return strings.Join(lines[max(0, len(lines)-60):], "\n")
}
