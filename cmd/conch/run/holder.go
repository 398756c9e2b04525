package run

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/internal/termreason"
	"github.com/conch-lock/conch/sdk"
)

// holder runs the command while this process holds a lock or leadership, and stops the command if that is lost.
type holder struct {
	*waiter
	tenure    Tenure
	lockDelay time.Duration // how long the next holder must wait after a loss
	// hasRivals reports whether any waiter should trigger --on-contention. next holds the labels of the first waiter. If
	// hasRivals is nil, every waiter does.
	hasRivals func(ctx context.Context, next map[string]string) bool
	// stdoutCopy and stderrCopy receive copies of the command's output. They may be nil.
	stdoutCopy, stderrCopy io.Writer
	// outputCopy receives a copy of both streams. It may be nil.
	outputCopy io.Writer
	// afterLoss is called when the command has ended after a loss, before the stop is confirmed. It may be nil.
	afterLoss func()
	// mayGiveUp is passed on as child.Spec.MayGiveUp. It is nil if every signal comes from outside this process.
	mayGiveUp func() bool
	// isLoadBalanced is set if a load balancer keeps sending requests to this machine for the lock delay, even after the command has ended.
	isLoadBalanced bool
	// result says how the command ended, and is set before afterLoss is called. It stays nil if the command certainly never started.
	result *child.Result
}

// run runs the command. extraEnv holds NAME=VALUE entries that describe the lock or election; run adds the token and the
// session.
func (s *holder) run(extraEnv ...string) error {
	a, t := s.program, s.request
	if t.UserError != nil {
		return exitWith(exitNotStarted, t.UserError)
	}
	if t.Dir != "" {
		if err := CheckDirectory(t.Dir); err != nil {
			return exitWith(exitNotStarted, err)
		}
	}
	fenceEnv, err := s.advanceFence()
	if err != nil {
		return err
	}
	if s.tenure.Err() != nil {
		return s.handleLossBeforeStart()
	}
	_, session := s.clientAndSession()
	extraEnv = slices.Concat(extraEnv, []string{"CONCH_TOKEN=" + s.tenure.Token().String(), "CONCH_SESSION=" + session.ID().String()})
	if outer := a.outerSessions(); len(outer) > 0 {
		extraEnv = append(extraEnv, OuterVariable+"="+strings.Join(outer, " "))
	}
	defer s.countCommand()()
	hints, stop := s.supervise()
	defer stop()
	result, err := child.Run(child.Spec{
		Path:  t.path,
		Args:  t.Cmd,
		Dir:   t.Dir,
		Input: t.Input,
		User:  t.User,
		Env: a.Environment(Variables(),
			slices.Concat(extraEnv, fenceEnv, predecessorEnv(s.tenure.Predecessor()), []string{a.underEnv(s.tenure.Token())})...),
		KillAfter:       t.KillAfter,
		Overrun:         t.gracePeriod(s.lockDelay),
		Until:           func() time.Time { return t.killDeadline(s.tenure.Deadline(), s.tenure.Err(), s.lockDelay) },
		Leftovers:       t.Leftovers,
		Signals:         s.signals,
		MayGiveUp:       s.mayGiveUp,
		Hints:           hints,
		Wills:           s.wills(),
		Lost:            s.tenure.Done(),
		Deadline:        s.tenure.Deadline,
		DeadlineEvery:   min(max(t.TTL/20, 10*time.Millisecond), time.Second),
		MarkerVariables: append(extraEnv, a.Endpoints),
		IsForeignEntry:  func(entry string) bool { return a.isFromOtherCell(entry, s.tenure.Token()) },
		Unstoppable:     s.warnUnstoppable,
		StdoutCopy:      s.stdoutCopy,
		StderrCopy:      s.stderrCopy,
		OutputCopy:      s.outputCopy,
		Output:          t.Output,
	})
	if err != nil {
		if errors.As(err, new(*child.StartError)) && s.request.AtLeast > 0 {
			s.discard(s.tenure)
		}
		return WithStartExitCode(err)
	}
	if result.NotStarted {
		return s.handleLossBeforeStart()
	}
	s.result = &result
	a.ReportLeftovers(t.Cmd[0], result)
	if lost := s.tenure.Err(); result.Lost || lost != nil {
		if lost == nil {
			lost = errLeaseExpired
		}
		if s.afterLoss != nil {
			s.afterLoss()
		}
		s.confirmStop(result)
		e := t.newLossError(lost, ": %v; %s", describeStop(t.Cmd[0], result))
		e.final = result.Terminated || result.GaveUp
		return exitWith(ExitLost, e)
	}
	if result.GuardDied {
		return exitWith(result.Code,
			fmt.Errorf("the helper process that supervises the command was killed, which also killed %s", t.Cmd[0]))
	}
	if result.Signal != 0 {
		return signalStatus(result.Signal, nil)
	}
	if result.Code != 0 {
		return &Status{Code: result.Code, final: result.Interrupted}
	}
	return nil
}

