package cli

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/cmd/conch/run/runtest"
	"github.com/conch-lock/conch/sdk"
)

func TestLockRunsTheCommand(t *testing.T) {
	file := filepath.Join(t.TempDir(), "env")
	l := runtest.NewLock()
	l.Before = sdk.Predecessor{Token: 60, Session: 3, Ended: sdk.ReasonBroken, Reason: "host b\tis \"gone\"", By: "root@a"}
	c := granting(l)
	a, _, errs := runner(c, nil, map[string]string{"CONCH_ENDPOINTS": "127.0.0.1:1,127.0.0.1:2"})
	t.Setenv("CONCH_TOKEN", "an older one")
	code := a.Run([]string{"lock", "backup", "--", "sh", "-c", `env | grep ^CONCH_ | sed 's/^CONCH_UNDER=.* /CONCH_UNDER=/' | sort > "$0"; exit 3`, file})
	if code != 3 || errs.Len() > 0 {
		t.Errorf("exit status %d, stderr %s", code, errs)
	}
	got, _ := os.ReadFile(file)
	want := "CONCH_ENDPOINTS=127.0.0.1:1,127.0.0.1:2\nCONCH_LOCK=backup\n" +
		"CONCH_PREDECESSOR_BY=root@a\nCONCH_PREDECESSOR_ENDED=broken\nCONCH_PREDECESSOR_REASON=host b\tis \"gone\"\nCONCH_PREDECESSOR_TOKEN=60\nCONCH_SESSION=17\nCONCH_TOKEN=91\nCONCH_UNDER=91\n"
	if string(got) != want {
		t.Errorf("environment\n%swant\n%s", got, want)
	}
	if !l.Released || !c.session.Closed {
		t.Errorf("released %t, session closed %t: both should be", l.Released, c.session.Closed)
	}
}

// A command knows all sessions that it runs under, to notice when it waits for itself.
func TestOuterSessions(t *testing.T) {
	for _, tt := range []struct {
		env  map[string]string
		want string
	}{
		{nil, "17 -"}, {map[string]string{"CONCH_SESSION": "5"}, "17 5"}, {map[string]string{"CONCH_SESSION": "5", "CONCH_OUTER_SESSIONS": "3 4"}, "17 3 4 5"},
	} {
		for _, command := range []string{"lock", "elect"} {
			file := filepath.Join(t.TempDir(), "env")
			c := electing(runtest.NewLead())
			c.session.OnClaim = granting(runtest.NewLock()).session.OnClaim
			a, _, errs := runner(c, nil, tt.env)
			code := a.Run([]string{command, "x", "--", "sh", "-c", `echo "$CONCH_SESSION ${CONCH_OUTER_SESSIONS--}" > "$0"`, file})
			if got, _ := os.ReadFile(file); code != 0 || string(got) != tt.want+"\n" {
				t.Errorf("conch %s with %v: exit status %d, %q, want %q; %s", command, tt.env, code, got, tt.want, errs)
			}
		}
	}
}

// A refusal of several locks names the one that is held.
func TestWhichOfSeveralLocks(t *testing.T) {
	for _, said := range []sdk.SessionID{0, 5} {
		c := &fakeCell{
			locks: []sdk.LockInfo{{Name: "x"}, {Name: "y", Holders: []sdk.Holder{{Session: 4, Token: 6}}}, {Name: "z", Holders: []sdk.Holder{{Session: 5, Token: 8}}}},
			session: &fakeSession{OnClaim: func(context.Context, bool) (held, error) {
				return nil, &sdk.Error{Op: "try lock", Name: "x", Code: sdk.CodeHeld, Definite: true, Holder: said, Position: 1}
			}},
		}
		want := map[sdk.SessionID]string{0: "y is held by session 4, token 6", 5: "z is held by session 5, token 8"}[said]
		if got := execute(c, "lock", "x", "--and", "y", "--and", "z", "--try", "--", "true"); got.code != 75 || got.err != "conch: "+want+", you would be 1st\n" {
			t.Errorf("exit status %d, %s, want %s", got.code, got.err, want)
		}
	}
}

