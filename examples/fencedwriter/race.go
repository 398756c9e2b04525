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

	"github.com/conch-lock/conch/internal/testing/cluster"
)

// The amounts in the race.
const (
	firstBalance = 100_00
	earlyCents   = 5_00  // paid by the writer that is paused
	lateCents    = 10_00 // paid by the writer that acquires the lock during the pause
)

// race runs both interleavings of a paused writer and its successor, and checks that each has the expected outcome.
func race(ctx context.Context, s settings, binary string, out io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	dir, err := os.MkdirTemp("", "fencedwriter-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	say := func(format string, args ...any) { fmt.Fprintf(out, "-- "+format+"\n", args...) }

	if len(s.endpoints) == 0 {
		c, err := startCluster(ctx, binary, dir)
		if err != nil {
			return err
		}
		defer c.Close()
		s.endpoints = c.Endpoints()
		say("a cluster of %d nodes runs for this race", len(c.Nodes()))
	}
	if s.dsn == "" {
		s.dsn = filepath.Join(dir, "accounts.db")
	}
	for _, order := range []interleaving{afterWrite, afterRead} {
		say("early will resume %s", order)
		if err := interleave(ctx, s, order, out); err != nil {
			return err
		}
		if err := judge(ctx, s, order, say); err != nil {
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

// interleave pauses one writer between its last check of the lock and its write, and lets a second writer acquire the lock.
func interleave(ctx context.Context, s settings, order interleaving, out io.Writer) error {
	if err := prepare(ctx, s, firstBalance); err != nil {
		return err
	}
	fmt.Fprintf(out, "-- the account %q has %s\n", s.account, money(firstBalance))

	// 1. The early writer holds the lock, has read the balance, and is about to write.
	early, err := start(ctx, s, "early", earlyCents, out)
	if err != nil {
		return err
	}
	defer early.kill()
	if err := early.until(atTheGate); err != nil {
		return err
	}

	// 2. The early writer is paused for longer than its session's TTL.
	if err := early.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		return fmt.Errorf("stop early: %w", err)
	}
	fmt.Fprintf(out, "-- early is stopped with SIGSTOP for longer than its TTL of %v\n", s.ttl)

	// 3. The late writer acquires the lock when that session expires, and reads.
	late, err := start(ctx, s, "late", lateCents, out)
	if err != nil {
		return err
	}
	defer late.kill()
	if err := late.until(atTheGate); err != nil {
		return err
	}

	// 4. Both writers write, in the given order.
	if order == afterWrite {
		if err := late.write(); err != nil {
			return err
		}
	}
	fmt.Fprintln(out, "-- early wakes up with SIGCONT")
	if err := early.cmd.Process.Signal(syscall.SIGCONT); err != nil {
		return fmt.Errorf("wake early: %w", err)
	}
	if err := early.write(); err != nil {
		return err
	}
	if order == afterRead {
		if err := late.write(); err != nil {
			return err
		}
	}
	return errors.Join(late.wait(), early.wait())
}

// judge compares the balance with the expected balance.
func judge(ctx context.Context, s settings, order interleaving, say func(string, ...any)) error {
	db, err := open(ctx, s.dsn)
	if err != nil {
		return err
	}
	defer db.Close()
	got, err := balance(ctx, db, s.account)
	if err != nil {
		return err
	}
	const all = firstBalance + earlyCents + lateCents
	var lost int64
	switch {
	case order == afterWrite && s.fence == fenceOff:
		lost = lateCents
	case order == afterRead && s.fence != fenceOn:
		lost = earlyCents
	}
	switch {
	case got != all-lost:
		return fmt.Errorf("the account has %s, and with --fence %s it should have %s", money(got), s.fence, money(all-lost))
	case lost == 0:
		say("the account has %s: both payments are there, the stale write was rejected", money(got))
	default:
		say("the account has %s instead of %s: with --fence %s, the payment of %s is LOST", money(got), money(all), s.fence, money(lost))
	}
	return nil
}

func startCluster(ctx context.Context, binary, dir string) (*cluster.Cluster, error) {
	if binary == "" {
		var err error
		if binary, err = cluster.Build(ctx, dir); err != nil {
			return nil, err
		}
	}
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

// process is a writer that runs as a child process.
type process struct {
	name  string
	cmd   *exec.Cmd
	in    io.WriteCloser
	lines chan string   // the writer's output lines, which have already been printed
	done  chan struct{} // closed when the process has exited
	err   error         // the process's result; valid once done is closed
}

// start runs this program as a writer in a new process. The writer waits before its first write.
func start(ctx context.Context, s settings, name string, cents int64, out io.Writer) (*process, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	args := []string{
		"write", "--name", name, "--cents", strconv.FormatInt(cents, 10), "--dsn", s.dsn, "--account", s.account,
		"--endpoints", strings.Join(s.endpoints, ","), "--ttl", s.ttl.String(), "--fence", s.fence, "--hold",
	}
	p := &process{name: name, cmd: exec.CommandContext(ctx, self, args...), lines: make(chan string, 100), done: make(chan struct{})}
	p.cmd.Stderr = os.Stderr
	if p.in, err = p.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	said, err := p.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := p.cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	go func() { // ends when the process exits
		scan := bufio.NewScanner(said)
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

// until waits for an output line that contains one of the given phrases.
func (p *process) until(phrases ...string) error {
	for line := range p.lines {
		if slices.ContainsFunc(phrases, func(phrase string) bool { return strings.Contains(line, phrase) }) {
			return nil
		}
	}
	<-p.done
	return fmt.Errorf("%s ended before it said %q: %v", p.name, phrases, p.err)
}

// write lets a waiting writer continue, and returns when the database has accepted or rejected its write.
func (p *process) write() error {
	if _, err := io.WriteString(p.in, "\n"); err != nil {
		return fmt.Errorf("%s: %w", p.name, err)
	}
	return p.until(" under token ", " was refused: ")
}

func (p *process) wait() error {
	<-p.done
	if p.err != nil {
		return fmt.Errorf("%s: %w", p.name, p.err)
	}
	return nil
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill()
	<-p.done
}
