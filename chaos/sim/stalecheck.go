package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/chaos/sim/coverage"
	"github.com/conch-lock/conch/coordinator/machine"
)

var (
	watcherEvicted = coverage.Register("watcher sent away by a stale node")
	longPartition  = coverage.Register("node cut off for longer than it may keep its watchers")
)

// maxLag is how long a node may keep a subscriber while it lacks an entry that another node has applied. The rest of the
// promised 10 s is for the client to resume elsewhere.
const maxLag = 8 * time.Second

// lagCheck checks that one subscriber does not stay attached to a stale node. A subscriber is a stream with a watch or a
// session, or a unary claim that waits.
type lagCheck struct {
	awaited uint64        // an entry that another node has applied
	waited  time.Duration // how long the subscriber's node has lacked that entry
}

// checkLag checks a subscriber, given the last entry of its node, the last entry of any node, and the time since the previous call.
func (c *lagCheck) checkLag(applied, newest uint64, elapsed time.Duration) error {
	if applied >= c.awaited {
		*c = lagCheck{awaited: newest}
		return nil
	}
	c.waited += elapsed
	if c.waited > maxLag {
		return fmt.Errorf("it has lacked entry %d for %v and is at entry %d", c.awaited, c.waited, applied)
	}
	return nil
}

// subscribers are the streams and unary claims that a server has not ended.
type subscribers struct {
	streams   []*stream
	claims    []*call
	checkedAt time.Duration
}

// addCall registers a call that has arrived.
func (s *subscribers) addCall(c *call) {
	switch c.op.(type) {
	case *machine.Acquire, *machine.Campaign:
		if c.stream == nil {
			s.claims = append(s.claims, c)
		}
	}
	if c.Kind.IsHandshake {
		s.streams = append(s.streams, c.stream)
	}
}

// trackWatches keeps the set of a stream's running watches, from the requests and responses alone. request is nil for a
// response that is pushed.
func (st *stream) trackWatches(request any, r *api.Response) {
	switch cancel, ok := request.(*api.CancelWatchRequest); {
	case ok && r.Error == nil:
		delete(st.running, cancel.Watch)
	case r.GetWatch().GetStarted():
		st.running[r.Id] = true
	case r.Error != nil:
		delete(st.running, r.Id)
	}
}

// checkSubscribers runs the checks of all subscribers, once per tick. A pause of the node counts as little time: a paused
// node cannot act, and the clients' own checks cover that case.
func (s *server) checkSubscribers() {
	w, subs := s.n.w, &s.subscribers
	elapsed := min(w.now-subs.checkedAt, 2*tickEvery)
	subs.checkedAt = w.now
	applied, _ := s.n.cell.Applied()
	check := func(lag *lagCheck, c *client, what string) {
		if err := lag.checkLag(applied, w.witness.index, elapsed); err != nil {
			w.fail(NotStale, "node %v keeps a %s of client %d: %v", s.n.id, what, c.id, err)
		}
	}
	subs.streams = slices.DeleteFunc(subs.streams, func(st *stream) bool { return st.ended })
	for _, st := range subs.streams {
		switch {
		case len(st.running) > 0:
			check(&st.lag, st.c, "watch")
		case !st.newer && s.hasSessionOn(st):
			check(&st.lag, st.c, "session's stream")
		default:
			st.lag = lagCheck{}
		}
	}
	subs.claims = slices.DeleteFunc(subs.claims, (*call).IsFinished)
	for _, c := range subs.claims {
		check(&c.lag, c.of, "waiting claim")
	}
}

func (s *server) hasSessionOn(st *stream) bool {
	return st.c.session != 0 && s.attached[st.c.session] == st
}

// watchUntilEvicted watches one node for a while. Unlike a watchClient, the client never switches nodes by itself.
func (c *client) watchUntilEvicted(n *node, d time.Duration, frontend bool) {
	st := c.dial(n, func(*api.Response) {})
	st.Local = frontend
	st.send(c.newCall("watch", &api.WatchRequest{Key: []byte("key-0"), FromRevision: n.cell.Machine().Store().Revision() + 1}, nil))
	c.w.after(d, st.close)
}
