package service

import (
	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/rights"
	"github.com/conch-lock/conch/sessions"
)

// nothing is for requests that every client may make, and for those that are judged where they are
// done.
func nothing[Q any](*Q) machine.Access { return machine.Access{} }

// own is for requests that keep a session.
func own[Q any, P interface {
	*Q
	GetSession() uint64
}](q *Q) machine.Access {
	return machine.Access{Sessions: []machine.UsedSession{{ID: sessions.ID(P(q).GetSession())}}}
}

func toShowSession(q *api.ShowSessionRequest) machine.Access {
	return machine.Access{Sessions: []machine.UsedSession{{ID: sessions.ID(q.GetSession()), Others: rights.Observe}}}
}

// forCell is for requests about the cluster.
func forCell[Q any](v rights.Verbs) func(*Q) machine.Access {
	return func(*Q) machine.Access { return machine.Right(rights.Cluster, v, rights.Everything) }
}

// toStatus: everybody with a credential may see how the cell is, and what it has itself.
func toStatus(q *api.StatusRequest) machine.Access {
	n := forCell[api.StatusRequest](rights.Observe)(q)
	n.Own = true
	return n
}

// toObserve is for requests about one thing.
func toObserve[Q any, P interface {
	*Q
	GetName() string
}](k rights.Kind) func(*Q) machine.Access {
	return func(q *Q) machine.Access { return machine.Right(k, rights.Observe, rights.Exactly(P(q).GetName())) }
}

// listed is for listings, of all names with a prefix.
func listed[Q any, P interface {
	*Q
	GetPrefix() string
}](k rights.Kind) func(*Q) machine.Access {
	return func(q *Q) machine.Access {
		return machine.Right(k, rights.Observe, rights.Beginning(P(q).GetPrefix()))
	}
}

func toAudit(*api.AuditRequest) machine.Access {
	return machine.Right(rights.Identities, rights.Observe, rights.Everything)
}

func toListSessions(q *api.ListSessionsRequest) machine.Access {
	names := rights.Everything
	if q.GetOwner() != "" {
		names = rights.Exactly(q.GetOwner())
	}
	return machine.Right(rights.Sessions, rights.Observe, names)
}

// toCheckToken: the answer may be about a lock and about an election.
func toCheckToken(q *api.CheckTokenRequest) machine.Access {
	return machine.Access{Rights: []rights.Need{machine.Look(store.Locks, q.GetName(), ""), machine.Look(store.Elections, q.GetName(), "")}}
}

// toLook is for requests that read or watch a range of a space.
func toLook[Q any, P interface {
	*Q
	GetSpace() api.Space
	GetKey() []byte
	GetRangeEnd() []byte
}](q *Q) machine.Access {
	p := P(q)
	return machine.Access{Rights: []rights.Need{machine.Look(store.Space(p.GetSpace()), string(p.GetKey()), string(p.GetRangeEnd()))}}
}
