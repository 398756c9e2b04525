package cell

import (
	"slices"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/sessions"
)

// The kinds of messages that the nodes of a cell exchange in addition to Raft's. A message is a kind byte followed by its
// content. Unknown and malformed messages are dropped.
const (
	messageCommands     byte = iota + 1 // commands for the leader, encoded as in an entry
	messageKeepAlives                   // keep-alives for the leader
	messageRejected                     // numbers of forwarded requests that the sender rejected
	messageLevel                        // the sender's level and floor and, from the leader, the floor that it requests
	messageClock                        // a request carries the sender's clock; the response echoes it and adds the responder's clock
	messageThrottleFull                 // number of an expensive transaction that the leader's throttle rejected
)

// outboxFlushBytes is the size at which buffered commands are sent without waiting for Flush.
const outboxFlushBytes = 1 << 20

// encodeKeepAlives encodes a keep-alive message. Its last byte says whether clients are waiting for the acknowledgement.
func encodeKeepAlives(keepAlives map[sessions.ID]uint64, urgent bool) []byte {
	ids := make([]sessions.ID, 0, len(keepAlives))
	for id := range keepAlives {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	b := record.AppendUint([]byte{messageKeepAlives}, uint64(len(ids)))
	for _, id := range ids {
		b = record.AppendUint(b, id)
		b = record.AppendUint(b, keepAlives[id])
	}
	return record.AppendBool(b, urgent)
}

func encodeRejections(numbers []uint64) []byte {
	b := record.AppendUint([]byte{messageRejected}, uint64(len(numbers)))
	for _, n := range numbers {
		b = record.AppendUint(b, n)
	}
	return b
}

// Receive implements [raftnode.Machine].
func (c *Cell) Receive(from raftnode.NodeID, payload []byte) {
	if len(payload) == 0 {
		return
	}
	r := record.NewReader(payload[1:])
	switch payload[0] {
	case messageCommands, messageKeepAlives:
		c.lastActivity[from] = c.now
	}
	switch payload[0] {
	case messageCommands:
		c.receiveCommands(from, payload[1:])
	case messageKeepAlives:
		for range r.Count() {
			id, n := sessions.ID(r.Uint()), r.Uint()
			if r.Err() != nil {
				return
			}
			c.RecordKeepAlive(id, n)
		}
		if r.Bool() {
			c.ExpediteKeepAlives()
		}
	case messageRejected:
		for range r.Count() {
			if q := c.pending.byNumber[r.Uint()]; q != nil && q.dispatched {
				c.holdForLeader(q)
			}
		}
	case messageLevel:
		c.levelUpgrader.receiveReport(from, r)
	case messageClock:
		c.clocks.receive(from, r)
	case messageThrottleFull:
		if q := c.pending.byNumber[r.Uint()]; q != nil && q.dispatched {
			c.handleThrottleFull(q)
		}
	}
}

// receiveCommands queues or rejects the commands that another node has forwarded. It detects and ignores duplicates by the
// node's increasing request numbers; a retry has a new number.
func (c *Cell) receiveCommands(from raftnode.NodeID, commands []byte) {
	for work := 0; len(commands) > 0; {
		one, rest, err := machine.Split(commands)
		if err != nil {
			return
		}
		whole := commands[:len(commands)-len(rest)]
		commands = rest
		takes := work
		work = readWorkHint(one)
		if work > 0 { // a cost hint, which applies to the next command
			continue
		}
		cmd, err := machine.Decode(one)
		if err != nil || raftnode.NodeID(cmd.Origin) != from {
			continue
		}
		if cmd.Request <= c.lastForwarded[from] {
			continue
		}
		c.lastForwarded[from] = cmd.Request
		if !c.leading || (len(c.proposalQueue) > c.cfg.MaxQueue && !cmd.Op.FreesResources()) {
			c.queueRejection(from, cmd.Request)
			continue
		}
		if !c.enqueue(whole, takes) {
			c.sendThrottleFull(from, cmd.Request)
		}
	}
	c.Flush()
}
