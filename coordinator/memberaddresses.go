package coordinator

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/datadir"
)

// memberAddressInterval is how often a node checks whether the addresses of the members have changed.
const memberAddressInterval = 500 * time.Millisecond

// recordMemberAddresses keeps the addresses and zones of the members in the data directory, until ctx ends. The Raft log has neither
// client addresses nor zones. But conch members ok-to-stop and recover have to reach the members that this node cannot reach, and
// placement needs the zones of members that are down.
func (cs *cellRegistry) recordMemberAddresses(ctx context.Context) {
	s := cs.defaultCell
	saved, _ := datadir.ReadMemberAddresses(s.cfg.FS, s.cfg.DataDir) // a missing or damaged file is written anew
	cs.memberAddresses.Store(new(saved))
	ticker := time.NewTicker(memberAddressInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		overview := make(chan *api.StatusResponse, 1)
		if !s.loop.Do(ctx, func() { overview <- cs.overviewWithAddresses() }) {
			continue
		}
		var current []datadir.MemberAddresses
		for _, n := range (<-overview).GetNodes() {
			current = append(current, datadir.MemberAddresses{
				Name: n.GetName(), Client: n.GetEndpoint(), Peer: n.GetPeer(), Zone: n.GetZone(),
			})
		}
		if len(current) == 0 || slices.Equal(current, saved) {
			continue
		}
		cs.memberAddresses.Store(new(current))
		if err := datadir.WriteMemberAddresses(s.cfg.FS, s.cfg.DataDir, current); err != nil {
			s.log.Debug().Err(err).Msg("failed to save the addresses of the members") // a bad disk has warnings of its own
			continue
		}
		saved = current
	}
}

// overviewWithAddresses returns the status of the default cell, with the last known client address of each member that has not
// reported since this node started. It must be called on the loop of the default cell.
func (cs *cellRegistry) overviewWithAddresses() *api.StatusResponse {
	status := cs.defaultCell.peers.Overview()
	if known := cs.memberAddresses.Load(); known != nil {
		for _, n := range status.GetNodes() {
			n.Endpoint = cmp.Or(n.GetEndpoint(), datadir.FindMember(*known, n.GetName()).Client)
		}
	}
	return status
}
