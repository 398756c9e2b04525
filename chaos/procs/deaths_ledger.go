//go:build linux

package procs

import (
	"fmt"
	"slices"
	"time"

	"github.com/conch-lock/conch/sdk"
)

const (
	contenderTTL = 4 * time.Second
	// contenderKillAfter is the time between SIGTERM and SIGKILL for the writer of a lost lock.
	contenderKillAfter = time.Second
	// contenderMargin is the least time between that SIGKILL and the next grant.
	contenderMargin = 500 * time.Millisecond
	// commandLockDelay is the lock delay that conch lock derives from --kill-after.
	commandLockDelay = contenderKillAfter + contenderMargin
)

// victim names the process of a contender that a fault hits.
type victim string

const (
	lockCommand       victim = "conch lock"
	lockedProgram     victim = "the command of conch lock"
	superviseCommand  victim = "conch supervise"
	supervisedProgram victim = "the program of conch supervise"
)

// handoverVictims are the victims whose lock would expire without a quick handover. conch lock releases the lock of its killed command.
var handoverVictims = []victim{lockCommand, superviseCommand, supervisedProgram}

// resourceWrite is one write to the resource that the contenders' lock protects.
type resourceWrite struct {
	Token      sdk.Token
	At         instant
	Contender  int
	ProgramPID int
	IsStopping bool // The writer has received SIGTERM.
}

// holderFault is a kill or a pause of one process of the holder with the given token.
type holderFault struct {
	token    sdk.Token
	victim   victim
	from, to instant // Only a pause has an end.
}

// deathLedger is the history of the contenders. Its writes are in the order in which the resource has received them.
type deathLedger struct {
	writes        []resourceWrite
	kills, pauses []holderFault
}

// overlap is the time in which a holder wrote although a later holder had begun.
type overlap struct {
	token, next sdk.Token
	from, to    instant
}

// overlaps returns one overlap for each token that the resource has seen after a larger token.
func (l *deathLedger) overlaps() (list []overlap) {
	var firsts []resourceWrite // The writes that have raised the largest token.
	for _, w := range l.writes {
		if len(firsts) == 0 || w.Token > firsts[len(firsts)-1].Token {
			firsts = append(firsts, w)
		}
		if w.Token == firsts[len(firsts)-1].Token {
			continue
		}
		i := slices.IndexFunc(list, func(o overlap) bool { return o.token == w.Token })
		if i < 0 {
			next := firsts[slices.IndexFunc(firsts, func(first resourceWrite) bool { return first.Token > w.Token })]
			i, list = len(list), append(list, overlap{token: w.Token, next: next.Token, from: next.At, to: next.At})
		}
		list[i].to = max(list[i].to, w.At)
	}
	return list
}

// isExplainedByPause reports whether a program with a library was paused beyond its TTL, and so could not stop its writer. No other
// pause explains an overlap: a guard stops the command of conch lock, and a paused supervisor does not keep the library from running.
func (l *deathLedger) isExplainedByPause(o overlap, outages []outage) bool {
	return slices.ContainsFunc(l.pauses, func(p holderFault) bool {
		stoppedBy := p.to + contenderKillAfter + contenderMargin + hostStallTime(outages, p.to, o.to)
		return p.token == o.token && p.victim == supervisedProgram && min(p.to, o.from)-p.from > contenderTTL && o.to <= stoppedBy
	})
}

// isExplainedByStall reports whether the host has stalled for as long as the writer's SIGKILL was late.
func (o overlap) isExplainedByStall(outages []outage) bool {
	return hostStallTime(outages, o.from-commandLockDelay, o.to) >= contenderMargin+o.to-o.from
}

// violations returns the overlaps that neither a pause beyond the TTL nor a stall of the host explains.
func (l *deathLedger) violations(outages []outage) (list []string) {
	for _, o := range l.overlaps() {
		if !l.isExplainedByPause(o, outages) && !o.isExplainedByStall(outages) {
			list = append(list, fmt.Sprintf("deaths: token %d began to write at %v, and token %d wrote until %v",
				o.next, o.from, o.token, o.to))
		}
	}
	return list
}

// isQuickHandover reports whether the next holder began sooner after a kill than an expiry allows. An expiry takes at least the lock
// delay, unless the holder had already lost its lock and begun to stop.
func (l *deathLedger) isQuickHandover(kill holderFault) bool {
	lockDelay := sdk.DefaultLockDelay
	if kill.victim == lockCommand {
		lockDelay = commandLockDelay
	}
	for _, w := range l.writes {
		if w.Token == kill.token && w.IsStopping && w.At < kill.from {
			return false
		}
		if w.Token > kill.token {
			return w.At > kill.from && w.At-kill.from < lockDelay
		}
	}
	return false
}

// countQuickHandovers returns how many kills of a victim were followed by a quick handover.
func (l *deathLedger) countQuickHandovers(v victim) (count int) {
	for _, kill := range l.kills {
		if kill.victim == v && l.isQuickHandover(kill) {
			count++
		}
	}
	return count
}

// missingHandovers returns the handoverVictims that have had no quick handover.
func (l *deathLedger) missingHandovers() []victim {
	return slices.DeleteFunc(slices.Clone(handoverVictims), func(v victim) bool { return l.countQuickHandovers(v) > 0 })
}
