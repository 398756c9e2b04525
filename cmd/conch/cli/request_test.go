package cli

import (
	"context"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/run/runtest"
	"github.com/conch-lock/conch/sdk"
)

// With --quiet the exit status alone tells of conch. What would come back at each
// run without anybody learning of it is said all the same.
func TestQuiet(t *testing.T) {
	refusal := &sdk.Error{Op: "lock", Name: "x", Code: sdk.CodeHeld, Definite: true, Holder: 17, Token: 91}
	refusing := func(err error) *fakeCell {
		return &fakeCell{session: &fakeSession{
			OnClaim: func(context.Context, bool) (held, error) { return nil, err },
			OnStand: func(context.Context) (leading, error) { return nil, err },
		}}
	}
	unreleased := runtest.NewLock()
	unreleased.Refuse = sdk.ErrNoLeader
	lost := runtest.NewLock()
	lost.Lose(sdk.ErrBroken)
	for _, tt := range []struct {
		name, args string
		cell       *fakeCell
		code       int
		says       string
	}{
		{"held", "lock x --try -E 0 -- true", refusing(refusal), 0, ""},
		{"held, as JSON", "lock x --try -o json -- true", refusing(refusal), 75, ""},
		{"led", "elect x --try -- true", refusing(refusal), 75, ""},
		{"no leader", "lock x -- true", refusing(sdk.ErrNoLeader), 69, ""},
		{"not released", "lock x -- true", granting(unreleased), 0, ""},
		{"left behind", "lock x -- sh -c sleep${IFS}1000&exit${IFS}2", granting(runtest.NewLock()), 2, ""},
		{"lost", "lock x -- true", granting(lost), 70, ""},

		{"wrong flag", "lock x --tty 1s -- true", nil, 64, "unknown flag: --tty"},
		{"wrong value", "lock x --ttl 1ms -- true", nil, 64, "--ttl 1ms"},
		{"refused as wrong", "lock x -- true", refusing(&sdk.Error{Code: sdk.CodeInvalidArgument, Message: "not like this", Definite: true}), 64, "not like this"},
		{"no --", "lock x df -h", nil, 64, "put -- before the command"},
		{"no such program", "lock x -- no-such-command-of-conch", nil, 127, "cannot run no-such-command-of-conch"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			args := strings.Fields(tt.args)
			got := execute(tt.cell, append([]string{args[0], "--quiet"}, args[1:]...)...)
			if got.code != tt.code || (got.err == "") != (tt.says == "") || !strings.Contains(got.err, tt.says) {
				t.Errorf("exit status %d, stderr %q, want %d, %q", got.code, got.err, tt.code, tt.says)
			}
		})
	}
}

// Others are shown the name of the program, and its arguments on request alone.
func TestOwnLabels(t *testing.T) {
	cmd := []string{"/opt/job/run.sh", "--password", "secret"}
	if got := ownLabels(cmd, false)["cmd"]; got != "run.sh" {
		t.Errorf("cmd=%q", got)
	}
	if got := ownLabels(cmd, true)["cmd"]; got != "/opt/job/run.sh --password secret" {
		t.Errorf("with its arguments: cmd=%q", got)
	}
	for _, word := range cmd[1:] {
		for k, v := range ownLabels(cmd, false) {
			if strings.Contains(v, word) {
				t.Errorf("the argument %s is in %s=%s", word, k, v)
			}
		}
	}
}

// --try finds the lock of an outer command taken each time: also with --quiet that
// is said.
func TestTryUnderItself(t *testing.T) {
	refusal := &sdk.Error{Op: "lock", Name: "x", Code: sdk.CodeHeld, Definite: true, Holder: 5, Token: 8}
	for _, command := range []string{"lock", "elect"} {
		c := &fakeCell{session: &fakeSession{
			OnClaim: func(context.Context, bool) (held, error) { return nil, refusal },
			OnStand: func(context.Context) (leading, error) { return nil, refusal },
		}}
		a, _, errs := runner(c, nil, map[string]string{"CONCH_SESSION": "5"})
		if code := a.Run([]string{command, "x", "--try", "-E", "0", "--quiet", "--", "true"}); code != 0 || errs.String() != "conch: x is held by session 5, token 8: this command runs under it\n" {
			t.Errorf("%s: exit status %d, %s", command, code, errs)
		}
	}
}

// A command that does not end on SIGTERM is gone before the next one begins, however the
// lock was lost.
func TestNeverTwoAtOnce(t *testing.T) {
	c := startCluster(t, "--nodes", "1")
	await(t, "the cell keeps delays of elections", func() bool {
		var status struct{ Level int }
		c.asks(&status, "status")
		return status.Level >= 3
	})
	stopped := func(h *holder, _ lockJSON) { _ = h.cmd.Process.Signal(syscall.SIGSTOP) }
	for name, tt := range map[string]struct {
		command, flags string
		lose           func(h *holder, lock lockJSON)
	}{
		"broken": {"lock", "--kill-after 1s", func(_ *holder, lock lockJSON) {
			c.must("locks", "break", "broken", "--token", strconv.FormatUint(lock.Token, 10), "--reason", "test")
		}},
		"ended": {"lock", "--kill-after 1s", func(_ *holder, lock lockJSON) {
			c.must("sessions", "end", strconv.FormatUint(lock.Holders[0].Session, 10), "--reason", "test")
		}},
		"expired":                 {"lock", "--kill-after 1s --ttl 2s", stopped},
		"expired, no delay":       {"lock", "--kill-after 1m --ttl 8s --lock-delay 0s", stopped},
		"expired, of an election": {"elect", "--kill-after 1s --ttl 2s --once", stopped},
		"pre-empted":              {"elect", "--kill-after 1s --once", func(*holder, lockJSON) {}},
		"resigned": {"elect", "--kill-after 1s --once", func(*holder, lockJSON) {
			c.must("elections", "resign", "resigned", "--reason", "test")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			first := c.command(append(append([]string{tt.command, name}, strings.Fields(tt.flags)...), "--",
				"sh", "-c", `trap "" TERM; echo $$ > pid.new; mv pid.new pid; while :; do sleep 0.01; done`)...)
			h := &holder{t: t, cmd: first, dir: t.TempDir()}
			first.Dir = h.dir
			if err := first.Start(); err != nil {
				t.Fatal(err)
			}
			defer func() { _ = first.Process.Kill(); _ = first.Wait() }()
			h.runs()
			var lock lockJSON
			if tt.command == "lock" {
				c.asks(&lock, "locks", "show", name)
			}
			tt.lose(h, lock)
			next := []string{tt.command, name, "--wait", "3m"}
			if name == "pre-empted" {
				next = append(next, "--priority", "1", "--preempt")
			}
			got := c.does(append(next, "--", "sh", "-c", `if kill -0 "$0" 2>/dev/null; then echo both run; fi`, strconv.Itoa(h.pid))...)
			if got.code != 0 || got.out != "" {
				t.Errorf("the next one: exit status %d, %s%s", got.code, got.out, got.err)
			}
		})
	}
}
