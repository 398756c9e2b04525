package check

import (
	"fmt"
	"testing"
)

func TestFailoverCheckerRejectsLostLockAndFourthConnection(t *testing.T) {
	valid := Failover{Client: "go", Fault: "SIGKILL", NewConnections: 3}
	for want, history := range map[string][]Failover{
		"[]": {valid, valid},
		"[failovers: after SIGSTOP, the node client opened 4 connections, want at most 3]": {
			valid, {Client: "node", Fault: "SIGSTOP", NewConnections: 4},
		},
		"[failovers: after SIGTERM, the java client lost 1 of its locks, want none]": {
			valid, {Client: "java", Fault: "SIGTERM", LostLocks: 1},
		},
	} {
		if got := fmt.Sprint(Failovers(history)); got != want {
			t.Errorf("the checker found %s in the history %+v, want %s", got, history, want)
		}
	}
}
