package service

import (
	"cmp"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
)

// maxClusterOps limits the leadership transfers, membership changes and hash checks that a node runs concurrently. Each of the
// three kinds is counted separately.
const maxClusterOps = 16

// Poll polls an operation that involves other nodes. It returns the response, or nil if the operation is still running. If
// last is set, this is the final poll, and it returns the error for a node that is stopping.
type Poll = func(last bool) *api.Response

// Peers provides the node's view of the other nodes, and the operations that involve them.
type Peers interface {
	// Hint returns the name and address of the leader, as far as they are known.
	Hint() *api.LeaderHint
	// Overview returns the status of the cell and its nodes.
	Overview() *api.StatusResponse
	// NotEnabled returns the error for a request that needs a higher feature level.
	NotEnabled() *api.Error
	// Rejects returns the reason why a command cannot be stored, or nil if the command is acceptable.
	Rejects(op machine.Op) *api.Error
	// Transfer starts to transfer the Raft leadership to the named node.
	Transfer(node string) (Poll, *api.Error)
	// CheckChange validates a membership change.
	CheckChange(q *api.ChangeMemberRequest) *api.Error
	// Change starts a membership change.
	Change(q *api.ChangeMemberRequest) Poll
	// Gather collects the state hashes that all nodes compute for the Hash command that is being applied.
	Gather() Poll
}

// clusterHandler serves requests about the cell and its nodes: status, leadership transfer and membership.
type clusterHandler struct{ *eventLoop }

// awaitResponse polls errand until it returns a response, and passes that response to then.
func (cl *clusterHandler) awaitResponse(c *Call, poll Poll, then func(*api.Response)) {
	cl.polled.add(c, func(last bool) bool {
		r := poll(last)
		switch {
		case last:
			c.Respond(r)
		case r != nil:
			then(r)
		}
		return r != nil
	})
}

// status responds from this node's local knowledge of the cell, because it must also work without a leader.
func (cl *clusterHandler) status(c *Call, q *api.StatusRequest) {
	m, r := cl.machine(), cl.cfg.Peers.Overview()
	if who := cl.principalOf(c.Caller); who.Authorize(rbac.ToAll(rbac.Cluster, rbac.Observe)) == Deny {
		used := m.Used(who.Identity)
		r = RedactStatus(r)
		r.Sessions, r.Locks, r.Waiters = used[rbac.OpenSessions], used[rbac.HeldLocks], used[rbac.WaitingClaims]
	}
	r.MaxCellQuotaBytes = cl.maxCellQuota()
	a := rbacHandler{cl.eventLoop}
	r.Quotas, r.Expiring = a.nearlyExhaustedQuotas(c.Caller), a.expiringTokensFor(c.Caller)
	answer := &api.Response{Result: &api.Response_Status{Status: r}}
	if !q.GetLook() {
		cl.reply(c, answer)
		return
	}
	cl.cfg.Node.Warnings(c.Caller, func(list []*api.Look) {
		r.Looked, r.CellsChecked = true, true
		for _, w := range list {
			switch w.GetWhat() { // scripts take any entry of Looks for an unhealthy cluster
			case "job", "election", "monitoring", "denied", "disconnected":
				r.JobWarnings = append(r.JobWarnings, w)
			case "initial-cluster", "job-quota", "plaintext", "zone-name", "leader-changes", "client-ca":
				r.ConfigWarnings = append(r.ConfigWarnings, w)
			default:
				r.Looks = append(r.Looks, w)
			}
		}
		cl.reply(c, answer)
	})
}

// RedactStatus reduces a status response to the fields that an identity may see without permission to observe the cluster: the
// cell's health, and its storage and history settings.
func RedactStatus(all *api.StatusResponse) *api.StatusResponse {
	r := &api.StatusResponse{
		Own:                true,
		Cell:               all.Cell,
		Revision:           all.Revision,
		Leader:             all.Leader,
		LeaderSinceUnixMs:  all.LeaderSinceUnixMs,
		Node:               all.Node,
		Level:              all.Level,
		Rights:             all.Rights,
		ClusterKey:         all.ClusterKey,
		CompactedRevision:  all.CompactedRevision,
		QuotaBytes:         all.QuotaBytes,
		HistoryAgeMs:       all.HistoryAgeMs,
		HistoryRevisions:   all.HistoryRevisions,
		ZookeeperAddresses: all.ZookeeperAddresses,
	}
	for _, n := range all.Nodes {
		node := &api.NodeStatus{
			Name:     n.Name,
			Role:     n.Role,
			Learner:  n.Learner,
			Healthy:  n.Healthy,
			State:    n.State,
			Endpoint: n.Endpoint,
			HeardMs:  n.HeardMs,
		}
		for _, d := range n.Damage {
			node.Damage = append(node.Damage, &api.NodeDamage{Kind: d.Kind})
		}
		r.Nodes = append(r.Nodes, node)
	}
	return r
}

