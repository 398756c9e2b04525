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
}

// DescribeDataDir reads the data directory of a node that may be running. It changes nothing.
func DescribeDataDir(dir string) (DataDirInfo, error) {
	node, cells, err := raftnode.ReadOwner(disk.OS{}, dir)
	if errors.Is(err, fs.ErrNotExist) {
		return DataDirInfo{}, nil
	}
	members, _ := datadir.ReadMemberAddresses(disk.OS{}, dir) // only a member writes the file
	return DataDirInfo{Node: node, Cells: append([]string{DefaultCell}, cells...), WasMember: len(members) > 0}, err
}
