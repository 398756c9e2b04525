package placementsim

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/rs/zerolog"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/placement"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/testkit/memdisk"
)

// node simulates how a real node reconciles its replicas with the directory. It stores the real list of incarnations on its disk.
type node struct {
	w     *world
	id    raftnode.NodeID
	name  string
	voter bool
	fs    *memdisk.Disk

	zone    string // Where the node runs. It is empty until the phase with zones.
	labeled bool   // The node announces its zone.

	up           bool
	incarnations raftnode.Incarnations
	replicas     []*replica
	view         int // The index of the directory version that the node sees, in world.history.

	// The rounds in which the node restarts, reconnects, and sees directory updates again.
	restartAt, cutUntil, staleUntil int
	crashIn                         int // The node crashes after this many disk operations. Zero means no crash.
	// The directory for which the last reconciliation found no step. Nil forces a reconciliation.
	reconciled *machine.Directory
}

var errDown = errors.New("the node is down")

func newNode(w *world, name string, voter bool) *node {
	n := &node{
		w:     w,
		id:    raftnode.NodeID(len(w.nodes)+1+w.round*8)<<20 | raftnode.NodeID(w.rng.IntN(1<<16)),
		name:  name,
		voter: voter,
		fs:    memdisk.New(),
	}
	n.fs.SetHook(func(op memdisk.Op) error {
		if n.crashIn > 0 && n.up {
			n.crashIn--
			if n.crashIn == 0 {
				n.crash()
			}
		}
		if !n.up {
			return errDown
		}
		return nil
	})
	n.start()
	return n
}

// start opens the data directory. The node replays the log of the default cell, and therefore starts with an older directory.
func (n *node) start() {
	n.up, n.crashIn, n.reconciled = true, 0, nil
	host, err := raftnode.NewHost(raftnode.HostConfig{
		Identity: raftnode.Identity{Cluster: 1, Node: n.id, Name: n.name}, Dir: "data", FS: n.fs, Seed: 1, Logger: zerolog.Nop(),
		Transport: func(raftnode.Identity, raftnode.Receiver) (raftnode.Transport, error) { return noopTransport{}, nil },
	})
	if err != nil {
		n.w.failInvariant(invariantNoSpontaneousFailure, "%s: %v", n.name, err)
	}
	n.incarnations, n.view = host.Incarnations(), n.w.rng.IntN(n.view+1)
}

// crash cuts the node's power.
func (n *node) crash() {
	n.w.tracef("%s crashes", n.name)
	n.up, n.replicas, n.restartAt = false, nil, n.w.round+1+n.w.rng.IntN(12)
	n.fs.Crash(memdisk.Survival{Keep: func(changes int) int { return n.w.rng.IntN(changes + 1) }})
}

func (n *node) visibleDirectory() *machine.Directory { return n.w.history[n.view] }

func (n *node) findReplica(group raftnode.GroupID) *replica {
	for _, r := range n.replicas {
		if r.incarnation.Group == group {
			return r
		}
	}
	return nil
}

func (n *node) nextSteps() []placement.Step {
	stays, seen := n.incarnations.List()
	return placement.NextSteps(n.visibleDirectory(), placement.Node{
		ID:           n.id,
		Incarnations: stays,
		Seen:         seen,
		Started:      func(x raftnode.Incarnation) bool { return n.findReplica(x.Group) != nil },
	})
}

// reconcileReplicas updates the node's view of the directory, and executes the resulting steps.
func (n *node) reconcileReplicas() {
	w := n.w
	if !n.up && w.round >= n.restartAt {
		n.start()
	}
	if !n.up {
		return
	}
	if newest := len(w.history) - 1; !w.directoryDown && max(n.staleUntil, n.cutUntil) <= w.round && n.view < newest {
		n.view += 1 + w.rng.IntN(newest-n.view)
		if !w.faultOneIn(3) {
			n.view = newest
		}
	}
	for again := true; again && n.up && n.reconciled != n.visibleDirectory(); {
		steps := n.nextSteps()
		again = false
		if len(steps) == 0 {
			n.reconciled = n.visibleDirectory()
		}
		for _, step := range steps {
			if w.faultOneIn(25) {
				n.crashIn = 1 + w.rng.IntN(12)
			}
			err := n.executeStep(step)
			if !n.up {
				w.countSituation([]string{
					placement.Add: "a crash while a stay is added", placement.Start: "a crash while a replica starts",
					placement.MarkForRemoval: "a crash while a stay is condemned",
					placement.Remove:         "a crash while files are removed",
					placement.RecordVersion:  "a crash while a version is noted",
					placement.Gone:           "",
				}[step.Action])
				return
			}
			if err != nil {
				w.failInvariant(invariantNoSpontaneousFailure, "%s, step %d of %+v: %v", n.name, step.Action, step.Incarnation, err)
			}
			again = again || (step.Action != placement.Gone && !w.faultOneIn(3))
		}
	}
}

func (n *node) executeStep(step placement.Step) error {
	x := step.Incarnation
	n.w.tracef("%s: step %d of %+v", n.name, step.Action, x)
	switch step.Action {
	case placement.Add:
		return n.incarnations.Add(x.Cell, x.Group, x.Number)
	case placement.Start:
		return n.startReplica(x, step.Origin)
	case placement.MarkForRemoval:
		n.w.checkRemoval(n, x)
		if r := n.findReplica(x.Group); r != nil {
			n.replicas = slices.DeleteFunc(n.replicas, func(other *replica) bool { return other == r })
			if err := r.close(); err != nil {
				return err
			}
		}
		return n.incarnations.MarkForRemoval(x.Group, step.Version)
	case placement.Remove:
		return n.incarnations.Remove(x.Group)
	case placement.RecordVersion:
		return n.incarnations.RecordVersion(step.Version)
	}
	n.w.sendToDirectory(n, &machine.NoteSeat{Number: uint64(x.Group), Incarnation: x.Number, Gone: true})
	return nil
}

// turnReplicas runs a turn of each replica that has work. At the start of a round, every replica gets a turn.
func (n *node) turnReplicas(all bool) {
	for _, r := range n.replicas {
		if n.up && r.Replica != nil {
			r.runTurn(all)
		}
	}
}

// noopTransport is the transport of a host that starts no groups. The simulation drives the replicas itself.
type noopTransport struct{}

func (noopTransport) Flush()                                                                        {}
func (noopTransport) Send(raftnode.GroupID, *raftpb.Message)                                        {}
func (noopTransport) SendPayload(raftnode.GroupID, raftnode.NodeID, []byte) bool                    { return false }
func (noopTransport) SendSnapshot(raftnode.GroupID, *raftpb.Message, func() (io.ReadCloser, error)) {}
func (noopTransport) SetPeers(map[raftnode.NodeID][]string)                                         {}
func (noopTransport) Close() error                                                                  { return nil }

func (noopTransport) Request(context.Context, raftnode.GroupID, raftnode.Member, []byte) ([]byte, error) {
	return nil, errDown
}