func (cl *clusterHandler) transferLeader(c *Call, q *api.TransferLeaderRequest) {
	if e := cl.outOfSyncError(); e != nil {
		cl.reject(c, e)
		return
	}
	if cl.polled.countSameKind(c) >= maxClusterOps {
		cl.reject(c, apierror.Overloaded("too many leadership transfers are in progress (limit %d)", maxClusterOps))
		return
	}
	poll, e := cl.cfg.Peers.Transfer(q.GetNode())
	if e != nil {
		cl.reject(c, e)
		return
	}
	cl.awaitResponse(c, poll, func(r *api.Response) { cl.reply(c, r) })
}

// changeMember performs a membership change. The audit log records the change before it begins, and records the outcome before
// the client is told.
func (cl *clusterHandler) changeMember(c *Call, q *api.ChangeMemberRequest) {
	e := cmp.Or(cl.requireDefaultCell("the members of the cluster"), cl.cfg.Peers.CheckChange(q), cl.outOfSyncError())
	if e == nil && cl.polled.countSameKind(c) >= maxClusterOps {
		e = apierror.Overloaded("too many membership changes are in progress (limit %d)", maxClusterOps)
	}
	if e != nil {
		cl.reject(c, e)
		return
	}
	from := cl.authorizer.auditActor(c.Caller, c.Address)
	finish := func(r *api.Response) {
		outcome := machine.Done
		if r.GetError() != nil {
			outcome = machine.Failed
		}
		cl.recordAuditEvent(from, 0, MemberChangeAuditEvent(q, outcome), func(bool, error) { cl.reply(c, r) })
	}
	cl.recordAuditEvent(from, c.authRevision(), MemberChangeAuditEvent(q, machine.Begun), func(outdated bool, err error) {
		switch {
		case outdated:
			cl.resubmit(c, func() { cl.changeMember(c, q) })
		case err != nil:
			e := apierror.FromError(err)
			e.Definite = true // the membership is unchanged
			cl.reject(c, e)
		default:
			cl.awaitResponse(c, cl.cfg.Peers.Change(q), finish)
		}
	})
}

// MemberChangeAuditEvent returns the command that records a membership change in the audit log.
func MemberChangeAuditEvent(q *api.ChangeMemberRequest, o machine.Outcome) *machine.RecordAudit {
	did := map[api.MemberChange]machine.Action{
		api.MemberChange_ADD_MEMBER: machine.ActionAdd, api.MemberChange_REMOVE_MEMBER: machine.ActionRemove,
		api.MemberChange_PROMOTE_MEMBER: machine.ActionPromote, api.MemberChange_REPLACE_MEMBER: machine.ActionReplace,
	}
	return &machine.RecordAudit{Action: did[q.GetChange()], Kind: rbac.Cluster, Name: "member " + q.GetNode(), Outcome: o}
}

func decodeHash(*api.HashRequest) (*machine.Hash, *api.Error) { return &machine.Hash{}, nil }

func encodeHash(s *Service, c *Call, _ machine.Reply) *api.Response {
	if s.polled.countSameKind(c) >= maxClusterOps {
		return &api.Response{Error: apierror.Overloaded("too many hash checks are in progress (limit %d)", maxClusterOps)}
	}
	s.cluster.awaitResponse(c, s.cfg.Peers.Gather(), func(r *api.Response) { s.reply(c, r) })
	return nil
}

func decodeConfigure(q *api.ConfigureRequest) (*machine.Configure, *api.Error) {
	if q.GetRemoveMaxCellQuota() && q.GetMaxCellQuotaBytes() != 0 {
		return nil, apierror.Invalid("max_cell_quota_bytes and remove_max_cell_quota cannot be used together")
	}
	addresses, valid := map[string]machine.Switch{"": 0, "off": machine.SwitchOff, "on": machine.SwitchOn}[q.GetZookeeperAddresses()]
	if !valid {
		return nil, apierror.Invalid("zookeeper_addresses: got %.32q: must be on or off", q.GetZookeeperAddresses())
	}
	return &machine.Configure{
		ZooKeeperAddresses: addresses,
		QuotaBytes:         q.GetQuotaBytes(), KeepRevisions: q.GetHistoryRevisions(), KeepMillis: q.GetHistoryAgeMs(),
		SetsMaxCellQuota: q.GetRemoveMaxCellQuota() || q.GetMaxCellQuotaBytes() != 0, MaxCellQuota: q.GetMaxCellQuotaBytes(),
	}, nil
}

func encodeConfigure(s *Service, _ *Call, _ machine.Reply) *api.Response {
	has := s.machine().Store().Settings()
	return &api.Response{Result: &api.Response_Configure{Configure: &api.ConfigureResponse{
		QuotaBytes:         uint64(has.QuotaBytes),
		HistoryRevisions:   has.KeepRevisions,
		HistoryAgeMs:       uint64(has.KeepMillis),
		MaxCellQuotaBytes:  s.maxCellQuota(),
		ZookeeperAddresses: s.machine().ZooKeeperAddresses().String(),
	}}}
}
