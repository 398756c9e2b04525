package placementsim

import (
	crand "crypto/rand"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
)

// A round is one Raft tick. Within a round, messages make several hops.
const (
	tick          = 100 * time.Millisecond
	hops          = 4
	faultRounds   = 70
	maxWaitRounds = 1500 // The limit for each wait after the fault phase.
)

// Violation is a broken invariant.
type Violation struct {
	Invariant, Text string
}

// Error returns the invariant and the finding.
func (v *Violation) Error() string { return v.Invariant + ": " + v.Text }

// Tally counts how often runs reached each named situation.
type Tally map[string]int

// world is the state of one run.
type world struct {
	rng   *rand.Rand
	round int
	tally Tally
	trace io.Writer // May be nil.

	nodes         []*node
	directory     *machine.Machine
	history       []*machine.Directory // All versions of the directory, oldest first.
	wallMillis    int64                // The directory's wall clock.
	maxWallMillis int64                // The highest value of wallMillis so far.
	directoryDown bool                 // The directory accepts no commands, and nodes receive no updates.
	faultsOver    bool                 // The fault phase has ended.
	mayLose       bool                 // One replica or node may be lost permanently. All cells then have three nodes.
	lost          bool
	// maintaining is set once the operator relies on the health check, which needs the replicas to run linearizable reads.
	maintaining bool

	inTransit       []packet
	pendingCommands []pendingCommand
	cells           map[raftnode.GroupID]*cellModel
	cellList        []*cellModel // In order of creation.
}

// packet is a Raft message in transit.
type packet struct {
	round    int // The round in which the packet arrives.
	group    raftnode.GroupID
	message  *raftpb.Message
	snapshot []byte
}

// pendingCommand is a command in transit to the directory.
type pendingCommand struct {
	round int
	op    machine.Op
}

// seededReader replaces crypto/rand.Reader, from which Raft draws its election timeouts.
type seededReader struct{ rng *rand.Rand }

func (s seededReader) Read(p []byte) (int, error) {
	for i := 0; i < len(p); i += 8 {
		copy(p[i:], binary.LittleEndian.AppendUint64(nil, s.rng.Uint64()))
	}
	return len(p), nil
}

// Run simulates a seed, adds the situations that occurred to tally, and logs events to trace unless trace is nil. It returns the first
// violation. Runs in one process must not overlap, because Run replaces crypto/rand.Reader.
func Run(seed uint64, tally Tally, trace io.Writer) (v *Violation) {
	w := &world{
		rng:        rand.New(rand.NewPCG(seed, 1)),
		tally:      tally,
		trace:      trace,
		wallMillis: 1_800_000_000_000,
		cells:      map[raftnode.GroupID]*cellModel{},
	}
	w.directory, w.history = machine.New(machine.Limits{}), []*machine.Directory{{}}
	reader := crand.Reader
	crand.Reader = seededReader{rand.New(rand.NewPCG(seed, 2))}
	defer func() {
		crand.Reader = reader
		w.directory.Close()
		switch p := recover().(type) {
		case nil:
		case *Violation:
			v = p
		default:
			v = &Violation{"panics", fmt.Sprintf("%v\n%s", p, debug.Stack())}
		}
	}()
	for i := range 5 {
		w.nodes = append(w.nodes, newNode(w, fmt.Sprint("n", i+1), i < 3))
	}
	w.mayLose = w.oneIn(2)
	w.createCell()
	for range faultRounds {
		w.takeRandomAction()
		w.runRound()
	}
	w.runWithoutDirectory()
	w.awaitConvergence()
	switch seed % 3 {
	case 0:
		w.runMaintenance()
	case 1:
		w.runZoneLosses()
	}
	return nil
}

// oneIn returns true with a probability of 1/n.
func (w *world) oneIn(n int) bool { return w.rng.IntN(n) == 0 }

// faultOneIn is like oneIn, but always returns false after the fault phase.
func (w *world) faultOneIn(n int) bool { return !w.faultsOver && w.oneIn(n) }

func (w *world) countSituation(situation string) { w.tally[situation]++ }

func (w *world) tracef(format string, args ...any) {
	if w.trace != nil {
		fmt.Fprintf(w.trace, "%4d %s\n", w.round, fmt.Sprintf(format, args...))
	}
}

func (w *world) now() time.Duration { return time.Duration(w.round) * tick }

