package run

import (
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/memcell"
)

// TestLockLossMessageDoesNotRepeatLockName checks that the message about a lost lock or leadership names the lock or election only once.
func TestLockLossMessageDoesNotRepeatLockName(t *testing.T) {
	for _, tt := range []struct{ op, name, message, want string }{
		{"lock", "x", `broken by an operator (root@a): why`, "broken by an operator (root@a): why"},
		{"lock", "x", `lock "x": broken by an operator`, "broken by an operator"},
		{"campaign", "x", "a candidate of higher priority leads", "a candidate of higher priority leads"},
		{"session", "5", "session 5 was ended by an operator: why", "session 5 was ended by an operator: why"},
		{"session", "5", "it expired", `session "5": it expired`},
	} {
		err := (&Request{Description: "lock x"}).newLossError(&sdk.Error{Op: tt.op, Name: tt.name, Message: tt.message}, ": %v")
		if want := "lost lock x: " + tt.want; err.Error() != want {
			t.Errorf("the loss error is %q, want %q", err, want)
		}
	}
}

// expiredTenure is a Tenure whose session has expired. Only Err may be called.
type expiredTenure struct{ Tenure }

func (expiredTenure) Err() error { return sdk.ErrSessionExpired }

func TestUnkillableProcessIsReportedEvenInQuietMode(t *testing.T) {
	var errs string
	a := newTestProgram(nil, func(line string) { errs += line })
	a.Quiet = true
	under := holder{waiter: &waiter{program: a, request: &Request{Description: "lock x"}}, tenure: expiredTenure{}}
	under.warnUnstoppable([]child.Process{{PID: 9, Name: "backup"}}, true)
	if !strings.Contains(errs, "lost lock x, but cannot stop process 9 (backup") {
		t.Errorf("the messages are %q, want a warning that process 9 (backup) cannot be stopped", errs)
	}
}

// TestLockDelayCoversTimeForCommandToExit checks that the default lock delay covers the time that the command may take to
// exit, and that a shorter lock delay gives the command less time.
func TestLockDelayCoversTimeForCommandToExit(t *testing.T) {
	for _, tt := range []struct {
		flags        string
		delay, grace time.Duration
	}{
		{"", 5500 * time.Millisecond, 5 * time.Second},
		{"--kill-after 0s", 500 * time.Millisecond, 0},
		{"--kill-after 2h", time.Hour, time.Hour - 500*time.Millisecond},
		{"--lock-delay 1m", time.Minute, 5 * time.Second},
		{"--lock-delay 2s", 2 * time.Second, 1500 * time.Millisecond},
		{"--lock-delay 0s", 0, 0},
	} {
		f := pflag.NewFlagSet("lock", pflag.ContinueOnError)
		r := &Request{Cmd: []string{"true"}}
		f.DurationVar(&r.KillAfter, "kill-after", 5*time.Second, "")
		f.Var(&r.LockDelay, "lock-delay", "")
		if err := f.Parse(strings.Fields(tt.flags)); err != nil {
			t.Fatal(err)
		}
		if delay, grace := r.effectiveLockDelay(), r.gracePeriod(r.effectiveLockDelay()); delay != tt.delay || grace != tt.grace {
			t.Errorf("with the flags %q, the lock delay is %v and the command's grace period %v, want %v and %v",
				tt.flags, delay, grace, tt.delay, tt.grace)
		}
		r.Cmd = nil
		if delay := r.effectiveLockDelay(); delay != tt.delay {
			t.Errorf("%q without a command: the lock delay is %v, want %v", tt.flags, delay, tt.delay)
		}
	}
}

