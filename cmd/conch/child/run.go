//go:build unix

package child

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// minSocketFD is the lowest descriptor number for the guard's socket. The socket gets the first free number from there, so
	// that the descriptors that conch inherited reach CMD under their original numbers.
	minSocketFD = 3

	// guardKillDelay is how long after SIGKILL was due conch kills a guard that has not finished.
	guardKillDelay = 200 * time.Millisecond

	// duplicateSignalWindow is the time within which a repeated signal is forwarded only once. timeout(1) sends its signal to
	// conch, and then again to conch's process group.
	duplicateSignalWindow = 100 * time.Millisecond

	// killRetryInterval is the time between attempts to kill processes that survived SIGKILL.
	killRetryInterval = 250 * time.Millisecond

	// minDeadlinePollInterval limits how often the lock's deadline is polled shortly before it passes.
	minDeadlinePollInterval = 5 * time.Millisecond
)

// errAlreadyLost means that the lock was lost before the guard was started.
var errAlreadyLost = errors.New("the lock is already lost")

// runner is the state of one call of Run in the conch process.
type runner struct {
	spec           Spec
	guard          *os.Process
	orders         outbox
	cmdPID         int  // 0 until CMD has started
	tty            bool // there is a controlling terminal
	sharedGroup    bool // the guard and CMD are in conch's process group
	probe          bool // the guard starts a signalProbe
	tree           processTree
	suspended      bool              // SIGTSTP was forwarded, and no SIGCONT has followed
	deadlineTimer  <-chan time.Time  // fires when to poll the lock's deadline again
	killGuardTimer <-chan time.Time  // set when the lock is lost; fires when an unresponsive guard must be killed
	warnTimer      <-chan time.Time  // set when the lock is lost; fires when to warn again about unstoppable processes
	inspected      <-chan inspection // set while a search for unstoppable processes is running
	hasSurvivors   bool              // the guard has exited, but some of its descendants may still run
	warnings       warningThrottle
	result         Result

	forwarded        []syscall.Signal // the signals that were forwarded to CMD
	lastTermSignal   syscall.Signal   // the most recent terminating signal, such as SIGTERM
	lastTermSignalAt time.Time
	cmdExited        bool           // CMD has exited, but processes that it left behind may still run
	cmdSignaled      bool           // a signal killed CMD
	signalAfterExit  syscall.Signal // a terminating signal that arrived after CMD had exited
}

// Run runs the command, and returns when it and its descendants have exited. A *StartError means that the command could not be
// started. Any other error means that the guard could not be started, so nothing ran. Several calls may run at once.
func Run(s Spec) (Result, error) {
	if err := adoptOrphans(); err != nil {
		return Result{}, err
	}
	r := &runner{spec: s, tty: hasTerminal() && !s.User.IsOther()}
	r.sharedGroup = r.tty && !Portable
	output, err := openOutput(&s)
	if err != nil {
		return Result{}, err
	}
	defer output.finish()
	stdin := os.Stdin
	if s.Input != "" || s.User.IsOther() {
		stdin, err = openInput(s.Input)
		if err != nil {
			return Result{}, err
		}
		defer stdin.Close()
	}
	if s.User.IsOther() {
		if err := s.User.isolate(stdin, output.stdout, output.stderr); err != nil {
			return Result{}, err
		}
	}
	socket, err := r.startGuard(stdin, output.stdout, output.stderr)
	if err == errAlreadyLost {
		return Result{Lost: true, NotStarted: true}, nil
	}
	if err != nil {
		return Result{}, err
	}
	defer socket.Close()
	r.orders, r.tree = outbox{socket: socket}, newProcessTree(0, r.guard.Pid)
	r.orders.send(order{
		Start: &startConfig{
			Path: []byte(s.Path), Args: convertTexts[[]byte](s.Args), KillAfter: s.KillAfter, Overrun: s.Overrun, Leftovers: s.Leftovers,
			SharedGroup: r.sharedGroup, Probe: r.probe, As: newUserConfig(&s),
			SignalsOnlyCommand: s.SignalsOnlyCommand, MarkerVariables: s.MarkerVariables, TemporaryFile: s.TemporaryFile,
		},
		Deadline: r.pollDeadline(),
	})
	notices := decodeMessages[guardMessage](socket)
	err = r.loop(notices)
	socket.Close()
	for range notices { // Drain the channel, so that its goroutine can exit.
	}
	hung := time.AfterFunc(exitDelayAfterKill+guardKillDelay, func() { _ = r.guard.Kill() })
	_, _ = r.guard.Wait()
	hung.Stop()
	forgetGuard(r.guard.Pid)
	r.tree = newProcessTree(r.cmdPID, 0)
	if r.hasSurvivors { // Kill before waiting for any search.
		_, r.hasSurvivors = r.tree.kill(r.recordExit)
	}
	if r.result.Lost && r.inspected != nil {
		r.reportInspection(<-r.inspected)
	}
	r.killSurvivors()
	if r.tty {
		r.restoreTerminal()
	}
	if r.cmdSignaled {
		r.result.DiedFrom = syscall.Signal(r.result.Code - 128)
	}
	r.result.Signal = r.terminatingSignal()
	return r.result, err
}

