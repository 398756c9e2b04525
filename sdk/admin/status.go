package admin

import (
	"context"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/sdk/internal/convert"
)

// Status returns the state of the cluster and its nodes, as seen by one node.
func (c *Client) Status(ctx context.Context) (Status, error) { return c.status(ctx, false) }

// Inspect is like Status, but also returns the warnings that the web UI shows. In the cell "default", they cover the
// health of all cells. Inspect is more expensive, because the node scans all locks and asks all other nodes.
func (c *Client) Inspect(ctx context.Context) (Status, error) { return c.status(ctx, true) }

func (c *Client) status(ctx context.Context, withWarnings bool) (Status, error) {
	resp, err := c.conn.Do(ctx, "status", "", &api.Request{
		Op: &api.Request_Status{Status: &api.StatusRequest{Cell: c.cfg.Cell, Look: withWarnings}},
	}, idempotent)
	if err != nil {
		return Status{}, err
	}
	s := resp.GetStatus()
	out := Status{
		Cell:               s.GetCell(),
		Revision:           s.GetRevision(),
		Leader:             s.GetLeader(),
		Nodes:              []NodeStatus{},
		Sessions:           s.GetSessions(),
		Locks:              s.GetLocks(),
		Waiters:            s.GetWaiters(),
		StateBytes:         s.GetStateBytes(),
		QuotaBytes:         s.GetQuotaBytes(),
		CompactedRevision:  s.GetCompactedRevision(),
		Node:               s.GetNode(),
		Elections:          s.GetElections(),
		Candidates:         s.GetCandidates(),
		Level:              int(s.GetLevel()),
		LevelWaits:         s.GetLevelWaits(),
		ShortOfMemory:      s.GetShortOfMemory(),
		Rights:             rightsModeOf(s.GetRights()),
		Exposed:            s.GetExposed(),
		ClusterKey:         s.GetClusterKey(),
		Own:                s.GetOwn(),
		AnonymousSessions:  int(s.GetAnonymousSessions()),
		HistoryMillis:      int64(s.GetHistoryAgeMs()),
		HistoryRevisions:   s.GetHistoryRevisions(),
		MaxCellQuotaBytes:  s.GetMaxCellQuotaBytes(),
		ZooKeeperAddresses: s.GetZookeeperAddresses() == "on",
		Usage: Usage{
			Keys: s.GetKeysBytes(), History: s.GetHistoryBytes(), Locks: s.GetLocksBytes(),
			Elections: s.GetElectionsBytes(), Sessions: s.GetSessionsBytes(),
		},
	}
	for _, q := range s.GetQuotas() {
		out.Quotas = append(out.Quotas, quotaOf(q))
	}
	for _, c := range s.GetExpiring() {
		out.Expiring = append(out.Expiring, credentialOf(c))
	}
	for _, n := range s.GetNodes() {
		out.Nodes = append(out.Nodes, NodeStatus{
			Name:               n.GetName(),
			ID:                 n.GetId(),
			Endpoint:           n.GetEndpoint(),
			Peer:               n.GetPeer(),
			Role:               n.GetRole(),
			Term:               n.GetTerm(),
			Applied:            n.GetApplied(),
			Version:            n.GetVersion(),
			Healthy:            n.GetHealthy(),
			HeardMillis:        int64(n.GetHeardMs()),
			Level:              int(n.GetLevel()),
			Learner:            n.GetLearner(),
			AwaitsVote:         n.GetAwaitsVote(),
			DiffersIndex:       n.GetDiffersIndex(),
			State:              n.GetState(),
			MemoryBytes:        n.GetMemoryBytes(),
			MemoryLimitBytes:   n.GetMemoryLimitBytes(),
			DiskBytes:          n.GetDiskBytes(),
			DiskFreeBytes:      n.GetDiskFreeBytes(),
			Doors:              n.GetDoors(),
			Drained:            n.GetDrained(),
			CertificateExpires: convert.OptionalTime(int64(n.GetCertificateExpiresUnixMs())),
			PlainText:          plainTextOf(n.GetPlainText()),
			Zone:               n.GetZone(),
			LeaderZone:         n.GetLeaderZone(),
			RoundTripMicros:    int64(n.GetRoundTripUs()),
		})
		if withWarnings && !s.GetLooked() && !n.GetHealthy() {
			out.Looks = append(out.Looks, Look{What: "node", Name: n.GetName()})
		}
	}
	for _, z := range s.GetCriticalZones() {
		out.CriticalZones = append(out.CriticalZones, CriticalZone{Zone: z.GetZone(), Cells: z.GetCells()})
	}
	for _, l := range s.GetLooks() {
		out.Looks = append(out.Looks, warningOf(l))
	}
	for _, l := range s.GetConfigWarnings() {
		out.ConfigWarnings = append(out.ConfigWarnings, warningOf(l))
	}
	for _, l := range s.GetJobWarnings() {
		out.JobWarnings = append(out.JobWarnings, warningOf(l))
	}
	return out, nil
}

func warningOf(l *api.Look) Look {
	return Look{
		What:        l.GetWhat(),
		Name:        l.GetName(),
		Host:        l.GetHost(),
		Since:       convert.OptionalTime(l.GetSinceUnixMs()),
		Ends:        convert.OptionalTime(l.GetEndsUnixMs()),
		UsualMillis: l.GetUsualMs(),
		Waiting:     l.GetWaiting(),
		Next:        l.GetNext(),
		Spare:       int(l.GetSpare()),
		Text:        l.GetText(),
		Cell:        l.GetCell(),
	}
}

// Hash compares the state hashes of all nodes at the same log index.
func (c *Client) Hash(ctx context.Context) (Hashes, error) {
	resp, err := c.conn.Do(ctx, "hash", "", &api.Request{Op: &api.Request_Hash{Hash: &api.HashRequest{Cell: c.cfg.Cell}}}, idempotent)
	if err != nil {
		return Hashes{}, err
	}
	out := Hashes{Nodes: []NodeHash{}, Equal: resp.GetHash().GetEqual()}
	for _, n := range resp.GetHash().GetNodes() {
		out.Nodes = append(out.Nodes, NodeHash{
			Name: n.GetName(), ID: n.GetId(), Index: n.GetIndex(), Revision: n.GetRevision(), Hash: n.GetHash(), Error: n.GetError(),
		})
	}
	return out, nil
}

// TransferLeader transfers the Raft leadership to the named node, and returns the name of the resulting leader. It
// returns ErrNotFound if there is no such node.
func (c *Client) TransferLeader(ctx context.Context, node string) (string, error) {
	resp, err := c.conn.Do(ctx, "transfer leader", node, &api.Request{
		Op: &api.Request_TransferLeader{TransferLeader: &api.TransferLeaderRequest{
			Cell: c.cfg.Cell, Node: node,
		}},
	}, nonIdempotent)
	if err != nil {
		return "", err
	}
	return resp.GetTransferLeader().GetLeader(), nil
}