// TestKillTimeoutCountsFromLeaseDeadlineAfterLockLoss checks that the command's time to exit counts from the deadline if the deadline has
// passed, however late that is noticed. A leader that has resigned gets the full --kill-after.
func TestKillTimeoutCountsFromLeaseDeadlineAfterLockLoss(t *testing.T) {
	r := &Request{KillAfter: time.Minute}
	for _, tt := range []struct {
		name     string
		deadline time.Duration // relative to the time of the loss
		why      error
		want     time.Duration
	}{
		{"broken", time.Hour, sdk.ErrBroken, 10 * time.Second},
		{"expired", 0, sdk.ErrSessionExpired, 10 * time.Second},
		{"expired during a pause", -30 * time.Second, sdk.ErrSessionExpired, -20 * time.Second},
		{"resigned", time.Hour, sdk.ErrResigned, time.Minute},
	} {
		got := time.Until(r.killDeadline(time.Now().Add(tt.deadline), tt.why, 10*time.Second+lockDelayMargin))
		if got > tt.want || got < tt.want-5*time.Second {
			t.Errorf("%s: the command is killed in %v, want %v or up to 5s less", tt.name, got, tt.want)
		}
	}
}

// newTestHolder returns a node, and a holder that runs cmd under the lock x.
func newTestHolder(t *testing.T, cmd ...string) (*memcell.Node, *holder) {
	t.Helper()
	r := &Request{Description: "lock x", Cmd: cmd, KillAfter: 50 * time.Millisecond}
	if err := r.lookUpCommand(); err != nil {
		t.Fatal(err)
	}
	c, p := newTestWaiter(t, r, func(line string) { t.Errorf("conch printed %q, want no message", line) })
	l, err := p.session.Lock(t.Context(), "x")
	if err != nil {
		t.Fatal(err)
	}
	return c, &holder{waiter: p, tenure: l, lockDelay: r.effectiveLockDelay()}
}

func TestCommandDoesNotStartAfterLockIsLost(t *testing.T) {
	file := filepath.Join(t.TempDir(), "started")
	c, s := newTestHolder(t, "touch", file)
	c.End(c.Sessions()...)
	<-s.tenure.Done()
	if err := s.run(); exitCodeOf(err) != ExitLost || !strings.Contains(err.Error(), "lost lock x before touch was started") {
		t.Errorf("run returned %v with exit code %d, want %d and a loss before touch was started", err, exitCodeOf(err), ExitLost)
	}
	if _, err := os.Stat(file); err == nil {
		t.Error("the command was started after the lock was lost, want it not to start")
	}
}

// overdueTenure is a grant whose deadline passes as soon as a file exists, before the client notices the loss.
type overdueTenure struct {
	Tenure
	file string
}

func (o overdueTenure) Deadline() time.Time {
	if _, err := os.Stat(o.file); err == nil {
		return time.Now().Add(-time.Millisecond)
	}
	return o.Tenure.Deadline()
}

func TestCommandIsKilledAfterLeaseDeadline(t *testing.T) {
	file := filepath.Join(t.TempDir(), "runs")
	_, s := newTestHolder(t, "sh", "-c", `trap "" TERM; touch "$0"; while :; do sleep 0.01; done`, file)
	s.tenure, s.request.TTL = overdueTenure{s.tenure, file}, sdk.MinTTL // With the minimum TTL, the deadline is checked frequently.
	if err := s.run(); exitCodeOf(err) != ExitLost || err.Error() != "lost lock x: the lease expired; killed sh" {
		t.Errorf("run returned %v with exit code %d, want %d and \"the lease expired; killed sh\"", err, exitCodeOf(err), ExitLost)
	}
}

// A slow grant shortens the first deadline of --at-most, and the client extends that deadline one round trip later.
func TestCommandKeepsRunningIfDeadlineIsExtendedBetweenRegularPolls(t *testing.T) {
	var polls atomic.Int64
	result, err := child.Run(child.Spec{
		Path: "/bin/sh", Args: []string{"sh", "-c", "sleep 4.2"}, Env: os.Environ(), DeadlineEvery: time.Hour,
		Deadline: func() time.Time {
			if polls.Add(1) == 1 {
				return time.Now().Add(4 * time.Second)
			}
			return time.Now().Add(time.Hour)
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	if result.Lost || result.Code != 0 {
		t.Errorf("the command exited with code %d (lock lost: %t), want code 0 and no loss", result.Code, result.Lost)
	}
}
