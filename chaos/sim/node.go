package sim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/coordinator/cell"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/internal/testing/memdisk"
	"github.com/conch-lock/conch/raftnode"
)

// The cluster and group that is simulated.
const (
	clusterID = 77
	groupID   = raftnode.GroupID(1)
)

// node is one machine, or one stay of the cell on a machine. Its disk outlives its processes.
type node struct {
	w     *world
	id    raftnode.NodeID
	rng   *rand.Rand
	clock clock
	wall  time.Duration // how far its wall clock is off
	boot  uint32
	drive
	stay

	founder bool // one of the initial members
	retired bool // it was removed from the group, and does not start again
	refused bool // its data are damaged, and it does not start with them
	off     bool // it does not start until everything heals, or until that is over

	program  program
	programs *rand.Rand // draws those to come
	chosen   bool       // program is that of the next process, and not to be drawn
	stranded bool       // the release met what it does not know here, and is not started again
	host     *raftnode.Host
	flooring bool // it writes the floor of its data directory

	// Where it is to crash.
	point point
	left  int  // after being there so often; 0: it is not
	joint bool // as soon as a joint configuration is entered

	// When it crashed as the leader.
	leadAtFall bool
	lastAtFall uint64 // the last entry of any other node

	// The process.
	up       bool
	run      int // counts processes, so that what was meant for an earlier one is lost
	term     uint64
	paused   time.Duration
	cell     *cell.Cell
	replica  *raftnode.Replica
	server   *server
	in       raftnode.Inputs
	spare    []raftnode.PeerMessage // memory for those to come
	letters  []*letter              // those in the inputs whose memory can be used again
	calls    []func()               // work of the node itself, and of operators, for the next turn
	turnAt   time.Duration          // of the next turn
	turnSeq  uint64                 // its place among the events; 0: none is planned
	lastTurn time.Duration          // by its own clock
	lag      time.Duration          // how long the disk takes in this turn
	synced   time.Duration          // how long the writes of the log took since the last turn began
	work     time.Duration          // how long changes of the state take in this turn
	busy     time.Duration          // until when the turn takes that was begun last
	promised bool                   // it has fsynced since it promised something last
	unproven int                    // entries that it proposed and has not seen applied
	dropped  uint64                 // rounds that it dropped since too much was not committed
	quorums  *quorums               // of the members as it applied them last; nil: it has just begun with them
}

// newNode makes a node on a machine of its own.
func (w *world) newNode() *node { return w.newNodeOn(raftnode.NodeID(len(w.nodes)+1) << machineShift) }

// newNodeOn makes a node. In a run with stays its id has that of the machine, and the next stay.
func (w *world) newNodeOn(host raftnode.NodeID) *node {
	number := uint64(len(w.nodes) + 1)
	id := raftnode.NodeID(number)
	if w.set.work&Staying != 0 {
		id = raftnode.ReplicaID(host, uint16(number))
	}
	rng := w.stream(streamNode, number)
	n := &node{w: w, id: id, rng: rng, drive: newDrive(), clock: newClock(rng), programs: w.stream(streamProgram, number)}
	n.stay.sampling = w.stream(streamStays, number)
	n.fs.SetHook(n.hook)
	w.nodes = append(w.nodes, n)
	return n
}

// node finds a node by its id, whose last bits are its number with and without stays; nil: there is none.
func (w *world) node(id raftnode.NodeID) *node {
	if i := int(id.Incarnation()) - 1; i >= 0 && i < len(w.nodes) && w.nodes[i].id == id {
		return w.nodes[i]
	}
	return nil
}

// start starts the process from what is on the disk.
func (n *node) start() {
	if n.up || n.retired || n.refused || n.off {
		return
	}
	if n.replica != nil {
		n.cell.Machine().Close()
		n.replica = nil
	}
	if !n.chosen {
		n.program = n.choose()
	}
	n.chosen = false
	n.boot++
	n.run++
	n.broken = broken{}
	run := n.run
	host, err := n.openDir()
	if n.run != run { // it crashed meanwhile
		n.w.sometimes(crashedStarting)
		return
	}
	if err != nil {
		n.startFailed(err)
		return
	}
	n.host = host
	config := cell.Config{
		Self: n.id, Boot: n.boot, Limits: n.w.set.limits,
		Wall:       n.wallMillis,
		Send:       n.sendPayload,
		Output:     n.output,
		Leadership: func(raftnode.NodeID) {},
		Restored:   func() { n.server.restored() },
		Floor:      machine.Level(host.Floor()), RaiseFloor: n.raiseFloor, MaxLevel: n.most(),
	}
	if n.announces() {
		config.Members = n.members
	}
	n.cell = cell.New(config)
	n.server = newServer(n)
	n.cell.Tick(n.clock.local(n.w.now)) // A real cell knows the time before it restores a snapshot, because its clock starts at 0.
	var initial []raftnode.Member
	if n.founder {
		for _, founder := range n.w.nodes[:n.w.cfg.Nodes] {
			initial = append(initial, member(founder.id))
		}
	}
	replica, err := raftnode.NewReplica(raftnode.ReplicaConfig{
		Cluster: clusterID, Group: groupID, Node: n.id, FS: n.fs, Dir: "cell", Initial: initial, Begun: n.begun,
		Machine: tap{n.cell, n}, Outbox: n, MembersChanged: n.membersChanged,
		Tuning:     n.w.set.tuning,
		Rand:       rand.New(rand.NewPCG(n.rng.Uint64(), 2)),
		Background: n.background,
		Writer:     &logWriter{n: n, run: run},
		Logger:     zerolog.New(logWatch{n}).Level(zerolog.InfoLevel),
	})
	if n.run != run { // it crashed meanwhile
		n.w.sometimes(crashedStarting)
		n.cell.Machine().Close()
		return
	}
	if err != nil {
		n.cell.Machine().Close()
		n.startFailed(err)
		return
	}
	n.begun = n.begun || n.founder || replica.Status().Snapshot > 0
	n.hurt = false
	n.replica, n.up, n.term, n.dropped = replica, true, 0, 0
	n.quorums = quorumsOf(replica.Status())
	if n.wounded {
		n.scars, n.newest = 2, replica.Status().Snapshot
	}
	n.w.logf("node %v starts %v", n.id, n.program)
	n.started()
	n.upgradeLater()
	n.wake(0)
}

