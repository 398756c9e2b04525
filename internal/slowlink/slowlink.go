// Package slowlink says how long a large request may take between distant nodes, so that clients and servers do not repeat a request
// whose first copy is still on its way. A second copy would delay the keep-alives of its cell once more.
package slowlink

import "time"

// bytesPerSecond is the speed that the worst supported link achieves in a bad case: 10 Mbit/s, with a round trip of 150 ms and a
// loss of 0.1 %.
const bytesPerSecond = 400 << 10

// MaxTransferTime returns how long a request of the given size may need to reach the leader, and from there the other nodes. The
// result is in whole seconds, so it is 0 for a request below 200 KiB.
func MaxTransferTime(bytes int) time.Duration {
	return time.Duration(2*bytes/bytesPerSecond) * time.Second
}
