package peers

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/raftnode"
)

// The leader executes membership changes, whichever node received the request. Each attempt starts from the current membership,
// so any node can repeat a request at any time: after a lost message, or with the next leader. A change in progress has no other
// state.
const (
	// ChangeTimeout is the timeout of a whole membership change.
	ChangeTimeout       = 60 * time.Second
	changeRetryInterval = 2 * time.Second // the time after which the request is sent to the leader again
	maxRunningChanges   = 16              // limits the requests that the leader works on concurrently
)

// memberChanger forwards the membership changes that this node's clients request, and executes changes while this node is the
// leader.
type memberChanger struct {
	*clusterView
	pending           map[uint64]*pendingChange
	lastRequestNumber uint64
	running           map[changeRequestID]bool // the requests that this node is executing as the leader
}

// pendingChange is a membership change that a client of this node is waiting for.
type pendingChange struct {
	leader   raftnode.NodeID // the leader to which the request was last sent
	sentAt   time.Duration
	response *api.Response // nil until the leader has responded
}

// changeRequestID identifies a membership change request across the cluster. Number 0 means that a node requests a change for
// itself, and no client is waiting.
type changeRequestID struct {
	from   raftnode.NodeID
	number uint64
}

// maxNameBytes is the maximum length of a node name or cluster name.
const maxNameBytes = 64

// CheckName returns an error if name is not a valid node name or cluster name.
func CheckName(name string) error {
	ok := name != "" && len(name) <= maxNameBytes && utf8.ValidString(name)
	for _, r := range name {
		ok = ok && (unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("-_.", r))
	}
	if !ok {
		return fmt.Errorf("invalid name %.80q: it must be 1 to %d bytes of letters, digits, '-', '_' and '.'", name, maxNameBytes)
	}
	return nil
}

// Named returns the voter and the learner with the given name, or zero values. Both exist while the learner is replacing the
// voter.
func Named(members []raftnode.Member, name string) (voter, learner raftnode.Member) {
	for _, m := range members {
		switch {
		case m.Name != name:
		case m.Learner:
			learner = m
		default:
			voter = m
		}
	}
	return voter, learner
}

// CheckChange returns an error if a membership change request is malformed.
func (ns *clusterView) CheckChange(q *api.ChangeMemberRequest) *api.Error {
	if err := CheckName(q.GetNode()); err != nil {
		return apierror.Invalid("node: %v", err)
	}
	change, known := api.MemberChange_name[int32(q.GetChange())]
	if !known || q.GetChange() == api.MemberChange_MEMBER_CHANGE_UNSPECIFIED {
		return apierror.Invalid("invalid change %d: it must be ADD_MEMBER, REMOVE_MEMBER, PROMOTE_MEMBER or REPLACE_MEMBER", q.GetChange())
	}
	if q.GetPeer() == "" && q.GetChange() == api.MemberChange_ADD_MEMBER {
		return apierror.Invalid("peer is required: give the peer address of %q", q.GetNode())
	}
	if q.GetPeer() != "" {
		if q.GetChange() == api.MemberChange_REMOVE_MEMBER || q.GetChange() == api.MemberChange_PROMOTE_MEMBER {
			return apierror.Invalid("the peer address %q must be omitted, because %s takes no address", q.GetPeer(), change)
		}
		if err := ns.cfg.Node.CheckAddress(q.GetPeer()); err != nil {
			return apierror.Invalid("peer: %v", err)
		}
	}
	return nil
}

