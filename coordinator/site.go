package coordinator

import (
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/coordinator/internal/datadir"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/raftnode/transport"
)

// nodeSite tells package peers where the node runs; see [peers.Config.Site]. The loops of all cells use it concurrently.
type nodeSite struct {
	zone, leaderZone string
	host             *raftnode.Host
	hostNow          func() time.Duration // the clock of the host's Raft groups
	transport        *transport.Transport
	members          *atomic.Pointer[[]datadir.MemberAddresses] // see recordMemberAddresses
	// slowDiskAt is the latest time at which a replica gave up leadership because the disk was slow, on the host's clock, or 0.
	slowDiskAt atomic.Int64
}

func (s *Server) newSite() *nodeSite {
	return &nodeSite{
		zone: s.cfg.Zone, leaderZone: s.cfg.LeaderZone,
		host: s.host, hostNow: s.hostNow, transport: s.transport, members: &s.cells.memberAddresses,
	}
}

// Zones returns the node's zone and leader zone.
func (n *nodeSite) Zones() (zone, leaderZone string) { return n.zone, n.leaderZone }

// LastKnownZone returns the zone that recordMemberAddresses has stored for a member, or "".
func (n *nodeSite) LastKnownZone(name string) string {
	known := n.members.Load()
	if known == nil {
		return ""
	}
	return datadir.FindMember(*known, name).Zone
}

// RoundTrips returns the transport's last round-trip time to each member, or 0 if the member is not connected.
func (n *nodeSite) RoundTrips(members []raftnode.Member) []time.Duration {
	byNode := map[raftnode.NodeID]time.Duration{}
	for _, p := range n.transport.Stats().Peers {
		if p.Connected {
			byNode[p.ID] = p.RoundTrip
		}
	}
	list := make([]time.Duration, len(members))
	for i, m := range members {
		list[i] = byNode[n.host.NodeOf(m.ID)]
	}
	return list
}

// NoteSlowDisk records when a replica gave up leadership because the disk was slow. The replica repeats the call on every tick, so an
// update that loses a race is made again.
func (n *nodeSite) NoteSlowDisk(at time.Duration) {
	if latest := n.slowDiskAt.Load(); int64(at) > latest {
		n.slowDiskAt.CompareAndSwap(latest, int64(at))
	}
}

// DiskWasSlow reports whether a replica gave up leadership because of a slow disk within the given period.
func (n *nodeSite) DiskWasSlow(within time.Duration) bool {
	at := time.Duration(n.slowDiskAt.Load())
	return at != 0 && n.hostNow()-at < within
}
