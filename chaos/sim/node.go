package sim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/coordinator/cell"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/testkit/memdisk"
)

// The cluster and group that is simulated.
const (
	clusterID = 77
	groupID   = raftnode.GroupID(1)
)

// node is one machine, or one incarnation of a replica on a machine. Its disk outlives its processes.
type node struct {
	w     *world
	id    raftnode.NodeID
	rng   *rand.Rand
	clock clock
	wall  time.Duration // how far its wall clock is off
	boot  uint32
	drive
	incarnation

	initialMember bool // one of the initial members
	retired       bool // it was removed from the group, and does not start again
	refused       bool // its data are damaged, and it does not start with them
	off           bool // whether a fault keeps the node from starting

	version      version
	versionRNG   *rand.Rand // chooses the versions of future processes
	chosen       bool       // whether version is already fixed for the next process
	incompatible bool       // whether the released version met an unsupported level, and must not restart
	host         *raftnode.Host
	writingFloor bool // it writes the floor of its data directory

	// Where it is to crash.
	point crashPoint
	left  int  // how often the node reaches the point before it crashes; 0: no crash is armed
	joint bool // as soon as a joint configuration is entered

	// When it crashed as the leader.
	leadAtFall    bool
	lastAtFall    uint64 // the last entry of any other node
	appliedAtFall uint64

	// The process.
	up                 bool
	run                int // counts processes, so that what was meant for an earlier one is lost
	term               uint64
	paused             time.Duration
	cell               *cell.Cell
	replica            *raftnode.Replica
	server             *server
	in                 raftnode.Inputs
	spare              []raftnode.PeerMessage // memory for future messages
	reusableMessages   []*raftMessage         // the messages in the inputs whose memory can be reused
	calls              []func()               // work of the node itself, and of operators, for the next turn
	turnAt             time.Duration          // of the next turn
	turnSeq            uint64                 // its place among the events; 0: none is planned
	lastTurn           time.Duration          // by its own clock
	lag                time.Duration          // how long the disk takes in this turn
	synced             time.Duration          // how long the writes of the log took since the last turn began
	work               time.Duration          // how long changes of the state take in this turn
	busy               time.Duration          // when the most recent turn ends
	promised           bool                   // it has fsynced since it promised something last
	unappliedProposals int                    // entries that it proposed and has not seen applied
	dropped            uint64                 // rounds that it dropped since too much was not committed
	quorums            *quorums               // of the last applied configuration; nil right after a start or restore

	starts     int    // how many cells the node has created
	batchStart uint64 // the index of the first entry whose output has not been checked
}

// newNode creates a node on a new machine.
func (w *world) newNode() *node { return w.newNodeOn(raftnode.NodeID(len(w.nodes)+1) << machineShift) }

// newNodeOn creates a node. In a run with Incarnations, its ID combines the machine and the next incarnation.
func (w *world) newNodeOn(host raftnode.NodeID) *node {
	number := uint64(len(w.nodes) + 1)
	id := raftnode.NodeID(number)
	if w.settings.work&Incarnations != 0 {
		id = raftnode.ReplicaID(host, uint16(number))
	}
	rng := w.newRNG(rngNode, number)
	n := &node{w: w, id: id, rng: rng, drive: newDrive(), clock: newClock(rng), versionRNG: w.newRNG(rngVersion, number)}
	n.incarnation.sampling = w.newRNG(rngIncarnations, number)
	n.fs.SetHook(n.beforeFileOp)
	w.nodes = append(w.nodes, n)
	return n
}

