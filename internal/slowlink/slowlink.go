// Package slowlink defines the terms for large writes between distant nodes. Keep-alives are log entries, so they wait for the writes
// before them.
//
//   - A slow link is the worst supported link: 10 Mbit/s, with a round trip of 150 ms and a loss of 0.1 %.
//   - A write's transfer time is the time that the write may need on slow links, rounded down to seconds. Nobody repeats the write
//     within that time, because a second copy would delay the keep-alives once more.
//   - A large request has a transfer time above 0. The Go client sends its keep-alives ahead of such a request.
//   - A large command exceeds [LargeCommandBytes]. A cell is distant from [DistantRoundTrip], and then replicates one large command at a
//     time; see coordinator/cell/largecommands.go.
//
// The Python, Node and Java clients assume the same speed, but round after counting three links. Their large requests therefore start
// at 133 KiB instead of 200 KiB. The bulk connection of raftnode/transport does not use these terms: it takes whatever exceeds a window
// of unconfirmed bytes.
//
// If these rules do not suffice, the large values belong in a cell of their own.
package slowlink

import "time"

const (
	// bytesPerSecond is the speed that a slow link achieves in a bad case.
	bytesPerSecond = 400 << 10
	// LargeCommandBytes is the size above which a command is large.
	LargeCommandBytes = 768 << 10
	// DistantRoundTrip is the shortest round trip from a leader to a majority at which a cell is distant.
	DistantRoundTrip = 20 * time.Millisecond
)

// MaxTransferTime returns the transfer time over two links: from a node to the leader, and from there to the other nodes.
func MaxTransferTime(bytes int) time.Duration {
	return time.Duration(2*bytes/bytesPerSecond) * time.Second
}

// MaxClientTransferTime adds a third link to [MaxTransferTime]: from the client to its node.
func MaxClientTransferTime(bytes int) time.Duration { return MaxTransferTime(bytes) * 3 / 2 }

// IsLargeRequest reports whether a request of this size is large.
func IsLargeRequest(bytes int) bool { return MaxTransferTime(bytes) > 0 }
