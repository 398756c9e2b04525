//go:build linux && !portable_supervisor

package supervisor

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/admin"
)

const (
	// killAfter is the time between SIGTERM and SIGKILL for the processes that the program leaves behind, as under conch lock.
	killAfter = 5 * time.Second
	// exitTimeout limits the handover at the program's end, because it delays the program's restart. It outlasts a change of the Raft
	// leader.
	exitTimeout = 2 * time.Second
	// maxTTL is the longest TTL of a session. A dead worker's sessions are forgotten after that time.
	maxTTL = 24 * time.Hour

	// willInterval is the least time between two wills. maxWillSessions lets a will fit into the guard's socket, so that no signal waits
	// behind it. If the supervisor is killed, the sessions that are not in its will expire.
	willInterval    = 100 * time.Millisecond
	maxWillSessions = 2000
)

// supervisor is the state of one call of Run.
type supervisor struct {
	program  *run.Program
	sessions *sessionRegistry
	markers  []string       // see child.Spec.MarkerVariables
	tasks    sync.WaitGroup // they end when the program has ended

	connectMu sync.Mutex // Program.Connect is not safe for concurrent use
}

// Run runs the program cmd, and returns a *run.Status unless the program has succeeded.
func Run(ctx context.Context, a *run.Program, cmd []string) error {
	path, err := child.Lookup(cmd[0])
	if err != nil {
		return run.WithStartExitCode(err)
	}
	listener, err := listen()
	if err != nil {
		a.PrintAlways(cannotHandOver, "cannot create a socket: "+report.Escape(err.Error())+"; set TMPDIR to a writable directory")
		return runAlone(path, cmd)
	}
	socket := listener.Addr().String()
	s := &supervisor{program: a, sessions: newSessionRegistry(), markers: []string{Variable + "=" + socket}}
	running, end := context.WithCancel(ctx)
	wills := make(chan *child.Will)
	s.tasks.Go(func() { s.updateWill(running, wills) })
	s.tasks.Go(func() { s.checkHandover(running) })
	if os.Getpid() == 1 {
		s.tasks.Go(func() { child.ReapOrphans(running) })
	}
	signals, stop := child.ListenAsProgram()
	defer stop()
	inherited := slices.DeleteFunc(os.Environ(), func(entry string) bool { return strings.HasPrefix(entry, Variable+"=") })
	result, err := child.Run(child.Spec{
		Path: path, Args: cmd, Env: append(inherited, s.markers...), KillAfter: killAfter, MarkerVariables: s.markers,
		Signals: signals, SignalsOnlyCommand: true, Wills: wills, TemporaryFile: socket,
		Started:     func(tree child.Tree) { s.tasks.Go(func() { s.accept(running, listener, tree) }) },
		Unstoppable: s.warnUnstoppable,
	})
	listener.Close()
	end()
	s.tasks.Wait()
	if _, cannotStart := errors.AsType[*child.StartError](err); cannotStart {
		return run.WithStartExitCode(err)
	} else if err != nil { // Nothing has run.
		a.PrintAlways(cannotHandOver, report.Escape(err.Error()))
		return runAlone(path, cmd)
	}
	if !result.GaveUp && !result.GuardDied && len(result.Unstoppable) == 0 && !result.HadDaemonClient {
		s.handOver(ctx, s.sessions.list(maxSessions), min(a.Timeout, exitTimeout))
	}
	a.ReportLeftovers(cmd[0], result)
	if result.Code == 0 {
		return nil
	}
	return &run.Status{Code: result.Code, Signal: result.DiedFrom}
}

// updateWill keeps the guard's will up to date, until the program has ended.
func (s *supervisor) updateWill(running context.Context, wills chan<- *child.Will) {
	for ; running.Err() == nil; sleep(running, willInterval) {
		select {
		case <-s.sessions.changed:
		case <-running.Done():
			return
		}
		select {
		case wills <- s.program.NewWill(s.sessions.list(maxWillSessions)):
		case <-running.Done():
		}
	}
}

// handleWorkerDeath ends the sessions of a process that has died while the program lives on. If the program ends first, they stay in the
// registry, and end with all others.
func (s *supervisor) handleWorkerDeath(running context.Context, tree child.Tree, p *page) {
	_, hadDaemonClient := tree.Orphans()
	if hadDaemonClient { // The daemon's work outlasts its client, and also the program.
		s.sessions.remove(p)
		return
	}
	if !sleep(running, sdk.DefaultLockDelay) {
		return
	}
	hasOrphans, _ := tree.Orphans()
	if (!hasOrphans && s.handOver(running, p.appendTo(nil, maxSessions), s.program.Timeout)) || sleep(running, maxTTL) {
		s.sessions.remove(p)
	}
}

// handOver ends the sessions of processes that have exited, unless a daemon runs work for the program. It reports whether all have ended.
func (s *supervisor) handOver(parent context.Context, deaths []admin.Death, timeout time.Duration) bool {
	if len(deaths) == 0 {
		return true
	}
	ctx, cancel := context.WithTimeout(parent, timeout)
	defer cancel()
	if child.MayHaveDaemonWork(s.markers) {
		return false
	}
	err := s.withClient(ctx, func(client *sdk.Client) error { return run.ReportDeaths(ctx, client, deaths) })
	if err != nil && parent.Err() == nil {
		s.program.PrintAlways("the locks of the program that has exited stay held until they expire: %s", s.describe(err))
	}
	return err == nil
}

// withClient calls f with a new connection. The supervisor needs one so rarely that it keeps none open.
func (s *supervisor) withClient(ctx context.Context, f func(*sdk.Client) error) error {
	s.connectMu.Lock()
	client, err := s.program.Connect(ctx)
	s.connectMu.Unlock()
	if err != nil {
		return err
	}
	defer client.Close()
	return f(client)
}

func (s *supervisor) warnUnstoppable(ps []child.Process, _ bool) {
	for _, p := range ps {
		s.program.PrintAlways("cannot stop process %s: %s", report.Escape(p.String()), p.Reason)
	}
}
