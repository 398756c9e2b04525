package failover

import (
	"context"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/memdisk"
	"github.com/conch-lock/conch/testkit/testnet"
	"github.com/conch-lock/conch/testkit/tier"
)

// cloudDisk models a disk behind a network. Its syncs have a log-normal duration, and first wait for the end of a stall.
type cloudDisk struct {
	median time.Duration
	stall  time.Duration // how long the disk stalls in each stallInterval
}

const stallInterval = 1500 * time.Millisecond

// attach slows down the log of a node. The nodes stall at different times.
func (d cloudDisk) attach(c *testCluster, node int) {
	var mu sync.Mutex
	random, origin := rand.New(rand.NewPCG(1, uint64(node))), time.Now().Add(-time.Duration(node+1)*stallInterval/4)
	c.disks[node].SetHook(func(op memdisk.Op) error {
		// Some other files are synced under a mutex, which would stop virtual time.
		if op.Kind == memdisk.OpSync && strings.Contains(op.Name, "/log/") {
			mu.Lock()
			took := time.Duration(float64(d.median) * math.Exp(0.25*random.NormFloat64()))
			mu.Unlock()
			time.Sleep(max(0, d.stall-time.Since(origin)%stallInterval) + took)
		}
		return nil
	})
}

// timeCycles starts 1,000 lock cycles a second at random times, whether earlier cycles have ended or not. It returns the 99th percentile.
func timeCycles(t *testing.T, name string, leader, followers cloudDisk) (p99 time.Duration) {
	const cycles = 4500
	testnet.RunVirtual(t, func(t *testing.T) {
		c := startCluster(t, true)
		client := c.mustDial(sdk.Config{Endpoints: c.endpoints})
		cycle := func(lock string) {
			if err := client.Do(t.Context(), lock, func(context.Context, sdk.Token) error { return nil }); err != nil {
				t.Error(err)
			}
		}
		for node, d := range []cloudDisk{leader, followers, followers} {
			d.attach(c, node)
			defer c.disks[node].SetHook(nil)
		}
		for range 100 { // The nodes notice that their disks are no longer fast.
			cycle("warm-up")
		}
		var running sync.WaitGroup
		random, times := rand.New(rand.NewPCG(2, 2)), make([]time.Duration, cycles)
		for i := range times {
			time.Sleep(time.Duration(random.ExpFloat64() * float64(time.Millisecond)))
			running.Go(func() {
				began := time.Now()
				cycle(strconv.Itoa(i))
				times[i] = time.Since(began)
			})
		}
		running.Wait()
		slices.Sort(times)
		p99 = times[cycles*99/100]
		t.Logf("%s: median %v, 99th percentile %v", name, times[cycles/2].Round(10*time.Microsecond), p99.Round(10*time.Microsecond))
	})
	return p99
}

func TestOneSlowDiskDoesNotDelayLockCycles(t *testing.T) {
	tier.Require(t, tier.CI, "runs thousands of lock cycles")
	steady := cloudDisk{median: 2 * time.Millisecond}
	stalling := cloudDisk{median: steady.median, stall: 30 * time.Millisecond}
	usual := timeCycles(t, "steady disks", steady, steady)
	for _, tt := range []struct {
		name              string
		leader, followers cloudDisk
		maxPercent        time.Duration
	}{
		{"stalling disks", stalling, stalling, 110},
		// A commit now waits for the slower of the two followers.
		{"a slow disk on the leader", cloudDisk{median: 20 * time.Millisecond}, steady, 140},
	} {
		if got := timeCycles(t, tt.name, tt.leader, tt.followers); 100*got > tt.maxPercent*usual {
			t.Errorf("with %s, the 99th percentile of a cycle is %v, want at most %d%% of the usual %v", tt.name, got, tt.maxPercent, usual)
		}
	}
}
