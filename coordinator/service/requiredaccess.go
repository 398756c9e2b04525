package service

import (
	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/sessions"
)

// needsNoPermission is the access rule for requests that every client may send, or that their handler authorizes.
func needsNoPermission[Q any](*Q) machine.Access { return machine.Access{} }

// needsOwnSession is the access rule for requests that only the owner of the session may send.
func needsOwnSession[Q any, P interface {
	*Q
	GetSession() uint64
}](q *Q) machine.Access {
	return machine.Access{Sessions: []machine.UsedSession{{ID: sessions.ID(P(q).GetSession())}}}
}

func accessForShowSession(q *api.ShowSessionRequest) machine.Access {
	return machine.Access{Sessions: []machine.UsedSession{{ID: sessions.ID(q.GetSession()), Others: rbac.Observe}}}
}

// needsClusterPermission returns the access rule for requests that need the verbs v on the cluster.
func needsClusterPermission[Q any](v rbac.Verbs) func(*Q) machine.Access {
	return func(*Q) machine.Access { return machine.RequirePermission(rbac.Cluster, v, rbac.Everything) }
}

// accessForStatus lets every authenticated client see the cell's health and the client's own resource usage.
func accessForStatus(q *api.StatusRequest) machine.Access {
	n := needsClusterPermission[api.StatusRequest](rbac.Observe)(q)
	n.Own = true
	return n
}

// needsObserveName returns the access rule for requests that read one named lock or election.
func needsObserveName[Q any, P interface {
	*Q
	GetName() string
}](k rbac.Kind) func(*Q) machine.Access {
	return func(q *Q) machine.Access {
		return machine.RequirePermission(k, rbac.Observe, rbac.Exactly(P(q).GetName()))
	}
}

// needsObservePrefix returns the access rule for requests that list all names with a prefix.
func needsObservePrefix[Q any, P interface {
	*Q
	GetPrefix() string
}](k rbac.Kind) func(*Q) machine.Access {
	return func(q *Q) machine.Access {
		return machine.RequirePermission(k, rbac.Observe, rbac.Beginning(P(q).GetPrefix()))
	}
}

func accessForAudit(*api.AuditRequest) machine.Access {
	return machine.RequirePermission(rbac.Identities, rbac.Observe, rbac.Everything)
}

func accessForListSessions(q *api.ListSessionsRequest) machine.Access {
	names := rbac.Everything
	if q.GetOwner() != "" {
		names = rbac.Exactly(q.GetOwner())
	}
	return machine.RequirePermission(rbac.Sessions, rbac.Observe, names)
}

// accessForCheckToken requires permission for both the lock and the election with the name, because the response may describe
// either.
func accessForCheckToken(q *api.CheckTokenRequest) machine.Access {
	return machine.Access{
		Needs: []rbac.Need{
			machine.ReadPermission(store.Locks, q.GetName(), ""), machine.ReadPermission(store.Elections, q.GetName(), ""),
		},
	}
}

// needsReadRange is the access rule for requests that read or watch a range of keys, locks or elections.
func needsReadRange[Q any, P interface {
	*Q
	GetSpace() api.Space
	GetKey() []byte
	GetRangeEnd() []byte
}](q *Q) machine.Access {
	p := P(q)
	return machine.Access{
		Needs: []rbac.Need{machine.ReadPermission(store.Space(p.GetSpace()), string(p.GetKey()), string(p.GetRangeEnd()))},
	}
}
