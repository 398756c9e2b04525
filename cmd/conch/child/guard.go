//go:build unix

package child

import (
	"encoding/json"
	"fmt"
	"math"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// guardName is the guard's name in Linux's process lists. The capital letter keeps "pkill -9 conch" from killing the guard, which
// must outlive conch to kill the command's processes.
const guardName = "Conch-guard"

// broadcastTimeout is how long a signal to all processes of a terminal job or service may take to reach the last of them.
const broadcastTimeout = 200 * time.Millisecond

// orphanPollInterval is how often the guard checks for the exit of processes that it could not adopt.
const orphanPollInterval = 20 * time.Millisecond

const (
	// killedCommandTimeout is how long the guard waits for CMD's processes to die from SIGKILL before it searches for others.
	killedCommandTimeout = 30 * time.Millisecond
	// exitDelayAfterKill is how long the guard stays after it has killed all processes. Its exit and conch's next steps cost much more
	// CPU time than SIGKILL, and hundreds of other guards may have the same deadline.
	exitDelayAfterKill = 400 * time.Millisecond
)

// guard is the supervisor process between conch and CMD. It kills CMD if conch dies or the lock's deadline passes.
type guard struct {
	args       []string // CMD's arguments, if a waiting conch of the previous release has started this binary after an upgrade
	replies    *json.Encoder
	alarm      *alarm
	sigchld    chan os.Signal
	signals    chan os.Signal // signals that were meant for CMD or conch, but also reached the guard
	receivedAt map[os.Signal]time.Time
	config     *startConfig
	tree       processTree
	probe      signalProbe
	will       Will

	hint      unix.Signal      // the signal that deliverHint sends to CMD
	hintTimer <-chan time.Time // set while CMD is not ready for the hint
	startedAt time.Time        // when CMD was started

	cmdPID       int  // also the ID of CMD's process group, if it has its own
	running      bool // CMD has not been reaped
	exitReported bool // conch was told that CMD has exited and left processes behind
	lost         bool // the lock is lost
	killSent     bool // killCommand was called
	result       exitReport

	// These times are on bootClock, and 0 if not set.
	deadline int64 // when the lock expires unless conch extends the deadline
	killAt   int64 // when SIGKILL is due; set once all descendants have been sent SIGTERM

	leftoverTimer <-chan time.Time // set while the processes that CMD left behind may exit by themselves
	orphanTimer   <-chan time.Time // set while processes remain whose exit sends the guard no SIGCHLD
}

// runGuard is the main function of the guard process. args are the arguments after GuardArg. It returns the guard's exit code,
// which conch ignores, unless the process now has the arguments and the environment of a Will.
func runGuard(args []string) (code int, hasWill bool) {
	// The kernel sends CMD's parent-death signal when the thread that started CMD exits. So stay on this thread, which lives as
	// long as the process.
	runtime.LockOSThread()

	socket, ok := guardSocket(args)
	if !ok {
		fmt.Fprintf(os.Stderr, "conch: %s is an internal command; use conch lock NAME -- CMD\n", GuardArg)
		return 64, false
	}
	_ = os.WriteFile("/proc/self/comm", []byte(guardName), 0) // Other systems show the name of the binary.
	g := &guard{
		args:       args[2:],
		replies:    json.NewEncoder(socket),
		sigchld:    make(chan os.Signal, 1),
		signals:    make(chan os.Signal, 16),
		receivedAt: make(map[os.Signal]time.Time),
	}
	if err := g.prepare(); err != nil {
		fmt.Fprintf(os.Stderr, "conch: guard: %v\n", err)
		return 1, false
	}
	defer g.alarm.close()
	hasWill = g.run(decodeMessages[order](socket))
	if hasWill {
		adoptWill(g.will)
	}
	return 0, hasWill
}

// guardSocket opens the inherited socket whose descriptor number is N in the arguments "N --".
func guardSocket(args []string) (socket *os.File, ok bool) {
	if len(args) < 2 || args[1] != "--" {
		return nil, false
	}
	fd, err := strconv.Atoi(args[0])
	if err != nil || fd < minSocketFD {
		return nil, false
	}
	if _, err := unix.FcntlInt(uintptr(fd), unix.F_SETFD, unix.FD_CLOEXEC); err != nil {
		return nil, false
	}
	if err := unix.SetNonblock(fd, true); err != nil {
		return nil, false
	}
	return os.NewFile(uintptr(fd), "socket"), true
}

// prepare makes the guard adopt orphans where the system can do that. It also installs handlers, so that signals meant for the
// command do not kill the guard.
func (g *guard) prepare() error {
	if err := adoptOrphans(); err != nil {
		return err
	}
	// A handled signal is reset to its default action in CMD. If SIGHUP or SIGINT was ignored when conch started, it stays
	// ignored in conch, the guard and CMD.
	for _, s := range append(forwarded(), slices.Concat(programSignals, terminalAccessSignals, []unix.Signal{unix.SIGPIPE})...) {
		if !signal.Ignored(s) {
			signal.Notify(g.signals, s)
		}
	}
	signal.Notify(g.sigchld, unix.SIGCHLD)
	var err error
	g.alarm, err = newAlarm()
	return err
}

// run starts CMD, and handles orders from conch until CMD and its descendants have exited. It reports whether the will applies.
func (g *guard) run(orders <-chan order) (willApplies bool) {
	first, ok := <-orders
	if !ok || first.Start == nil {
		return false // conch died before it sent the first order.
	}
	g.config = first.Start
	if first.Deadline != 0 && boottimeOrMax() >= first.Deadline {
		g.notify(guardMessage{Expired: true})
		g.notify(guardMessage{Finished: &exitReport{NotStarted: true}})
		return false
	}
	pid, err := startCommand(first.Start, append(g.args, convertTexts[string](first.Start.Args)...))
	if err != nil {
		errno, _ := err.(syscall.Errno)
		g.notify(guardMessage{Failed: int(errno)})
		return false
	}
	g.cmdPID, g.running, g.startedAt = pid, true, time.Now()
	g.tree = newProcessTree(pid, 0)
	g.notify(guardMessage{Started: pid})
	if first.Deadline != 0 {
		g.handleOrder(order{Deadline: first.Deadline})
	}
	if g.config.Probe { // The probe starts after CMD, so that it receives no signal that CMD misses.
		g.probe = startSignalProbe()
	}
	for finished := false; !finished; {
		select {
		case o, ok := <-orders:
			if !ok { // conch has died; see step 5 in doc.go.
				return g.cleanUpAfterConch()
			}
			g.handleOrder(o)
		case <-g.sigchld:
			finished = g.reap()
		case <-g.orphanTimer:
			finished = g.reap()
		case <-g.alarm.C:
			finished = g.handleAlarm()
		case s := <-g.signals:
			g.receivedAt[s] = time.Now()
		case <-g.hintTimer:
			g.deliverHint()
		case <-g.leftoverTimer:
			g.probe.stop()
			left, _ := g.tree.list() // The list is only for a message.
			for _, p := range left {
				g.result.Left = append(g.result.Left, Process{PID: p.pid, Name: p.name})
			}
			g.terminateAll(math.MaxInt64)
		}
	}
	g.probe.stop()
	g.notify(guardMessage{Finished: &g.result})
	if g.lost && g.result.Killed && !g.result.Survivors {
		time.Sleep(exitDelayAfterKill)
	}
	return false
}

// handleAlarm sends SIGTERM if the lock's deadline has passed, and SIGKILL if that is due. It reports whether the guard's work
// is finished.
func (g *guard) handleAlarm() (finished bool) {
	now := boottimeOrMax()
	if g.deadline != 0 && now >= g.deadline {
		g.notify(guardMessage{Expired: true})
		g.handleLockLost(addSaturating(g.deadline, g.config.Overrun))
	}
	if g.killAt != 0 && now >= g.killAt {
		g.killCommand()
		if g.running && !g.config.SharedGroup && g.awaitKilledCommand() {
			return true
		}
		// conch takes over the processes that survive, and reports them.
		killed, left := g.tree.kill(g.recordExit)
		g.result.Killed, g.result.Survivors = g.result.Killed || killed, left
		return true
	}
	g.setAlarm()
	return false
}

// awaitKilledCommand reports whether SIGKILL for CMD's group has left no process. That is the usual case, and needs no search.
func (g *guard) awaitKilledCommand() (finished bool) {
	for timeout := time.After(killedCommandTimeout); !finished; finished = g.reap() {
		select {
		case <-g.sigchld:
		case <-timeout:
			return g.reap()
		}
	}
	return true
}

// nextAlarm returns the lock's deadline or the time for SIGKILL, whichever is earlier, or 0 if neither is set.
func (g *guard) nextAlarm() int64 {
	if g.killAt == 0 || (g.deadline != 0 && g.deadline < g.killAt) {
		return g.deadline
	}
	return g.killAt
}

func (g *guard) setAlarm() {
	if next := g.nextAlarm(); next != 0 {
		g.alarm.set(next)
		g.tree.limitScans(next)
	}
}

// signalCommand sends sig to CMD's own process group, or only to CMD if it shares conch's group. It needs no list of processes.
// It does nothing once CMD has been reaped, because the kernel may then reuse the ID.
func (g *guard) signalCommand(sig unix.Signal) {
	switch {
	case !g.running:
	case g.config.SharedGroup:
		_ = unix.Kill(g.cmdPID, sig)
	default:
		_ = unix.Kill(-g.cmdPID, sig)
	}
}

// killCommand is the first step of killing all processes; see signalCommand.
func (g *guard) killCommand() {
	g.signalCommand(unix.SIGKILL)
	g.killSent = true
}

// cleanUpAfterConch kills all descendants after conch has died. It keeps running while any of them survive, because only the
// guard is left to warn about them. The will applies on the evidence that conch needs to confirm a stop.
func (g *guard) cleanUpAfterConch() (willApplies bool) {
	willApplies = g.mayExecuteWill()
	g.killCommand()
	if g.config.TemporaryFile != "" {
		os.Remove(g.config.TemporaryFile)
	}
	for w := (warningThrottle{}); ; time.Sleep(killRetryInterval) {
		if _, left := g.tree.kill(g.recordExit); !left {
			return willApplies && !MayHaveDaemonWork(g.config.MarkerVariables)
		}
		willApplies = false
		if ps, _ := g.tree.listUnstoppable(true); w.shouldWarn(ps) {
			for _, p := range ps {
				fmt.Fprintf(os.Stderr, "conch: conch was killed and no longer renews the lock, but process %v is still running: %s\n",
					p, p.Reason)
			}
		}
	}
}

// startCommand forks and executes CMD.
func startCommand(s *startConfig, args []string) (pid int, err error) {
	path := string(s.Path)
	attr := &syscall.ProcAttr{
		Env:   os.Environ(),
		Files: []uintptr{0, 1, 2},
		Sys:   commandAttributes(s.SharedGroup),
	}
	if s.As != nil {
		s.As.apply(attr)
	}
	pid, err = syscall.ForkExec(path, args, attr)
	if err == syscall.ENOEXEC && !isBinaryFile(path) { // Run a script without a #! line with /bin/sh, as shells do.
		script := append([]string{"/bin/sh", path}, args[1:]...)
		pid, err = syscall.ForkExec(script[0], script, attr)
	}
	return pid, err
}

func (g *guard) handleOrder(o order) {
	switch {
	case o.Signal != 0:
		g.forwardSignal(unix.Signal(o.Signal))
	case o.Hint != 0:
		g.hint = unix.Signal(o.Hint)
		g.deliverHint()
	case o.Deadline != 0:
		if !g.lost {
			g.deadline = o.Deadline
			g.setAlarm()
		}
	case o.Stop != 0:
		g.handleLockLost(o.Stop)
	case o.Will != nil:
		g.will = *o.Will
	}
}

// handleLockLost stops all descendants, with SIGKILL no later than the boot time killBy.
func (g *guard) handleLockLost(killBy int64) {
	g.lost, g.deadline = true, 0
	g.terminateAll(killBy)
	g.probe.kill() // If hundreds of probes ended with their commands, they would delay the SIGKILL for other commands.
}

// terminateAll sends SIGTERM to CMD and all descendants that the guard can track. SIGKILL follows after KillAfter, or at
// the boot time killBy if that is earlier.
func (g *guard) terminateAll(killBy int64) {
	killBy = min(killBy, addSaturating(boottimeOrMax(), g.config.KillAfter))
	if g.killAt != 0 {
		g.killAt = min(g.killAt, killBy)
		g.setAlarm()
		return
	}
	g.killAt, g.leftoverTimer = killBy, nil
	g.setAlarm()
	if boottimeOrMax() >= g.killAt { // No time is left to list the descendants first.
		g.signalCommand(unix.SIGTERM)
		g.killCommand()
	}
	g.signalAll(unix.SIGTERM, unix.SIGCONT)
}

// reap handles the children that have exited or were stopped, and reports whether the guard's work is finished.
func (g *guard) reap() (finished bool) {
	for {
		var status unix.WaitStatus
		pid, err := unix.Wait4(-1, &status, unix.WNOHANG|unix.WUNTRACED, nil)
		switch {
		case err == unix.EINTR:
		case err != nil && !g.tree.hasOrphans(): // ECHILD
			return true
		case pid == 0 && !g.running && g.probe.isLastProcess():
			g.probe.stop()
		case err != nil:
			g.orphanTimer = time.After(orphanPollInterval)
			fallthrough
		case pid == 0:
			return !g.running && g.killAt == 0 && g.handleLeftovers()
		case status.Stopped():
			if pid == g.cmdPID {
				g.notify(guardMessage{Stopped: int(status.StopSignal())})
			}
		default:
			g.recordExit(pid, status)
		}
	}
}

// handleLeftovers applies the Leftovers policy after CMD has exited by itself. It returns true if the guard should leave the
// remaining processes running and exit.
func (g *guard) handleLeftovers() bool {
	if g.config.Leftovers == LeaveLeftovers {
		return true
	}
	if !g.exitReported {
		g.exitReported = true
		left, _ := g.tree.list() // Such a client may exit in a moment, because its parent has.
		g.result.HadDaemonClient = slices.ContainsFunc(left, proc.isDaemonClient)
		g.notify(guardMessage{Ended: &g.result})
		if g.config.Leftovers == EndLeftovers {
			g.leftoverTimer = time.After(LeftoverGrace)
		}
	}
	return false
}

func (g *guard) recordExit(pid int, status unix.WaitStatus) {
	g.probe.recordExit(pid)
	if g.running && pid == g.cmdPID {
		g.running = false
		g.result.Code, g.result.Signaled = exitCode(status), status.Signaled()
		g.result.Killed = g.killSent && status.Signal() == unix.SIGKILL
	}
}

// notify sends a notice to conch. It ignores errors, because run detects conch's death when the orders end.
func (g *guard) notify(n guardMessage) { _ = g.replies.Encode(n) }

// decodeMessages delivers the JSON messages from the other process. It closes the channel when the socket is closed.
func decodeMessages[T any](socket *os.File) <-chan T {
	c := make(chan T)
	go func() { // This goroutine ends when the socket is closed or the process exits.
		defer close(c)
		in := json.NewDecoder(socket)
		for {
			var v T
			if in.Decode(&v) != nil {
				return
			}
			c <- v
		}
	}()
	return c
}
