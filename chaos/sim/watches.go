package sim

import (
	"cmp"
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/coordinator/watch"
	"github.com/conch-lock/conch/rights"
)

// unreadMost is how many responses of watches may be on their way to a client until its watches fall behind.
const unreadMost = 8

// stream is a client's connection to a node for its watches, on the side of the node.
type stream struct {
	c      *client
	n      *node
	run    int // of the node's process
	set    *watch.Set
	needs  map[uint64]rights.Need // of each watch
	queue  []notice               // what the next message has
	unread int
	latest time.Duration // when the newest message arrives: none overtakes it
	broken bool
}

// notice is a response of a watch, or the error with which the watch ended.
type notice struct {
	id  uint64
	r   *api.WatchResponse
	err *api.Error
}

// newHub makes the watches of a process.
func (n *node) newHub() *watch.Hub {
	return watch.NewHub(watch.Config{
		Store: func() *store.Store { return n.cell.Machine().Store() },
		KeyValue: func(space store.Space, rec store.Record) *api.KeyValue {
			kv := &api.KeyValue{Key: []byte(rec.Key), ModRevision: rec.Mod}
			if space == store.Keys {
				kv.Value = []byte(rec.Value)
			}
			return kv
		},
		Later: func(step func()) {
			n.calls = append(n.calls, step)
			n.wake(0)
		},
		Now:   func() time.Duration { return n.clock.local(n.w.now) },
		Stall: 5 * time.Second, Failed: func(_ uint64, err error) { n.w.fail(Harness, "the history: %v", err) },
		Delivered: func(int) {}, Lagging: func() { n.w.sometimes(watchLagged) },
	})
}

// end breaks the connection.
func (s *stream) end() {
	s.broken, s.queue = true, nil
	s.set.Close()
}

// Room implements [watch.Sink].
func (s *stream) Room(int) bool { return s.unread+len(s.queue) < unreadMost }

// Tell implements [watch.Sink].
func (s *stream) Tell(id uint64, r *api.WatchResponse) {
	if len(r.Events) > 0 {
		s.n.gate.shows(s.c, s.needs[id], 0)
	}
	s.queue = append(s.queue, notice{id: id, r: r})
}

// End implements [watch.Sink].
func (s *stream) End(id uint64, err *api.Error) { s.queue = append(s.queue, notice{id: id, err: err}) }

// start starts a watch that the client may have. One from the present, or from a revision that the node does not have,
// waits until the leader has confirmed that the node is up to date.
func (s *stream) start(id uint64, q *api.WatchRequest) {
	need := machine.Look(store.Space(q.Space), string(q.Key), string(q.RangeEnd))
	s.needs[id] = need
	known := q.FromRevision != 0 && q.FromRevision <= s.n.cell.Machine().Store().Revision()+1
	s.n.gate.look(s.c, need, known, func() {
		if s.broken {
			return
		}
		if started, err := s.set.Start(id, q); err != nil {
			s.End(id, err)
		} else {
			s.Tell(id, started)
		}
	}, func() { s.End(id, errForbidden) })
}

var errForbidden = &api.Error{Code: api.Code_PERMISSION_DENIED}

// send sends the notices of a turn, sorted by watch, since the hub has no order among the watches of a client.
func (s *stream) send() {
	n, c, list := s.n, s.c, s.queue
	slices.SortStableFunc(list, func(a, b notice) int { return cmp.Compare(a.id, b.id) })
	s.queue = nil
	s.unread += len(list)
	s.latest = max(s.latest, n.w.now+n.lag+n.work+n.w.net.delay())
	n.w.after(s.latest-n.w.now, func() {
		if c.isCut(n.id) || s.run != n.run {
			s.broken = true // what is lost ends the connection
			return
		}
		c.receive(func() {
			c.views.take(s, list)
			full := !s.Room(0)
			if s.unread -= len(list); full && n.up && s.run == n.run && !s.broken {
				n.calls = append(n.calls, s.set.CatchUp)
				n.wake(0)
			}
		})
	})
}
