package peers

import (
	"slices"
	"time"

	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/record"
)

// A fleet has few voters and many learners. So that messages do not grow with the square of their number, learners report to the
// voters, and the leader passes all their reports on to each of them in one message. A learner relies on that only while it finds
// its own recent report there. Otherwise, and when its state or the leader changes, it reports to all members itself: a learner
// knows of the others also without a leader.

// relayOld is the age from which a learner takes its own report for not passed on. It leaves time to report to the other learners
// before they take it for silent, at ReportOld.
const relayOld = 700 * time.Millisecond

// relayLevel is the level from which all members read what the leader passes on.
const relayLevel = 4

// relay is a node's part in passing reports on.
type relay struct {
	passed time.Duration // when it did that last, as the leader
	echoed time.Duration // when the leader got the newest report of this node that has come back; 0: none has
	relied bool          // its last report did not go to all members
}

// works reports whether the other learners have a recent report of this node from the leader.
func (r *relay) works(now time.Duration) bool { return r.echoed != 0 && now-r.echoed <= relayOld }

// hearsLeader reports whether a member is a learner that needs no reports of other learners: it has a leader, or is down.
func (ns *nodes) hearsLeader(m raftnode.Member) bool {
	n := ns.reports[m.ID]
	return m.Learner && (n.healthy || !ns.heard(m.ID, n))
}

// passOn has the leader send the recent reports of all learners to each of them: for each its id, its age in milliseconds, and the
// report. Places are left out, which learners get with the reports of the voters.
func (ns *nodes) passOn(now time.Duration) {
	if !ns.cell.Leading() || now-ns.relay.passed < reportEvery || ns.machine().Level() < relayLevel {
		return
	}
	ns.relay.passed = now
	learners := slices.DeleteFunc(slices.Clone(ns.group.Status().Members), func(m raftnode.Member) bool {
		return !m.Learner || !ns.heard(m.ID, ns.reports[m.ID])
	})
	if len(learners) < 2 {
		return
	}
	b := record.AppendUint([]byte{messageRelay}, uint64(len(learners)))
	for _, m := range learners {
		n := ns.reports[m.ID]
		n.places = ""
		b = record.AppendUint(record.AppendUint(b, uint64(m.ID)), uint64((ns.now() - n.at).Milliseconds()))
		b = record.AppendString(b, n.append(nil))
	}
	for _, m := range learners {
		ns.group.Send(m.ID, b)
	}
}

// relayed keeps the reports that the leader has passed on, unless this node has newer ones.
func (ns *nodes) relayed(r *record.Reader) {
	for range r.Count() {
		id, millis := raftnode.NodeID(r.Uint()), r.Uint()
		n, ok := readReport(record.NewReader(r.Bytes()))
		if !ok || r.Err() != nil {
			return
		}
		switch old, age := ns.reports[id], time.Duration(millis)*time.Millisecond; {
		case millis > uint64(ReportOld.Milliseconds()):
		case id == ns.self:
			ns.relay.echoed = max(ns.now()-age, 0)
		case n.wall > old.wall || ns.now()-age-old.at >= reportEvery: // later by its own clock, or surely by this one
			n.places = old.places
			ns.keep(id, n, age)
		}
	}
}
