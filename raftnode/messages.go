package raftnode

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// step passes the messages of peers to raft, if they are valid.
func (r *Replica) step(now time.Duration, messages []PeerMessage) {
	// safeIndex is the highest index that the log is certain to have, because each append in this loop may have truncated the
	// log.
	safeIndex := r.log.lastIndex()
	for _, p := range messages {
		m := p.Message
		if m.GetType() == raftpb.MsgSnap || !r.validateMessage(p.From, m) || r.leadership.fromLostLeader(now, p.From, m) {
			continue
		}
		switch m.GetType() {
		case raftpb.MsgApp:
			if n := uint64(len(m.GetEntries())); n > 0 {
				if !r.log.disk.reserveSpace(m.GetEntries()) {
					continue // the leader resends the entries, as after a lost message
				}
				safeIndex = min(safeIndex, m.GetIndex()+n)
			}
		case raftpb.MsgHeartbeat:
			r.log.replicatedIndex = m.GetIndex()
			if m.GetCommit() > safeIndex {
				// A lower commit index is always safe, and a later message carries the higher index.
				m = proto.Clone(m).(*raftpb.Message)
				m.Commit = new(safeIndex)
			}
		case raftpb.MsgPreVote:
			r.leadership.yieldToRival(now, p.From, m)
		case raftpb.MsgPreVoteResp:
			if r.leadership.yielding && !m.GetReject() {
				continue
			}
		case raftpb.MsgReadIndex:
			if !r.leadership.leading {
				r.deferRead(m)
				continue
			}
		}
		if r.leadership.role == Leader {
			r.changes.lastResponses.recordResponse(now, p.From, m.GetType())
			r.reserve.recordResponse(p.From, m)
		}
		if r.leadership.leaderSteppedDown(p.From, m) {
			r.leadership.startFastElection(now, p.From)
		}
		newer := m.GetType() == raftpb.MsgPreVoteResp && m.GetReject() && m.GetTerm() > r.node.BasicStatus().GetTerm()
		// The error only says that raft ignored the message.
		_ = r.node.Step(m)
		if newer {
			r.leadership.retryAfterTermRejection(now)
		}
		r.leadership.postponeAfterVote(now, m)
	}
}

// deferRead holds back a peer's ReadIndex request until this new leader has applied an entry of its own term. Before that, the
// commit index may be too low, and Raft would return that index immediately if the group has a single voter. The request is
// dropped if this replica is not the leader or already holds too many; the peer retries.
func (r *Replica) deferRead(read *raftpb.Message) {
	if r.node.BasicStatus().RaftState == raft.StateLeader && len(r.deferredReads) < maxDeferredReads {
		r.deferredReads = append(r.deferredReads, read)
	}
}

// stepDeferredReads passes the deferred ReadIndex requests to Raft.
func (r *Replica) stepDeferredReads() {
	for _, m := range r.deferredReads {
		_ = r.node.Step(m) // the error only says that raft ignored the message
	}
	r.deferredReads = nil
}

// Correct peers can cause these errors during a membership change: the sender does not know yet that it was removed, or this
// replica does not know yet that the sender is a member.
var (
	errSenderRemoved = errors.New("the sender was removed from the cluster")
	errNotMember     = errors.New("the sender is not a member")
)

// validateMessage reports whether a peer's message is valid. Messages that no correct peer would send are counted, and logged
// whenever the count reaches a power of two.
func (r *Replica) validateMessage(from NodeID, m *raftpb.Message) bool {
	err := messageValidator{
		self:          r.cfg.Node,
		term:          r.log.hardState.GetTerm(),
		lastIndex:     r.log.lastIndex(),
		lastHeartbeat: r.lastHeartbeat,
		members:       r.applied.members,
	}.check(from, m)
	if err == nil {
		return true
	}
	if errors.Is(err, errSenderRemoved) || errors.Is(err, errNotMember) {
		r.cfg.Logger.Debug().Err(err).Msg("dropped a message from a non-member")
		return false
	}
	r.invalidMessages++
	if bits.OnesCount64(r.invalidMessages) == 1 {
		r.cfg.Logger.Warn().Err(err).Uint64("refused", r.invalidMessages).Msg("rejected an invalid Raft message")
	}
	return false
}

// maxTerm limits terms, so that raft's arithmetic cannot overflow. No group reaches it.
const maxTerm = 1 << 62

// transferContext marks the vote request of a node to which leadership is transferred; raft defines it.
const transferContext = "CampaignTransfer"