// handleLossBeforeStart confirms the stop, and returns the error for a tenure that ended before the command could start.
func (s *holder) handleLossBeforeStart() error {
	why := cmp.Or(s.tenure.Err(), errLeaseExpired)
	s.confirmStop(child.Result{Lost: true})
	return exitWith(ExitLost, s.request.newLossError(why, " before %[3]s was started: %[2]v", s.request.Cmd[0]))
}

// hasStopped reports whether all of the command's work has certainly ended with the result r.
func (s *holder) hasStopped(r child.Result) bool {
	leavesProcesses := !r.Lost && s.request.Leftovers == child.LeaveLeftovers
	return !r.GaveUp && !r.GuardDied && !r.SearchSkipped && len(r.Unstoppable) == 0 && !leavesProcesses
}

// confirmStop tells the cell that the command has exited after a loss, so that the next holder can start at once. It does nothing
// if any of the command's work may still be running.
func (s *holder) confirmStop(r child.Result) {
	if !s.hasStopped(r) {
		return
	}
	ctx, done := s.cleanupContext(min(s.program.Timeout, closeTimeout))
	defer done()
	_ = s.tenure.EndDelay(ctx) // If the request is lost, the next holder waits for the deadline and the lock delay.
}

// warnUnstoppable reports processes that conch cannot stop. It prints even with --quiet, because the exit code suggests that the
// command was stopped.
func (s *holder) warnUnstoppable(ps []child.Process, lost bool) {
	for _, p := range ps {
		if lost && !errors.Is(s.tenure.Err(), errKillAfterExpired) {
			s.program.PrintAlways("lost %s, but cannot stop process %s: %s", s.request.Description, report.Escape(p.String()), p.Reason)
		} else {
			s.program.PrintAlways("cannot stop process %s: %s; keeping %s until the process exits",
				report.Escape(p.String()), p.Reason, s.request.Description)
		}
	}
}

// describeStop says how the command ended after the lock was lost. It never claims to have stopped a process that conch could
// not stop.
func describeStop(command string, r child.Result) string {
	for _, p := range r.Unstoppable {
		switch {
		case p.Reason == child.DaemonClient:
			return fmt.Sprintf("the work that a daemon runs for process %v may continue", p)
		case r.GaveUp:
			return fmt.Sprintf("process %v could not be stopped and is still running", p)
		default:
			return fmt.Sprintf("process %v could not be stopped, and exited on its own", p)
		}
	}
	if r.SearchSkipped {
		command += ", but could not check in time whether a daemon still runs its work"
	}
	if r.Killed {
		return "killed " + command
	}
	return "stopped " + command
}

// holdUntilSignal keeps the lock or leadership until it is lost, or a terminating signal arrives.
func (s *holder) holdUntilSignal() error {
	for {
		select {
		case <-s.tenure.Done():
			return exitWith(ExitLost, s.request.newLossError(s.tenure.Err(), ": %v"))
		case sig := <-s.signals:
			if handleSignal(sig) {
				return nil
			}
		}
	}
}

// handleSignal reports whether sig asks conch to exit. For Ctrl-Z, it suspends the process and returns false.
func handleSignal(sig os.Signal) bool {
	switch sig.(syscall.Signal) {
	case syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT:
		return true
	}
	if child.Suspends(sig) {
		child.Suspend()
	}
	return false
}

// Variables returns the names of the environment variables that describe the lock or election to the command.
func Variables() []string {
	return []string{
		"CONCH_LOCK", "CONCH_ELECTION", "CONCH_TOKEN", "CONCH_SESSION", "CONCH_PERIOD",
		"CONCH_PREDECESSOR_ENDED", "CONCH_PREDECESSOR_TOKEN", "CONCH_PREDECESSOR_VALUE",
		"CONCH_PREDECESSOR_REASON", "CONCH_PREDECESSOR_BY", "CONCH_PREDECESSOR_BY_IDENTITY",
	}
}

// predecessorEnv returns the environment entries that tell the command how the previous holder or leader ended.
func predecessorEnv(p sdk.Predecessor) []string {
	if p.Ended == "" {
		return nil
	}
	env := []string{"CONCH_PREDECESSOR_ENDED=" + string(p.Ended), "CONCH_PREDECESSOR_TOKEN=" + p.Token.String()}
	if len(p.Value) > 0 && child.FitsEnv(p.Value) {
		env = append(env, "CONCH_PREDECESSOR_VALUE="+p.Value.String())
	}
	isLeadersReport := p.By == "" && termreason.IsReport(p.Reason) // Scripts take the variable to mean that an operator has acted.
	if p.Reason != "" && !isLeadersReport && child.FitsEnv([]byte(p.Reason)) {
		env = append(env, "CONCH_PREDECESSOR_REASON="+p.Reason)
	}
	if p.By != "" && child.FitsEnv([]byte(p.By)) {
		env = append(env, "CONCH_PREDECESSOR_BY="+p.By)
	}
	if p.ByIdentity != "" && child.FitsEnv([]byte(p.ByIdentity)) {
		env = append(env, "CONCH_PREDECESSOR_BY_IDENTITY="+p.ByIdentity)
	}
	return env
}
