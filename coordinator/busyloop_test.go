package coordinator

import (
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/service"
	"github.com/conch-lock/conch/raftnode"
)

// busyGroup is a group whose queue is full, or that has ended, while err is set.
type busyGroup struct {
	*cellHarness
	err error
}

func (g *busyGroup) Do(f func()) error {
	if g.err != nil {
		return g.err
	}
	return g.cellHarness.Do(f)
}

// TestRequestsAreRejectedWhileRaftQueueIsFull checks that requests are rejected as overload while the queue of the Raft group is
// full, and that later requests are served. No request is served after the group has stopped.
func TestRequestsAreRejectedWhileRaftQueueIsFull(t *testing.T) {
	b := newCellHarness(t)
	g := &busyGroup{cellHarness: b}
	b.server.loop.Group = g
	handled := 0
	submit := func() (refused *api.Error) {
		c := b.server.admittedCall(t, func(r *api.Response) { refused = r.GetError() })
		b.server.loop.Submit(service.Item{Call: &c.Call, Run: func() {
			handled++
			c.Respond(&api.Response{})
		}})
		return refused
	}
	for i, step := range []struct {
		err     error
		code    api.Code
		handled int
	}{
		{nil, api.Code_OK, 1},
		{raftnode.ErrBusy, api.Code_OVERLOADED, 1},
		{raftnode.ErrBusy, api.Code_OVERLOADED, 1},
		{nil, api.Code_OK, 2},
		{raftnode.ErrStopped, api.Code_UNAVAILABLE, 2},
		{nil, api.Code_UNAVAILABLE, 2},
	} {
		g.err = step.err
		e := submit()
		if e.GetCode() != step.code {
			t.Errorf("step %d: the request got the error %v, want the code %v", i, e, step.code)
		}
		if e != nil && !e.GetDefinite() {
			t.Errorf("step %d: the request was rejected with {%v}, want definite = true", i, e)
		}
		if handled != step.handled {
			t.Errorf("step %d: %d requests have been handled, want %d", i, handled, step.handled)
		}
	}
	// The queue fills up while more requests are pending than one turn of the event loop handles.
	b = newCellHarness(t)
	g = &busyGroup{cellHarness: b}
	b.server.loop.Group = g
	handled = 0
	var refused int
	var items []service.Item
	for range service.MaxRequestsPerTurn + 10 {
		c := b.server.admittedCall(t, func(r *api.Response) {
			if r.GetError().GetCode() == api.Code_OVERLOADED {
				refused++
			}
		})
		items = append(items, service.Item{Call: &c.Call, Run: func() {
			handled++
			g.err = raftnode.ErrBusy
			c.Respond(&api.Response{})
		}})
	}
	b.server.loop.Submit(items...)
	if handled == 0 || handled+refused != len(items) {
		t.Errorf("%d requests were handled and %d rejected, want at least 1 handled and %d in total", handled, refused, len(items))
	}
	g.err = nil
	if e := submit(); e != nil {
		t.Errorf("a request after the queue has drained got %v, want no error", e)
	}
}
