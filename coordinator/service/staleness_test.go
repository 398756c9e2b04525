package service

import (
	"bytes"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/sessions"
)

// recorder is an outlet that records how its stream and the stream's watches end.
type recorder struct {
	noopQueue
	ended, watchEnded *api.Error
}

func (r *recorder) End(e *api.Error)  { r.ended = e }
func (r *recorder) CanQueue(int) bool { return true }

func (r *recorder) Push(response *api.Response) {
	if response.GetError() != nil {
		r.watchEnded = response.GetError()
	}
}

// openStream opens a stream.
func (n *node) openStream(local bool) (*Stream, *recorder) {
	out := &recorder{}
	st := &Stream{Number: uint64(n.service.streams.open.Len() + 1), Caller: &fakeCaller{name: "me"}, Local: local, Out: out}
	n.service.Join(st)
	return st, out
}

func (n *node) openSession(nonce byte) uint64 {
	c := n.submitRequest("me", nil, "open_session", &api.OpenSessionRequest{
		TtlMs: 3_600_000, Nonce: bytes.Repeat([]byte{nonce}, len(sessions.Nonce{})),
	})
	n.runUntilIdle()
	return c.answer.GetOpenSession().GetSession()
}

// stallFor lets time pass while no entry is applied and no read is confirmed. The node still knows a leader, like a learner
// that is cut off.
func (n *node) stallFor(d time.Duration) {
	for end := n.now + d; n.now < end; {
		n.now += 100 * time.Millisecond
		items := n.inbox
		n.inbox = nil
		n.service.Turn(items)
		n.service.Tick()
		n.service.Flush()
	}
}

func TestNodeCutOffFromLeaderEndsStreamsAndRejectsRequests(t *testing.T) {
	n := newNode(t, 1)
	acquire := func(st *Stream, session uint64) *client {
		return n.submitRequest("me", st, "acquire", &api.AcquireRequest{
			Session: session, Sequence: 1, Items: []*api.ClaimItem{{Name: "a"}},
		})
	}
	watch := func(st *Stream) *client {
		return n.submitRequest("me", st, "watch", &api.WatchRequest{
			Key: []byte("k"), FromRevision: n.cell.Machine().Store().Revision() + 1,
		})
	}
	first, second, third, fourth := n.openSession(1), n.openSession(2), n.openSession(3), n.openSession(4)
	holder, holderOut := n.openStream(false)
	watcher, watcherOut := n.openStream(false)
	frontend, frontendOut := n.openStream(true)
	idle, idleOut := n.openStream(false)
	acquire(holder, first)
	acquire(frontend, second)
	watch(watcher)
	watch(frontend)
	queued := acquire(nil, third)
	n.runUntilIdle()

	// An election, even a slow one that begins just before a probe is due, disturbs no client.
	for range 3 {
		n.now += ProbeInterval
		n.stallFor(StaleAfter - 100*time.Millisecond)
		n.runUntilIdle()
	}
	if holderOut.ended != nil {
		t.Fatalf("slow Raft elections ended the lock holder's stream with %v, want it to stay open", holderOut.ended)
	}
	if watcherOut.ended != nil {
		t.Fatalf("slow Raft elections ended the watcher's stream with %v, want it to stay open", watcherOut.ended)
	}
	if frontendOut.watchEnded != nil {
		t.Fatalf("slow Raft elections ended the frontend's watch with %v, want it to stay open", frontendOut.watchEnded)
	}
	if queued.over {
		t.Fatalf("slow Raft elections ended the queued acquire with %v, want it to keep waiting", queued.answer)
	}

	proposed := acquire(nil, fourth)
	n.stallFor(ProbeInterval + StaleAfter)
	newWatch, newAcquire := watch(idle), acquire(nil, third)
	newChange := n.submitRequest("me", nil, "change_member", &api.ChangeMemberRequest{Change: api.MemberChange_REMOVE_MEMBER, Node: "n2"})
	newTransfer := n.submitRequest("me", nil, "transfer_leader", &api.TransferLeaderRequest{Node: "n2"})
	n.stallFor(100 * time.Millisecond)
	for _, c := range []struct {
		name     string
		got      *api.Error
		want     api.Code
		definite bool
	}{
		{"stream of a holder", holderOut.ended, api.Code_UNAVAILABLE, true},
		{"stream of a watcher", watcherOut.ended, api.Code_UNAVAILABLE, true},
		{"watch of a frontend", frontendOut.watchEnded, api.Code_NO_LEADER, true},
		{"stream of a frontend", frontendOut.ended, api.Code_OK, false},
		{"idle stream", idleOut.ended, api.Code_OK, false},
		{"queued acquire", queued.answer.GetError(), api.Code_UNKNOWN_OUTCOME, false},
		{"proposed acquire", proposed.answer.GetError(), api.Code_UNKNOWN_OUTCOME, false},
		{"new watch", newWatch.answer.GetError(), api.Code_NO_LEADER, true},
		{"new acquire", newAcquire.answer.GetError(), api.Code_NO_LEADER, true},
		{"new membership change", newChange.answer.GetError(), api.Code_NO_LEADER, true},
		{"new leadership transfer", newTransfer.answer.GetError(), api.Code_NO_LEADER, true},
	} {
		if c.got.GetCode() != c.want || c.got.GetDefinite() != c.definite {
			t.Errorf("%s: got code %v with definite = %t (error %v), want %v with definite = %t",
				c.name, c.got.GetCode(), c.got.GetDefinite(), c.got, c.want, c.definite)
		}
	}

	// A probe that times out is repeated, and the first successful probe ends the staleness.
	timedOut := n.reads
	n.reads = nil
	for _, done := range timedOut {
		done(raftnode.ErrReadTimeout)
	}
	n.stallFor(100 * time.Millisecond)
	n.runUntilIdle()
	resumed := watch(idle)
	n.runUntilIdle()
	if !resumed.answer.GetWatch().GetStarted() {
		t.Errorf("a watch after the recovery got the response %v, want a started watch", resumed.answer)
	}
}

// A node whose reads are slow, but which still applies entries, keeps its clients for twice as long.
func TestNodeWithSlowReadsKeepsClientsUpToTwiceAsLongIfItAppliesEntries(t *testing.T) {
	for _, c := range []struct{ appliesFor, want time.Duration }{
		{0, StaleAfter}, {time.Second, time.Second + StaleAfter}, {time.Minute, 2 * StaleAfter},
	} {
		var s stalenessDetector
		var now time.Duration
		for ; ; now += 100 * time.Millisecond {
			s.noteApplied(now, uint64(min(now, c.appliesFor)))
			s.tick(now, false)
			if s.stale {
				break
			}
		}
		if now != c.want {
			t.Errorf("a node that applies entries for %v is stale after %v, want %v", c.appliesFor, now, c.want)
		}
	}
}
