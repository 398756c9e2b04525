package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/conch-lock/conch/raftnode"
)

// machineShift is the bit position of the machine number in a replica ID: see [raftnode.ReplicaID].
const machineShift = 16

// maxLateMessages is how many messages of an incarnation are delivered again when the next incarnation starts.
const maxLateMessages = 48

// incarnation holds a node's state in runs with Incarnations. As in [raftnode.Host], a message for an incarnation that has ended
// reaches no other incarnation.
type incarnation struct {
	before, next *node // the previous and next incarnation on the same machine, or nil

	sampling *rand.Rand
	late     []inFlightMessage // an even sample of the messages that it has sent while it was leaving
	sampled  int               // the number of messages from which the sample was drawn
}

// inFlightMessage is a message that has been sent and has not arrived.
type inFlightMessage interface {
	eventAction
	isDeliverable() bool
	receiver() *node
}

func (y *route) receiver() *node { return y.to }

// newJoiningNode creates the node that will join. In a run with Incarnations, it is usually a new incarnation of a removed node.
func (o *operator) newJoiningNode() *node {
	w := o.w
	left := slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return !n.retired || n.next != nil })
	if w.settings.work&Incarnations == 0 || len(left) == 0 || o.rng.IntN(8) == 0 {
		return w.newNode()
	}
	before := left[len(left)-1-o.rng.IntN(min(len(left), 2))]
	before.stop() // a node has one replica of a cell at a time
	n := w.newNodeOn(before.id)
	n.before, before.next = before, n
	n.boot = max(before.boot, 1) - 1 // its process is the same, so only the incarnation distinguishes its requests
	w.logf("node %v comes back as %v", before.id, n.id)
	return n
}

// sampleSlot returns where to store a copy of the message that the node is sending, or nil if the message is not sampled.
func (n *node) sampleSlot() *inFlightMessage {
	if n.w.settings.work&Incarnations == 0 {
		return nil
	}
	if goals := n.w.operator.goals; !n.retired && (len(goals) == 0 || goals[0].remove != n) {
		return nil
	}
	n.sampled++
	if len(n.late) < maxLateMessages {
		n.late = append(n.late, nil)
		return &n.late[len(n.late)-1]
	}
	if i := n.sampling.IntN(n.sampled); i < maxLateMessages {
		return &n.late[i]
	}
	return nil
}

// replayLateMessages delivers the sampled messages of an incarnation while the next incarnation is being added. Half of the messages
// arrive before the next incarnation has caught up.
func (n *node) replayLateMessages() {
	w := n.w
	for _, m := range n.late {
		after := randomDuration(n.sampling, 0, [...]time.Duration{20 * time.Millisecond, 2 * time.Second}[n.sampling.IntN(2)])
		w.after(after, func() {
			if w.healed != 0 || !m.isDeliverable() {
				return
			}
			if slices.ContainsFunc(m.receiver().replica.Status().Members, func(x raftnode.Member) bool { return x.ID == n.next.id }) {
				w.cover(earlierIncarnationHeard)
			}
			m.execute()
		})
	}
	n.late = nil
}

// checkFollowerProgress returns an error if a leader credits a returned node with entries that the node lacks.
func (w *world) checkFollowerProgress(leader raftnode.Status) error {
	for _, f := range leader.Followers {
		n := w.nodeByID(f.Node)
		if n == nil || n.before == nil || !n.up || n.corruptedSinceStart || n.mayHoldCorruption {
			continue
		}
		if has := n.replica.Status(); has.Term <= leader.Term && f.Match > has.Last {
			return fmt.Errorf("node %v believes that node %v has entry %d, and its log ends at %d: it was %v before",
				leader.Node, n.id, f.Match, has.Last, n.before.id)
		}
	}
	return nil
}
