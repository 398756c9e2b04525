package coordinator

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/peers"
	"github.com/conch-lock/conch/testkit/memdisk"
	"github.com/conch-lock/conch/testkit/testnet"
)

// TestFullDisksRejectWritesButAllowReleasesAndLoseNoData fills the leader's disk, and then the disks of all nodes.
func TestFullDisksRejectWritesButAllowReleasesAndLoseNoData(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		disks := map[string]*memdisk.Disk{"n1": memdisk.New(), "n2": memdisk.New(), "n3": memdisk.New()}
		c := newTestCluster(t, 3, func(cfg *Config) { cfg.FS = disks[cfg.Name] })
		value, written := strings.Repeat("x", 50<<10), 0
		write := func(a *testClient) *api.Error {
			r := a.callAndWait(putRequest(fmt.Sprint("k", written%10), fmt.Sprint(written, value)))
			if r.GetError() == nil {
				written++
			}
			return r.GetError()
		}

		full := c.waitForLeader()
		a := connectClient(t, c.addressOf((full+1)%3))
		disks[c.nodes[full].Name()].SetFreeSpace(0)
		eventually(t, "another leader", func() bool {
			if e := write(a); e != nil && e.GetCode() != api.Code_UNKNOWN_OUTCOME {
				t.Fatalf("a write while only the leader's disk is full got %v, want no error or UNKNOWN_OUTCOME", e)
			}
			return c.waitForLeader() != full
		})
		for range 60 { // more writes than fit into the log of the node with the full disk
			eventually(t, "a write, which is repeated while the leader changes", func() bool {
				e := write(a)
				if c := e.GetCode(); e != nil && c != api.Code_UNKNOWN_OUTCOME && c != api.Code_NO_LEADER {
					t.Fatalf("a write after the leader change got %v, want no error, UNKNOWN_OUTCOME or NO_LEADER", e)
				}
				return e == nil
			})
		}
		if s := stateOf(t, a, c.nodes[full].Name()); s.GetState() != string(peers.DiskFull) || s.GetHealthy() {
			t.Errorf("the node with the full disk has the status {%v}, want unhealthy and the state %s", s, peers.DiskFull)
		}
		disks[c.nodes[full].Name()].SetFreeSpace(-1)
		eventually(t, "recovery of the node", func() bool { return stateOf(t, a, c.nodes[full].Name()).GetHealthy() })

		session := a.openSession(30 * time.Second)
		token := a.mustAcquire(session, 1, "held").GetToken()
		for _, d := range disks {
			d.SetFreeSpace(0)
		}
		beat := uint64(0)
		eventually(t, "a write to be rejected", func() bool {
			beat++
			a.sendKeepAlive(session, beat)
			e := write(a)
			if e == nil || e.GetCode() == api.Code_UNKNOWN_OUTCOME { // the write was in flight when the disks filled up
				return false
			}
			if e.GetCode() != api.Code_OVERLOADED || !strings.Contains(e.GetMessage(), "no disk space is left on n") {
				t.Fatalf("a write while all disks are full got {%v}, want OVERLOADED that names a node without disk space", e)
			}
			if !e.GetDefinite() || e.GetRetryAfterMs() == 0 {
				t.Fatalf("a write while all disks are full got {%v}, want a definite rejection with a retry delay", e)
			}
			return true
		})
		// Locks can still be held and released while the disks are full.
		for range 30 {
			beat++
			a.sendKeepAlive(session, beat)
			time.Sleep(100 * time.Millisecond)
		}
		eventually(t, "the release, which is repeated while the leader changes", func() bool {
			e := a.callRelease(session, 2, "held", token).GetError()
			if c := e.GetCode(); e != nil && c != api.Code_UNKNOWN_OUTCOME && c != api.Code_NO_LEADER {
				t.Fatalf("a release while all disks are full got %v, want no error, UNKNOWN_OUTCOME or NO_LEADER", e)
			}
			return e == nil
		})
		for _, d := range disks {
			d.SetFreeSpace(-1)
		}
		eventually(t, "a write to succeed again", func() bool { return write(a) == nil })
		for i := written - 10; i < written; i++ {
			read := &api.RangeRequest{Key: fmt.Append(nil, "k", i%10)}
			got := a.mustCall(&api.Request{Op: &api.Request_Range{Range: read}}).GetRange().GetKvs()
			if len(got) != 1 || !strings.HasPrefix(string(got[0].GetValue()), fmt.Sprint(i, "x")) {
				t.Errorf("key %s has the entries %.200s, want one with the value of the acknowledged write %d",
					read.GetKey(), fmt.Sprint(got), i)
			}
		}
	})
}