func TestLockExitStatus(t *testing.T) {
	refusal := &sdk.Error{
		Op: "lock", Name: "backup", Code: sdk.CodeHeld, Definite: true, Holder: 17, Token: 91,
		Since: noon.Add(time.Minute), Position: 3, HolderLabels: map[string]string{"pid": "123", "host": "a"},
	}
	timedOut := *refusal
	timedOut.Code = sdk.CodeWaitTimedOut
	tests := []struct {
		name string
		err  error
		args []string
		code int
		says string
	}{
		{"held", refusal, []string{"--try", "--", "true"}, 75,
			"conch: backup is held by session 17 (host=a pid=123) since 12:01:00, token 91, you would be 3rd\n"},
		{"held, other status", refusal, []string{"--try", "-E", "9", "--", "true"}, 9, "is held by"},
		{"held, as success", refusal, []string{"--try", "-E", "0", "--", "true"}, 0, "is held by"},
		{"held, as JSON", refusal, []string{"--try", "-o", "json", "--", "true"}, 75,
			`{"code":"HELD","message":"backup is held by session 17 (host=a pid=123) since 12:01:00, token 91, you would be 3rd",` +
				`"definite":true,"holder":17,"token":91,"since":"2026-03-14T12:01:00Z","position":3}` + "\n"},
		{"wait ran out", &timedOut, []string{"--wait", "1s", "--", "true"}, 75,
			"conch: backup was not granted in time: held by session 17 (host=a pid=123) since 12:01:00, token 91, you were 3rd\n"},
		{"no leader", sdk.ErrNoLeader, []string{"--", "true"}, 69, "no leader"},
		{"refused by the server", &sdk.Error{Op: "lock", Name: "backup", Code: sdk.CodeInvalidArgument, Message: "permits: not yet", Definite: true},
			[]string{"--permits", "1", "--capacity", "2", "--", "true"}, 64, "permits: not yet"},
		{"overloaded", &sdk.Error{Code: sdk.CodeOverloaded, Message: "too much", Definite: true}, []string{"--", "true"}, 1, "too much"},
		{"unknown command", nil, []string{"--", "no-such-command-of-conch"}, 127, "no-such-command-of-conch"},
		{"unknown command, as JSON", nil, []string{"-o", "json", "--", "no-such-command-of-conch"}, 127, `"definite":true}`},
		{"not executable", nil, []string{"--", "/etc/passwd"}, 126, "/etc/passwd"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			c := &fakeCell{session: &fakeSession{OnClaim: func(_ context.Context, try bool) (held, error) {
				if want := tt.args[0] == "--try"; try != want {
					t.Errorf("try %t, want %t", try, want)
				}
				return nil, tt.err
			}}}
			got := execute(c, append([]string{"lock", "backup"}, tt.args...)...)
			if got.code != tt.code || !strings.Contains(got.err, tt.says) || got.out != "" {
				t.Errorf("exit status %d, stdout %q, stderr %s\nwant %d, %s", got.code, got.out, got.err, tt.code, tt.says)
			}
		})
	}
}

func TestLockUnreachable(t *testing.T) {
	a, _, errs := runner(nil, sdk.ErrUnreachable, nil)
	if code := a.Run([]string{"lock", "x", "--", "true"}); code != 69 || !strings.Contains(errs.String(), "no endpoint") {
		t.Errorf("exit status %d, stderr %s", code, errs)
	}
}

