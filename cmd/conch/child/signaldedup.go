//go:build linux && !portable_supervisor

package child

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// broadcastPollInterval is how often the guard looks for a signal in the probe.
	broadcastPollInterval = 5 * time.Millisecond
	// maxBroadcastAge is how much later than the guard conch may handle the same signal, on a busy machine.
	maxBroadcastAge = 5 * time.Second
)

// forwardSignal passes a signal that conch has received on to the processes that have not received it themselves. Many programs
// clean up on the first signal and abort on the second.
func (g *guard) forwardSignal(sig unix.Signal) {
	if !g.wasBroadcast(sig) {
		g.signalGroup(sig)
		return
	}
	for _, p := range g.signalTargets() {
		if !g.receivesBroadcasts(p) {
			_ = p.sendSignal(sig)
		}
	}
}

// wasBroadcast reports whether sig was sent to all processes of the terminal job or service, which shows in the probe. Without a
// probe, only a terminal key counts, because a duplicate is better than a loss. A broadcast also reaches the guard, unlike "killall cat".
func (g *guard) wasBroadcast(sig unix.Signal) bool {
	hasProbe := g.probe.pid != 0
	isKey := g.config.SharedGroup && (sig == unix.SIGINT || sig == unix.SIGQUIT || sig == unix.SIGTSTP)
	if sig == unix.SIGCONT || (!hasProbe && !isKey) {
		return false
	}
	defer delete(g.receivedAt, sig)
	// A service manager signals conch first. Counting the polls keeps a pause of the guard from using up the timeout.
	for range broadcastTimeout / broadcastPollInterval {
		if time.Since(g.receivedAt[sig]) < maxBroadcastAge && (!hasProbe || g.probe.consume(sig)) {
			return true
		}
		select {
		case s := <-g.signals:
			g.receivedAt[s] = time.Now()
		case <-time.After(limitTimeout(broadcastPollInterval, g.nextAlarm())):
		}
	}
	return false
}

// receivesBroadcasts reports whether p belongs to the same terminal job or service as the guard and the probe. timeout(1) leaves its
// job, and "su -" leaves its service.
func (g *guard) receivesBroadcasts(p proc) bool {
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

// signalGroup sends sig to all of signalTargets.
func (g *guard) signalGroup(sig unix.Signal) {
	if g.running && g.config.SignalsOnlyCommand {
		_ = unix.Kill(g.cmdPID, sig)
		return
	}
	if g.running && !g.config.SharedGroup {
		g.signalCommand(sig)
		return
	}
	for _, p := range g.signalTargets() {
		_ = p.sendSignal(sig)
	}
}

// signalTargets returns the command's processes in the group in which CMD has started, and in the group that CMD has made for itself.
// After CMD has exited, the kernel may reuse the group's ID, so signalTargets returns all of the command's processes.
func (g *guard) signalTargets() []proc {
	return slices.DeleteFunc(descendants(), func(p proc) bool {
		inGroup := p.group == g.cmdPID || (g.config.SharedGroup && p.group == unix.Getpgrp())
		if g.config.SignalsOnlyCommand {
			inGroup = p.pid == g.cmdPID
		}
		return p.pid == g.probe.pid || (g.running && !inGroup)
	})
}
