package cell

import (
	"slices"
	"time"

	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/record"
)

// clocks agrees on the wall time of the cell, so that one node with a wrong clock changes nothing:
//
//  1. Each node asks the others what their clocks show. An answer counts for the middle between question and answer, and not
//     at all if it took long: a clock would seem to be behind by the time that a message was on its way.
//  2. The leader proposes their median with every entry. Of an even number, time runs on between the middle two. If the
//     earlier one is clearly behind the cell's time, the later one counts, unless it is clockLag or more ahead.
//  3. An entry that takes the time back, or far ahead, says so: it is a correction ([machine.Header]).
//
// A new leader waits a moment for the clocks of a majority. Without them time runs on, or follows the known clocks if the last
// entry may be old. Below level 4 the leader's own clock counts alone, and time never goes back.
type clocks struct {
	*core
	others  []clock
	members int           // with this node
	own     int64         // this node's clock in milliseconds, as it was read last
	read    time.Duration // when
	base    int64         // the wall time of the cell in milliseconds, as it was applied or proposed last
	based   time.Duration // when
	live    bool          // it was the present time then, and not that of an old entry
	wall    int64         // the wall time of the entry that was applied last
	walled  time.Duration // when it was
	asked   time.Duration // when this node last asked the others
	unsure  time.Duration // since when it may lack the clocks of a majority
	shown   []int64       // reused
}

// clock is what another node answered.
type clock struct {
	node  raftnode.NodeID
	ahead int64 // of this node's clock, in milliseconds
	at    time.Duration
}

const (
	clockEvery = 5 * time.Second
	clockOld   = 3*clockEvery + time.Second
	// clockWait bounds how long the leader waits for clocks, and how long an answer may take. The nodes that commit the
	// leader's entries answer much sooner.
	clockWait = time.Second
	// clockStep is the smallest difference that is corrected, in milliseconds. Smaller ones pass as clocks run on.
	clockStep = 2000
	// clockLag is more than this node applies an entry late while it answers reads, in milliseconds.
	clockLag  = 60_000
	maxClocks = 256
)

func newClocks(c *core) clocks {
	return clocks{core: c, members: 1, asked: -clockEvery}
}

// sweep asks for the clocks of the others, at once while too few are known.
func (l *clocks) sweep() {
	l.look()
	if l.cfg.Members == nil {
		return
	}
	members, _ := l.cfg.Members()
	l.members = len(members)
	l.others = slices.DeleteFunc(l.others, func(c clock) bool { return l.now-c.at >= clockOld || !slices.Contains(members, c.node) })
	if !l.enough() || l.now-l.asked >= clockEvery {
		l.asked = l.now
		for _, id := range members {
			if id != l.cfg.Self {
				l.cfg.Send(id, record.AppendUint([]byte{messageClock}, uint64(l.own)))
			}
		}
	}
}

// receive answers another node, or keeps the clock that it answers with.
func (l *clocks) receive(from raftnode.NodeID, r *record.Reader) {
	asked := int64(r.Uint()) // on the clock of the node that asked
	if r.Err() != nil || from == l.cfg.Self {
		return
	}
	l.look()
	if r.Len() == 0 {
		l.cfg.Send(from, record.AppendUint(record.AppendUint([]byte{messageClock}, uint64(asked)), uint64(l.own)))
		return
	}
	wall, took := int64(r.Uint()), l.own-asked
	if r.Err() != nil || took < 0 || took >= clockWait.Milliseconds() { // also when this node's clock was set meanwhile
		return
	}
	c := clock{from, wall - asked - took/2, l.now}
	if i := slices.IndexFunc(l.others, func(c clock) bool { return c.node == from }); i >= 0 {
		l.others[i] = c
	} else if len(l.others) < maxClocks {
		l.others = append(l.others, c)
	}
}

// look reads this node's clock. If it was set, or the machine slept, what the others answered compares with a time that is gone.
func (l *clocks) look() {
	was := l.own + (l.now - l.read).Milliseconds()
	l.own, l.read = l.cfg.Wall(), l.now
	if apart(l.own, was) {
		l.others = l.others[:0]
		l.unsure = l.now
	}
}

// apart reports whether two times differ by more than clocks that run on.
func apart(a, b int64) bool { return max(a-b, b-a) >= clockStep }

// enough reports whether the clocks of a majority are known.
func (l *clocks) enough() bool { return 2*(len(l.others)+1) > l.members }

// start begins to lead.
func (l *clocks) start() {
	if !l.enough() {
		l.unsure = l.now
	}
}

// wait returns until when the leader should wait for clocks before it proposes anything; 0: it need not.
func (l *clocks) wait() time.Duration {
	if until := l.unsure + clockWait; l.now < until && !l.enough() {
		return until
	}
	return 0
}

// time returns the wall time of the cell in milliseconds, and what it would be if it had run on.
func (l *clocks) time() (now, ranOn int64) {
	l.look()
	l.shown = append(l.shown[:0], l.own)
	for _, c := range l.others {
		l.shown = append(l.shown, l.own+c.ahead)
	}
	slices.Sort(l.shown)
	least, most := l.shown[(len(l.shown)-1)/2], l.shown[len(l.shown)/2]
	ranOn = l.base + (l.now - l.based).Milliseconds()
	switch {
	case !l.enough() && (l.live || !l.leading): // the few known clocks may be the wrong ones
		return ranOn, ranOn
	case !l.live && least < ranOn: // no node ran for a while, so a clock that is behind is wrong
		return most, ranOn
	case ranOn-least >= clockStep && most-ranOn < clockLag: // one clock is behind, and the last entry may have been applied late
		return most, ranOn
	}
	return min(max(ranOn, least), most), ranOn
}

// propose returns the wall time for an entry, and whether that is a correction.
func (l *clocks) propose(corrects bool) (millis int64, correction bool) {
	if !corrects {
		l.look()
		l.set(l.own, true)
		return l.own, false
	}
	millis, ranOn := l.time()
	l.set(millis, true)
	return millis, apart(millis, ranOn) || l.machine.Wall()-millis >= clockStep
}

// applied takes over the wall time of a snapshot, or of entries of another leader.
func (l *clocks) applied() {
	wall := l.machine.Wall()
	if wall != l.wall {
		l.wall, l.walled = wall, l.now
	}
	if !l.leading && wall != l.base {
		l.set(wall, l.leader != 0)
	}
}

// corrected returns the wall time of the cell, and the sum of the corrections that have led to it. Each node learns at its own
// moment that clocks were set, before or after the entry that corrects the time. The sum includes that difference.
func (l *clocks) corrected() (now, moved int64) {
	now, _ = l.time()
	moved = l.machine.Moved()
	if by := now - l.wall - (l.now - l.walled).Milliseconds(); l.wall != 0 && (by <= -clockStep || by >= clockLag) {
		moved += by
	}
	return now, moved
}

func (l *clocks) set(millis int64, live bool) { l.base, l.based, l.live = millis, l.now, live }
