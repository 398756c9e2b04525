package placement

import (
	"slices"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
)

// Node describes a node's local replicas of the cells other than the default cell.
type Node struct {
	ID raftnode.NodeID
	// Incarnations and Seen are the replica incarnations and the directory version that are stored on the node's disk; see
	// [raftnode.Incarnations].
	Incarnations []raftnode.Incarnation
	Seen         uint64
	// Started reports whether a replica is running, or has failed, in this process.
	Started func(raftnode.Incarnation) bool
}

// Action is an operation that a node performs on one of its replicas.
type Action int

// The actions, in the order in which they occur in a replica's life.
const (
	Add            Action = iota + 1 // record the replica in the node's list
	Start                            // start the replica
	MarkForRemoval                   // stop the replica, and mark it for removal at Step.Version
	Remove                           // delete the replica's files, and drop it from the list
	RecordVersion                    // store Step.Version as the newest directory version seen
	Gone                             // tell the directory that the replica's files are deleted
)

// Step is one action that a node must perform on one replica.
type Step struct {
	Action      Action
	Incarnation raftnode.Incarnation
	Version     uint64 // the directory version on which the step is based
	// Origin is the cell's row if the action starts an initial member without data, which bootstraps the cell. Other replicas
	// without data wait for the leader.
	Origin *machine.CellRow
}

// NextSteps returns the steps that bring a node's replicas in line with the directory. The steps may run in any order.
func NextSteps(d *machine.Directory, n Node) (steps []Step) {
	if d.Version < n.Seen {
		d = &machine.Directory{}
	}
	do := func(a Action, x raftnode.Incarnation, origin *machine.CellRow) {
		steps = append(steps, Step{a, x, d.Version, origin})
	}
	for _, x := range n.Incarnations {
		c, seat := d.Find(uint64(x.Group)), matchSeat(n.ID, x.Number)
		switch {
		case x.Condemned:
			do(Remove, x, nil)
		case c != nil && (c.Ended || slices.ContainsFunc(c.Left, seat)):
			do(MarkForRemoval, x, nil)
		case n.Started(x):
		case x.Begun:
			do(Start, x, nil)
		case c != nil && slices.ContainsFunc(c.First, seat):
			do(Start, x, c)
		case c != nil:
			do(Start, x, nil)
		}
	}
	for _, c := range d.Cells {
		for _, s := range c.Left {
			x := incarnationOf(c, s)
			switch {
			case s.Node != uint64(n.ID) || slices.ContainsFunc(n.Incarnations, func(y raftnode.Incarnation) bool {
				return y.Group == x.Group && (c.Ended || y.Number == x.Number)
			}):
			case n.Seen < c.Changed:
				do(RecordVersion, x, nil)
			default:
				do(Gone, x, nil)
			}
		}
		isOfCell := func(x raftnode.Incarnation) bool { return x.Cell == c.Name }
		if s, ok := SeatOf(c, n.ID); ok && !slices.ContainsFunc(n.Incarnations, isOfCell) {
			do(Add, incarnationOf(c, s), nil)
		}
	}
	return steps
}

// SeatOf returns the assignment for which a node without a replica of the cell must create a replica. An initial member creates
// its replica even if it is already leaving, because the cell may need it to bootstrap.
func SeatOf(c *machine.CellRow, node raftnode.NodeID) (machine.Seat, bool) {
	for _, s := range c.Leaving {
		if s.Node == uint64(node) && slices.Contains(c.First, s) {
			return s, true
		}
	}
	for _, s := range c.Wanted {
		if s.Node == uint64(node) {
			return s, true
		}
	}
	return machine.Seat{}, false
}

func matchSeat(node raftnode.NodeID, incarnation uint16) func(machine.Seat) bool {
	return func(s machine.Seat) bool { return s.Node == uint64(node) && s.Incarnation == incarnation }
}

func incarnationOf(c *machine.CellRow, s machine.Seat) raftnode.Incarnation {
	return raftnode.Incarnation{Cell: c.Name, Group: raftnode.GroupID(c.Number), Number: s.Incarnation}
}

// memberOf returns the Raft member for a replica assignment. The member has no address, because addresses belong to nodes.
func memberOf(s machine.Seat) raftnode.Member {
	return raftnode.Member{ID: raftnode.ReplicaID(raftnode.NodeID(s.Node), s.Incarnation), Name: s.Name}
}

// InitialMembers returns the initial members of a cell.
func InitialMembers(c *machine.CellRow) (list []raftnode.Member) {
	for _, s := range c.First {
		list = append(list, memberOf(s))
	}
	return list
}

// Nodes converts the members of the default cell to the directory's list of nodes.
func Nodes(members []raftnode.Member) (list []machine.Node) {
	for _, m := range members {
		list = append(list, machine.Node{ID: uint64(m.ID), Name: m.Name, Voter: !m.Learner})
	}
	return list
}
