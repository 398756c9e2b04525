package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
)

// The amounts in the race.
const (
	openingBalance = 100_00
	earlyCents     = 5_00  // paid by the writer that is paused
	lateCents      = 10_00 // paid by the writer that acquires the lock during the pause
)

// runRace runs both interleavings of a paused writer and its successor, and checks that each has the expected outcome.
func runRace(ctx context.Context, s settings, binary string, out io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	dir, err := os.MkdirTemp("", "fencedwriter-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	logf := func(format string, args ...any) { fmt.Fprintf(out, "-- "+format+"\n", args...) }

	if len(s.endpoints) == 0 {
		c, err := startCluster(ctx, binary, dir)
		if err != nil {
			return err
		}
		defer c.Close()
		s.endpoints = c.Endpoints()
		logf("started a %d-node cluster", len(c.Nodes()))
	}
	if s.dsn == "" {
		s.dsn = filepath.Join(dir, "accounts.db")
	}
	for _, order := range []interleaving{afterWrite, afterRead} {
		logf("early will resume %s", order)
		if err := runInterleaving(ctx, s, order, out); err != nil {
			return err
		}
		if err := checkBalance(ctx, s, order, logf); err != nil {
			return err
		}
	}
	return nil
}

// interleaving says when the paused writer resumes.
type interleaving string

const (
	afterWrite interleaving = "after late has written"
	afterRead  interleaving = "after late has read, and before late writes"
)

// runInterleaving pauses one writer between its last check of the lock and its write, and lets a second writer acquire the lock.
func runInterleaving(ctx context.Context, s settings, order interleaving, out io.Writer) error {
	if err := prepareAccount(ctx, s, openingBalance); err != nil {
		return err
	}
	fmt.Fprintf(out, "-- the account %q has %s\n", s.account, formatCents(openingBalance))

	// 1. The early writer holds the lock, has read the balance, and is about to write.
	early, err := startWriter(ctx, s, "early", earlyCents, out)
	if err != nil {
		return err
	}
	defer early.kill()
	if err := early.waitForOutput(aboutToWrite); err != nil {
		return err
	}

	// 2. The early writer is paused for longer than its session's TTL.
	if err := early.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		return fmt.Errorf("pause early: %w", err)
	}
	fmt.Fprintf(out, "-- early is paused with SIGSTOP for longer than its TTL of %v\n", s.ttl)

	// 3. The late writer acquires the lock when that session expires, and reads.
	late, err := startWriter(ctx, s, "late", lateCents, out)
	if err != nil {
		return err
	}
	defer late.kill()
	if err := late.waitForOutput(aboutToWrite); err != nil {
		return err
	}

	// 4. Both writers write, in the given order.
	if order == afterWrite {
		if err := late.allowWrite(); err != nil {
			return err
		}
	}
	fmt.Fprintln(out, "-- early is resumed with SIGCONT")
	if err := early.cmd.Process.Signal(syscall.SIGCONT); err != nil {
		return fmt.Errorf("resume early: %w", err)
	}
	if err := early.allowWrite(); err != nil {
		return err
	}
	if order == afterRead {
		if err := late.allowWrite(); err != nil {
			return err
		}
	}
	return errors.Join(late.wait(), early.wait())
}

// checkBalance compares the balance with the expected balance.
func checkBalance(ctx context.Context, s settings, order interleaving, logf func(string, ...any)) error {
	db, err := openDatabase(ctx, s.dsn)
	if err != nil {
		return err
	}
	defer db.Close()
	got, err := readBalance(ctx, db, s.account)
	if err != nil {
		return err
	}
	const all = openingBalance + earlyCents + lateCents
	var lost int64
	switch {
	case order == afterWrite && s.fence == fenceOff:
		lost = lateCents
	case order == afterRead && s.fence != fenceOn:
		lost = earlyCents
	}
	switch {
	case got != all-lost:
		return fmt.Errorf("the account has %s, and with --fence %s it should have %s", formatCents(got), s.fence, formatCents(all-lost))
	case lost == 0:
		logf("the account has %s: both deposits are included, and the stale write was rejected", formatCents(got))
	default:
		logf("the account has %s instead of %s: with --fence %s, the deposit of %s is LOST",
			formatCents(got), formatCents(all), s.fence, formatCents(lost))
	}
	return nil
}

func startCluster(ctx context.Context, binary, dir string) (*cluster.Cluster, error) {
	if binary == "" {
		var err error
		binary, err = cluster.Build(ctx, dir)
		if err != nil {
			return nil, err
		}
	}
	cluster.UnsetUserSettings()
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: dir})
	if err != nil {
		return nil, err
	}
	if err := c.Start(ctx); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// writerProcess is a writer that runs as a child process.
type writerProcess struct {
	name  string
	cmd   *exec.Cmd
	in    io.WriteCloser
	lines chan string   // the writer's output lines, which have already been printed
	done  chan struct{} // closed when the process has exited
	err   error         // the process's result; valid once done is closed
}

// startWriter runs this program as a writer in a new process. The writer waits before its first write.
func startWriter(ctx context.Context, s settings, name string, cents int64, out io.Writer) (*writerProcess, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	args := []string{
		"write", "--name", name, "--cents", strconv.FormatInt(cents, 10), "--dsn", s.dsn, "--account", s.account,
		"--endpoints", strings.Join(s.endpoints, ","), "--ttl", s.ttl.String(), "--fence", s.fence, "--hold",
	}
	p := &writerProcess{name: name, cmd: exec.CommandContext(ctx, self, args...), lines: make(chan string, 100), done: make(chan struct{})}
	p.cmd.Stderr = os.Stderr
	p.in, err = p.cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := p.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := p.cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	go func() { // ends when the process exits
		scan := bufio.NewScanner(output)
		for scan.Scan() {
			fmt.Fprintln(out, scan.Text())
			select {
			case p.lines <- scan.Text():
			default: // drop the line; no caller reads this many
			}
		}
		p.err = p.cmd.Wait()
		close(p.lines)
		close(p.done)
	}()
	return p, nil
}

// waitForOutput waits for an output line that contains one of the given phrases.
func (p *writerProcess) waitForOutput(phrases ...string) error {
	for line := range p.lines {
		if slices.ContainsFunc(phrases, func(phrase string) bool { return strings.Contains(line, phrase) }) {
			return nil
		}
	}
	<-p.done
	return fmt.Errorf("%s exited before it printed %q: %v", p.name, phrases, p.err)
}

// allowWrite lets a waiting writer continue, and returns when the database has accepted or rejected its write.
func (p *writerProcess) allowWrite() error {
	if _, err := io.WriteString(p.in, "\n"); err != nil {
		return fmt.Errorf("%s: %w", p.name, err)
	}
	return p.waitForOutput(" with token ", " was rejected: ")
}

func (p *writerProcess) wait() error {
	<-p.done
	if p.err != nil {
		return fmt.Errorf("%s: %w", p.name, p.err)
	}
	return nil
}

func (p *writerProcess) kill() {
	_ = p.cmd.Process.Kill()
	<-p.done
}
