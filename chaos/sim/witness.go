package sim

import (
	"hash/crc64"
	"io"
	"sort"
	"time"

	released "github.com/conch-lock/conch/chaos/released/witness"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/sessions"
)

// witness applies every entry to a state machine of its own when the first node applies it, and checks the properties
// after each.
type witness struct {
	w       *world
	machine *machine.Machine
	release *released.Witness // the releases that know the cell's level, in a build that has them
	index   uint64
	chains  []uint64 // of the machine after each entry
	asked   []command
	checked uint64 // operations
	matched uint64 // entries after which the released machines had the same state

	log       logCheck
	raft      raftCheck
	snapshots snapshotCheck
	tokens    tokenCheck
	lives     lifeCheck
	once      onceCheck
	uses      useCheck
	floor     floorCheck
	leaders   leaders
	firstCome firstCome
	before    predecessorCheck
	held      map[locks.Name][]locks.Holder // by the records
	rows      holderRows
	keys      keyCheck
	waits     waitCheck
	levels    levelCheck
	rights    rightsCheck
	quotas    quotaCheck
	resizes   resizeCheck
	events    []store.Event // what clients can watch, in runs with Watching
	owed      uint64        // the revision up to which clients must see all of it in the end

	byNonce map[sessions.Nonce]*opening
	first   []done          // what this entry answered with success, and none before
	values  map[string]bool // that were put
	stable  time.Duration   // since when the cell has its newest leader
	piece   []byte          // memory for pieces of snapshots
}

// opening is a session that a client wants to open.
type opening struct {
	client *client
	safe   time.Duration // by its clock
	// dated is the session that a request with a creation time has opened, or 0.
	dated sessions.ID
}

// command is a command of an entry, with what is needed to judge the answer.
type command struct {
	origin uint64
	op     machine.Op
	by     string // the identity that sent it, if the command has it
}

// done is a command that was carried out, and its answer.
type done struct {
	op    machine.Op
	reply machine.Reply
	by    string // the identity that sent the command, if the command has it
}

func newWitness(w *world) *witness {
	return &witness{
		w: w, machine: machine.New(w.set.limits), release: released.New(w.set.limits), chains: []uint64{0},
		raft: newRaftCheck(), snapshots: snapshotCheck{map[uint64]uint64{}},
		tokens: tokenCheck{of: map[locks.ClaimID]locks.Token{}},
		lives:  lifeCheck{sessions: map[sessions.ID]*life{}},
		once:   onceCheck{map[locks.ClaimID]answer{}}, uses: useCheck{map[locks.ClaimID]use{}},
		floor: floorCheck{newest: 1}, leaders: leaders{}, firstCome: newFirstCome(), before: newPredecessorCheck(), held: map[locks.Name][]locks.Holder{}, rows: holderRows{}, keys: newKeyCheck(), waits: newWaitCheck(), rights: newRightsCheck(), quotas: newQuotaCheck(),
		byNonce: map[sessions.Nonce]*opening{}, values: map[string]bool{},
	}
}

func (x *witness) close() {
	x.machine.Close()
	x.release.Close()
}

// apply takes an entry that a node is about to apply.
func (x *witness) apply(n *node, e raftnode.Entry) {
	sum := crc64.Update(e.Term, crc, e.Data)
	first, err := x.log.apply(n.id, e.Index, e.Term, sum)
	x.w.check(Equal, err)
	if !first || err != nil {
		return
	}
	if x.index == 0 {
		x.begin()
	}
	x.w.mix(sum)
	x.step(e)
}

// begin applies the snapshot with which every group begins.
func (x *witness) begin() {
	x.index = 1
	x.chains = append(x.chains, 0)
	x.w.check(Harness, x.machine.Restore(emptyReader{}, 1, 1))
	x.w.check(Harness, x.release.Restore(nil, 1, 1))
}

func (x *witness) step(e raftnode.Entry) {
	x.index = e.Index
	x.decode(e.Data)
	before, rises := x.machine.Level(), len(e.Data) > 0 && machine.Level(e.Data[0]) > x.machine.Level()
	var had []locks.ClaimID
	if rises {
		had = owned(x.machine, x.lives.sessions)
		x.w.check(AsReleased, x.release.Rise(machine.Level(e.Data[0]), x.machine))
	}
	x.machine.Begin()
	x.w.check(Harness, x.machine.Apply(e.Index, e.Term, e.Data))
	out := x.machine.Commit()
	x.chains = append(x.chains, x.digest(x.machine))
	x.matchRelease(e.Data, out)
	x.w.check(Levels, known(x.machine.Level(), before, x.asked))
	if rises {
		x.rose(had, out)
	}
	x.judge(out)
	if err := x.invariants(); err != nil {
		x.w.fail(Invariants, "after entry %d: %v", e.Index, err)
	}
}

