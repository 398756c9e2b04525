package coordinator

import (
	"fmt"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/testnet"
)

func watchKeys(key, end string, from uint64) *api.WatchRequest {
	return &api.WatchRequest{Key: []byte(key), RangeEnd: []byte(end), FromRevision: from}
}

func (c *testClient) startWatch(q *api.WatchRequest) uint64 {
	c.t.Helper()
	id := c.sendRequest(&api.Request{Op: &api.Request_Watch{Watch: q}})
	if r := c.awaitResponse(id); !r.GetWatch().GetStarted() {
		c.t.Fatalf("the watch request got %v, want the watch to start", r)
	}
	return id
}

// collectEvents collects n events of a watch.
func (c *testClient) collectEvents(id uint64, n int) (list []*api.WatchEvent) {
	c.t.Helper()
	for len(list) < n {
		r := c.awaitResponse(id)
		if r.GetError() != nil {
			c.t.Fatalf("the watch ended with {%v} after %d events, want %d events", r.GetError(), len(list), n)
		}
		list = append(list, r.GetWatch().GetEvents()...)
	}
	return list
}

func checkValues(t *testing.T, list []*api.WatchEvent, first int) {
	t.Helper()
	for i, e := range list {
		if want := fmt.Sprint(first + i); string(e.GetKv().GetValue()) != want {
			t.Fatalf("watch event %d has the value %q, want %q", i, e.GetKv().GetValue(), want)
		}
	}
}

func TestWatchReplaysHistoryAppliesFiltersAndStopsWhenCancelled(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, nil)
		a := node.connectClient()
		first := a.mustPut("k", "0")
		for i := 1; i < 10; i++ {
			a.mustPut("k", fmt.Sprint(i))
		}
		past := a.startWatch(watchKeys("k", "", first))
		live := a.startWatch(watchKeys("a", "z", 0))
		next := a.startWatch(watchKeys("k", "", first+10))
		checkValues(t, a.collectEvents(past, 10), 0)
		prev := a.startWatch(&api.WatchRequest{Key: []byte("k"), Prev: true, NoPut: true})
		for i := 10; i < 15; i++ {
			a.mustPut("k", fmt.Sprint(i))
		}
		checkValues(t, a.collectEvents(past, 5), 10)
		checkValues(t, a.collectEvents(live, 5), 10)
		checkValues(t, a.collectEvents(next, 5), 10)
		// Check delete events, previous values and filters.
		a.mustCall(&api.Request{
			Op: &api.Request_Txn{Txn: &api.TxnRequest{Success: []*api.Op{{Op: &api.Op_Delete{Delete: &api.DeleteOp{Key: []byte("k")}}}}}},
		})
		e := a.collectEvents(prev, 1)[0]
		if !e.GetDeleted() || string(e.GetPrev().GetValue()) != "14" {
			t.Errorf("the watch without puts delivered {%v}, want a deletion with the previous value 14", e)
		}
		if e.GetUnixMs() == 0 {
			t.Errorf("the delete event is {%v}, want a nonzero unix_ms", e)
		}
		// A cancelled watch delivers no more events.
		a.callAndWait(&api.Request{Op: &api.Request_CancelWatch{CancelWatch: &api.CancelWatchRequest{Watch: live}}})
		a.mustPut("k", "15")
		a.collectEvents(past, 2)
		a.mu.Lock()
		for _, r := range a.responses[live] {
			for _, e := range r.GetWatch().GetEvents() {
				if string(e.GetKv().GetValue()) == "15" {
					t.Errorf("a cancelled watch delivered the event {%v}, want no event after the cancellation", e)
				}
			}
		}
		a.mu.Unlock()
		// A watch from a compacted revision gets an error.
		a.mustCall(&api.Request{Op: &api.Request_Compact{Compact: &api.CompactRequest{Revision: first + 5}}})
		r := a.callAndWait(&api.Request{Op: &api.Request_Watch{Watch: watchKeys("k", "", first)}})
		if e := r.GetError(); e.GetCode() != api.Code_COMPACTED || e.GetRevision() != first+5 {
			t.Errorf("a watch from a compacted revision got %v, want COMPACTED at revision %d", r, first+5)
		}
	})
}

func TestOneStreamServesThousandsOfWatches(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, nil)
		a := node.connectClient()
		const n = 2000
		first := a.mustPut("k0", "0")
		var ids []uint64
		var reqs []*api.Request
		for i := range n {
			a.id++
			ids = append(ids, a.id)
			q := watchKeys(fmt.Sprintf("k%d", i), "", 0)
			if i%2 == 1 {
				q = watchKeys("k0", "", first)
			}
			reqs = append(reqs, &api.Request{Id: a.id, Op: &api.Request_Watch{Watch: q}})
		}
		for len(reqs) > 0 {
			k := min(len(reqs), 1000)
			if err := a.stream.Send(&api.ClientFrames{Requests: reqs[:k]}); err != nil {
				t.Fatal(err)
			}
			reqs = reqs[k:]
		}
		for _, id := range ids {
			if r := a.awaitResponse(id); !r.GetWatch().GetStarted() {
				t.Fatalf("watch %d got %v, want it to start", id, r)
			}
		}
		a.mustPut("k0", "1")
		for i, id := range ids {
			if i%2 == 1 {
				checkValues(t, a.collectEvents(id, 2), 0)
			}
		}
		checkValues(t, a.collectEvents(ids[0], 1), 1)
	})
}

func TestWatchFromBeyondNextRevisionIsRejected(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		a := connectClient(t, c.addressOf(0))
		newest := a.mustPut("k", "1")
		for i := range 3 { // a node that has not applied the newest revision yet must still accept the next revision
			b := connectClient(t, c.addressOf(i))
			b.startWatch(watchKeys("k", "", newest+1))
			r := b.awaitResponse(b.sendRequest(&api.Request{Op: &api.Request_Watch{Watch: watchKeys("k", "", newest+2)}}))
			what := fmt.Sprintf("node %d, a watch from revision %d", i, newest+2)
			checkRejection(t, what, r.GetError(), api.Code_FUTURE_REVISION, "")
			if got := r.GetError().GetRevision(); got != newest {
				t.Errorf("%s: the error names revision %d, want the newest revision %d", what, got, newest)
			}
		}
	})
}