func TestLossStopsTheCommand(t *testing.T) {
	dir := t.TempDir()
	l := runtest.NewLock()
	go func() { // ends with the condition or the test's time
		for {
			if _, err := os.Stat(filepath.Join(dir, "runs")); err == nil {
				l.Lose(sdk.ErrBroken)
				return
			}
			time.Sleep(time.Millisecond)
		}
	}()
	got := execute(granting(l), "lock", "x", "--", "sh", "-c",
		`cd "$0"; trap "touch stopped; exit 0" TERM; touch runs; while :; do sleep 0.01; done`, dir)
	if got.code != 70 || got.err != "conch: lock x was lost: the lock was broken by an operator; sh was stopped\n" {
		t.Errorf("exit status %d, stderr %s", got.code, got.err)
	}
	if _, err := os.Stat(filepath.Join(dir, "stopped")); err != nil {
		t.Errorf("the command did not get SIGTERM: %v", err)
	}
	if l.Released || !l.DelayEnded {
		t.Errorf("a lost lock was released: %v, and its delay ended: %v", l.Released, l.DelayEnded)
	}
}

func TestDeadlineStopsTheCommand(t *testing.T) {
	dir := t.TempDir()
	l := runtest.NewLock()
	go expireWhen(l, filepath.Join(dir, "runs"))
	got := execute(granting(l), "lock", "x", "--kill-after", "50ms", "--", "sh", "-c",
		`trap "" TERM; touch "$0/runs"; while :; do sleep 0.01; done`, dir)
	if got.code != 70 || got.err != "conch: lock x was lost: its time ran out; sh was killed\n" {
		t.Errorf("exit status %d, stderr %s", got.code, got.err)
	}
}

func TestLossBeforeTheStart(t *testing.T) {
	file := filepath.Join(t.TempDir(), "started")
	l := runtest.NewLock()
	l.Lose(sdk.ErrSessionEnded)
	got := execute(granting(l), "lock", "x", "--", "touch", file)
	if got.code != 70 || !strings.Contains(got.err, "lock x was lost before touch was started") {
		t.Errorf("exit status %d, stderr %s", got.code, got.err)
	}
	if _, err := os.Stat(file); err == nil {
		t.Error("the command was started without the lock")
	}
}

// Of --try and --wait the one that was given beats the one of the environment.
func TestTryAndWaitFromTheEnvironment(t *testing.T) {
	for _, tt := range []struct {
		env  map[string]string
		args []string
		code int
		try  bool
	}{
		{map[string]string{"CONCH_WAIT": "1s"}, []string{"--try"}, 0, true},
		{map[string]string{"CONCH_TRY": "1"}, []string{"--wait", "1s"}, 0, false},
		{map[string]string{"CONCH_TRY": "1", "CONCH_WAIT": "1s"}, nil, 64, false},
	} {
		try := false
		c := &fakeCell{session: &fakeSession{OnClaim: func(_ context.Context, t bool) (held, error) {
			try = t
			return runtest.NewLock(), nil
		}}}
		a, _, errs := runner(c, nil, tt.env)
		if code := a.Run(append(append([]string{"lock", "x"}, tt.args...), "--", "true")); code != tt.code || try != tt.try {
			t.Errorf("%v %v: exit status %d, try %t; %s", tt.env, tt.args, code, try, errs)
		}
	}
}

func TestUnconfirmedReleaseIsSaid(t *testing.T) {
	l := runtest.NewLock()
	l.Refuse = errors.New("no answer")
	got := execute(granting(l), "lock", "x", "--", "true")
	if got.code != 0 || !strings.Contains(got.err, "the release was not confirmed") {
		t.Errorf("exit status %d, stderr %s", got.code, got.err)
	}
}

// Ctrl-C after the end of the command ends the wait for a cluster that is away.
func TestSignalEndsTheRelease(t *testing.T) {
	l := runtest.NewLock()
	l.OnUnlock = func(ctx context.Context) error {
		if err := syscall.Kill(os.Getpid(), syscall.SIGINT); err != nil {
			return err
		}
		<-ctx.Done()
		return ctx.Err()
	}
	began := time.Now()
	got := execute(granting(l), "lock", "x", "--timeout", "1h", "--", "true")
	if got.code != 130 || !strings.Contains(got.err, "the release was not confirmed") || time.Since(began) > deadline {
		t.Errorf("exit status %d after %v, stderr %s", got.code, time.Since(began), got.err)
	}
}

