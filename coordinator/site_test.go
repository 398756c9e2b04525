package coordinator

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/memdisk"
	"github.com/conch-lock/conch/testkit/testnet"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestLeadershipDoesNotReturnSoonToNodeWithSlowDisk checks that leadership does not return to a node that gave it up because of its disk.
func TestLeadershipDoesNotReturnSoonToNodeWithSlowDisk(t *testing.T) {
	tier.Require(t, tier.CI, "watches the leader for longer than the delay of the leader zone")
	testnet.Run(t, func(t *testing.T) {
		var slow atomic.Bool
		c := newTestCluster(t, 3, func(cfg *Config) {
			fs := memdisk.New()
			cfg.FS, cfg.Zone, cfg.LeaderZone = fs, "zone-"+cfg.Name, "zone-n2"
			if cfg.Name != "n2" {
				return
			}
			fs.SetHook(func(op memdisk.Op) error {
				if op.Kind == memdisk.OpSync && slow.Load() {
					time.Sleep(200 * time.Millisecond)
				}
				return nil
			})
		})
		eventually(t, "a leader in the leader zone", func() bool { return c.nodes[1].Leader() == "n2" })
		slow.Store(true)
		eventually(t, "n2 to give up leadership", func() bool {
			_ = putInCell(t, c.nodes[0], DefaultCell) // a write may fail during the transfer
			return c.nodes[1].defaultCell.loop.Group.Status().SlowDiskAt != 0 && c.waitForLeader() != 1
		})
		slow.Store(false)
		gaveUp := time.Now()
		eventually(t, "8 s to pass", func() bool {
			if c.nodes[1].Leader() == "n2" {
				t.Fatalf("n2 is the Raft leader again %v after it stepped down for a slow disk, want another leader for at least 8s",
					time.Since(gaveUp))
			}
			return time.Since(gaveUp) > 8*time.Second
		})
	})
}