// startGuard starts the conch binary again as the guard, and returns conch's end of the socket to it.
func (r *runner) startGuard(stdin, stdout, stderr *os.File) (socket *os.File, err error) {
	path, err := guardExecutable()
	if err != nil {
		return nil, fmt.Errorf("cannot start the guard process that supervises the command: %w", err)
	}
	startMu.Lock()
	defer startMu.Unlock()
	if r.isLost() { // Hundreds of other commands may have started during the wait for startMu.
		return nil, errAlreadyLost
	}
	pair, err := newSocketPair()
	if err != nil {
		return nil, fmt.Errorf("cannot create a socket for the helper process that supervises the command: %w", err)
	}
	defer unix.Close(pair[1])
	socket = os.NewFile(uintptr(pair[0]), "socket")
	env, dir := r.spec.Env, r.spec.Dir
	if r.spec.User.IsOther() { // See userConfig.
		env, dir = []string{}, "/"
	}
	// Unlike the original, the duplicate is inherited across exec.
	guardFD, err := unix.FcntlInt(uintptr(pair[1]), unix.F_DUPFD, minSocketFD)
	if err == nil {
		defer unix.Close(guardFD)
		r.guard, err = os.StartProcess(path,
			[]string{"conch", GuardArg, strconv.Itoa(guardFD), "--"},
			&os.ProcAttr{
				Env:   env,
				Dir:   dir,
				Files: []*os.File{stdin, stdout, stderr},
				Sys:   &syscall.SysProcAttr{Setpgid: !r.sharedGroup},
			})
	}
	if err != nil {
		socket.Close()
		if errors.Is(err, syscall.EAGAIN) {
			err = errors.New(processLimitMessage)
		}
		return nil, fmt.Errorf("cannot start the guard process that supervises the command: %w", err)
	}
	runningGuards[r.guard.Pid] = true
	_, inService := os.LookupEnv("INVOCATION_ID") // systemd sets this variable.
	r.probe = (r.sharedGroup || inService) && len(runningGuards) <= maxProbes
	return socket, nil
}

// newSocketPair returns two connected sockets that are closed on exec. The first socket never blocks.
func newSocketPair() (pair [2]int, err error) {
	syscall.ForkLock.RLock() // macOS lacks SOCK_CLOEXEC, so no process may start before the flags are set.
	defer syscall.ForkLock.RUnlock()
	pair, err = unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err != nil {
		return pair, err
	}
	unix.CloseOnExec(pair[0])
	unix.CloseOnExec(pair[1])
	err = unix.SetNonblock(pair[0], true)
	if err != nil {
		unix.Close(pair[0])
		unix.Close(pair[1])
	}
	return pair, err
}

