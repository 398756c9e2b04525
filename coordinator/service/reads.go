package service

import (
	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/raftnode"
)

// maxDoubts is how many refusals wait until the node is up to date. Others are judged by what it knows.
const maxDoubts = 1000

// reads are the linearizable reads that wait for the leader's confirmation. One confirmation is enough for all.
//
// Refusals wait for one, too, as doubts: the right may have been given a moment ago, over another node. A flood of them
// leads to ten questions a second.
type reads struct {
	*loop
	open   []awaitedRead
	doubts []func(error)
	credit int // questions that doubts may ask at once
}

// awaitedRead is one of them.
type awaitedRead struct {
	call *Call // nil: it is the server's own
	run  func(error)
}

// Read calls f once reading the state is linearizable, or with the refusal for a client. It is for the node's own work
// within a turn.
func (s *Service) Read(f func(*api.Error)) {
	s.reads.add(func(err error) {
		if err != nil {
			f(s.reads.failed(err))
		} else {
			f(nil)
		}
	})
}

// Doubt calls f once the node has applied all that was committed until now, or with an error. It is for refusals that the
// node is about to give.
func (s *Service) Doubt(f func(error)) { s.reads.doubt(f) }

// add calls f once reading the state is linearizable, or with an error.
func (rs *reads) add(f func(error)) { rs.open = append(rs.open, awaitedRead{run: f}) }

// then runs f, which answers the call, once reading the state is linearizable.
func (rs *reads) then(c *Call, f func()) { rs.open = append(rs.open, awaitedRead{c, rs.after(c, f)}) }

// doubt is add for a refusal.
func (rs *reads) doubt(f func(error)) {
	if len(rs.doubts) >= maxDoubts {
		f(nil)
		return
	}
	rs.doubts = append(rs.doubts, f)
}

// after is what then does once the leader has answered.
func (rs *reads) after(c *Call, f func()) func(error) {
	return func(err error) {
		defer rs.survive(c)
		switch {
		case err != nil:
			rs.refuse(c, rs.failed(err))
		case !c.abandoned() && rs.gate.pass(c):
			f()
		}
	}
}

// failed is the error for a read that failed. If this node's group has failed, as with its disk, the client should ask
// another node.
func (rs *reads) failed(err error) *api.Error {
	e := rs.failure(err)
	if e.Code == api.Code_INTERNAL {
		e.Code, e.Definite = api.Code_UNAVAILABLE, true
	}
	return e
}

// ask asks the leader to confirm all reads that have gathered.
func (rs *reads) ask() {
	if doubts := rs.doubts; len(doubts) > 0 && rs.credit > 0 {
		rs.credit--
		rs.doubts = nil
		rs.add(func(err error) { rs.resolve(doubts, err) })
	}
	list := rs.open
	if len(list) == 0 {
		return
	}
	rs.open = nil
	if err := rs.cfg.Node.ReadIndex(func(err error) { rs.confirmed(list, err) }); err != nil {
		rs.fail(list, err)
	}
}

// confirmed answers reads that were confirmed, or that failed. A read may see a state
// newer than its confirmation, so the rest of many can wait for another turn.
func (rs *reads) confirmed(list []awaitedRead, err error) {
	defer rs.settle()
	if err == nil {
		rs.staleness.confirm(rs.now())
	}
	began, crowded := rs.now(), !rs.line.empty()
	for _, r := range list {
		if r.call != nil && err == nil && crowded {
			rs.later(Item{Call: r.call, Run: func() { r.run(nil) }})
			continue
		}
		rs.guard(func() { r.run(err) })
		crowded = crowded || rs.now()-began > maxStay
	}
}

func (rs *reads) resolve(doubts []func(error), err error) {
	for _, f := range doubts {
		rs.guard(func() { f(err) })
	}
}

func (rs *reads) fail(list []awaitedRead, err error) {
	for _, r := range list {
		rs.guard(func() { r.run(err) })
	}
}

// allowQuestion lets doubts ask once more.
func (rs *reads) allowQuestion() {
	if rs.credit < rs.cfg.Questions {
		rs.credit++
	}
}

// stopDoubts fails all refusals that wait.
func (rs *reads) stopDoubts() {
	doubts := rs.doubts
	rs.doubts = nil
	rs.resolve(doubts, raftnode.ErrStopped)
}

// stop fails all reads that wait.
func (rs *reads) stop() {
	list := rs.open
	rs.open = nil
	rs.fail(list, raftnode.ErrStopped)
}
