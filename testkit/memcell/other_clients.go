package memcell

import (
	"crypto/rand"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
)

// The methods in this file act as other clients and operators of the node's cell. Faults do not apply to these methods.

// Ask calls [Cell.Ask] with the node's lock held.
func (n *Node) Ask(request proto.Message) *api.Response {
	n.tb.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.cell.Ask(request)
}

// Inspect calls f with the state machine, which f must not modify.
func (n *Node) Inspect(f func(*machine.Machine)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f(n.cell.Machine())
}

// Session opens a session that lasts for a day without keep-alives.
func (n *Node) Session(labels map[string]string) uint64 {
	n.tb.Helper()
	nonce := make([]byte, 16)
	rand.Read(nonce)
	return n.Ask(&api.OpenSessionRequest{Nonce: nonce, TtlMs: uint64(24 * time.Hour / time.Millisecond), Labels: labels}).
		GetOpenSession().GetSession()
}

// Sessions returns the IDs of the open sessions.
func (n *Node) Sessions() (ids []uint64) {
	for _, s := range n.Ask(&api.ListSessionsRequest{}).GetListSessions().GetSessions() {
		ids = append(ids, s.GetId())
	}
	return ids
}

// End ends sessions as an operator, without waiting for their holders to stop.
func (n *Node) End(sessions ...uint64) {
	n.tb.Helper()
	for _, s := range sessions {
		n.Ask(&api.EndSessionRequest{Session: s, Reason: "a test", Force: true})
	}
}

// Claim identifies a client's request for a lock or an election.
type Claim struct {
	Session uint64
	Token   uint64 // 0 while the claim is waiting
}

// Claim claims an exclusive lock in a new session.
func (n *Node) Claim(name string) Claim {
	n.tb.Helper()
	return n.Acquire(&api.AcquireRequest{Items: []*api.ClaimItem{{Name: name}}})
}

// Acquire sends any acquire request in a new session.
func (n *Node) Acquire(q *api.AcquireRequest) Claim {
	n.tb.Helper()
	q.Session, q.Sequence = n.Session(q.GetLabels()), 1
	return Claim{q.Session, n.firstResponseOnStream(q.Session, q).GetAcquire().GetToken()}
}

// Campaign joins an election in a new session.
func (n *Node) Campaign(q *api.CampaignRequest) Claim {
	n.tb.Helper()
	q.Session, q.Sequence = n.Session(q.GetLabels()), 1
	return Claim{q.Session, n.firstResponseOnStream(q.Session, q).GetCampaign().GetToken()}
}

// firstResponseOnStream sends a request on a stream, and returns the first response. A unary call would block while the
// request waits.
func (n *Node) firstResponseOnStream(session uint64, q proto.Message) (answer *api.Response) {
	n.tb.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	n.streams[session] = n.cell.Open(func(r *api.Response) {
		if answer == nil {
			answer = r
		}
	})
	n.streams[session].Take(wrapInEnvelope(&api.Request{Id: 1}, q))
	if answer == nil || answer.Error != nil {
		n.tb.Errorf("memcell: %T %v is answered %v", q, q, answer)
	}
	return answer
}

// Disconnect closes the streams of claims, as the death of their processes does.
func (n *Node) Disconnect(claims ...Claim) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range claims {
		st := n.streams[c.Session]
		st.stream.ClosedByClient = true
		st.Close()
	}
	n.cell.runTurns()
}

// Lock returns the state of a lock that has been requested.
func (n *Node) Lock(name string) *api.LockInfo {
	n.tb.Helper()
	return n.Ask(&api.ShowLockRequest{Name: name}).GetShowLock().GetLock()
}

// Election returns the state of an election that has had a candidate.
func (n *Node) Election(name string) *api.ElectionInfo {
	n.tb.Helper()
	return n.Ask(&api.ShowElectionRequest{Name: name}).GetShowElection().GetElection()
}

// Break breaks the newest grant of a lock.
func (n *Node) Break(name string) {
	n.tb.Helper()
	n.Ask(&api.BreakLockRequest{Name: name, Token: n.Lock(name).GetToken(), Reason: "a test"})
}

// Put writes a key, and returns the revision. The key is attached to the session, unless session is 0.
func (n *Node) Put(key, value string, session uint64) uint64 {
	n.tb.Helper()
	return n.executeOp(&api.Op{Op: &api.Op_Put{Put: &api.PutOp{Key: []byte(key), Value: []byte(value), Session: session}}})
}

// Delete deletes a key, and returns the revision.
func (n *Node) Delete(key string) uint64 {
	n.tb.Helper()
	return n.executeOp(&api.Op{Op: &api.Op_Delete{Delete: &api.DeleteOp{Key: []byte(key)}}})
}

func (n *Node) executeOp(op *api.Op) uint64 {
	n.tb.Helper()
	return n.Ask(&api.TxnRequest{Success: []*api.Op{op}}).GetTxn().GetRevision()
}
