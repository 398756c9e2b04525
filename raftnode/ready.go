package raftnode

import (
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// handle does everything that a Ready of raft asks for. Safety depends on the order of the steps.
func (r *Replica) handle(now time.Duration, rd raft.Ready) error {
	messages, promises, applying := split(rd.Messages)

	// 1. The machine learns that it no longer leads before it applies anything that another leader decided.
	voted := r.notice(rd)
	if r.lead.role == Leader && len(rd.Entries) == 0 {
		// There is nothing to write, so the clients that wait for committed entries come first.
		if err := r.apply(applying); err != nil {
			return err
		}
		applying = nil
	}

	// 2. Messages that promise nothing go out first, so that the followers write at the same time as this replica.
	for i, m := range messages {
		switch {
		case superseded(m, messages[i+1:]):
		case r.mayWait(m):
			r.delayed.hold(now, r.cfg.Tuning.CommitDelay, m)
		default:
			r.send(m)
		}
	}
	r.cfg.Outbox.Flush()

	// 3. Everything new goes to the log. Votes and acknowledgements of entries wait there for its sync.
	if err := r.write(now, rd, promises, voted); err != nil {
		return err
	}
	if err := r.advanceLog(now); err != nil {
		return err
	}

	// 4. Committed entries are applied meanwhile. Raft hands over only those that are on this replica's disk.
	if err := r.apply(applying); err != nil {
		return err
	}
	r.reads.confirm(rd.ReadStates)

	// 5. The machine starts to lead once it has applied everything from earlier leaders.
	if r.lead.role == Leader && !r.lead.leading && r.applied.term == r.log.hard.GetTerm() {
		r.lead.leading, r.changes.ledSince = true, now
		r.stepParked()
		r.changes.unsettle()
		r.cfg.Machine.Lead(r.log.hard.GetTerm())
	}
	return nil
}

// split divides the messages of a Ready into those for peers, the promises that rest on its write, and the one with entries
// to apply, which may be nil.
func split(all []*raftpb.Message) (messages, promises []*raftpb.Message, applying *raftpb.Message) {
	messages = all[:0]
	for _, m := range all {
		switch m.GetTo() {
		case raft.LocalAppendThread:
			promises = m.GetResponses()
		case raft.LocalApplyThread:
			applying = m
		default:
			messages = append(messages, m)
		}
	}
	return messages, promises, applying
}

// superseded reports whether a message only reports a commit that a later message to the same peer reports too. Raft
// creates the first one when it commits, and the second one for the next round of entries.
func superseded(m *raftpb.Message, later []*raftpb.Message) bool {
	if m.GetType() != raftpb.MsgApp || len(m.GetEntries()) > 0 {
		return false
	}
	for _, l := range later {
		if l.GetType() == raftpb.MsgApp && l.GetTo() == m.GetTo() && l.GetIndex() == m.GetIndex() && l.GetCommit() >= m.GetCommit() {
			return true
		}
	}
	return false
}

// notice copies term, role and leader from a Ready, and tells the machine when it no longer leads. It reports whether the
// term or the vote is new.
func (r *Replica) notice(rd raft.Ready) (voted bool) {
	newTerm := false
	if !raft.IsEmptyHardState(rd.HardState) {
		newTerm = rd.HardState.GetTerm() != r.log.hard.GetTerm()
		voted = newTerm || rd.HardState.GetVote() != r.log.hard.GetVote()
		r.log.hard = rd.HardState
	}
	if newTerm {
		r.heartbeat, r.parked = 0, nil
	}
	changed, lostLead := r.lead.notice(rd.SoftState, newTerm)
	if !changed && !lostLead {
		return voted
	}
	l := &r.lead
	r.cfg.Logger.Info().Stringer("role", l.role).Stringer("leader", l.leader).Str("leader_name", l.applied.members.name(l.leader)).Uint64("term", r.log.hard.GetTerm()).Msg("leader changed")
	r.reads.restart()
	if l.role != Leader {
		clear(r.sends.holds)
		r.delayed.clear()
	}
	if l.role != Leader || lostLead {
		r.cfg.Machine.Unlead(l.leader)
	}
	return voted
}

// send passes a message to the outbox, unless it must not reach other nodes.
func (r *Replica) send(m *raftpb.Message) {
	switch m.GetType() {
	case raftpb.MsgSnap:
		r.sends.send(m, r.snapshots.files)
		return
	case raftpb.MsgApp:
		r.delayed.drop(m.GetTo()) // this message reports the commit too
	case raftpb.MsgHeartbeat:
		r.heartbeat = max(r.heartbeat, contextNumber(m.GetContext()))
	case raftpb.MsgReadIndex:
		// Another node sent its read here, but this node no longer leads. Raft forwards the read under that node's id. The new
		// leader would close the connection because of the wrong sender, and this node would believe that the leader is
		// dead. The other node retries by itself.
		if NodeID(m.GetFrom()) != r.cfg.Node {
			return
		}
	case raftpb.MsgTransferLeader:
		// This replica lost leadership in the same turn in which a transfer was requested. Raft forwards the request to the
		// new leader, for which it was not meant. The transfer fails here.
		return
	}
	r.cfg.Outbox.Send(m)
}

// write hands everything new to the log. Entries are synced beside the turns. A new commit index alone waits for the next
// write: after a restart, raft finds it out again.
//
// The turn waits for a new term or vote. Otherwise the votes of others could make this replica the leader of a term that it
// forgets in a crash, and wins again with another log.
func (r *Replica) write(now time.Duration, rd raft.Ready, promises []*raftpb.Message, voted bool) error {
	disk, received := &r.log.disk, !raft.IsEmptySnap(rd.Snapshot)
	if !raft.IsEmptyHardState(rd.HardState) {
		disk.setState(rd.HardState, voted)
	}
	if received {
		if err := r.install(now, rd.Snapshot); err != nil {
			return err
		}
	}
	disk.add(rd.Entries, promises)
	r.log.append(rd.Entries)
	if n := len(rd.Entries); n > 0 && r.round.last == 0 {
		r.round.last = rd.Entries[n-1].GetIndex()
	}
	if voted {
		return r.awaitLog(now)
	}
	return nil
}

// advanceLog begins the next write if none is under way, and sends the promises that are durable.
func (r *Replica) advanceLog(now time.Duration) error {
	if err := r.sendPromises(); err != nil {
		return err
	}
	r.log.disk.start(now)
	return r.sendPromises()
}

// awaitLog returns when all that the log was given is durable, and its promises are sent.
func (r *Replica) awaitLog(now time.Duration) error {
	for !r.log.disk.idle() {
		r.log.disk.wait()
		if err := r.advanceLog(now); err != nil {
			return err
		}
	}
	return nil
}

// sendPromises sends the promises that are durable, to peers and to this replica's own raft.
func (r *Replica) sendPromises() error {
	sent := false
	err := r.log.disk.kept(func(m *raftpb.Message) {
		if NodeID(m.GetTo()) == r.cfg.Node {
			_ = r.node.Step(m) // the error only says that raft ignored it
			return
		}
		r.send(m)
		sent = true
	})
	if sent {
		r.cfg.Outbox.Flush()
	}
	return err
}

// apply passes the committed entries of a message to the machine, makes the changes of members among them, and tells raft.
func (r *Replica) apply(m *raftpb.Message) error {
	entries := m.GetEntries()
	if len(entries) == 0 {
		return nil
	}
	size, err := r.applied.apply(entries)
	if err != nil {
		return err
	}
	r.work += size
	r.snapshots.since += size
	for _, e := range entries {
		if e.GetType() != raftpb.EntryNormal {
			r.changes.apply(e)
		}
	}
	if r.lead.role == Follower || r.lead.role == Learner {
		r.lead.role = r.lead.passiveRole()
	}
	for _, applied := range m.GetResponses() {
		_ = r.node.Step(applied) // raft accepts its own messages
	}
	return nil
}

// delayedCommits holds back messages that only report a commit. Most of them are replaced by the next round of entries,
// which reports it too. The others are sent after Tuning.CommitDelay. Losing one is harmless: a heartbeat reports the
// same.
type delayedCommits struct {
	held []*raftpb.Message // at most one for each peer, oldest first
	due  time.Duration     // when they are sent
}

// hold delays a message. It replaces an older one to the same peer.
func (c *delayedCommits) hold(now, delay time.Duration, m *raftpb.Message) {
	c.drop(m.GetTo())
	if len(c.held) == 0 {
		c.due = now + delay
	}
	c.held = append(c.held, m)
}

// drop forgets the delayed message to a peer.
func (c *delayedCommits) drop(to uint64) {
	for i, h := range c.held {
		if h.GetTo() == to {
			c.held = append(c.held[:i], c.held[i+1:]...)
			return
		}
	}
}

// clear forgets all delayed messages.
func (c *delayedCommits) clear() {
	clear(c.held)
	c.held = c.held[:0]
}

// sendDelayed sends the delayed reports of commits when they are due.
func (r *Replica) sendDelayed(now time.Duration) {
	if len(r.delayed.held) == 0 || now < r.delayed.due {
		return
	}
	for _, m := range r.delayed.held {
		r.send(m)
	}
	r.delayed.clear()
}

// mayWait reports whether a message only reports a commit, to a peer without clients that wait for it.
func (r *Replica) mayWait(m *raftpb.Message) bool {
	return r.lead.leading && m.GetType() == raftpb.MsgApp && len(m.GetEntries()) == 0 && !r.cfg.Machine.Eager(NodeID(m.GetTo()))
}
