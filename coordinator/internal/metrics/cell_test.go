package metrics

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/memcell"
)

func TestGaugesOmitDisconnectedWaitersAndTimeDisconnectedHolders(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		node, cell := memcell.NewNode(t, time.Now()), &Cell{Stats: func() (s CellStats) { return s }}
		check := func(when string, want map[string]int) {
			t.Helper()
			node.Put("tick", "", 0) // An entry advances the cluster time.
			node.Inspect(func(m *machine.Machine) {
				for name, value := range want {
					if got := cell.readLoopValues(m)[name]; int(got) != value {
						t.Errorf("%s, %s is %v, want %d", when, name, got, value)
					}
				}
			})
		}
		campaign := func() memcell.Claim { return node.Campaign(&api.CampaignRequest{Name: "primary"}) }
		holder, waiter, leader, candidate := node.Claim("backup"), node.Claim("backup"), campaign(), campaign()
		node.Claim("backup")
		node.Disconnect(waiter, candidate)
		time.Sleep(time.Minute)
		check("with a disconnected waiter and candidate",
			map[string]int{"conch_waiters": 1, "conch_candidates": 0, "conch_holder_disconnected_seconds": 0})
		node.Disconnect(leader)
		time.Sleep(time.Minute)
		node.Disconnect(holder)
		time.Sleep(time.Minute)
		check("with a disconnected leader and holder", map[string]int{"conch_holder_disconnected_seconds": 120})
		node.End(leader.Session, waiter.Session, candidate.Session)
		node.Ask(&api.EndSessionRequest{Session: holder.Session, Reason: "a test"})
		check("with a stopping holder", map[string]int{"conch_waiters": 1, "conch_candidates": 0, "conch_holder_disconnected_seconds": 60})
	})
}