func member(id raftnode.NodeID) raftnode.Member {
	if host := id >> machineShift; host != 0 { // all its stays have one name, and no address
		return raftnode.Member{ID: id, Name: fmt.Sprint("n", host)}
	}
	return raftnode.Member{ID: id, Name: fmt.Sprint("n", id), Address: fmt.Sprint("n", id, ":1")}
}

// crash cuts the power: the process is gone and any part of what was not synced survives. The node starts again after a
// while.
func (n *node) crash(why string) {
	n.w.logf("node %v crashes %s", n.id, why)
	n.w.sometimes(crashed)
	n.died()
	n.down()
	n.fs.Crash(survival(n.rng))
	n.missed()
	again := between(n.rng, 20*time.Millisecond, 4*time.Second)
	if n.w.healed != 0 {
		again = 20 * time.Millisecond // its disk failed before everything healed, and shows it only now
	}
	n.w.after(again, n.start)
}

// missed notifies the other nodes that their connections to the node's process ended.
func (n *node) missed() {
	for _, p := range n.w.nodes {
		if p != n && n.w.net.chance(0.9) {
			run := p.run
			n.w.after(between(n.w.net.rng, 100*time.Microsecond, 5*time.Millisecond), func() {
				if p.run == run && p.up {
					p.in.Lost = append(p.in.Lost, n.id)
					p.wake(0)
				}
			})
		}
	}
}

// errEnded is the result of a snapshot whose receiver's process ended.
var errEnded = errors.New("the receiver's process ended")

func (n *node) down() {
	n.up = false
	n.run++
	for _, s := range n.in.Snapshots {
		s.Done(errEnded)
	}
	n.in, n.calls, n.letters = raftnode.Inputs{}, nil, nil
	n.turnSeq, n.lag, n.synced, n.paused, n.busy, n.unproven = 0, 0, 0, 0, 0, 0
}

// stop ends the process in order.
func (n *node) stop() {
	n.disarm()
	if n.replica == nil {
		return
	}
	if n.up {
		n.down()
		_ = n.replica.Close()
		n.fs.Crash(memdisk.KeepUnsynced())
	}
	n.cell.Machine().Close()
	n.replica = nil
}

// wake makes the node take a turn soon.
func (n *node) wake(d time.Duration) {
	if !n.up {
		return
	}
	at := max(n.w.now+d, n.paused, n.busy)
	if n.turnSeq != 0 && n.turnAt <= at {
		return
	}
	n.w.events++
	n.turnAt, n.turnSeq = at, n.w.events
}

// turnTakes is how long a turn takes beside what the disk takes.
const turnTakes = 20 * time.Microsecond

func (n *node) turn() {
	n.turnSeq = 0
	if n.w.now < n.paused {
		n.wake(n.paused - n.w.now)
		return
	}
	n.lag, n.work = 0, 0
	local := n.clock.local(n.w.now)
	if n.cell.Leading() && local-n.lastTurn > 100*time.Millisecond {
		n.w.sometimes(ownPauseNotCounted)
	}
	n.lastTurn = local
	n.server.turn(local)
	calls, in, run := n.calls, n.in, n.run
	in.Synced, n.synced = n.synced, 0
	n.calls, n.in = nil, raftnode.Inputs{Messages: n.spare[:0]}
	for _, f := range calls {
		f()
	}
	n.cell.Tick(local)
	out, err := n.replica.Turn(local, in)
	if n.run != run {
		return // it crashed within
	}
	if err != nil {
		n.stopped(err)
		return
	}
	if n.wounded {
		n.mend(n.replica.Status().Snapshot)
	}
	n.server.answer()
	clear(in.Messages)
	n.spare = in.Messages
	n.w.net.read(n.letters)
	n.letters = n.letters[:0]
	next := n.clock.real(out.Next) - n.w.now
	if out.Busy || len(n.calls) > 0 || n.server.busy() || n.turnSeq != 0 {
		next = 0
	}
	n.turnSeq = 0
	n.busy = n.w.now + max(n.lag, turnTakes) + n.work
	n.wake(next)
}

// background runs work on files a while later, as a goroutine of its own does.
func (n *node) background(work func()) {
	run := n.run
	n.w.after(between(n.rng, 10*time.Microsecond, 20*time.Millisecond), func() {
		if n.run == run && n.up {
			work()
			n.wake(0)
		}
	})
}

// toClient calls do at a client when a message from the node arrives there, unless the link is cut by then.
func (n *node) toClient(c *client, do func()) {
	run := n.run
	n.w.after(n.lag+n.work+n.w.net.delay(), func() {
		if n.run == run && !c.isCut(n.id) {
			c.receive(do)
		}
	})
}

// output takes the result of applying entries.
func (n *node) output(out machine.Output) {
	if n.up {
		n.work += n.w.ailing.takes(len(out.Changes))
	}
	n.server.output(out)
}

// wallMillis is what the node's wall clock shows.
func (n *node) wallMillis() int64 { return int64((n.w.now + n.wall) / time.Millisecond) }