// runRound advances the simulation by one round.
func (w *world) runRound() {
	w.round++
	w.wallMillis += tick.Milliseconds()
	w.maxWallMillis = max(w.maxWallMillis, w.wallMillis)
	var due []machine.Op
	w.pendingCommands = slices.DeleteFunc(w.pendingCommands, func(n pendingCommand) bool {
		if n.round <= w.round && !w.directoryDown {
			due = append(due, n.op)
		}
		return n.round <= w.round
	})
	for _, op := range due {
		w.applyToDirectory(op)
	}
	for _, n := range w.nodes {
		n.reconcileReplicas()
	}
	for hop := range hops {
		arriving := w.inTransit
		w.inTransit = nil
		for _, p := range arriving {
			if p.round > w.round {
				w.inTransit = append(w.inTransit, p)
			} else {
				w.deliverPacket(p)
			}
		}
		for _, n := range w.nodes {
			n.turnReplicas(hop == 0)
		}
	}
}

// sendPacket sends a Raft message, which may be lost, delayed or duplicated.
func (w *world) sendPacket(p packet) {
	p.round = w.round
	if w.faultOneIn(40) {
		return
	}
	if w.faultOneIn(30) {
		late := p
		late.round += 1 + w.rng.IntN(60)
		w.inTransit = append(w.inTransit, late)
	}
	w.inTransit = append(w.inTransit, p)
}

// deliverPacket passes a message to the cell's replica on the recipient's node, even if that replica is a different incarnation.
func (w *world) deliverPacket(p packet) {
	from, to := w.nodeOf(raftnode.NodeID(p.message.GetFrom())), w.nodeOf(raftnode.NodeID(p.message.GetTo()))
	if from == nil || to == nil || from.cutUntil > w.round || to.cutUntil > w.round {
		return
	}
	if r := to.findReplica(p.group); r != nil && r.Replica != nil {
		if uint64(r.id) != p.message.GetTo() || w.cells[p.group].removed[raftnode.NodeID(p.message.GetFrom())] {
			w.countSituation("a message of an earlier stay arrives")
		}
		r.receivePacket(p)
	}
}

func (w *world) nodeOf(id raftnode.NodeID) *node {
	for _, n := range w.nodes {
		if raftnode.SameNode(n.id, id) {
			return n
		}
	}
	return nil
}

// sendToDirectory sends a node's command to the directory. The command may be lost, delayed or duplicated.
func (w *world) sendToDirectory(n *node, op machine.Op) {
	if n.cutUntil > w.round || w.faultOneIn(5) {
		return
	}
	w.pendingCommands = append(w.pendingCommands, pendingCommand{w.round + 1, op})
	if w.faultOneIn(8) {
		w.pendingCommands = append(w.pendingCommands, pendingCommand{w.round + w.rng.IntN(40), op})
	}
}

// listMembers lists the nodes as members of the default cell.
func (w *world) listMembers() (list []machine.Node) {
	for _, n := range w.nodes {
		list = append(list, machine.Node{ID: uint64(n.id), Name: n.name, Voter: n.voter})
	}
	slices.SortFunc(list, func(a, b machine.Node) int { return int(a.ID>>20) - int(b.ID>>20) })
	return list
}

// applyToDirectory applies a command to the directory's state machine.
func (w *world) applyToDirectory(op machine.Op) machine.Reply {
	index, term := w.directory.Applied()
	switch o := op.(type) {
	case *machine.ChangeCell:
		o.Nodes, o.At = w.listMembers(), index+1
	case *machine.NoteNodes:
		o.Nodes, o.At = w.listMembers(), index+1
	}
	h := machine.Header{Level: machine.Newest, Millis: w.wallMillis, Corrects: true}
	w.directory.Begin()
	if err := w.directory.Apply(index+1, max(term, 1), machine.Command{Origin: 1, Request: 1, Op: op}.Append(h.Append(nil))); err != nil {
		panic(err)
	}
	p := w.directory.Commit().Results[0].Reply
	w.recordDirectoryVersion()
	return p
}

// recordDirectoryVersion appends the directory to the history if its version is new.
func (w *world) recordDirectoryVersion() {
	d := w.directory.Directory()
	if d.Version == w.latestDirectory().Version {
		return
	}
	w.history = append(w.history, d)
	for _, c := range d.Cells {
		if c.Changed == d.Version {
			w.tracef("row %d %s: wanted %v, leaving %v, left %v, ended %v", c.Number, c.Name, c.Wanted, c.Leaving, c.Left, c.Ended)
		}
	}
}

func (w *world) latestDirectory() *machine.Directory { return w.history[len(w.history)-1] }
