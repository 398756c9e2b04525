//go:build unix

package e2e

import (
	"fmt"
	"testing"
)

// maxFailoverConnections is how many connections one client may open because of one failover. Every client of a fleet does the same,
// and each connection costs a node a TLS handshake.
const maxFailoverConnections = 3

// failoverCost is what one holder went through while one node failed and the others had a quorum.
type failoverCost struct {
	client         string
	fault          string
	lostLocks      int
	newConnections int // accepted by any node, from the fault until the end of the observation
}

// checkFailovers returns a violation for each holder that lost a lock or opened too many connections in a failover.
func checkFailovers(history []failoverCost) (found []string) {
	report := func(f failoverCost, format string, args ...any) {
		found = append(found, fmt.Sprintf("after %s, the %s client ", f.fault, f.client)+fmt.Sprintf(format, args...))
	}
	for _, f := range history {
		if f.lostLocks > 0 {
			report(f, "lost %d of its locks, want none", f.lostLocks)
		}
		if f.newConnections > maxFailoverConnections {
			report(f, "opened %d connections, want at most %d", f.newConnections, maxFailoverConnections)
		}
	}
	return found
}

func TestFailoverCheckerRejectsLostLockAndFourthConnection(t *testing.T) {
	valid := failoverCost{client: "go", fault: "SIGKILL", newConnections: 3}
	for want, history := range map[string][]failoverCost{
		"[]": {valid, valid},
		"[after SIGSTOP, the node client opened 4 connections, want at most 3]": {
			valid, {client: "node", fault: "SIGSTOP", newConnections: 4},
		},
		"[after SIGTERM, the java client lost 1 of its locks, want none]": {
			valid, {client: "java", fault: "SIGTERM", lostLocks: 1},
		},
	} {
		if got := fmt.Sprint(checkFailovers(history)); got != want {
			t.Errorf("the checker found %s in the history %+v, want %s", got, history, want)
		}
	}
}