func TestLeftoversAreNamed(t *testing.T) {
	got := execute(granting(runtest.NewLock()), "lock", "x", "--", "sh", "-c", "sleep 1000 & exit 2")
	if got.code != 2 || !strings.Contains(got.err, "stopped what sh left behind: ") || !strings.Contains(got.err, "(sleep)") {
		t.Errorf("exit status %d, stderr %s", got.code, got.err)
	}
}

func TestSignalEndsTheWait(t *testing.T) {
	c := &fakeCell{session: &fakeSession{OnClaim: func(ctx context.Context, _ bool) (held, error) {
		if err := syscall.Kill(os.Getpid(), syscall.SIGTERM); err != nil {
			return nil, err
		}
		<-ctx.Done()
		return nil, context.Cause(ctx)
	}}}
	got := execute(c, "lock", "x", "--", "true")
	if got.code != 143 || !strings.Contains(got.err, "lock x: stopped waiting: terminated") || !c.session.Closed {
		t.Errorf("exit status %d, stderr %s, session closed %t", got.code, got.err, c.session.Closed)
	}
}

// A grant that comes together with the signal is given back.
func TestSignalRacesTheGrant(t *testing.T) {
	l := runtest.NewLock()
	c := &fakeCell{session: &fakeSession{OnClaim: func(ctx context.Context, _ bool) (held, error) {
		if err := syscall.Kill(os.Getpid(), syscall.SIGTERM); err != nil {
			return nil, err
		}
		<-ctx.Done()
		return l, nil
	}}}
	if got := execute(c, "lock", "x", "--", "true"); got.code != 143 || !l.Released {
		t.Errorf("exit status %d, released %t", got.code, l.Released)
	}
}

func TestHoldWithoutACommand(t *testing.T) {
	for _, format := range []string{"text", "json"} {
		l := runtest.NewLock()
		a, out, _ := runner(granting(l), nil, nil)
		a.Out = writerFunc(func(p []byte) (int, error) { // interrupted once it has said that it holds
			defer func() { _ = syscall.Kill(os.Getpid(), syscall.SIGINT) }()
			return out.Write(p)
		})
		code := a.Run([]string{"lock", "x", "--and", "y", "-o", format})
		want := map[string]string{"text": "x y 91\n", "json": `{"name":"x","names":["y"],"token":91,"session":17}` + "\n"}[format]
		if code != 0 || out.String() != want || !l.Released {
			t.Errorf("exit status %d, stdout %q want %q, released %t", code, out, want, l.Released)
		}
	}
}

type writerFunc func(p []byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func TestHoldIsLost(t *testing.T) {
	l := runtest.NewLock()
	l.Lose(sdk.ErrSessionExpired)
	if got := execute(granting(l), "lock", "x"); got.code != 70 || got.err != "conch: lock x was lost: the session expired\n" {
		t.Errorf("exit status %d, stderr %s", got.code, got.err)
	}
}

// Somebody at a terminal is told for whom they wait.
func TestTellsWhomItWaitsFor(t *testing.T) {
	granted := make(chan struct{})
	c := &fakeCell{
		locks: []sdk.LockInfo{{
			Name: "x", Holders: []sdk.Holder{{Session: 5, Token: 8, Since: noon.Add(-time.Minute)}},
			Waiters: []sdk.Waiter{{Session: 9, Position: 1}, {Session: 17, Position: 2}},
		}},
		session: &fakeSession{OnClaim: func(context.Context, bool) (held, error) {
			<-granted
			return runtest.NewLock(), nil
		}},
	}
	a, _, errs := runner(c, nil, nil)
	a.ErrTerminal = true
	a.Err = writerFunc(func(p []byte) (int, error) {
		defer close(granted)
		return errs.Write(p)
	})
	if code := a.Run([]string{"lock", "x", "--", "true"}); code != 0 ||
		errs.String() != "conch: waiting, 2nd in line: x is held by session 5 since 11:59:00, token 8\n" {
		t.Errorf("exit status %d, stderr %s", code, errs)
	}
}
