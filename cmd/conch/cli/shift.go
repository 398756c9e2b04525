package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/report"
)

// shift is the time for which this process holds a lock or leads, until it is lost or the
// command has ended.
type shift struct {
	*place
	h     tenure
	delay time.Duration // between a loss and the next grant
	// rivals says whether some of those that wait want the lock for something else than this
	// process does; next has the labels of the first one. nil: all do.
	rivals func(ctx context.Context, next map[string]string) bool
}

// rivalsEvery is the time between two looks at a queue without rivals.
const rivalsEvery = time.Second

// run runs the command. own are variables that tell it of h, beside the token and the session.
func (s *shift) run(own ...string) error {
	a, t := s.a, &s.r.task
	if err := s.h.Err(); err != nil {
		s.ended(child.Result{Lost: true})
		return exitWith(exitLost, t.lost(err, " before %[3]s was started: %[2]v", t.cmd[0]))
	}
	_, session := s.now()
	own = slices.Concat(own, []string{"CONCH_TOKEN=" + s.h.Token().String(), "CONCH_SESSION=" + session.ID().String()})
	if outer := a.outerSessions(); len(outer) > 0 {
		own = append(own, outerVariable+"="+strings.Join(outer, " "))
	}
	hints, stop := s.attend()
	defer stop()
	result, err := child.Run(child.Spec{
		Path: t.path, Args: t.cmd, Env: a.environment(tenureVariables(), slices.Concat(own, predecessorEnv(s.h.Predecessor()), []string{a.underEnv(s.h.Token())})...),
		KillAfter: t.killAfter, Overrun: t.grace(s.delay), Until: func() time.Time { return t.until(s.h, s.delay) },
		Leftovers: leftovers[t.leftovers], Signals: s.signals, Hints: hints, Lost: s.h.Done(),
		Deadline: s.h.Deadline, DeadlineEvery: min(max(t.ttl/20, 10*time.Millisecond), time.Second),
		Marks: append(own, a.endpointsVariable()), Unstoppable: s.cannotStop,
	})
	if err != nil {
		return cannotStart(err)
	}
	if len(result.Left) > 0 {
		var left []string
		for _, p := range result.Left {
			left = append(left, p.String())
		}
		a.say("stopped what %s left behind: %s", report.Text(t.cmd[0]), report.Text(strings.Join(left, ", ")))
	}
	if lost := s.h.Err(); result.Lost || lost != nil {
		if lost == nil {
			lost = errors.New("its time ran out")
		}
		s.ended(result)
		e := t.lost(lost, ": %v; %s", endOf(t.cmd[0], result))
		e.final = result.Terminated || result.GaveUp
		return exitWith(exitLost, e)
	}
	if result.GuardDied {
		return exitWith(result.Code, fmt.Errorf("the guard process was killed, and %s with it", t.cmd[0]))
	}
	if result.Signal != 0 {
		return diedOf(result.Signal, nil)
	}
	if result.Code != 0 {
		return &status{code: result.Code, final: result.Told}
	}
	return nil
}

// ended tells the cell after a loss that the command has ended, so that the next one begins before the lock delay is over.
// It does not if something may go on, which only the delay keeps apart from the next one.
func (s *shift) ended(r child.Result) {
	if r.GaveUp || r.GuardDied || len(r.Unstoppable) > 0 || !r.Lost && leftovers[s.r.leftovers] == child.LeaveLeftovers {
		return
	}
	ctx, done := s.farewell(min(s.a.global.timeout, closePatience))
	defer done()
	_ = s.h.EndDelay(ctx) // the delay ends by itself when this did not arrive
}

// cannotStop says that processes run on that conch cannot stop, also with --quiet: the
// exit status says that the command was stopped.
func (s *shift) cannotStop(ps []child.Process, lost bool) {
	for _, p := range ps {
		if lost {
			s.a.insist("%s was lost, and conch cannot stop %s: %s", s.r.what, report.Text(p.String()), p.Why)
		} else {
			s.a.insist("conch cannot stop %s: %s; %s is held until that has ended", report.Text(p.String()), p.Why, s.r.what)
		}
	}
}

// endOf says how the command ended after a loss. Of a process that conch could not stop
// it never says that it was stopped.
func endOf(command string, r child.Result) string {
	for _, p := range r.Unstoppable {
		switch {
		case p.Why == child.Front:
			return fmt.Sprintf("what a daemon does for %v may go on", p)
		case r.GaveUp:
			return fmt.Sprintf("%v could not be stopped and runs on", p)
		default:
			return fmt.Sprintf("%v could not be stopped and has ended by itself", p)
		}
	}
	if r.Killed {
		return command + " was killed"
	}
	return command + " was stopped"
}

// hold keeps what is held until it is lost or the process is interrupted.
func (s *shift) hold() error {
	for {
		select {
		case <-s.h.Done():
			return exitWith(exitLost, s.r.lost(s.h.Err(), ": %v"))
		case sig := <-s.signals:
			if ends(sig) {
				return nil
			}
		}
	}
}

// sayHeld says at a terminal that a lock or candidacy without a command lasts until Ctrl-C, which
// otherwise looks as if conch hung. A name that is also a command is reported everywhere.
func (a *App) sayHeld(what, name string) {
	meant := lookalike(a.cmd, name)
	if meant == "" && !a.ErrTerminal {
		return
	}
	text := fmt.Sprintf("%s until you press Ctrl-C; %s %s -- CMD runs a command meanwhile", what, a.cmd.CommandPath(), shellWords([]string{name}))
	if meant != "" {
		text += "; did you mean " + meant + "?"
	}
	a.say("%s", text)
}

// ends says whether a signal ends a wait. A stop from the terminal is done as
// it is asked for.
func ends(sig os.Signal) bool {
	switch sig.(syscall.Signal) {
	case syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT:
		return true
	}
	if child.Suspends(sig) {
		child.Suspend()
	}
	return false
}

// attend looks after the command until stop. The hints are signals for it.
func (s *shift) attend() (hints <-chan syscall.Signal, stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var all sync.WaitGroup
	c := make(chan syscall.Signal, 1)
	if s.r.contention.Signal != 0 {
		all.Go(func() { s.awaitContention(ctx, c) })
	}
	if s.r.watchFile != "" {
		all.Go(func() { watchFile(ctx, s.r.watchFile, s.r.stale, s.h.Session().Progress) })
		all.Go(func() { s.warnOfAbsence(ctx) })
	}
	return c, func() {
		cancel()
		all.Wait()
	}
}

// awaitContention sends the signal of --on-contention once, when others wait.
func (s *shift) awaitContention(ctx context.Context, c chan<- syscall.Signal) {
	for {
		select {
		case <-s.h.Contended():
		case <-ctx.Done():
			return
		}
		queue, err := s.h.Contention()
		if err != nil {
			if s.h.Err() == nil {
				s.a.say("%s: --on-contention has no effect: %s", s.r.what, s.a.explain(err))
			}
			return
		}
		if queue.Waiters > 0 && (s.rivals == nil || s.rivals(ctx, queue.First)) {
			c <- s.r.contention.Signal
			return
		}
		select {
		case <-time.After(rivalsEvery):
		case <-ctx.Done():
			return
		}
	}
}
