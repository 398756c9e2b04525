package cell

import (
	"encoding/binary"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/raftnode"
)

// pace proposes the transactions that take long. All nodes apply them at once, and everybody else waits meanwhile. So
// there is one at a time in the whole cell, and a pause after each. Only the leader has any.
type pace struct {
	queue []byte // commands, one after the other
	works []int  // of each, in records that are looked at
	work  int    // of all together

	last   int           // work of the one that is proposed and not applied yet; 0: there is none
	at     time.Duration // when it was proposed
	rested time.Duration // when the next one may be
}

const (
	// shortWork is the most work of a transaction, in records that are looked at, that needs no pause.
	shortWork = 10_000
	// workTime is what looking at a record takes, about.
	workTime = 200 * time.Nanosecond
	// pauseFactor is how many times as long as such a transaction the pause after it is.
	pauseFactor = 4
	// leadPause is the pause of a new leader: the one before may just have proposed the largest of them.
	leadPause = pauseFactor * store.MaxVisited * workTime
)

// Lighten returns what of a transaction should be in the log, after all that it reads was read once. If that is much, its
// ranges are left out, and [store.Store.CompleteTxn] finds them later. If there is far more to look at when it is applied, it
// is read again, so that nothing takes long that did not wait for its turn.
func Lighten(op *machine.Txn, read *store.TxnReading, l machine.Level) *machine.Txn {
	work := read.Work()
	// Below level 4, there are nodes that do not know what such a reply lacks when they find it in the reply cache.
	if work-read.Kept() > shortWork && (op.Session == 0 || l >= 4) {
		op, work = op.WithoutRanges(), read.Kept()
	}
	if l < 4 {
		return op
	}
	return op.Within(2*work + shortWork)
}

// pauseAfter is the pause after so much work.
func pauseAfter(work int) time.Duration { return pauseFactor * time.Duration(work) * workTime }

// add queues a command. It reports false if it would wait for longer than `most`, or if the queue has so many bytes.
func (p *pace) add(command []byte, work int, most time.Duration, bytes int) bool {
	if pauseAfter(p.work) > most || len(p.queue) > bytes {
		return false
	}
	p.queue, p.works, p.work = append(p.queue, command...), append(p.works, work), p.work+work
	return true
}

// due reports whether the next command can be proposed.
func (p *pace) due(now time.Duration, t *ticker) bool {
	if p.last > 0 && (len(t.under) == 0 || t.under[0].at > p.at) {
		p.last, p.rested = 0, now+pauseAfter(p.last)
	}
	return p.last == 0 && len(p.works) > 0 && now >= p.rested
}

// take returns it, to be proposed at once.
func (p *pace) take(now time.Duration) []byte {
	_, rest, err := machine.Split(p.queue)
	if err != nil {
		panic("cell: cannot decode a queued command: " + err.Error())
	}
	command := p.queue[:len(p.queue)-len(rest)]
	p.last, p.at = p.works[0], now
	p.queue, p.works, p.work = rest, p.works[1:], p.work-p.last
	if len(rest) == 0 {
		p.queue = nil
	}
	return command
}

// again returns when the next one may be due; 0: with the next turn.
func (p *pace) again(now time.Duration) time.Duration {
	at := p.rested
	if p.last > 0 {
		at = p.at + time.Duration(p.last)*workTime // it is probably applied then
	}
	if len(p.works) == 0 || at <= now {
		return 0
	}
	return at
}

// A follower says how long a transaction takes in front of its command. What it says has the form of a command of a kind that
// there is not, which older programs skip.
const workKind = 0

func appendWork(b []byte, work int) []byte {
	start := len(b)
	b = binary.AppendUvarint(append(b, 0, 0, 0, 0, workKind), uint64(work))
	b[start+3] = byte(len(b) - start - 4)
	return b
}

// readWork reads it, without its length; 0: it is a command.
func readWork(b []byte) int {
	if len(b) == 0 || b[0] != workKind {
		return 0
	}
	work, _ := binary.Uvarint(b[1:])
	return int(min(work, store.MaxWork))
}

// enqueue queues a command on the leader, where it is proposed soon, or in its turn if it takes long. It reports false if too
// many of those wait.
func (c *Cell) enqueue(command []byte, work int) bool {
	if work <= shortWork {
		c.queue = append(c.queue, command...)
		return true
	}
	return c.pace.add(command, work, c.mayWait(work), c.cfg.MaxQueue)
}

// mayWait returns how long a command with so much work may wait in the leader's queue for its turn.
func (c *Cell) mayWait(work int) time.Duration {
	if work <= shortWork {
		return 0
	}
	return c.cfg.Patience / 2
}

// crowdedOut ends a request that the leader has no room for. If an earlier copy may be in a log, it is sent again.
func (c *Cell) crowdedOut(r *request) {
	if r.maybe {
		c.hold(r)
		return
	}
	c.finish(r, machine.Reply{}, ErrCrowded)
}

// refuseCrowded tells another node that there is no room for its request.
func (c *Cell) refuseCrowded(to raftnode.NodeID, number uint64) {
	c.cfg.Send(to, binary.AppendUvarint([]byte{messageCrowded}, number))
}
