package coordinator

import (
	"fmt"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/testnet"
)

func TestSessionThatIsTooLargeToListLearnsOfLostLockAndLeadership(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		address := c.addressOf(c.waitForLeader())
		holder, operator := connectClient(t, address), connectClient(t, address)
		away, successor := holder.openSession(time.Minute), operator.openSession(time.Minute)
		lock := holder.mustAcquire(away, 1, "l")
		leader := holder.mustLead(away, 2, "e", "one")
		for request := range uint64(100) {
			names := make([]string, 64)
			for i := range names {
				names[i] = fmt.Sprintf("%0256d%0256d", request, i)
			}
			holder.mustAcquire(away, 3+request, names...)
		}
		_ = holder.conn.Close()
		operator.callCampaign(campaignRequest(successor, 1, "e", "two"))
		operator.mustCall(transferTo(0, 0, "e", leader.GetToken(), successor))
		operator.mustCall(&api.Request{
			Op: &api.Request_BreakLock{BreakLock: &api.BreakLockRequest{Name: "l", Token: lock.GetToken(), Reason: "it hung"}},
		})

		holder = connectClient(t, address)
		r := holder.callAndWait(&api.Request{Op: &api.Request_AttachSession{AttachSession: &api.AttachSessionRequest{Session: away}}})
		if got := r.GetError().GetCode(); got != api.Code_LIMIT_REACHED {
			t.Fatalf("the attach got the code %v and %d bytes, want LIMIT_REACHED", got, r.SizeVT())
		}
		for sequence, want := range map[uint64]api.Code{1: api.Code_CLAIM_BROKEN, 2: api.Code_CLAIM_TRANSFERRED} {
			if got := holder.claimEvent(away, sequence).GetError().GetCode(); got != want {
				t.Errorf("request %d ended with the code %v, want %v", sequence, got, want)
			}
		}
	})
}
