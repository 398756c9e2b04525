package watching

import (
	"fmt"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// spell describes what the client is sent.
func spell(out Step) (list []string) {
	for _, r := range out.Responses {
		s := fmt.Sprintf("%d at %d:", r.GetWatchId(), r.GetHeader().GetRevision())
		for _, x := range []struct {
			is   bool
			text string
		}{
			{r.GetCreated(), " created"}, {r.GetCanceled(), " canceled"},
			{len(r.GetEvents()) > 0, fmt.Sprintf(" %d events", len(r.GetEvents()))},
			{r.GetFragment(), " of more"}, {r.GetCompactRevision() != 0, " compacted"},
		} {
			if x.is {
				s += x.text
			}
		}
		list = append(list, s)
	}
	return list
}

func events(revision uint64, n int) []*mvccpb.Event {
	return slices.Repeat([]*mvccpb.Event{{Kv: &mvccpb.KeyValue{ModRevision: int64(revision)}}}, n)
}

// TestEventsOfOtherWatchesWaitForLastFragmentOfRevision checks that updates which arrive during a fragmented revision wait until the
// client has the last fragment.
func TestEventsOfOtherWatchesWaitForLastFragmentOfRevision(t *testing.T) {
	s := New()
	want := func(out Step, list ...string) {
		t.Helper()
		if got := spell(out); !slices.Equal(got, list) {
			t.Errorf("the stream sent the responses %q, want %q (format: watch ID at revision: content)", got, list)
		}
	}
	for range 3 {
		create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k"), Fragment: true}}
		want(s.HandleRequest(&pb.WatchRequest{RequestUnion: create}, 5))
		if !s.Busy() {
			t.Error("Busy = false while a watch is being created, want true so that later requests wait")
		}
		s.HandleUpdates([]Update{{Watch: s.lastNumber, Started: true, Revision: 5}}, 5)
	}
	want(s.HandleUpdates([]Update{{Watch: 2, Events: events(6, 1), Revision: 6}, {Watch: 1, Events: events(7, 2), Revision: 6}}, 7),
		"1 at 6: 1 events", "0 at 7: 2 events of more")
	if !s.Busy() {
		t.Error("Busy = false between the fragments of a revision, want true so that requests wait")
	}
	want(s.HandleUpdates([]Update{{Watch: 2, Events: events(7, 1), Revision: 7}, {Watch: 3, End: &End{Compacted: 7}}, {Revision: 7}}, 7))
	want(s.HandleUpdates([]Update{{Watch: 1, Events: events(7, 1), Revision: 7}}, 8),
		"0 at 7: 1 events", "1 at 7: 1 events", "2 at 8: canceled compacted", "-1 at 7:")
	want(s.HandleRequest(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{}}}, 8),
		"0 at 8: canceled")
	want(s.HandleUpdates([]Update{{Watch: 1, Events: events(8, 1), Revision: 8}}, 8))
}

// TestWatchBacklogIsSplitIntoSeveralResponses checks that a slow reader's backlog is split between revisions, and also within a revision if
// the watch allows fragments.
func TestWatchBacklogIsSplitIntoSeveralResponses(t *testing.T) {
	for fragments, want := range map[bool][]string{
		true:  {"0 at 7: 2 events of more", "0 at 7: 2 events", "0 at 9: 2 events"},
		false: {"0 at 6: 1 events", "0 at 7: 3 events", "0 at 9: 2 events"},
	} {
		s := New()
		create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("k"), Fragment: fragments}}
		s.HandleRequest(&pb.WatchRequest{RequestUnion: create}, 5)
		s.HandleUpdates([]Update{{Watch: 1, Started: true, Revision: 5}}, 5)
		var heard []Update
		for i, n := range []int{1, 3, 1, 1} {
			h := Update{Watch: 1, Events: events(uint64(6+i), n), Revision: uint64(6 + i)}
			h.Events[0].Kv.Value = make([]byte, 400<<10) // All events of the revision share this Kv.
			heard = append(heard, h)
		}
		if got := spell(s.HandleUpdates(heard, 9)); !slices.Equal(got, want) {
			t.Errorf("with Fragment = %t, the stream sent the responses %q, want %q (format: watch ID at revision: content)",
				fragments, got, want)
		}
	}
}

func TestUnfragmentedWatchEndsIfRevisionDoesNotFitIntoMemory(t *testing.T) {
	for memory, wantEnded := range map[int]int{32 << 20: 0, 16 << 20: 1} {
		s := New()
		s.LimitMemory(memory)
		request := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{}}}
		id := s.HandleRequest(request, 1).Start.Number
		part := Update{Watch: id, Events: []*mvccpb.Event{{Kv: &mvccpb.KeyValue{ModRevision: 2}}}, Bytes: 10 << 20, Revision: 1}
		if out := s.HandleUpdates([]Update{{Watch: id, Started: true}, part}, 2); len(out.Stop) != wantEnded {
			t.Errorf("with %d MiB of memory, %d watches ended, want %d", memory>>20, len(out.Stop), wantEnded)
		}
	}
}

func TestBufferLimitCountsEncodedBytesOfAllWatches(t *testing.T) {
	events := slices.Repeat([]*mvccpb.Event{{Kv: &mvccpb.KeyValue{ModRevision: 2}}}, 65_536)
	for _, c := range []struct{ watches, revisionMiB, wantEnded int }{{1, 24, 0}, {1, 29, 1}, {2, 14, 0}, {2, 20, 1}} {
		s := New()
		s.LimitMemory(112 << 20)
		s.LimitBuffer(28 << 20)
		ended := 0
		for range c.watches {
			create := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{}}}
			id := s.HandleRequest(create, 1).Start.Number
			part := Update{Watch: id, Events: events, Bytes: c.revisionMiB << 20, Revision: 1}
			ended += len(s.HandleUpdates([]Update{{Watch: id, Started: true}, part}, 2).Stop)
		}
		if ended != c.wantEnded {
			t.Errorf("%d of %d watches ended for a revision of %d MiB, want %d", ended, c.watches, c.revisionMiB, c.wantEnded)
		}
	}
}
