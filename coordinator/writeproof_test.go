package coordinator

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/admin"
	"github.com/conch-lock/conch/testkit/testnet"
)

func TestWriteProofNeedsNewEntryThatIsSyncedAndApplied(t *testing.T) {
	for _, tt := range []struct {
		applied, synced uint64
		want            time.Duration
	}{
		{applied: 8, synced: 8, want: time.Second},
		{applied: 8, synced: 7},
		{applied: 7, synced: 8},
	} {
		p := writeProver{waiting: true, lastIndex: 7, startedAt: time.Second}
		p.recordProgress(tt.applied, raftnode.Status{Synced: tt.synced})
		if p.syncedAt != tt.want {
			t.Errorf("for a log that ended at entry 7, with entry %d applied and entry %d synced, the proof has the time %v, want %v",
				tt.applied, tt.synced, p.syncedAt, tt.want)
		}
	}
}

func TestNoNodeIsSafeToStopUntilFleetHasHadTimeToReopenItsStandbys(t *testing.T) {
	testnet.RunVirtual(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		restarted := c.anyFollower()
		cfg := sdk.Config{Endpoints: []string{c.addressOf(c.waitForLeader())}, Dial: testnet.Dialer(t)}
		client, err := sdk.Dial(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		timeUntilSafe := func(moreSessions int) time.Duration {
			for range moreSessions {
				if _, err := client.NewSession(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			c.killNode(restarted)
			began := time.Now()
			waitReady(t, c.startNode(restarted, nil))
			eventually(t, "a node can stop", func() bool {
				check, err := admin.New(client).CheckStop(t.Context(), c.members[(restarted+1)%3].Name, nil)
				return err == nil && len(check.Blocking) == 0
			})
			return time.Since(began)
		}
		if took := timeUntilSafe(minFleetSessions - 1); took >= standbyReopenTime/2 {
			t.Errorf("with few sessions, the next node can stop %v after a restart, want no wait", took)
		}
		if took := timeUntilSafe(1); took < standbyReopenTime {
			t.Errorf("with a fleet, the next node can stop %v after a restart, want at least %v", took, standbyReopenTime)
		}
	})
}
