//go:build linux && !portable_supervisor

package child

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// These windows replace the broadcast windows for a signal that has reached the probe, and allow for a busy machine. The guard must
// still receive the signal, because "killall cat" reaches only the probe.
const (
	probedWindowBefore = 5 * time.Second
	probedWindowAfter  = 2 * broadcastWindowAfter
)

// otherRecipients reports whether a signal that conch received has also reached the guard, and if so, the probe. A terminal key, a
// shell's "kill %1" and the stop of a service reach both.
func (g *guard) otherRecipients(sig unix.Signal) (toGuard, toProbe bool) {
	began, maxAge, timeout := time.Now(), broadcastWindowBefore, broadcastWindowAfter
	switch {
	case sig == unix.SIGCONT:
		return false, false
	case g.probe.hasReceived(sig):
		maxAge, timeout = probedWindowBefore, probedWindowAfter
	case !g.running:
		return false, false
	}
	if !g.guardAlsoReceived(sig, maxAge, timeout) {
		return false, false
	}
	// A service manager signals one process after the other, so the probe can be later than the guard.
	return true, g.probe.consume(sig, limitTimeout(timeout-time.Since(began), g.nextAlarm()))
}

// signaledWithProbe reports whether p belongs to the same terminal job or service as the guard and the probe. Programs such as
// "su -" move out of their service.
func (g *guard) signaledWithProbe(p proc) bool {
	if g.config.SharedGroup {
		return p.group == unix.Getpgrp()
	}
	own, _ := readProcFile("/proc/self/cgroup", nil) // Without cgroups, no process can leave.
	other, _ := readProcFile("/proc/"+strconv.Itoa(p.pid)+"/cgroup", nil)
	return withinCgroups(string(other), string(own))
}

// withinCgroups compares two /proc/PID/cgroup files. It reports whether each cgroup of inner is at or below that of outer.
func withinCgroups(inner, outer string) bool {
	inner = "\n" + strings.ReplaceAll(inner, "\n", "/\n")
	for line := range strings.Lines(outer) {
		if !strings.Contains(inner, "\n"+strings.TrimRight(line, "/\n")+"/") {
			return false
		}
	}
	return true
}

// commandProbablyReceived estimates whether a signal that reached the guard has also reached CMD, if the probe does not show that.
//
// "kill $(pidof conch)" signals only conch and the guard. That case shows in a process that is still alive although the signal
// would have killed it. If all processes handle the signal, there is no such evidence. At a terminal or in a systemd service, the
// signal then counts as received, unless it is sent again.
func (g *guard) commandProbablyReceived(sig unix.Signal) bool {
	now := boottimeOrMax()
	at := now - int64(time.Since(g.receivedAt[sig]))
	for _, p := range g.signalTargets() {
		if p.probablyMissedSignal(sig, at) && p.sendSignal(0) == nil {
			return false
		}
	}
	switch key := sig == unix.SIGINT || sig == unix.SIGQUIT; {
	case key && g.config.SharedGroup:
		return true
	case !inService() && !g.config.SharedGroup:
		return false
	}
	before, again := g.suppressedAt[sig]
	g.suppressedAt[sig] = time.Now()
	return !again || time.Since(before) < broadcastWindowBefore
}

// inService reports whether conch runs in a systemd service.
func inService() bool {
	_, found := os.LookupEnv("INVOCATION_ID")
	return found
}

// guardAlsoReceived reports whether sig has reached the guard at most maxAge ago, or does so within the timeout. It does not wait
// beyond the next alarm.
func (g *guard) guardAlsoReceived(sig os.Signal, maxAge, timeout time.Duration) bool {
	end := time.After(limitTimeout(timeout, g.nextAlarm()))
	for time.Since(g.receivedAt[sig]) > maxAge {
		select {
		case s := <-g.signals:
			g.receivedAt[s] = time.Now()
		case <-end:
			return false
		}
	}
	return true
}

// signalTargets returns the descendants in CMD's process group, except the probe. After CMD has exited, it returns all descendants.
func (g *guard) signalTargets() []proc {
	if !g.running {
		return descendants()
	}
	group := g.cmdPID
	if g.config.SharedGroup {
		group = unix.Getpgrp()
	}
	var out []proc
	for _, p := range descendants() {
		if p.group == group && p.pid != g.probe.pid {
			out = append(out, p)
		}
	}
	return out
}

// probablyMissedSignal reports whether p was running at the given boot time and still is, although sig would kill it. That is no
// proof, because p may have removed its handler when it received sig.
func (p proc) probablyMissedSignal(sig unix.Signal, at int64) bool {
	const tick = int64(10 * time.Millisecond) // the unit of times in /proc on every machine
	started, err := strconv.ParseInt(p.startTicks, 10, 64)
	if err != nil || (started+2)*tick > at || p.exiting || sig == unix.SIGTSTP {
		return false
	}
	// A signal in these masks does not kill the process, or has not done so yet.
	spared, ok := readSignalMasks(p.pid, "SigPnd", "ShdPnd", "SigBlk", "SigIgn", "SigCgt")
	// The kernel turns a fatal signal into a pending SIGKILL.
	return ok && spared&(1<<(sig-1)|1<<(unix.SIGKILL-1)) == 0
}

// readSignalMasks returns the union of the named signal masks in /proc/PID/status, with one bit per signal. ok is false if they
// cannot be read.
func readSignalMasks(pid int, sets ...string) (union uint64, ok bool) {
	status, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status")
	if err != nil {
		return 0, false
	}
	for line := range strings.Lines(string(status)) {
		name, value, _ := strings.Cut(line, ":\t")
		if !slices.Contains(sets, name) {
			continue
		}
		set, err := strconv.ParseUint(strings.TrimSpace(value), 16, 64)
		if err != nil {
			return 0, false
		}
		union |= set
	}
	return union, true
}