// Change returns a poll function that sends a membership change to the leader, and retries until there is a response.
func (p *Peers) Change(q *api.ChangeMemberRequest) func(last bool) *api.Response {
	cs := &p.changes
	cs.lastRequestNumber++
	e, number, deadline := &pendingChange{}, cs.lastRequestNumber, cs.now()+ChangeTimeout
	cs.pending[number] = e
	return func(last bool) *api.Response {
		switch now, leader := cs.now(), cs.cell.Leader(); {
		case e.response != nil:
		case last && e.leader == 0:
			e.response = &api.Response{Error: apierror.Stopping()}
		case last: // this node may be stopping because the change removed it
			e.response = &api.Response{
				Error: &api.Error{
					Code:    api.Code_UNKNOWN_OUTCOME,
					Message: "the node is stopping, and the change may have been applied: repeat it on another node",
				},
			}
		case now >= deadline:
			e.response = &api.Response{Error: cs.timeoutError(e)}
		case leader != 0 && (leader != e.leader || now-e.sentAt >= changeRetryInterval):
			e.leader, e.sentAt = leader, now
			cs.sendToLeader(leader, number, q)
		}
		if e.response != nil {
			delete(cs.pending, number)
		}
		return e.response
	}
}

// Leave sends the leader one request to remove this node, even if the removal leaves no failure tolerance.
func (p *Peers) Leave() {
	if leader := p.cell.Leader(); leader != 0 {
		p.changes.sendToLeader(leader, 0, &api.ChangeMemberRequest{
			Change: api.MemberChange_REMOVE_MEMBER, Node: p.cfg.Self.Name, Force: true,
		})
	}
}

// HandleJoinRequest handles a join request from a node without data: the leader adds the node, or lets it replace the member with the
// same name. The joining node repeats its request, and sends it to every node that it knows. A follower forwards the request, because
// the leader may have joined or moved since the node was configured.
func (p *Peers) HandleJoinRequest(name, address string) {
	q := &api.ChangeMemberRequest{Change: api.MemberChange_ADD_MEMBER, Node: name, Peer: address}
	if voter, _ := Named(p.group.Status().Members, name); voter.ID != 0 {
		q.Change = api.MemberChange_REPLACE_MEMBER
	}
	if leader := p.cell.Leader(); leader != 0 && p.CheckChange(q) == nil {
		p.changes.sendToLeader(leader, 0, q)
	}
}

// timeoutError explains why no leader responded to a membership change in time.
func (cs *memberChanger) timeoutError(e *pendingChange) *api.Error {
	if e.leader == 0 {
		return apierror.New(api.Code_NO_LEADER, "cannot change the membership: the cluster had no leader for %v", ChangeTimeout)
	}
	return &api.Error{
		Code: api.Code_UNKNOWN_OUTCOME,
		Message: fmt.Sprintf("the membership change did not complete within %v: check conch members ls, and repeat it if necessary",
			ChangeTimeout),
	}
}

// sendToLeader passes a membership change request to the leader, which may be this node.
func (cs *memberChanger) sendToLeader(leader raftnode.NodeID, number uint64, q *api.ChangeMemberRequest) {
	if leader == cs.self {
		cs.execute(changeRequestID{cs.self, number}, q)
		return
	}
	if b, err := q.MarshalVT(); err == nil {
		cs.group.Send(leader, record.AppendString(record.AppendUint([]byte{messageChangeRequest}, number), b))
	}
}

// handleRequest executes a membership change that another node has forwarded.
func (cs *memberChanger) handleRequest(from raftnode.NodeID, r *record.Reader) {
	number, b := r.Uint(), r.Bytes()
	q := &api.ChangeMemberRequest{}
	if r.Err() != nil || q.UnmarshalVT(b) != nil || cs.CheckChange(q) != nil {
		return
	}
	if number == 0 && q.GetChange() != api.MemberChange_REMOVE_MEMBER {
		from = cs.self // Several followers forward the same join request, so all join requests share one ID, and run one at a time.
	}
	cs.execute(changeRequestID{from, number}, q)
}

