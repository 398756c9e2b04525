package placementsim

import (
	"bytes"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"time"

	"github.com/rs/zerolog"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/placement"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/raftnode/wal"
)

var tuning = raftnode.Tuning{
	Tick:          tick,
	ElectionTicks: 4,
	SegmentBytes:  wal.MinSegment,
	SnapshotPause: -1,
	ChangeTimeout: 20 * tick,
	SnapshotHold:  10 * tick,
}

// replica wraps a real Raft replica, and implements its state machine and outbox.
type replica struct {
	*raftnode.Replica // Nil after the replica has failed.
	n                 *node
	cell              *cellModel
	incarnation       raftnode.Incarnation
	id                raftnode.NodeID
	former            []raftnode.NodeID

	in            raftnode.Inputs
	busy          bool
	reconfiguring bool // A membership change or leadership transfer is in progress.
	reading       bool // A linearizable read is in progress.
	readAt        int  // The round in which the last successful read began, or 0.

	// The remaining fields belong to the state machine, whose state is the list of applied values.
	values      []uint64
	index, term uint64
	leads       bool
	proposal    uint64 // The next value to propose, or 0.
}

// startReplica starts the replica of an incarnation.
func (n *node) startReplica(x raftnode.Incarnation, origin *machine.CellRow) error {
	w := n.w
	r := &replica{n: n, cell: w.cells[x.Group], incarnation: x, id: raftnode.ReplicaID(n.id, x.Number), busy: true}
	w.checkReplicaStart(r)
	if r.cell.failed == r.id {
		n.replicas = append(n.replicas, r)
		return nil
	}
	cfg := raftnode.ReplicaConfig{
		Cluster: 1, Group: x.Group, Node: r.id, FS: n.fs, Dir: n.incarnations.Dir(x.Cell), HadData: x.Begun, Machine: r, Outbox: r,
		MembersChanged: r.membersChanged, Tuning: tuning, Rand: rand.New(rand.NewPCG(w.rng.Uint64(), 1)), Logger: zerolog.Nop(),
	}
	if origin != nil {
		cfg.Initial = placement.InitialMembers(origin)
	}
	var err error
	r.Replica, err = raftnode.NewReplica(cfg)
	if err == nil && n.up {
		n.replicas = append(n.replicas, r)
	}
	return err
}

func (r *replica) close() error {
	if r.Replica == nil {
		return nil
	}
	defer func() { r.Replica = nil }()
	return r.Close()
}

func (r *replica) membersChanged(members []raftnode.Member, former []raftnode.NodeID) {
	r.former = former
	for _, id := range former {
		r.cell.removed[id] = true
	}
	if len(members) > 0 && r.n.incarnations.Begin(r.incarnation.Group) == nil {
		r.n.w.checkInitialMembers(r, members)
	}
}

func (r *replica) receivePacket(p packet) {
	from := raftnode.NodeID(p.message.GetFrom())
	if p.snapshot == nil {
		r.in.Messages = append(r.in.Messages, raftnode.PeerMessage{From: from, Message: p.message})
		return
	}
	if len(r.in.Snapshots) > 0 { // A real group also receives one snapshot at a time.
		return
	}
	if path, err := raftnode.Spool(
		r.n.fs, r.n.incarnations.Dir(r.incarnation.Cell), 1, p.group, p.message, bytes.NewReader(p.snapshot),
	); err == nil {
		r.in.Snapshots = append(r.in.Snapshots, raftnode.ReceivedSnapshot{From: from, Message: p.message, Path: path})
	}
}

func (r *replica) runTurn(newRound bool) {
	w := r.n.w
	if newRound && r.leads {
		r.actAsLeader()
	}
	if newRound && w.maintaining {
		r.startReadIfDue()
	}
	in := r.in
	if !newRound && !r.busy && len(in.Messages)+len(in.Snapshots)+len(in.SnapshotsSent) == 0 {
		return
	}
	r.in = raftnode.Inputs{}
	out, err := r.Turn(w.now(), in)
	r.busy = out.Busy
	if err != nil && r.n.up {
		w.failInvariant(invariantNoSpontaneousFailure, "%s: %v", r.n.name, err)
	}
}

