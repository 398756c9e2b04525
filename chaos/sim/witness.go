package sim

import (
	"hash/crc64"
	"io"
	"maps"
	"time"

	released "github.com/conch-lock/conch/chaos/released/witness"
	"github.com/conch-lock/conch/chaos/sim/invariants"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/sessions"
)

var crc = crc64.MakeTable(crc64.ISO)

// witness applies each entry to its own state machine when the first node applies that entry, and then runs the checkers.
type witness struct {
	checkers
	w       *world
	machine *machine.Machine
	release *released.Witness // the released state machine, if the build has it and it supports the cell's level
	index   uint64            // the last applied entry
	chains  []uint64          // the state machine's checksum after each entry
	checked uint64            // the number of client operations that were checked
	matched uint64            // the number of entries after which the released state machine had the same state

	log              logCheck
	durability       durabilityCheck
	outputs          outputCheck
	raft             raftCheck
	snapshots        snapshotCheck
	realTime         realTimeCheck
	levels           levelCheck
	events           []store.Event // the changes that clients can watch, in runs with Watching
	requiredRevision uint64        // the revision up to which watchers must have received all changes by the end of the run

	byNonce map[sessions.Nonce]*openRequest
	stable  time.Duration // when the newest leader was elected, or the faults healed
	piece   []byte        // a buffer for snapshot chunks
}

func newWitness(w *world) *witness {
	m := machine.New(w.settings.limits)
	return &witness{
		checkers:  newCheckers(w, m.Level()),
		w:         w,
		machine:   m,
		release:   released.New(w.settings.limits),
		chains:    []uint64{0},
		raft:      newRaftCheck(),
		snapshots: snapshotCheck{map[uint64]uint64{}},
		realTime:  realTimeCheck{newest: 1},
		byNonce:   map[sessions.Nonce]*openRequest{},
	}
}

func (x *witness) close() {
	x.machine.Close()
	x.release.Close()
}

// observeEntry is called for each entry that a node is about to apply.
func (x *witness) observeEntry(n *node, e raftnode.Entry) {
	sum := crc64.Update(e.Term, crc, e.Data)
	first, err := x.log.checkEntry(n.id, e.Index, e.Term, sum)
	x.w.check(Equal, err)
	if !first || err != nil {
		return
	}
	if x.index == 0 {
		x.restoreInitialState()
	}
	x.w.addToTrace(sum)
	x.applyAndCheck(e)
}

// restoreInitialState applies the snapshot with which every group begins.
func (x *witness) restoreInitialState() {
	x.index = 1
	x.chains = append(x.chains, 0)
	x.w.check(Harness, x.machine.Restore(emptyReader{}, 1, 1))
	x.w.check(Harness, x.release.Restore(nil, 1, 1))
}

// applyAndCheck applies a new entry, and checks the result.
func (x *witness) applyAndCheck(e raftnode.Entry) {
	x.index = e.Index
	commands := x.decodeCommands(e.Data)
	rises := len(e.Data) > 0 && machine.Level(e.Data[0]) > x.machine.Level()
	if rises {
		x.featureLevel.PrepareRise(x.machine, maps.Keys(x.lifetimes.sessions))
		x.w.check(AsReleased, x.release.RaiseLevel(machine.Level(e.Data[0]), x.machine))
	}
	x.machine.Begin()
	x.w.check(Harness, x.machine.Apply(e.Index, e.Term, e.Data))
	out := x.machine.Commit()
	x.chains = append(x.chains, x.stateChecksum(x.machine))
	x.outputs.record(e.Index, out)
	x.checked += uint64(len(out.Results))
	x.matchRelease(e.Data, out)
	if rises {
		x.w.logf("the cell rises to level %d", x.machine.Level())
		x.w.cover(levelRose)
		if x.w.healed == 0 {
			x.w.cover(levelRoseEarly)
		}
		x.w.check(Invariants, x.machine.Check())
	}
	x.runCheckers(invariants.NewAppliedEntry(e.Index, x.machine, commands, out))
	x.recordChanges(out.Changes)
}

// runCheckers passes an entry to each checker until one finds a violation, and counts the situations that the entry covered.
func (x *witness) runCheckers(e *invariants.AppliedEntry) {
	for _, c := range x.all {
		if x.w.failed != nil {
			break
		}
		x.w.check(c.property, c.checker.Check(e))
	}
	for _, s := range e.Situations {
		x.w.cover(s)
	}
}

// recordChanges keeps the changes against which watches and jobs are checked.
func (x *witness) recordChanges(changes []store.Event) {
	for _, e := range changes {
		if e.Space == store.Keys && e.Record.Key == jobKey {
			x.w.jobs.checkRecordedRun(e.Record.Value)
		}
		watchable := e.Space == store.Keys || e.Space == store.Locks || e.Space == store.Elections
		if watchable && x.w.settings.work&Watching != 0 {
			x.events = append(x.events, e)
		}
	}
}