// execute runs a membership change on the leader and sends the response. It ignores a request that is already running.
func (cs *memberChanger) execute(id changeRequestID, q *api.ChangeMemberRequest) {
	if !cs.cell.Leading() || cs.running[id] || len(cs.running) >= maxRunningChanges {
		return // the requesting node will retry
	}
	cs.running[id] = true
	voter, learner := Named(cs.group.Status().Members, q.GetNode())
	cs.cfg.Background.Change(q, func(m raftnode.Member, err error) {
		delete(cs.running, id)
		switch {
		case errors.Is(err, raftnode.ErrNotLeader), errors.Is(err, raftnode.ErrUnknownOutcome) && !cs.cell.Leading():
			return // the requesting node will retry with the next leader
		case id.number != 0 || err != nil:
		case q.GetChange() == api.MemberChange_REMOVE_MEMBER:
			cs.cfg.Node.Changed(q, "it asked to leave")
		case m.ID != voter.ID && m.ID != learner.ID:
			cs.cfg.Node.Changed(q, "it asked to join")
		}
		r := &api.Response{Error: memberError(err)}
		if err == nil {
			r.Result = &api.Response_ChangeMember{ChangeMember: &api.ChangeMemberResponse{Id: IDText(m.ID), Peer: m.Address}}
		}
		cs.respond(id, r)
	})
}

func (cs *memberChanger) respond(id changeRequestID, r *api.Response) {
	if id.from != cs.self {
		if b, err := r.MarshalVT(); err == nil {
			cs.group.Send(id.from, record.AppendString(record.AppendUint([]byte{messageChangeResponse}, id.number), b))
		}
		return
	}
	if e := cs.pending[id.number]; e != nil {
		e.response = r
	}
}

// handleResponse delivers the leader's response to the pending membership change.
func (cs *memberChanger) handleResponse(r *record.Reader) {
	number, b := r.Uint(), r.Bytes()
	response := &api.Response{}
	if r.Err() == nil && response.UnmarshalVT(b) == nil {
		cs.respond(changeRequestID{cs.self, number}, response)
	}
}

// changeRejectedError rejects a membership change with a specific API error code.
type changeRejectedError struct {
	code api.Code
	text string
}

// Error returns the message for the client.
func (e *changeRejectedError) Error() string { return e.text }

// RejectChange returns an error with which [Background.Change] can reject a membership change with the given API error code.
func RejectChange(code api.Code, format string, args ...any) error {
	return &changeRejectedError{code, fmt.Sprintf(format, args...)}
}

// memberError converts the error of a membership change to an API error.
func memberError(err error) *api.Error {
	if err == nil {
		return nil
	}
	if known, ok := errors.AsType[*changeRejectedError](err); ok {
		return apierror.New(known.code, "%s", known.text)
	}
	text := strings.TrimPrefix(err.Error(), "raftnode: ")
	switch {
	case errors.Is(err, raftnode.ErrNoFailureTolerance):
		return apierror.New(api.Code_NO_QUORUM, "%s; use --force to proceed anyway", text)
	case errors.Is(err, raftnode.ErrQuorum):
		return apierror.New(api.Code_NO_QUORUM, "%s", text)
	case errors.Is(err, raftnode.ErrUnknownOutcome):
		return &api.Error{Code: api.Code_UNKNOWN_OUTCOME, Message: text}
	case errors.Is(err, raftnode.ErrBadChange), errors.Is(err, raftnode.ErrNotInvited):
		return apierror.New(api.Code_MEMBER_REFUSED, "%s", text)
	}
	return apierror.New(api.Code_UNAVAILABLE, "%s", text)
}

// promoteLearners makes the leader promote a learner that is waiting to become a voter, once the learner has caught up.
func (cs *memberChanger) promoteLearners(now time.Duration) {
	if !cs.cell.Leading() {
		return
	}
	for _, m := range cs.group.Status().Members {
		if n := cs.reports[m.ID]; m.Learner && (n.awaitsVote || (n.healthy && cs.regainsVote(m.Name))) && now-n.receivedAt <= MaxReportAge {
			cs.cfg.Background.Promote(m)
			return
		}
	}
}

func (ns *clusterView) regainsVote(name string) bool {
	return RegainsVote(ns.machine().Directory(), ns.group.Status().Members, name)
}

// RegainsVote reports whether a learner was a voter before a recovery of the default cell, and is to be promoted again.
func RegainsVote(d *machine.Directory, members []raftnode.Member, name string) bool {
	voters := uint64(0)
	for _, m := range members {
		if !m.Learner {
			voters++
		}
	}
	return voters < d.VoterTarget && slices.Contains(d.FormerVoters, name)
}
