package peers

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/cell"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/refusal"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/rights"
)

// Overview returns the status of the cell and its members, as this node sees it.
func (p *Peers) Overview() *api.StatusResponse {
	m, s := p.machine(), p.group.Status()
	settings, space := m.Store().Settings(), m.Shares()
	r := &api.StatusResponse{
		Cell: p.cfg.CellName, Revision: m.Store().Revision(), Leader: p.nameOf(p.cell.Leader()), Node: p.cfg.Self.Name,
		Sessions: uint64(m.Sessions().Len()), Locks: uint64(m.Locks().Locked()), Waiters: uint64(m.Locks().Waiting()),
		StateBytes: uint64(m.Store().Bytes()), CompactedRevision: m.Store().Compacted(), QuotaBytes: uint64(settings.QuotaBytes),
		HistoryAgeMs: uint64(settings.KeepMillis), HistoryRevisions: settings.KeepRevisions,
		KeysBytes: uint64(space.Keys), HistoryBytes: uint64(space.History), LocksBytes: uint64(space.Locks),
		ElectionsBytes: uint64(space.Elections), SessionsBytes: uint64(space.Sessions),
		Elections: uint64(m.Elections().Led()), Candidates: uint64(m.Elections().Waiting()),
		Level: uint32(m.Level()), LevelWaits: p.levelBlockers(), ShortOfMemory: m.Short(), LeaderSinceUnixMs: p.leaderSince(),
		Rights: api.RightsMode(m.Rights().Mode()), ZookeeperAddresses: m.ZooKeeperAddresses().String(),
	}
	if !m.Rights().Mode().Enabled() {
		r.Exposed = p.cfg.Exposed
	} else {
		r.AnonymousSessions = m.Used(rights.Anonymous)[rights.OpenSessions]
	}
	for _, member := range s.Members {
		n := p.nodeStatus(member)
		n.DiffersIndex = p.hashes.divergedAt[member.ID]
		r.Nodes = append(r.Nodes, n)
	}
	return r
}

// nodeStatus returns a member's status, based on its last report. A member without a recent report is unhealthy. A member whose
// recent report has no health state counts as healthy.
func (ns *clusterView) nodeStatus(m raftnode.Member) *api.NodeStatus {
	n, known := ns.reports[m.ID]
	if m.ID == ns.self {
		n, known = ns.localReport(), true
	}
	r := &api.NodeStatus{
		Name: m.Name, Id: IDText(m.ID), Peer: ns.cfg.Node.AddressOf(m), Role: "unknown", Learner: m.Learner,
		AwaitsVote: m.Learner && (n.awaitsVote || ns.regainsVote(m.Name)), Drained: ns.machine().Directory().IsDrained(m.Name),
	}
	if m.ID == ns.self {
		r.Peer = ns.cfg.Self.Address
	}
	if ns.cfg.Damage != nil {
		r.Damage = ns.cfg.Damage(m.ID)
	}
	if !known {
		return r
	}
	r.Endpoint, r.Version, r.Term, r.Applied = n.endpoint, n.version, n.term, n.applied
	r.Level, r.CertificateExpiresUnixMs = ns.supportedLevel(m.ID), n.certExpiryMillis
	r.CertificateRenewalUnixMs = ns.certificateRenewal(n)
	r.MemoryBytes, r.MemoryLimitBytes = n.memory.neededBytes, n.memory.limit
	r.DiskBytes, r.DiskFreeBytes, r.Doors = n.diskBytes, n.diskFreeBytes, n.frontends
	r.PlainText = n.plainText
	age := ns.now() - n.receivedAt
	r.HeardMs = uint64(age.Milliseconds())
	if ns.reportIsFresh(m.ID, n) {
		if n.role == raftnode.Learner && !m.Learner { // the member was promoted after it sent the report
			n.role = raftnode.Follower
		}
		r.Healthy, r.State, r.Role = n.healthy, n.state, n.role.String()
	}
	return r
}