// matchRelease applies an entry to the released machines, too, and compares the output and the state.
func (x *witness) matchRelease(data []byte, out machine.Output) {
	if x.release.Releases() == 0 {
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

// decode reads the commands of an entry.
func (x *witness) decode(data []byte) {
	x.asked = x.asked[:0]
	if len(data) == 0 {
		return
	}
	_, commands, err := machine.ReadHeader(data)
	for len(commands) > 0 && err == nil {
		var one []byte
		if one, commands, err = machine.Split(commands); err != nil {
			break
		}
		c, wrong := machine.Decode(one)
		if wrong != nil {
			x.w.fail(Harness, "a command cannot be read: %v", wrong)
		}
		by := ""
		if o, ok := c.Op.(*machine.OpenSession); ok {
			by = o.Opener
		} else if c.Asker != nil {
			by = c.Asker.Identity
		}
		x.asked = append(x.asked, command{c.Origin, c.Op, by})
	}
	x.w.check(Harness, err)
}

// invariants checks the invariants of the state. Those of the store take long, so it checks them now and then.
func (x *witness) invariants() error {
	m := x.machine
	if x.index%64 == 0 {
		x.w.check(InTime, x.waits.overdue())
		return m.Check()
	}
	if m.Locks().Waiting() > 200 && x.index%16 != 0 {
		return nil // a check looks at all of them
	}
	if err := m.Sessions().Check(); err != nil {
		return err
	}
	if err := m.Locks().Check(m.Done(), m.Owns); err != nil {
		return err
	}
	return m.Elections().Check(m.Now(), m.Owns)
}

// digest is a fast checksum of a state and of all entries before it.
func (x *witness) digest(m *machine.Machine) uint64 {
	h := m.Chain()
	for _, v := range [...]uint64{uint64(m.Level()), m.Life(), uint64(m.Now()), uint64(m.Token()), m.Store().Revision(), uint64(m.Sessions().Len()), uint64(m.Locks().Waiting()), uint64(m.Elections().Waiting()), uint64(m.Store().Bytes())} {
		h = h*0x100000001b3 ^ v
	}
	return h
}

// compare compares a node's state with the witness's at the same index.
func (x *witness) compare(n *node) {
	index, _ := n.cell.Applied()
	if index < uint64(len(x.chains)) && index > 1 && x.digest(n.cell.Machine()) != x.chains[index] {
		x.w.fail(Equal, "node %v differs from the others at entry %d", n.id, index)
	}
	if index%512 == 0 && index == x.index && n.cell.Machine().Store().Hash() != x.machine.Store().Hash() {
		x.w.fail(Equal, "node %v has another hash at entry %d", n.id, index)
	}
}

// restored judges the state that a node has loaded from a snapshot.
func (x *witness) restored(n *node, index uint64) {
	if index <= 1 {
		return
	}
	x.compare(n)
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
	x.w.check(Snapshots, x.snapshots.taken(n.id, index, sum))
}

// installed notes that a leader's snapshot has replaced the state of a node.
func (x *witness) installed(n *node) {
	n.begun = true
	x.w.sometimes(snapshotInstalled)
	if m := n.cell.Machine(); m.Locks().Waiting() > 0 {
		x.w.sometimes(snapshotInstalledHeld)
	}
}

// lead judges a node that begins to lead.
func (x *witness) lead(n *node, term uint64) {
	x.w.check(Raft, x.raft.lead(n.id, term))
	applied, _ := n.cell.Applied()
	x.w.check(Durable, complete(&x.log, n.id, term, applied))
	x.stable = x.w.now
	if p := x.w.probe; p != nil {
		p.elected(term)
	}
}

// leads judges what a client hears about its leadership and its predecessor.
func (x *witness) leads(c *client, g *machine.ClaimState) {
	list := x.leaders[g.Names[0]]
	for i := range list {
		if t := &list[i]; t.token == g.Token {
			if t.term != g.Term {
				x.w.fail(Leaders, "client %d leads %s in term %d by its answer, and in term %d by the record", c.id, g.Names[0], g.Term, t.term)
			}
			p := g.Predecessor
			var want tenure // the last leader that was not cancelled
			for _, earlier := range list[:i] {
				if earlier.create == t.create && !earlier.unused {
					want = earlier
				}
			}
			if want.token != p.Token || want.value != p.Value {
				x.w.fail(Leaders, "client %d received the predecessor %+v, which was %+v", c.id, p, want)
			}
			if p.Ended == locks.Transferred {
				x.w.sometimes(handedOver)
			}
			return
		}
	}
	x.w.fail(Leaders, "client %d leads %s with token %d by its answer, and no record has that token", c.id, g.Names[0], g.Token)
}

// byToken sorts grants. Results and events come in separate lists, so only the tokens have the order of all.
func byToken(l []*machine.ClaimState) {
	sort.Slice(l, func(i, j int) bool { return l[i].Token < l[j].Token })
}

type emptyReader struct{}

func (emptyReader) Read([]byte) (int, error) { return 0, io.EOF }
