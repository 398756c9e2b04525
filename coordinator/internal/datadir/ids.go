// Package datadir has the IDs that mark a data directory, and the small files that the server keeps there beside the Raft log:
// the boot counter, the mark of a restored cell, and a pending reset of the administrator.
package datadir

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/conch-lock/conch/raftnode"
)

// DefaultGroup is the Raft group of the default cell. Other cells get higher numbers.
const DefaultGroup raftnode.GroupID = 1

// ClusterID derives the ID of a cluster from its name, so that all nodes agree on the ID without communicating.
func ClusterID(cluster string) uint64 { return hashNames("cluster", cluster) }

// NodeID derives the ID of an initial member from its name, so that every node knows the IDs of the others.
func NodeID(cluster, node string) raftnode.NodeID {
	return raftnode.NodeID(hashNames("node", cluster, node))
}

// hashNames hashes names to a non-zero number of at most 62 bits.
func hashNames(names ...string) uint64 {
	h := sha256.New()
	for _, n := range names {
		h.Write(binary.AppendUvarint(nil, uint64(len(n))))
		h.Write([]byte(n))
	}
	return binary.BigEndian.Uint64(h.Sum(nil))>>2 | 1
}