// loop handles signals, deadlines and the guard's notices until the guard has finished or died.
func (r *runner) loop(notices <-chan guardMessage) error {
	lost := r.spec.Lost
	// These channels stay nil until CMD has started, so earlier signals wait in the Spec's channels.
	signals, hints := (<-chan os.Signal)(nil), (<-chan syscall.Signal)(nil)
	for {
		var retry <-chan time.Time
		if r.orders.hasPending() {
			retry = time.After(outboxRetryInterval)
		}
		select {
		case n, ok := <-notices:
			switch {
			case !ok:
				r.result.GuardDied, r.result.Killed, r.hasSurvivors = true, true, true
				if !r.cmdExited {
					r.result.Code, r.cmdSignaled = 128+int(syscall.SIGKILL), true
				}
				return nil
			case n.Started != 0:
				signals, hints = r.spec.Signals, r.spec.Hints
				r.cmdPID, r.tree = n.Started, newProcessTree(n.Started, r.guard.Pid)
				if r.spec.Started != nil {
					r.spec.Started(Tree{guardPID: r.guard.Pid, cmdPID: r.cmdPID})
				}
			case n.Failed != 0 && r.spec.User.IsOther(): // The user may be unable to enter the directory.
				cause := &StartError{Path: r.spec.Path, Err: syscall.Errno(n.Failed)}
				return fmt.Errorf("as user %s in %s: %w", r.spec.User.Name, quoteForMessage(r.spec.Dir), cause)
			case n.Failed != 0:
				return &StartError{Path: r.spec.Path, Err: syscall.Errno(n.Failed)}
			case n.Stopped != 0:
				if sig := syscall.Signal(n.Stopped); !r.passTerminal(sig) {
					r.handleCommandStopped(sig)
				}
			case n.Ended != nil:
				r.cmdExited = true
				r.result.Code, r.cmdSignaled = n.Ended.Code, n.Ended.Signaled
			case n.Expired:
				r.handleLockLost()
			case n.Finished != nil:
				r.result.Code, r.result.Killed, r.result.Leftovers = n.Finished.Code, n.Finished.Killed, n.Finished.Left
				r.hasSurvivors, r.cmdSignaled = n.Finished.Survivors, n.Finished.Signaled
				r.result.NotStarted, r.result.HadDaemonClient = n.Finished.NotStarted, n.Finished.HadDaemonClient
				return nil
			}
		case s := <-signals:
			r.forwardSignal(s.(syscall.Signal))
		case s := <-hints:
			r.orders.send(order{Hint: int(s)})
		case will := <-r.spec.Wills:
			r.orders.send(order{Will: cmp.Or(will, &Will{})})
		case <-lost:
			lost = nil
			r.handleLockLost()
		case <-r.deadlineTimer:
			if at := r.pollDeadline(); at != 0 {
				r.orders.send(order{Deadline: at})
			}
		case <-retry:
			r.orders.flush()
		case <-r.warnTimer:
			r.warnTimer = time.After(minWarnInterval)
			r.startInspection(false)
		case found := <-r.inspected:
			r.reportInspection(found)
		case <-r.killGuardTimer:
			r.killGuardTimer = nil
			_ = r.guard.Kill()
		}
	}
}

// handleLockLost orders the guard to stop all processes. If the guard does not finish in time, for example because it is
// stopped, conch kills it, which also kills CMD.
func (r *runner) handleLockLost() {
	killAt := time.Now().Add(r.spec.KillAfter)
	if r.spec.Until != nil {
		if until := r.spec.Until(); until.Before(killAt) {
			killAt = until
		}
	}
	if r.killGuardTimer == nil {
		r.killGuardTimer = time.After(time.Until(killAt) + guardKillDelay)
	}
	at, err := boottimeOf(killAt)
	if err != nil {
		at = 1 // Use a time in the distant past.
	}
	stop := order{Stop: max(at, 1)}
	if r.result.Lost {
		r.orders.send(stop)
		return
	}
	// Reset the throttle, so that processes reported while the lock was held are reported again.
	r.result.Lost, r.warnings = true, warningThrottle{}
	r.warnTimer = time.After(minWarnInterval)
	r.startInspection(false)
	select {
	case found := <-r.inspected:
		r.orders.send(stop)
		r.reportInspection(found)
	case <-time.After(inspectionHeadStart):
		r.orders.send(stop)
	}
}