// actAsLeader sometimes proposes a value, and takes the next step toward the membership in this node's view of the directory.
func (r *replica) actAsLeader() {
	w := r.n.w
	if w.oneIn(6) || r.cell.mustCommit != 0 {
		r.proposal = w.nextValue(r.cell)
	}
	if r.reconfiguring {
		return
	}
	row := r.n.visibleDirectory().Find(uint64(r.incarnation.Group))
	change, ok := placement.ReconcileMembers(row, r.Status(), r.former)
	if !ok {
		return
	}
	if row != w.latestDirectory().Find(row.Number) {
		w.countSituation("a leader acts on an old row")
	}
	w.tracef("%s leads %d: %+v", r.n.name, row.Number, change)
	r.reconfiguring = true
	done := func(err error) {
		r.reconfiguring = false
		if err == nil && change.Left != 0 && r.n.up {
			w.sendToDirectory(r.n, &machine.NoteSeat{Number: row.Number, Incarnation: change.Left})
		}
	}
	if change.HandOver {
		w.countSituation("a leader hands over to leave")
		r.in.Transfers = append(r.in.Transfers, raftnode.TransferRequest{To: change.To, Done: done})
		return
	}
	change.Request.Done = done
	r.in.Changes = append(r.in.Changes, change.Request)
}

// Send implements [raftnode.Outbox].
func (r *replica) Send(m *raftpb.Message) {
	if r.n.up {
		r.n.w.sendPacket(packet{group: r.incarnation.Group, message: m})
	}
}

// Flush implements [raftnode.Outbox].
func (*replica) Flush() {}

// SendSnapshot implements [raftnode.Outbox]. The sender assumes that the snapshot arrived, and learns of a loss from the next
// rejection.
func (r *replica) SendSnapshot(m *raftpb.Message, open func() (io.ReadCloser, error)) {
	to, w := raftnode.NodeID(m.GetTo()), r.n.w
	err := errDown
	if n := w.nodeOf(to); n != nil && n.findReplica(r.incarnation.Group) != nil {
		var in io.ReadCloser
		in, err = open()
		if err == nil {
			var content []byte
			content, err = io.ReadAll(in)
			if in.Close() == nil && err == nil && r.n.up {
				w.sendPacket(packet{group: r.incarnation.Group, message: m, snapshot: content})
			}
		}
	}
	r.in.SnapshotsSent = append(r.in.SnapshotsSent, raftnode.SnapshotResult{
		To: to, Index: m.GetSnapshot().GetMetadata().GetIndex(), Err: err,
	})
}

// Apply implements [raftnode.Machine].
func (r *replica) Apply(entries []raftnode.Entry) error {
	for _, e := range entries {
		r.index, r.term = e.Index, e.Term
		if e.Data != nil {
			r.applyValue(binary.BigEndian.Uint64(e.Data))
		}
	}
	return nil
}

func (r *replica) applyValue(value uint64) {
	if r.n.up {
		r.n.w.checkAppliedValue(r, value)
	}
	r.values = append(r.values, value)
}

// Applied implements [raftnode.Machine].
func (r *replica) Applied() (index, term uint64) { return r.index, r.term }

// Lead implements [raftnode.Machine].
func (r *replica) Lead(term uint64) {
	r.leads = true
	if r.n.up {
		r.n.w.checkLeader(r, term)
	}
}

// StepDown implements [raftnode.Machine].
func (r *replica) StepDown(raftnode.NodeID) { r.leads, r.proposal = false, 0 }

// Propose implements [raftnode.Machine].
func (r *replica) Propose(time.Duration, int) (payloads [][]byte, again time.Duration) {
	if r.proposal != 0 {
		payloads, r.proposal = [][]byte{binary.BigEndian.AppendUint64(nil, r.proposal)}, 0
	}
	return payloads, 0
}

// Eager implements [raftnode.Machine].
func (*replica) Eager(raftnode.NodeID) bool { return true }

// ProposalDropped implements [raftnode.Machine].
func (*replica) ProposalDropped([]byte) {}

// Receive implements [raftnode.Machine].
func (*replica) Receive(raftnode.NodeID, []byte) {}

// Snapshot implements [raftnode.Machine].
func (r *replica) Snapshot() raftnode.SnapshotSource { return valueSnapshot(r.values) }

// Restore implements [raftnode.Machine].
func (r *replica) Restore(in io.Reader, index, term uint64) error {
	b, err := io.ReadAll(in)
	r.values, r.index, r.term = nil, index, term
	for ; err == nil && len(b) >= 8; b = b[8:] {
		r.applyValue(binary.BigEndian.Uint64(b))
	}
	return err
}

// valueSnapshot is a list of applied values that implements [raftnode.SnapshotSource].
type valueSnapshot []uint64

func (p valueSnapshot) Next(buf []byte) (chunk []byte, done bool) {
	chunk = buf[:0]
	for _, value := range p {
		chunk = binary.BigEndian.AppendUint64(chunk, value)
	}
	return chunk, true
}

func (valueSnapshot) Close() {}
