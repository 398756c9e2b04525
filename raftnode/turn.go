package raftnode

import (
	"fmt"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// Turn handles everything that happened since the last turn. now must never decrease. An error is final: the last
// changes may or may not have reached the disk, the replica sends and applies nothing more, and every later call
// returns the same error.
func (r *Replica) Turn(now time.Duration, in Inputs) (Outputs, error) {
	if r.dead == nil {
		out, err := r.turn(now, in)
		if err == nil {
			return out, nil
		}
		r.die(fmt.Errorf("raftnode: node %v, group %v, stopped at entry %d of term %d: %w",
			r.cfg.Node, r.cfg.Group, r.applied.index, r.log.hard.GetTerm(), err))
		return Outputs{}, r.dead
	}
	in.fail(r.dead)
	return Outputs{}, r.dead
}

func (r *Replica) turn(now time.Duration, in Inputs) (Outputs, error) {
	var out Outputs
	if !r.started {
		r.start(now)
	}
	r.checkLate(now)
	r.lead.checkDisk(now, &in)
	last := r.log.last()
	r.log.disk.accepted = 0
	// The write that has ended since the last turn: its promises are sent, and raft learns that its entries are durable.
	if err := r.sendPromises(); err != nil {
		return out, err
	}

	// 1. Messages come before time: a heartbeat that waited here must count before the ticks that passed meanwhile.
	r.step(now, in.Messages)
	for _, p := range in.Payloads {
		r.cfg.Machine.Receive(p.From, p.Payload)
	}
	// 2. Results of earlier messages, and lost connections.
	for _, id := range in.Unreachable {
		r.node.ReportUnreachable(uint64(id))
	}
	for _, s := range in.SnapshotsSent {
		r.sends.sent(now, s)
	}
	for _, id := range in.Lost {
		r.lead.disconnected(now, id)
		delete(r.changes.answers, id)
	}
	// 3. Time.
	r.tick(now)
	r.lead.campaign(now)
	// 4. Snapshots received from a leader.
	for i, s := range in.Snapshots {
		if err := r.receiveSnapshot(now, s); err != nil {
			in.Snapshots = in.Snapshots[i+1:]
			in.fail(err)
			return out, err
		}
	}
	// 5. Requests.
	r.reads.add(now, in.Reads)
	r.beginReads(now)
	for _, t := range in.Transfers {
		r.lead.beginTransfer(now, t)
	}
	for _, c := range in.Changes {
		r.changes.begin(now, c)
	}
	// 6. Proposals. They are written together with everything above.
	r.propose(now)
	// 7. Everything that raft has ready, until there is nothing more or the turn has done enough.
	r.work = 0
	for range maxReadies {
		if !r.node.HasReady() || r.work >= maxApplyBytes {
			break
		}
		if err := r.handle(now, r.node.Ready()); err != nil {
			return out, err
		}
	}
	if err := r.advanceLog(now); err != nil {
		return out, err
	}
	if r.lead.leading && r.log.last() > last {
		r.lead.disk.watch(now, r.log.last())
	}
	// 8. Answers.
	r.beginReads(now)
	r.reads.release(r.applied.index)
	r.lead.checkTransfer(now)
	r.changes.check(now)
	// 9. The next piece of a snapshot, if one is due.
	if err := r.snapshots.advance(now); err != nil {
		return out, err
	}
	// 10. The next segment of the log, and after a silence a record that its last frame is durable.
	if err := r.log.disk.tend(now); err != nil {
		return out, err
	}
	// 11. Delayed reports of commits, and the machine's messages, unless they were sent above.
	r.sendDelayed(now)
	r.cfg.Outbox.Flush()
	// 12. A disk that takes longer than a tick stops the turns. Otherwise a leader whose disk hangs would keep its followers
	// from electing another one, and what waits for the next write would have no bound.
	if now-r.log.disk.began >= r.cfg.Tuning.Tick {
		r.log.disk.wait()
	}
	out.Busy = r.node.HasReady()
	out.Next = r.lastTick + r.ticksPerTurn()*r.cfg.Tuning.Tick
	if at, ok := r.snapshots.pieceDue(); ok {
		out.Busy = out.Busy || at <= now
		out.Next = min(out.Next, at)
	}
	if at := r.round.at + r.gatherTime(); r.lead.leading && now < at && !r.log.disk.running && r.gathering(now) {
		out.Next = min(out.Next, at)
	}
	if len(r.delayed.held) > 0 {
		out.Next = min(out.Next, r.delayed.due)
	}
	if r.lead.search.left > 0 {
		out.Next = min(out.Next, r.lead.search.at)
	}
	if r.again > now {
		out.Next = min(out.Next, r.again)
	}
	r.nextTurn = out.Next
	return out, nil
}

// start begins to count time. A single voter campaigns at once, and founders do so soon: they have no leader to wait for.
func (r *Replica) start(now time.Duration) {
	r.started = true
	r.lastTick, r.nextTurn, r.log.disk.began = now, now, now
	if v := r.applied.members.conf.GetVoters(); len(v) == 1 && v[0] == uint64(r.cfg.Node) && !r.applied.members.joint() {
		_ = r.node.Campaign() // fails only where an election is impossible anyway
	} else if r.founded {
		r.lead.search = leaderSearch{left: searchAttempts, at: now + r.lead.jitter()}
	}
}

// checkLate counts and logs a turn that is late by more than an election timeout.
func (r *Replica) checkLate(now time.Duration) {
	if d := now - r.nextTurn; d > r.lead.electionTime() {
		r.lateTurns++
		r.cfg.Logger.Warn().Dur("by", d).Int64("paused_ms", d.Milliseconds()).Msg("process was paused or starved of CPU")
	}
}

// ticksPerTurn returns how many ticks the next turn may combine. A follower that hears from its leader wakes half as
// often.
func (r *Replica) ticksPerTurn() time.Duration {
	if r.lead.role == Leader || r.lead.leader == 0 {
		return 1
	}
	return maxCatchUp
}

// tick passes the time since the last tick to raft, and handles timeouts.
func (r *Replica) tick(now time.Duration) {
	due := int64((now - r.lastTick) / r.cfg.Tuning.Tick)
	if due <= 0 {
		return
	}
	r.lastTick += time.Duration(due) * r.cfg.Tuning.Tick
	for range min(due, maxCatchUp) {
		r.node.Tick()
	}
	r.reads.expire(now)
	r.sends.release(now)
}

// beginReads starts the next round of reads if a leader is known.
func (r *Replica) beginReads(now time.Duration) {
	if r.lead.leader == 0 || r.lead.role == Leader && !r.lead.leading {
		return
	}
	if ctx := r.reads.next(now); ctx != nil {
		r.node.ReadIndex(ctx)
	}
}

// round is what a leader proposed in one turn.
type round struct {
	at    time.Duration
	bytes int
	last  uint64 // index of its last entry; 0: not known yet
}

// propose pulls the waiting payloads from the machine and proposes them together.
func (r *Replica) propose(now time.Duration) {
	r.again = 0
	if !r.lead.leading || r.lead.handingOver() || r.gathering(now) {
		return
	}
	limit := r.cfg.Tuning.MaxProposal
	var entries []*raftpb.Entry
	size := 0
	flush := func() {
		if len(entries) == 0 {
			return
		}
		m := &raftpb.Message{Type: raftpb.MsgProp.Enum(), From: new(uint64(r.cfg.Node)), Entries: entries}
		accepted := r.log.disk.accept(entries)
		if accepted && r.node.Step(m) == nil {
			if r.round.at != now || r.round.last != 0 {
				r.round = round{at: now}
			}
			r.round.bytes += size
			entries, size = nil, 0
			return
		}
		if s := r.node.BasicStatus(); accepted && s.RaftState == raft.StateLeader && s.LeadTransferee == 0 {
			r.full++
		}
		for _, e := range entries {
			r.cfg.Machine.ProposalDropped(e.GetData())
		}
		entries, size = nil, 0
	}
	payloads, again := r.cfg.Machine.Propose(now, limit)
	r.again = again
	for _, p := range payloads {
		if len(p) == 0 || len(p) > limit {
			r.cfg.Logger.Error().Int("bytes", len(p)).Int("allowed", limit).Msg("proposal dropped: invalid size")
			r.cfg.Machine.ProposalDropped(p)
			continue
		}
		if size+len(p) > maxApplyBytes {
			flush()
		}
		entries = append(entries, &raftpb.Entry{Data: p})
		size += len(p)
	}
	flush()
}

// fullPause is the time between two rounds while the leader's disk is full. The rest of its log then lasts until the nodes
// refuse what needs room, and releases still fit.
const fullPause = 100 * time.Millisecond

// gatherTime returns how long new proposals wait for the last round at most.
func (r *Replica) gatherTime() time.Duration {
	if r.log.disk.Full() {
		return fullPause
	}
	return r.cfg.Tuning.GatherTime
}

// gathering reports whether new proposals should wait for a large round that is under way. Everything that arrives
// until that round is committed then shares one write on every node, one message each way and one turn. Without this, a
// busy leader makes many small rounds that cost as much as large ones. The wait is limited by Tuning.GatherTime,
// because rounds have to overlap where the network is slow. Proposals also wait for the write under way, which they
// could not join anyway.
func (r *Replica) gathering(now time.Duration) bool {
	if r.log.disk.running || r.log.last() >= r.log.hard.GetCommit()+maxRounds {
		return true
	}
	if now-r.round.at >= r.gatherTime() {
		return false
	}
	return r.log.disk.Full() || r.round.bytes >= gatherBytes &&
		r.log.hard.GetCommit() < r.round.last && r.node.BasicStatus().GetCommit() < r.round.last
}