// matchRelease applies an entry to the released machine, too, and compares the output and the state.
func (x *witness) matchRelease(data []byte, out machine.Output) {
	if !x.release.IsActive() {
		return
	}
	err := x.release.Apply(data, x.machine, out)
	if err == nil && x.index%64 == 0 {
		err = x.release.Compare(x.machine)
	}
	if err != nil {
		x.w.fail(AsReleased, "entry %d: %v", x.index, err)
		return
	}
	x.matched++
}

// decodeCommands reads the commands of an entry.
func (x *witness) decodeCommands(data []byte) (decoded []invariants.Command) {
	if len(data) == 0 {
		return nil
	}
	_, commands, err := machine.ReadHeader(data)
	for len(commands) > 0 && err == nil {
		var one []byte
		one, commands, err = machine.Split(commands)
		if err != nil {
			break
		}
		c, wrong := machine.Decode(one)
		if wrong != nil {
			x.w.fail(Harness, "a command cannot be read: %v", wrong)
		}
		by := ""
		if o, ok := c.Op.(*machine.OpenSession); ok {
			by = o.Opener
		} else if c.Sender != nil {
			by = c.Sender.Identity
		}
		decoded = append(decoded, invariants.Command{Origin: c.Origin, Op: c.Op, Identity: by})
	}
	x.w.check(Harness, err)
	return decoded
}

// stateChecksum returns a cheap checksum of a state and of all entries that led to the state.
func (x *witness) stateChecksum(m *machine.Machine) uint64 {
	h := m.LogChecksum()
	for _, v := range [...]uint64{
		uint64(m.Level()), m.CellIncarnation(), uint64(m.Now()), uint64(m.LastToken()), m.Store().Revision(),
		uint64(m.Locks().Len()), uint64(m.Locks().LockedCount()),
		uint64(m.Sessions().Len()), uint64(m.Locks().WaitingCount()), uint64(m.Elections().WaitingCount()), uint64(m.Store().Bytes()),
	} {
		h = h*0x100000001b3 ^ v
	}
	return h
}

// compareState compares a node's state with the witness's at the same index.
func (x *witness) compareState(n *node) {
	index, _ := n.cell.Applied()
	if index < uint64(len(x.chains)) && index > 1 && x.stateChecksum(n.cell.Machine()) != x.chains[index] {
		x.w.fail(Equal, "node %v differs from the others at entry %d", n.id, index)
	}
	if index%512 == 0 && index == x.index && n.cell.Machine().Store().Hash() != x.machine.Store().Hash() {
		x.w.fail(Equal, "node %v has another hash at entry %d", n.id, index)
	}
}

// checkRestoredState checks the state that a node has loaded from a snapshot.
func (x *witness) checkRestoredState(n *node, index uint64) {
	if index <= 1 {
		return
	}
	x.compareState(n)
	s := n.cell.Snapshot()
	defer s.Close()
	if x.piece == nil {
		x.piece = make([]byte, 0, 65<<10)
	}
	sum := uint64(0)
	for done := false; !done; {
		var piece []byte
		piece, done = s.Next(x.piece)
		sum = crc64.Update(sum, crc, piece)
	}
	x.w.check(Snapshots, x.snapshots.checkSnapshot(n.id, index, sum))
}

// recordSnapshotInstall notes that a leader's snapshot has replaced the state of a node.
func (x *witness) recordSnapshotInstall(n *node) {
	n.hasHadData = true
	x.w.cover(snapshotInstalled)
	if m := n.cell.Machine(); m.Locks().WaitingCount() > 0 {
		x.w.cover(snapshotInstalledHeld)
	}
}

// checkNewLeader checks a node that has become the leader.
func (x *witness) checkNewLeader(n *node, term uint64) {
	x.w.check(Raft, x.raft.checkLeader(n.id, term))
	applied, _ := n.cell.Applied()
	x.w.check(Durable, checkLeaderCompleteness(&x.log, n.id, term, applied))
	x.stable = x.w.now
	if p := x.w.probe; p != nil {
		p.recordElection(term)
	}
}

type emptyReader struct{}

func (emptyReader) Read([]byte) (int, error) { return 0, io.EOF }

// checkLeaderGrant checks the term and predecessor that a client received with its leadership.
func (x *witness) checkLeaderGrant(c *client, g *machine.ClaimState) {
	if err := x.elections.CheckGrant(g); err != nil {
		x.w.fail(Leaders, "client %d %v", c.id, err)
	}
	if g.Predecessor.Ended == locks.Transferred {
		x.w.cover(handedOver)
	}
}

// checkTenureToken checks the token of a tenure that a client starts. It skips elections, and a client that may
// overlap its successor.
func (x *witness) checkTenureToken(b *belief) {
	if b.election == "" && b.isWorking() && !b.mayOverlap() {
		x.w.check(Tokens, x.tokens.CheckTenure(b.items, b.newestToken()))
	}
}
