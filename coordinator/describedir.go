package coordinator

import (
	"errors"
	"io/fs"

	"github.com/conch-lock/conch/coordinator/internal/datadir"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/raftnode/disk"
)

// DataDirInfo describes a data directory. It is the zero value for a directory that no node has used.
type DataDirInfo struct {
	Node  string   // the name of the node that owns the directory
	Cells []string // the cells that the node hosts, beginning with the default cell
	// WasMember is true once a node has run in a cluster with this directory. It is false after a restore, and while a node waits for
	// its cluster.
	WasMember bool
	// Directory is the ID under which other members know the directory, or 0 if it has no data.
	Directory uint64
	// Members lists the members that the node last knew, with their peer addresses.
	Members []raftnode.Member
	// IsRestored is set if the data comes from a backup or another node, and this node is its only member.
	IsRestored bool
	// RestoredCluster is the cluster's name from a restore or recovery until the first election, and otherwise empty.
	RestoredCluster string
}

// DescribeDataDir reads the data directory of a node that may be running. It changes nothing.
func DescribeDataDir(dir string) (DataDirInfo, error) {
	owner, err := raftnode.ReadOwner(disk.OS{}, dir)
	if errors.Is(err, fs.ErrNotExist) {
		return DataDirInfo{}, nil
	}
	members, _ := datadir.ReadMemberAddresses(disk.OS{}, dir) // only a member writes the file
	info := DataDirInfo{
		Node: owner.Name, Cells: append([]string{DefaultCell}, owner.Cells...), WasMember: len(members) > 0,
		Directory: owner.Directory, IsRestored: owner.HasImportedData && len(members) <= 1,
		RestoredCluster: datadir.RestoredCluster(disk.OS{}, dir, DefaultCell),
	}
	for _, m := range members {
		info.Members = append(info.Members, raftnode.Member{Name: m.Name, Address: m.Peer})
	}
	return info, err
}