// nodeByID returns the node with an ID, or nil. The low bits of an ID are always the node's number.
func (w *world) nodeByID(id raftnode.NodeID) *node {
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
		n.version = n.chooseVersion()
	}
	n.pinFounder()
	n.chosen = false
	n.boot++
	n.run++
	n.broken = failedFile{}
	run := n.run
	host, err := n.openDir()
	if n.run != run { // it crashed meanwhile
		n.w.cover(crashedStarting)
		return
	}
	if err != nil {
		n.startFailed(err)
		return
	}
	n.host = host
	n.starts++
	config := cell.Config{
		Self: n.id, Boot: n.boot, Limits: n.machineLimits(),
		Wall:       n.wallMillis,
		Send:       n.sendPayload,
		Output:     n.handleOutput,
		Leadership: func(raftnode.NodeID) {},
		Restored:   func() { n.server.handleRestore() },
		Floor:      machine.Level(host.Floor()), RaiseFloor: n.raiseFloor, MaxLevel: n.levelLimit(),
		Members: n.currentMembers, CountersFromClock: true,
	}
	n.cell = cell.New(config)
	n.server = newServer(n)
	n.cell.Tick(n.clock.localTime(n.w.now)) // A real cell knows the time before it restores a snapshot, because its clock starts at 0.
	var initial []raftnode.Member
	if n.initialMember {
		for _, founder := range n.w.nodes[:n.w.cfg.Nodes] {
			initial = append(initial, memberOf(founder.id))
		}
	}
	replica, err := raftnode.NewReplica(raftnode.ReplicaConfig{
		Cluster: clusterID, Group: groupID, Node: n.id, FS: n.fs, Dir: "cell", Initial: initial, HadData: n.hasHadData,
		Machine: observedCell{n.cell, n}, Outbox: n, MembersChanged: n.membersChanged,
		RoundTrip:  func(to raftnode.NodeID) time.Duration { return n.w.net.geography.roundTrip(n.id, to) },
		Tuning:     n.w.settings.tuning,
		Rand:       rand.New(rand.NewPCG(n.rng.Uint64(), 2)),
		Background: n.runInBackground,
		Writer:     &logWriter{n: n, run: run},
		Logger:     zerolog.New(logMonitor{n}).Level(zerolog.InfoLevel),
	})
	if n.run != run { // it crashed meanwhile
		n.w.cover(crashedStarting)
		n.cell.Machine().Close()
		return
	}
	if err != nil {
		n.cell.Machine().Close()
		n.startFailed(err)
		return
	}
	n.hasHadData = n.hasHadData || n.initialMember || replica.Status().Snapshot > 0
	n.corruptedSinceStart = false
	n.replica, n.up, n.term, n.dropped = replica, true, 0, 0
	n.quorums = quorumsOf(replica.Status())
	if n.mayHoldCorruption {
		n.snapshotsUntilClean, n.newest = 2, replica.Status().Snapshot
	}
	n.w.logf("node %v starts %v", n.id, n.version)
	n.compareAfterRestart()
	n.upgradeLater()
	n.scheduleTurn(0)
}

func memberOf(id raftnode.NodeID) raftnode.Member {
	if host := id >> machineShift; host != 0 { // all its incarnations have one name, and no address
		return raftnode.Member{ID: id, Name: fmt.Sprint("n", host)}
	}
	return raftnode.Member{ID: id, Name: fmt.Sprint("n", id), Address: fmt.Sprint("n", id, ":1")}
}

// crash simulates a power cut: the process ends, and any subset of the unsynced writes survives. The node restarts later.
func (n *node) crash(why string) {
	n.w.logf("node %v crashes %s", n.id, why)
	n.w.cover(crashed)
	n.recordLeaderCrash()
	n.markDown()
	n.fs.Crash(randomSurvival(n.rng))
	n.notifyPeersOfExit()
	again := randomDuration(n.rng, 20*time.Millisecond, 4*time.Second)
	if n.w.healed != 0 {
		again = 20 * time.Millisecond // its disk failed before everything healed, and shows it only now
	}
	n.w.after(again, n.start)
}

