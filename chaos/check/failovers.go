package check

import "fmt"

// maxFailoverConnections is how many connections one client may open because of one failover. Every client of a fleet does the same,
// and each connection costs a node a TLS handshake.
const maxFailoverConnections = 3

// Failover is what one holder went through while one node failed and the others had a quorum.
type Failover struct {
	Client         string
	Fault          string
	LostLocks      int
	NewConnections int // accepted by any node, from the fault until the end of the observation
}

// Failovers returns a violation for each holder that lost a lock or opened too many connections in a failover.
func Failovers(history []Failover) (found []Violation) {
	report := func(f Failover, format string, args ...any) {
		text := fmt.Sprintf("after %s, the %s client ", f.Fault, f.Client) + fmt.Sprintf(format, args...)
		found = append(found, Violation{Checker: "failovers", Text: text})
	}
	for _, f := range history {
		if f.LostLocks > 0 {
			report(f, "lost %d of its locks, want none", f.LostLocks)
		}
		if f.NewConnections > maxFailoverConnections {
			report(f, "opened %d connections, want at most %d", f.NewConnections, maxFailoverConnections)
		}
	}
	return found
}
