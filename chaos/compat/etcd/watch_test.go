package etcd

import (
	"context"
	"fmt"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// nextResponse returns the next response of a watch.
func nextResponse(t *testing.T, w clientv3.WatchChan) clientv3.WatchResponse {
	t.Helper()
	select {
	case r, ok := <-w:
		if !ok {
			t.Fatal("the watch channel was closed, want another response")
		}
		return r
	case <-time.After(waitTimeout):
		t.Fatalf("the watch delivered nothing within %v, want a response", waitTimeout)
	}
	return clientv3.WatchResponse{}
}

// nextEvents returns the next n events of a watch.
func nextEvents(t *testing.T, w clientv3.WatchChan, n int) (list []*clientv3.Event) {
	t.Helper()
	for len(list) < n {
		r := nextResponse(t, w)
		if r.Err() != nil {
			t.Fatalf("the watch failed after %d of %d events: %v", len(list), n, r.Err())
		}
		list = append(list, r.Events...)
	}
	return list
}

func TestWatchFromPastRevisionReplaysEventsWithPreviousValues(t *testing.T) {
	c, _ := sharedClient(t)
	first := must[*clientv3.PutResponse](t)(c.Put(timeoutContext(t), "past/a", "1")).Header.Revision
	must[*clientv3.PutResponse](t)(c.Put(timeoutContext(t), "past/a", "2"))
	must[*clientv3.DeleteResponse](t)(c.Delete(timeoutContext(t), "past/a"))
	w := c.Watch(timeoutContext(t), "past/", clientv3.WithPrefix(), clientv3.WithRev(first), clientv3.WithPrevKV())
	list := nextEvents(t, w, 3)
	if !list[0].IsCreate() || list[0].Kv.ModRevision != first {
		t.Errorf("the first event is %v, want a creation at revision %d", list[0], first)
	}
	if !list[1].IsModify() || string(list[1].PrevKv.Value) != "1" {
		t.Errorf("the second event is %v, want a modification with the previous value 1", list[1])
	}
	if list[2].Type != clientv3.EventTypeDelete || string(list[2].PrevKv.Value) != "2" {
		t.Errorf("the third event is %v, want a deletion with the previous value 2", list[2])
	}
	if len(list[2].Kv.Value) != 0 || list[2].Kv.CreateRevision != 0 {
		t.Errorf("the deletion has the value %q and the create revision %d, want neither", list[2].Kv.Value, list[2].Kv.CreateRevision)
	}
	only := c.Watch(timeoutContext(t), "past/a", clientv3.WithRev(first), clientv3.WithFilterPut())
	if e := nextEvents(t, only, 1)[0]; e.Type != clientv3.EventTypeDelete {
		t.Errorf("a watch that filters out puts delivered %v, want a deletion", e)
	}
}

// TestWatchFromFutureRevisionSkipsEarlierEvents checks that a watch from a future revision waits for that revision, and sees no earlier
// events.
func TestWatchFromFutureRevisionSkipsEarlierEvents(t *testing.T) {
	c, _ := sharedClient(t)
	now := must[*clientv3.PutResponse](t)(c.Put(timeoutContext(t), "future/a", "0")).Header.Revision
	w := c.Watch(timeoutContext(t), "future/a", clientv3.WithRev(now+3), clientv3.WithCreatedNotify())
	if r := nextResponse(t, w); !r.Created || r.Header.Revision > now {
		t.Errorf("the first watch response has Created = %t and revision %d, want true and at most %d",
			r.Created, r.Header.GetRevision(), now)
	}
	for i := range 4 {
		must[*clientv3.PutResponse](t)(c.Put(timeoutContext(t), "future/a", fmt.Sprint(i+1)))
	}
	if e := nextEvents(t, w, 1)[0]; e.Kv.ModRevision < now+3 || string(e.Kv.Value) < "3" {
		t.Errorf("the first watch event has revision %d and the value %q, want at least %d and at least 3",
			e.Kv.ModRevision, e.Kv.Value, now+3)
	}
}

func TestWatchFromCompactedRevisionIsCancelledWithErrCompacted(t *testing.T) {
	c, _ := sharedClient(t)
	first := must[*clientv3.PutResponse](t)(c.Put(timeoutContext(t), "compacted", "1")).Header.Revision
	last := must[*clientv3.PutResponse](t)(c.Put(timeoutContext(t), "compacted", "2")).Header.Revision
	must[*clientv3.CompactResponse](t)(c.Compact(timeoutContext(t), last))
	r := nextResponse(t, c.Watch(timeoutContext(t), "compacted", clientv3.WithRev(first)))
	if !r.Canceled || r.Err() != rpctypes.ErrCompacted {
		t.Errorf("a watch from a compacted revision has Canceled = %v and the error %v, want true and %v",
			r.Canceled, r.Err(), rpctypes.ErrCompacted)
	}
	if r.CompactRevision != last {
		t.Errorf("the watch reports the compact revision %d, want %d", r.CompactRevision, last)
	}
	// A watch can start at the compacted revision, but the previous values are gone.
	e := nextEvents(t, c.Watch(timeoutContext(t), "compacted", clientv3.WithRev(last), clientv3.WithPrevKV()), 1)[0]
	if e.Kv.ModRevision != last || e.PrevKv != nil {
		t.Errorf("a watch from the compact revision delivered %v, want revision %d without a previous value", e, last)
	}
	if _, err := c.Get(timeoutContext(t), "compacted", clientv3.WithRev(first)); err != rpctypes.ErrCompacted {
		t.Errorf("Get at the compacted revision %d returned %v, want %v", first, err, rpctypes.ErrCompacted)
	}
}

// TestLargeRevisionReachesWatcherWholeWithOrWithoutFragments checks that a revision that exceeds one message of the cell arrives whole, or
// in fragments for clients that request them.
func TestLargeRevisionReachesWatcherWholeWithOrWithoutFragments(t *testing.T) {
	c, _ := sharedClient(t)
	for name, options := range map[string][]clientv3.OpOption{"whole": nil, "in parts": {clientv3.WithFragment()}} {
		t.Run(name, func(t *testing.T) {
			putKeys(t, c, "large/", 100, 30_000)
			w := c.Watch(timeoutContext(t), "large/",
				append(options, clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithCreatedNotify())...)
			nextResponse(t, w)
			must[*clientv3.DeleteResponse](t)(c.Delete(timeoutContext(t), "large/", clientv3.WithPrefix()))
			if r := nextResponse(t, w); len(r.Events) != 100 {
				t.Errorf("the first watch response has %d events, want all 100 of the revision", len(r.Events))
			}
			putKeys(t, c, "large/", 34, 30_000)
			if r := nextResponse(t, w); len(r.Events) != 34 {
				t.Errorf("the second watch response has %d events, want all 34 of the revision", len(r.Events))
			}
		})
	}
}

// openWatchStream opens a raw gRPC watch stream, to test what the client library otherwise handles itself.
func openWatchStream(t *testing.T, c *clientv3.Client) etcdserverpb.Watch_WatchClient {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	return must[etcdserverpb.Watch_WatchClient](t)(etcdserverpb.NewWatchClient(c.ActiveConnection()).Watch(ctx))
}

func createWatch(t *testing.T, s etcdserverpb.Watch_WatchClient, r *etcdserverpb.WatchCreateRequest) *etcdserverpb.WatchResponse {
	t.Helper()
	if err := s.Send(&etcdserverpb.WatchRequest{RequestUnion: &etcdserverpb.WatchRequest_CreateRequest{CreateRequest: r}}); err != nil {
		t.Fatal(err)
	}
	return must[*etcdserverpb.WatchResponse](t)(s.Recv())
}

func TestWatchIDsAreUniqueWithinStream(t *testing.T) {
	c, _ := sharedClient(t)
	s := openWatchStream(t, c)
	a := []byte("ids/a")
	for _, x := range []struct {
		wanted, got int64
		end         string
		refused     bool
	}{
		{wanted: 0, got: 0}, {wanted: 0, got: 1}, {wanted: 2, got: 2}, {wanted: 0, got: 3},
		{wanted: 2, got: -1, refused: true}, {wanted: 0, end: "ids", got: -1, refused: true}, {wanted: 0, end: "\x00", got: 4},
	} {
		r := createWatch(t, s, &etcdserverpb.WatchCreateRequest{Key: a, RangeEnd: []byte(x.end), WatchId: x.wanted})
		if r.WatchId != x.got {
			t.Errorf("creating a watch with the ID %d and the range end %q returned the ID %d, want %d", x.wanted, x.end, r.WatchId, x.got)
		}
		if !r.Created {
			t.Errorf("creating a watch with the ID %d and the range end %q returned Created = false, want true", x.wanted, x.end)
		}
		if r.Canceled != x.refused || (r.CancelReason != "") != x.refused {
			t.Errorf("creating a watch with the ID %d and the range end %q returned Canceled = %t and CancelReason = %q, "+
				"want Canceled = %t, with a reason only if it is true", x.wanted, x.end, r.Canceled, r.CancelReason, x.refused)
		}
	}
	cancel := &etcdserverpb.WatchRequest_CancelRequest{CancelRequest: &etcdserverpb.WatchCancelRequest{WatchId: 2}}
	if err := s.Send(&etcdserverpb.WatchRequest{RequestUnion: cancel}); err != nil {
		t.Fatal(err)
	}
	r := must[*etcdserverpb.WatchResponse](t)(s.Recv())
	if r.WatchId != 2 {
		t.Errorf("the response to a cancel request has the watch ID %d, want 2", r.WatchId)
	}
	if !r.Canceled || r.Created {
		t.Errorf("the response to a cancel request has Canceled = %v and Created = %v, want true and false", r.Canceled, r.Created)
	}
}

// TestWatchProgressResponseArrivesAfterEarlierEvents checks that a progress response for all watches of a stream arrives after all earlier
// events.
func TestWatchProgressResponseArrivesAfterEarlierEvents(t *testing.T) {
	c, _ := sharedClient(t)
	first := must[*clientv3.PutResponse](t)(c.Put(timeoutContext(t), "progress/0", "v")).Header.Revision
	putKeys(t, c, "progress/", 2000, 10)
	last := must[*clientv3.PutResponse](t)(c.Put(timeoutContext(t), "progress/1", "v")).Header.Revision
	s := openWatchStream(t, c)
	createWatch(t, s, &etcdserverpb.WatchCreateRequest{Key: []byte("progress/"), RangeEnd: []byte("progress0"), StartRevision: first})
	err := s.Send(&etcdserverpb.WatchRequest{
		RequestUnion: &etcdserverpb.WatchRequest_ProgressRequest{ProgressRequest: &etcdserverpb.WatchProgressRequest{}},
	})
	if err != nil {
		t.Fatal(err)
	}
	seen := int64(0)
	for {
		r := must[*etcdserverpb.WatchResponse](t)(s.Recv())
		if r.WatchId == -1 {
			if seen != last {
				t.Errorf("the progress response came after the events up to revision %d, want up to %d", seen, last)
			}
			if r.Header.Revision < last {
				t.Errorf("the progress response has revision %d, want at least %d", r.Header.Revision, last)
			}
			if len(r.Events) != 0 {
				t.Errorf("the progress response has %d events, want 0", len(r.Events))
			}
			return
		}
		seen = r.Events[len(r.Events)-1].Kv.ModRevision
	}
}

// TestIdleWatchReceivesRequestedProgressNotifications checks that a watch that requests progress notifications gets them while nothing
// changes.
func TestIdleWatchReceivesRequestedProgressNotifications(t *testing.T) {
	t.Parallel() // The test mostly waits.
	c, _ := sharedClient(t)
	w := c.Watch(timeoutContext(t), "quiet", clientv3.WithProgressNotify())
	last := must[*clientv3.PutResponse](t)(c.Put(timeoutContext(t), "quiet", "v")).Header.Revision
	nextEvents(t, w, 1)
	for range 2 {
		if r := nextResponse(t, w); !r.IsProgressNotify() || r.Header.Revision < last {
			t.Errorf("the idle watch delivered %+v, want a progress notification at revision %d or later", r, last)
		}
	}
}

// TestSlowWatcherMissesNoEvent checks that a client that reads slowly misses no event.
func TestSlowWatcherMissesNoEvent(t *testing.T) {
	t.Parallel() // The test mostly waits.
	c, _ := sharedClient(t)
	s := openWatchStream(t, c)
	createWatch(t, s, &etcdserverpb.WatchCreateRequest{Key: []byte("slow/"), RangeEnd: []byte("slow0")})
	const rounds, each = 30, 100 // values of 8 KiB each, 24 MB in total, which is more than is buffered for a client
	for range rounds {
		putKeys(t, c, "slow/", each, 8192)
	}
	time.Sleep(9 * time.Second) // This is longer than a native Conch client may stall.
	seen, last := 0, int64(0)
	for seen < rounds*each {
		r := must[*etcdserverpb.WatchResponse](t)(s.Recv())
		if r.Canceled {
			t.Fatalf("the slow watch was cancelled after %d events, want all %d events; response: %v", seen, rounds*each, r)
		}
		for _, e := range r.Events {
			if e.Kv.ModRevision < last {
				t.Fatalf("the watch delivered revision %d after %d, want revisions in order", e.Kv.ModRevision, last)
			}
			last = e.Kv.ModRevision
			seen++
		}
	}
}
