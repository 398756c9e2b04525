package fleet

import (
	"slices"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
)

// Node is what a node has of the other cells.
type Node struct {
	ID raftnode.NodeID
	// Stays and Seen are as on its disk: see [raftnode.Stays].
	Stays []raftnode.Stay
	Seen  uint64
	// Started reports whether the replica of a stay runs, or has failed in this process.
	Started func(raftnode.Stay) bool
}

// Action is what a node does with a stay.
type Action int

// The actions, in the order in which they come to a stay.
const (
	Add     Action = iota + 1 // list it
	Start                     // run its replica
	Condemn                   // stop its replica, and note that with Step.Version
	Remove                    // remove its files, and forget it
	See                       // note Step.Version
	Gone                      // tell the directory that nothing is left of it
)

// Step is an action of a node.
type Step struct {
	Action  Action
	Stay    raftnode.Stay
	Version uint64 // of the directory
	// Origin is set for a Start of one of the first members that has no data: it begins the cell. Other replicas without data wait
	// for the leader.
	Origin *machine.CellRow
}

// Next returns the steps that a node can take now, in any order.
func Next(d *machine.Directory, n Node) (steps []Step) {
	if d.Version < n.Seen {
		d = &machine.Directory{}
	}
	do := func(a Action, x raftnode.Stay, origin *machine.CellRow) {
		steps = append(steps, Step{a, x, d.Version, origin})
	}
	for _, x := range n.Stays {
		c, seat := d.Find(uint64(x.Group)), is(n.ID, x.Number)
		switch {
		case x.Condemned:
			do(Remove, x, nil)
		case c != nil && (c.Ended || slices.ContainsFunc(c.Left, seat)):
			do(Condemn, x, nil)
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
			x := stayOf(c, s)
			switch {
			case s.Node != uint64(n.ID) || slices.ContainsFunc(n.Stays, func(y raftnode.Stay) bool { return y.Group == x.Group && (c.Ended || y.Number == x.Number) }):
			case n.Seen < c.Changed:
				do(See, x, nil)
			default:
				do(Gone, x, nil)
			}
		}
		if s, ok := SeatOf(c, n.ID); ok && !slices.ContainsFunc(n.Stays, func(x raftnode.Stay) bool { return x.Cell == c.Name }) {
			do(Add, stayOf(c, s), nil)
		}
	}
	return steps
}

// SeatOf returns the seat that a node without a replica of a cell takes. A first member does so also if it is to leave: the cell
// may need it to begin.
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

func is(node raftnode.NodeID, stay uint16) func(machine.Seat) bool {
	return func(s machine.Seat) bool { return s.Node == uint64(node) && s.Stay == stay }
}

func stayOf(c *machine.CellRow, s machine.Seat) raftnode.Stay {
	return raftnode.Stay{Cell: c.Name, Group: raftnode.GroupID(c.Number), Number: s.Stay}
}

// memberOf returns a seat as a member of its cell. It has no address: those are the nodes'.
func memberOf(s machine.Seat) raftnode.Member {
	return raftnode.Member{ID: raftnode.ReplicaID(raftnode.NodeID(s.Node), s.Stay), Name: s.Name}
}

// Founders returns the members with which a cell begins.
func Founders(c *machine.CellRow) (list []raftnode.Member) {
	for _, s := range c.First {
		list = append(list, memberOf(s))
	}
	return list
}

// Nodes returns the members of `default` as the directory lists them.
func Nodes(members []raftnode.Member) (list []machine.Node) {
	for _, m := range members {
		list = append(list, machine.Node{ID: uint64(m.ID), Name: m.Name, Voter: !m.Learner})
	}
	return list
}