// certificateRenewal returns from when a node's certificates cause a warning. An older node reports only their expiry. Its certificates
// are taken to be like this node's, so that short-lived certificates do not hold up an upgrade.
func (ns *clusterView) certificateRenewal(n statusReport) uint64 {
	if n.certRenewalMillis != 0 || n.certExpiryMillis == 0 {
		return n.certRenewalMillis
	}
	own := ns.cfg.Node.Facts()
	if own.Renewal == 0 {
		return 0
	}
	return n.certExpiryMillis - min(n.certExpiryMillis, uint64(own.Expires-own.Renewal))
}

// supportedLevel returns the highest feature level that a node's binary supports. Nodes of the first release do not report their
// level.
func (ns *clusterView) supportedLevel(id raftnode.NodeID) uint32 {
	own, others := ns.cell.Levels()
	if id == ns.self {
		return uint32(own.Can)
	}
	return uint32(max(others[id].Can, machine.Released))
}

// IDText formats the id of a node as sixteen hexadecimal digits.
func IDText(id raftnode.NodeID) string { return fmt.Sprintf("%016x", uint64(id)) }

// levelBlockers explains why the cell's feature level cannot be raised, or returns "" if nothing prevents that.
func (ns *clusterView) levelBlockers() string {
	status := ns.group.Status()
	if status.NotBegun != "" {
		return fmt.Sprintf("the cluster is not formed yet on %s: %s", ns.cfg.Self.Name, status.NotBegun)
	}
	own, others := ns.cell.Levels()
	at := ns.machine().Level()
	if at >= machine.Newest {
		return ""
	}
	var blockers []string
	for _, m := range status.Members {
		s, known := others[m.ID]
		known = known && ns.now()-s.At <= MaxReportAge // after a downgrade, a node reports no level
		if m.ID == ns.self {
			s, known = own, true
			s.At = ns.now()
		}
		if what := ns.whyBlocksLevel(m, s, known, at); what != "" {
			blockers = append(blockers, what)
		}
	}
	if limit := ns.cell.LevelLimit(); len(blockers) == 0 && limit <= at {
		return fmt.Sprintf("cell %s is at feature level %d", machine.DefaultCell, limit)
	}
	slices.Sort(blockers)
	return strings.Join(blockers, "; ")
}

// whyBlocksLevel explains why a member prevents the feature level from being raised, or returns "" if it does not.
func (ns *clusterView) whyBlocksLevel(m raftnode.Member, s cell.LevelReport, known bool, at machine.Level) string {
	lastSeen := ns.reports[m.ID].receivedAt
	if known {
		lastSeen = max(lastSeen, s.At)
	}
	switch silent := ns.now() - lastSeen; {
	case lastSeen == 0:
		return fmt.Sprintf("%s has not been seen: start it", m.Name)
	case silent > MaxReportAge:
		return fmt.Sprintf("%s has been unreachable for %v: start it", m.Name, silent.Round(time.Second))
	case !known && ns.now() < MaxReportAge:
		return m.Name + " has not reported its version yet"
	case !known && at <= machine.Released:
		return m.Name + " runs an older version (feature level 2)"
	case known && s.Held && s.Can <= at:
		return fmt.Sprintf("--max-level %d on %s", s.Can, m.Name)
	case !known || s.Can <= at: // a binary that is at its highest level rarely reports its level
		return m.Name + " runs an older version"
	}
	return ""
}

// NotEnabled returns the error for a request that needs a higher feature level. The message begins with the argument what. If
// nothing prevents the level from being raised, the error suggests a retry after a short delay.
func (ns *clusterView) NotEnabled(what string) *api.Error {
	why, retry := ns.levelBlockers(), uint64(0)
	if why == "" {
		why, retry = "the feature level is being raised; retry in a moment", refusal.RetryElection
	}
	e := refusal.New(api.Code_NOT_ENABLED, "%snot enabled until all nodes run version %s or later: %s", what, ns.cfg.Version, why)
	e.RetryAfterMs = retry
	return e
}