// forwardSignal passes a signal that conch has received on to CMD.
func (r *runner) forwardSignal(sig syscall.Signal) {
	if sig == syscall.SIGCONT && r.deadlinePassed() {
		r.handleLockLost()
		return
	}
	switch sig {
	case syscall.SIGTSTP:
		r.suspended = true
	case syscall.SIGCONT:
		r.suspended = false
	}
	if isTerminating(sig) {
		if sig == r.lastTermSignal && time.Since(r.lastTermSignalAt) < duplicateSignalWindow {
			return
		}
		r.lastTermSignal, r.lastTermSignalAt = sig, time.Now()
		r.result.Interrupted = true
	}
	r.orders.send(order{Signal: int(sig)})
	if r.cmdExited && isTerminating(sig) {
		r.signalAfterExit = sig
	} else if !slices.Contains(r.forwarded, sig) {
		r.forwarded = append(r.forwarded, sig)
	}
	r.result.Terminated = r.result.Terminated || sig == syscall.SIGTERM
	if key := sig == syscall.SIGINT || sig == syscall.SIGQUIT; isTerminating(sig) && !r.result.Lost && !(r.sharedGroup && key) {
		// A process that conch may not signal keeps running, and conch keeps the lock. Terminal keys need no warning, because
		// they reach the processes of every user.
		r.startInspection(false)
	}
	switch sig {
	case syscall.SIGTERM, syscall.SIGHUP: // A stopped command handles these signals only once it is continued.
		r.forwardSignal(syscall.SIGCONT)
	case syscall.SIGTSTP: // The terminal may have stopped CMD before conch received the signal.
		r.handleCommandStopped(sig)
	}
}

// isLost reports whether the loss of the lock has been announced, or its deadline has passed.
func (r *runner) isLost() bool {
	select {
	case <-r.spec.Lost:
		return true
	default:
		return r.deadlinePassed()
	}
}

// deadlinePassed reports whether the lock's deadline has passed, even if the loss has not been reported yet. It must be checked
// before a stopped command is continued.
func (r *runner) deadlinePassed() bool {
	if r.spec.Deadline == nil {
		return false
	}
	deadline := r.spec.Deadline()
	return !deadline.IsZero() && time.Until(deadline) <= 0
}

// pollDeadline returns the boot time until which CMD may run without another lease renewal, or 0 if there is no deadline.
// It schedules the next poll before that time, so that the guard does not stop CMD at a deadline that has been extended.
func (r *runner) pollDeadline() int64 {
	if r.spec.Deadline == nil {
		return 0
	}
	deadline := r.spec.Deadline()
	if interval := r.spec.DeadlineEvery; interval > 0 {
		if left := time.Until(deadline); left > 0 {
			interval = min(interval, max(left/2, minDeadlinePollInterval))
		}
		r.deadlineTimer = time.After(interval)
	}
	if deadline.IsZero() {
		return 0
	}
	at, err := boottimeOf(deadline)
	if err != nil {
		return 1 // Use a time in the distant past, because CMD must not run without a clock.
	}
	return at
}

// handleCommandStopped is called when a signal has stopped CMD. If the stop applies to the whole job, conch stops too, so that
// the shell notices.
func (r *runner) handleCommandStopped(sig syscall.Signal) {
	if p, ok := findProcess(r.cmdPID); !ok || !p.stopped {
		return // CMD was already continued, and so was conch if it had stopped.
	}
	wantsTerminal := sig == syscall.SIGTTIN || sig == syscall.SIGTTOU
	if !wantsTerminal && !r.suspended {
		return // Only CMD was stopped, and whoever stopped it will continue it.
	}
	if underJobControl() {
		suspendAndWait()
	} else if wantsTerminal {
		return // If continued, CMD would access the terminal and stop again, in an endless loop.
	}
	// Either conch was continued, or no shell could continue it. In that case the stop is ignored, as the kernel does for
	// orphaned process groups.
	r.forwardSignal(syscall.SIGCONT)
}

// terminatingSignal returns the signal that conch received and that ended CMD or the wait for its leftover processes, or 0. Exit
// code 128+n counts as death by signal n, because commands that clean up first exit with that code.
func (r *runner) terminatingSignal() syscall.Signal {
	if r.signalAfterExit != 0 {
		return r.signalAfterExit
	}
	sig := syscall.Signal(r.result.Code - 128)
	if r.result.Lost || !isTerminating(sig) {
		return 0
	}
	// At a terminal, the signal may have ended CMD before conch has read it from its own channel.
	for late := time.After(broadcastTimeout); !slices.Contains(r.forwarded, sig); {
		if !r.tty {
			return 0
		}
		select {
		case s := <-r.spec.Signals:
			r.forwarded = append(r.forwarded, s.(syscall.Signal))
		case <-late:
			return 0
		}
	}
	return sig
}