// messageValidator rejects every message that a correct peer cannot have sent. The Raft library trusts its peers, and panics on
// many such messages. The fields hold the replica's state when the message arrives.
type messageValidator struct {
	self NodeID
	// term is this replica's term. Raft ignores messages of older terms, whatever their content.
	term uint64
	// lastIndex is the end of the log. This replica has never acknowledged or sent a later entry, so no correct peer refers to
	// one.
	lastIndex uint64
	// lastHeartbeat is the highest heartbeat sequence number sent in this term.
	lastHeartbeat uint64
	members       membership
}

// check returns an error that wraps ErrBadMessage and says what is wrong with m, or nil.
func (c messageValidator) check(from NodeID, m *raftpb.Message) error {
	if m == nil {
		return fmt.Errorf("%w: empty message", ErrBadMessage)
	}
	if err := c.checkEnvelope(from, m); err != nil {
		return fmt.Errorf("%w: %v from %v to %v, term %d: %w", ErrBadMessage, m.GetType(), from, NodeID(m.GetTo()), m.GetTerm(), err)
	}
	if err := c.checkContent(from, m); err != nil {
		return fmt.Errorf("%w: %v from %v, term %d: %w", ErrBadMessage, m.GetType(), from, m.GetTerm(), err)
	}
	return nil
}

// checkEnvelope checks sender, recipient, term, and which fields a message of its type may have.
func (c messageValidator) checkEnvelope(from NodeID, m *raftpb.Message) error {
	switch sender := NodeID(m.GetFrom()); {
	case sender != from:
		return fmt.Errorf("the Raft message names another sender, node %v", sender)
	case sender == 0 || sender >= maxNodeID || sender == c.self:
		return fmt.Errorf("invalid sender id %v", sender)
	case NodeID(m.GetTo()) != c.self:
		return fmt.Errorf("the Raft message is not addressed to this node, %v", c.self)
	case c.members.wasRemoved(sender):
		return errSenderRemoved
	case m.GetType() == raftpb.MsgReadIndex && m.GetTerm() != 0:
		return fmt.Errorf("a Raft read request must not have a term")
	case m.GetType() != raftpb.MsgReadIndex && (m.GetTerm() == 0 || m.GetTerm() > maxTerm):
		return fmt.Errorf("the Raft term must be between 1 and %d", uint64(maxTerm))
	case len(m.GetResponses()) != 0:
		return fmt.Errorf("unexpected nested messages: %d", len(m.GetResponses()))
	case m.GetType() != raftpb.MsgSnap && m.GetSnapshot() != nil:
		return fmt.Errorf("unexpected snapshot")
	case m.GetType() != raftpb.MsgApp && m.GetType() != raftpb.MsgReadIndex && m.GetType() != raftpb.MsgReadIndexResp &&
		len(m.GetEntries()) != 0:
		return fmt.Errorf("unexpected entries: %d", len(m.GetEntries()))
	}
	return nil
}

// checkContent checks the fields that belong to the message's type. Requests of leaders and candidates are accepted
// from any node of the cluster, because a replica that lags does not know the newest members yet. Responses and reads
// must come from members.
func (c messageValidator) checkContent(from NodeID, m *raftpb.Message) error {
	switch m.GetType() {
	case raftpb.MsgApp:
		return c.checkAppend(m)
	case raftpb.MsgSnap:
		return c.checkSnapshot(m)
	case raftpb.MsgHeartbeat:
		if m.GetTerm() >= c.term && m.GetCommit() > c.lastIndex {
			return fmt.Errorf("commit index %d is beyond the end of the log at %d", m.GetCommit(), c.lastIndex)
		}
		return checkContext(m.GetContext())
	case raftpb.MsgVote, raftpb.MsgPreVote:
		if s := string(m.GetContext()); s != "" && s != transferContext {
			return fmt.Errorf("unknown context %.32q", s)
		}
		return nil
	case raftpb.MsgTimeoutNow, raftpb.MsgVoteResp, raftpb.MsgPreVoteResp:
		return c.checkMember(from)
	case raftpb.MsgAppResp:
		return c.checkAppendResponse(from, m)
	case raftpb.MsgHeartbeatResp:
		return c.checkHeartbeatResponse(from, m)
	case raftpb.MsgReadIndex, raftpb.MsgReadIndexResp:
		if n := len(m.GetEntries()); n != 1 || m.GetEntries()[0] == nil || len(m.GetEntries()[0].GetData()) != readContextBytes {
			return fmt.Errorf("a Raft read message has %d entries, but must have exactly one with a request ID of %d bytes",
				n, readContextBytes)
		}
		return c.checkMember(from)
	}
	return fmt.Errorf("message type %d is not valid between nodes", m.GetType())
}