// notifyPeersOfExit notifies the other nodes that their connections to the node's process ended.
func (n *node) notifyPeersOfExit() {
	for _, p := range n.w.nodes {
		if p != n && n.w.net.withProbability(0.9) {
			run := p.run
			n.w.after(n.w.net.geography.latency(n.id, p.id)+randomDuration(n.w.net.rng, 100*time.Microsecond, 5*time.Millisecond), func() {
				if p.run == run && p.up {
					p.in.Lost = append(p.in.Lost, n.id)
					p.scheduleTurn(0)
				}
			})
		}
	}
}

// errReceiverExited is the result of a snapshot whose receiver's process ended.
var errReceiverExited = errors.New("the receiver's process ended")

func (n *node) markDown() {
	n.up = false
	n.run++
	for _, s := range n.in.Snapshots {
		s.Done(errReceiverExited)
	}
	n.in, n.calls, n.reusableMessages = raftnode.Inputs{}, nil, nil
	n.turnSeq, n.lag, n.synced, n.paused, n.busy, n.unappliedProposals = 0, 0, 0, 0, 0, 0
}

// stop shuts the process down cleanly.
func (n *node) stop() {
	n.disarmCrash()
	if n.replica == nil {
		return
	}
	if n.up {
		n.markDown()
		_ = n.replica.Close()
		n.fs.Crash(memdisk.KeepUnsynced())
	}
	n.cell.Machine().Close()
	n.replica = nil
}

// scheduleTurn makes the node run a turn soon. A turn is one iteration of the node's event loop.
func (n *node) scheduleTurn(d time.Duration) {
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

// turnDuration is how long a turn takes, excluding disk time.
const turnDuration = 20 * time.Microsecond

func (n *node) runTurn() {
	n.turnSeq = 0
	if n.w.now < n.paused {
		n.scheduleTurn(n.paused - n.w.now)
		return
	}
	n.lag, n.work = 0, 0
	local := n.clock.localTime(n.w.now)
	if n.cell.Leading() && local-n.lastTurn > 100*time.Millisecond {
		n.w.cover(ownPauseNotCounted)
	}
	n.lastTurn = local
	n.server.runTurn(local)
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
		n.checkStop(err)
		return
	}
	if n.mayHoldCorruption {
		n.recordSnapshot(n.replica.Status().Snapshot)
	}
	n.server.sendResponses()
	clear(in.Messages)
	n.spare = in.Messages
	n.w.net.recycleMessages(n.reusableMessages)
	n.reusableMessages = n.reusableMessages[:0]
	next := n.clock.trueTime(out.Next) - n.w.now
	if out.Busy || len(n.calls) > 0 || n.server.hasMoreWork() || n.turnSeq != 0 {
		next = 0
	}
	n.turnSeq = 0
	n.busy = n.w.now + max(n.lag, turnDuration) + n.work
	n.scheduleTurn(next)
}

// runInBackground runs file operations after a delay, as a background goroutine would.
func (n *node) runInBackground(work func()) {
	run := n.run
	n.w.after(randomDuration(n.rng, 10*time.Microsecond, 20*time.Millisecond), func() {
		if n.run == run && n.up {
			work()
			n.scheduleTurn(0)
		}
	})
}

// toClient calls do at a client when a message from the node arrives there, unless the link is cut by then.
func (n *node) toClient(c *client, do func()) {
	run := n.run
	n.w.after(n.lag+n.work+n.w.net.randomDelay(), func() {
		if n.run == run && !c.isCut(n.id) {
			c.receive(do)
		}
	})
}

// handleOutput processes the result of applying entries.
func (n *node) handleOutput(out machine.Output) {
	if n.up {
		n.work += n.w.degraded.applyDuration(len(out.Changes))
	}
	n.w.witness.compareOutput(n, out)
	n.server.handleOutput(out)
}

// wallMillis returns the reading of the node's wall clock.
func (n *node) wallMillis() int64 {
	return n.w.settings.epoch + int64((n.w.now+n.wall)/time.Millisecond)
}
