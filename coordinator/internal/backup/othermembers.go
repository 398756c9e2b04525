package backup

import (
	"cmp"

	"github.com/conch-lock/conch/coordinator/internal/datadir"
	"github.com/conch-lock/conch/raftnode/disk"
)

// OtherMembers returns the last known addresses of the cluster's other members, including those that do not host the cell.
func (s *Survivor) OtherMembers() (others []datadir.MemberAddresses) {
	stored, _ := datadir.ReadMemberAddresses(disk.ReadOnly{}, s.cfg.DataDir) // older versions store no client addresses
	for _, m := range s.members {
		if m.Name != s.id.Name {
			known := datadir.FindMember(stored, m.Name)
			others = append(others, datadir.MemberAddresses{Name: m.Name, Client: known.Client, Peer: cmp.Or(known.Peer, m.Address)})
		}
	}
	return others
}