func (c messageValidator) checkMember(from NodeID) error {
	if !c.members.has(from) {
		return errNotMember
	}
	return nil
}

// checkAppend checks that the entries follow each other and the log position in the message.
func (c messageValidator) checkAppend(m *raftpb.Message) error {
	index, term := m.GetIndex(), m.GetLogTerm()
	if term > m.GetTerm() {
		return fmt.Errorf(
			"the Raft message is inconsistent: its previous log entry has term %d, which is later than the message's own term", term)
	}
	if index > 1<<62 {
		return fmt.Errorf("the Raft message's previous log index %d is out of range", index)
	}
	for _, e := range m.GetEntries() {
		switch {
		case e == nil:
			return fmt.Errorf("missing entry after index %d", index)
		case e.GetIndex() != index+1:
			return fmt.Errorf("entry %d follows entry %d", e.GetIndex(), index)
		case e.GetTerm() < term || e.GetTerm() > m.GetTerm() || e.GetTerm() == 0:
			return fmt.Errorf("log entry %d has term %d, which cannot follow an entry of term %d", e.GetIndex(), e.GetTerm(), term)
		}
		if err := checkEntry(e); err != nil {
			return fmt.Errorf("entry %d: %w", e.GetIndex(), err)
		}
		index, term = e.GetIndex(), e.GetTerm()
	}
	return nil
}

// checkEntry checks that an entry can be applied.
func checkEntry(e *raftpb.Entry) error {
	if e.GetType() == raftpb.EntryNormal {
		return nil
	}
	_, err := parseChange(e)
	return err
}

// parseChange returns the change of members in an entry.
func parseChange(e *raftpb.Entry) (*raftpb.ConfChangeV2, error) {
	switch e.GetType() {
	case raftpb.EntryConfChange:
		one := &raftpb.ConfChange{}
		if err := proto.Unmarshal(e.GetData(), one); err != nil {
			return nil, fmt.Errorf("membership change: %w", err)
		}
		return one.AsV2(), validateChange(one.AsV2())
	case raftpb.EntryConfChangeV2:
		cc := &raftpb.ConfChangeV2{}
		if err := proto.Unmarshal(e.GetData(), cc); err != nil {
			return nil, fmt.Errorf("membership change: %w", err)
		}
		return cc, validateChange(cc)
	}
	return nil, fmt.Errorf("unknown entry type %d", e.GetType())
}

// checkSnapshot checks a snapshot's metadata. Its content was checked when the file was received.
func (c messageValidator) checkSnapshot(m *raftpb.Message) error {
	meta := m.GetSnapshot().GetMetadata()
	if meta.GetIndex() == 0 || meta.GetTerm() == 0 || meta.GetTerm() > m.GetTerm() || meta.GetIndex() > 1<<62 {
		return fmt.Errorf("invalid snapshot index %d or term %d", meta.GetIndex(), meta.GetTerm())
	}
	return validateConf(meta.GetConfState())
}

// checkAppendResponse checks that a follower acknowledges only entries that this leader has.
func (c messageValidator) checkAppendResponse(from NodeID, m *raftpb.Message) error {
	if m.GetTerm() == c.term && (m.GetIndex() > c.lastIndex || m.GetRejectHint() > c.lastIndex) {
		return fmt.Errorf("the peer acknowledges log entry %d (rejection hint %d), but this node's log ends at entry %d",
			m.GetIndex(), m.GetRejectHint(), c.lastIndex)
	}
	return c.checkMember(from)
}

// checkHeartbeatResponse checks that the response belongs to a heartbeat that was sent.
func (c messageValidator) checkHeartbeatResponse(from NodeID, m *raftpb.Message) error {
	if err := checkContext(m.GetContext()); err != nil {
		return err
	}
	if n := decodeHeartbeatContext(m.GetContext()); m.GetTerm() == c.term && n > c.lastHeartbeat {
		return fmt.Errorf("the peer acknowledges heartbeat %d, but the last heartbeat sent was %d", n, c.lastHeartbeat)
	}
	return c.checkMember(from)
}

// checkContext checks the size of the context that raft attaches to heartbeats that confirm reads.
func checkContext(b []byte) error {
	if len(b) != 0 && len(b) != 8 {
		return fmt.Errorf("the context field of a Raft heartbeat has %d bytes, expected 0 or 8", len(b))
	}
	return nil
}

// decodeHeartbeatContext returns the sequence number in a heartbeat's context, or 0 if the context is empty.
func decodeHeartbeatContext(b []byte) uint64 {
	if len(b) != 8 {
		return 0
	}
	return binary.LittleEndian.Uint64(b)
}
