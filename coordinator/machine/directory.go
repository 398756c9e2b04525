package machine

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/record"
)

// Limits on the cell directory.
const (
	MaxCells             = 1000 // existing cells, excluding `default`
	MaxReplicas          = 100  // replicas on one node, including `default`
	MaxCellOn            = 15   // nodes that a cell's placement may name
	maxNodes             = 128
	maxDepartingReplicas = 64   // a cell with this many Leaving and Left seats cannot be moved
	maxDeletedCellRows   = 1000 // rows of fully removed cells that are kept; older rows are dropped
	maxCellNumber        = 1<<31 - 1
)

// Directory lists the other cells of a cluster, and is stored in the cell `default`. A Directory and everything that it points
// to are immutable, so other goroutines may keep it.
//
// Every node has a replica of `default`, and runs the cells in which the directory gives it a seat. The leader of each cell
// reconciles the cell's members with its row. Nodes and leaders report their progress with [NoteSeat].
type Directory struct {
	// Version is the log index of the last change, or 0 if there never was another cell.
	Version uint64
	// Nodes are the members of `default` at the log index NodesAt, sorted by ID.
	Nodes   []Node
	NodesAt uint64
	// Cells is sorted by cell number, and includes deleted cells.
	Cells []*CellRow
	// Drained are the ids of the members that get no cell unless a request names them.
	Drained []uint64
	// FormerVoters are the names of the nodes that lost their votes in a recovery of `default`. They are promoted again until
	// `default` has VoterTarget voters.
	FormerVoters []string
	VoterTarget  uint64

	lastCellNumber uint64 // the highest cell number issued so far
	maxDroppedLead uint64 // the largest Lead among the dropped rows; at least 1 once a row was dropped
	lastAdoption   uint64 // used only in cells other than `default`: see Adopt
}

// Node is a member of `default`.
type Node struct {
	ID    uint64
	Name  string
	Voter bool
}

// Seat assigns one replica of a cell to a node.
type Seat struct {
	Node uint64
	Name string // the node's name
	// Incarnation is the replica's incarnation number, which is unique within the cell. A replica that has left never returns: its node
	// gets a new seat instead.
	Incarnation uint16
}

// Key is the ID and the hash of an access token. The zero value means no token.
type Key struct {
	ID   string
	Hash [32]byte
}

// CellRow is the directory entry of one cell.
type CellRow struct {
	Number  uint64 // the ID of the cell's Raft group, which is never reused
	Name    string
	Changed uint64 // log index of the row's last change
	Origin

	// On names the nodes that the cell should run on. If it is empty, the cell runs on the voters of `default`.
	On []string
	// A seat starts in Wanted, is in Leaving until the cell has removed that member, and is then in Left until its node has
	// deleted the files. A node may delete files only because of Left or Ended: a row that lacks a seat may simply be outdated.
	Wanted, Leaving, Left []Seat
	LastIncarnation       uint16 // the incarnation number of the newest seat
	// Quorum is the smallest majority that the cell may ever have had.
	Quorum uint64
	// Ended is set once the cell is deleted.
	Ended bool

	// Administrator is the access token that the cell should adopt as its administrator. Adoptions counts how often it was set.
	Administrator Key
	Adoptions     uint64

	// reportedMode overrides Origin.Mode if hasReportedMode is set: see [NoteAuthMode].
	reportedMode    rbac.Mode
	hasReportedMode bool
}

// Origin holds all parameters from which a cell's initial state is derived. It never changes.
type Origin struct {
	First         []Seat // the initial members
	CreatedMillis int64  // creation time in Unix milliseconds
	// CellIncarnation is the cell's incarnation ID: see [Machine.CellIncarnation].
	CellIncarnation uint64
	Level           Level
	Settings        store.Settings
	Mode            rbac.Mode
	Admin           Key
	// Above is where the cell's tokens, revisions and session IDs start. Lead is how far Above was ahead of [level4Watermark],
	// and is nonzero whenever Above is.
	Above, Lead uint64
	Backup      uint64 // ID of the file with the initial state on the first seat's node, or 0
	Nonce       uint64 // nonce of the request that created the cell
}

// Find returns the row of the cell with the given number, or nil.
func (d *Directory) Find(number uint64) *CellRow {
	if i, ok := d.indexOf(number); ok {
		return d.Cells[i]
	}
	return nil
}

func (d *Directory) indexOf(number uint64) (int, bool) {
	return slices.BinarySearchFunc(d.Cells, number, func(c *CellRow, n uint64) int { return cmp.Compare(c.Number, n) })
}

// Named returns the existing cell with the given name, or nil. It ignores deleted cells.
func (d *Directory) Named(name string) *CellRow {
	for _, c := range d.Cells {
		if c.Name == name && !c.Ended {
			return c
		}
	}
	return nil
}

// Created returns the cell that the request with this name and nonce created, even if the cell was deleted since. It returns nil
// if there is none.
func (d *Directory) Created(name string, nonce uint64) *CellRow {
	for _, c := range d.Cells {
		if c.Name == name && c.Nonce == nonce && nonce != 0 {
			return c
		}
	}
	return nil
}

// lastCreation returns the latest wall time at which a cell with this name can have been created, or 0 if there never was such a
// cell.
func (d *Directory) lastCreation(name string) (millis int64) {
	for _, c := range d.Cells {
		if c.Name == name || d.maxDroppedLead != 0 { // a dropped row may have had the name, and is older than other rows
			millis = max(millis, c.CreatedMillis)
		}
	}
	return millis
}

// CellCountOn returns the number of cells, excluding `default`, that have a wanted or leaving seat on a node.
func (d *Directory) CellCountOn(node uint64) (n int) {
	for _, c := range d.Cells {
		if c.Seated(node) {
			n++
		}
	}
	return n
}

// Seated reports whether a node has a wanted or leaving seat, and so may be a member of the cell.
func (c *CellRow) Seated(node uint64) bool {
	return lastSeatIndex(c.Wanted, node) >= 0 || lastSeatIndex(c.Leaving, node) >= 0
}

// MayStillCommit reports whether a deleted cell may still commit entries, because a quorum of its nodes may not know of the deletion.
func (c *CellRow) MayStillCommit() bool {
	return c.Ended && uint64(len(SeatNodeNames(c.Left))) >= c.Quorum
}

// lastSeatIndex returns the index of the last seat on a node, or -1.
func lastSeatIndex(list []Seat, node uint64) int {
	for i, s := range slices.Backward(list) {
		if s.Node == node {
			return i
		}
	}
	return -1
}

// SeatNodeNames returns the sorted, distinct node names of the seats.
func SeatNodeNames(seats []Seat) (names []string) {
	for _, s := range seats {
		names = append(names, s.Name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// nodeNamed returns the member with the given name, or the zero Node. While a member is being replaced, two have the name, and
// the voter is returned.
func nodeNamed(nodes []Node, name string) (found Node) {
	for _, n := range nodes {
		if n.Name == name && !found.Voter {
			found = n
		}
	}
	return found
}

// clone returns a copy of the row whose seat lists can be modified.
func (c *CellRow) clone() *CellRow {
	next := *c
	next.Wanted, next.Leaving, next.Left = slices.Clone(c.Wanted), slices.Clone(c.Leaving), slices.Clone(c.Left)
	return &next
}

// desiredNodes returns the nodes that the cell should run on. A named node that is currently not a member keeps its seat.
func (c *CellRow) desiredNodes(nodes []Node) (list []Node) {
	if len(c.On) == 0 {
		return slices.DeleteFunc(slices.Clone(nodes), func(n Node) bool { return !n.Voter })
	}
	for _, name := range c.On {
		if n := nodeNamed(nodes, name); n.ID != 0 {
			list = append(list, n)
		} else if i := slices.IndexFunc(c.Wanted, func(s Seat) bool { return s.Name == name }); i >= 0 {
			list = append(list, Node{ID: c.Wanted[i].Node, Name: name})
		}
	}
	return list
}

// reassignSeats gives each desired node a seat, and moves all other seats to Leaving. It drops the Left seats of nodes that are
// no longer members.
func (c *CellRow) reassignSeats(nodes []Node) {
	c.Left = slices.DeleteFunc(c.Left, func(s Seat) bool {
		return !slices.ContainsFunc(nodes, func(n Node) bool { return n.ID == s.Node })
	})
	wants := c.desiredNodes(nodes)
	if c.Ended || len(wants) == 0 || int(c.LastIncarnation)+len(wants) > math.MaxUint16 {
		return
	}
	others := slices.Concat(c.Leaving, c.Wanted)
	slices.SortFunc(others, func(a, b Seat) int { return cmp.Compare(a.Incarnation, b.Incarnation) })
	c.Wanted = nil
	for _, n := range wants {
		i := lastSeatIndex(others, n.ID)
		// Keep the oldest seat: a node runs one replica of a cell at a time, and the only voter cannot leave before its successor starts.
		if len(wants) == 1 {
			i = slices.IndexFunc(others, func(s Seat) bool { return s.Node == n.ID })
		}
		if i < 0 {
			c.Wanted = append(c.Wanted, c.newSeat(n.ID, n.Name))
			continue
		}
		c.Wanted = append(c.Wanted, others[i])
		others = slices.Delete(others, i, i+1)
	}
	c.Leaving = others
	// While a node receives a fresh copy, the cell has one voter fewer than desired.
	if quorum := uint64((len(wants)-1)/2 + 1); c.Quorum == 0 || quorum < c.Quorum {
		c.Quorum = quorum
	}
}

func (c *CellRow) newSeat(node uint64, name string) Seat {
	c.LastIncarnation++
	return Seat{node, name, c.LastIncarnation}
}

// markDeleted marks the cell as deleted, and moves all its seats to Left.
func (c *CellRow) markDeleted() {
	*c = CellRow{
		Number:          c.Number,
		Name:            c.Name,
		CreatedMillis:   c.CreatedMillis,
		Lead:            c.Lead,
		Nonce:           c.Nonce,
		Left:            slices.Concat(c.Left, c.Leaving, c.Wanted),
		LastIncarnation: c.LastIncarnation,
		Quorum:          c.Quorum,
		Ended:           true,
	}
}

// directoryState owns the rows of the Directory. Each cell has a row under its number, and row 0 holds everything else.
type directoryState struct {
	*commandState
	cells *Directory // immutable; replaced on every change
}

// Directory returns the directory of the cluster's other cells. It lists cells only in `default`.
func (d *directoryState) Directory() *Directory { return d.cells }

// edit calls f with a copy of the directory, and writes the rows that differ afterwards. f must clone a CellRow before modifying
// it.
func (d *directoryState) edit(f func(next *Directory)) {
	was, next := d.cells, *d.cells
	next.Cells = slices.Clone(was.Cells)
	f(&next)
	next.pruneDeletedCells()
	for _, c := range was.Cells {
		if next.Find(c.Number) == nil {
			d.tx.Unset(tableCell, d.rowKey(c.Number))
		}
	}
	for i, c := range next.Cells {
		switch old := was.Find(c.Number); {
		case old == c:
		case old != nil && string(old.encoded()) == string(c.encoded()):
			next.Cells[i] = old
		default:
			c.Changed = d.index
			d.tx.Set(tableCell, d.rowKey(c.Number), c.encoded())
		}
	}
	if next.lastCellNumber != 0 {
		next.Version = d.index
	}
	d.tx.Set(tableCell, d.rowKey(0),
		record.AppendBlock(next.serialize(record.Encoder(nil)).Encoded(), next.fields(record.Encoder(nil)).Encoded()))
	d.cells = &next
}

// mutableRow replaces the row of a cell with a clone, and returns the clone for modification.
func (d *Directory) mutableRow(number uint64) *CellRow {
	i, _ := d.indexOf(number)
	d.Cells[i] = d.Cells[i].clone()
	return d.Cells[i]
}

// setNodes records the members of `default` at the log index at, and reassigns the seats of all cells. It ignores a list that is
// not newer than the current list.
func (d *Directory) setNodes(nodes []Node, at uint64) {
	if at <= d.NodesAt {
		return
	}
	d.pruneDrained(nodes)
	d.pruneFormerVoters(nodes)
	d.Nodes, d.NodesAt = nodes, at
	for _, c := range d.Cells {
		d.mutableRow(c.Number).reassignSeats(nodes)
	}
}

// pruneDeletedCells drops the oldest rows of fully removed cells. Their names are forgotten, so every later cell starts its
// counters as if its name had been used before.
func (d *Directory) pruneDeletedCells() {
	over := func(c *CellRow) bool { return c.Ended && len(c.Left) == 0 }
	surplus := -maxDeletedCellRows
	for _, c := range d.Cells {
		if over(c) {
			surplus++
		}
	}
	d.Cells = slices.DeleteFunc(d.Cells, func(c *CellRow) bool {
		if surplus <= 0 || !over(c) {
			return false
		}
		surplus--
		d.maxDroppedLead = max(d.maxDroppedLead, c.Lead, 1)
		return true
	})
}

// How far a restore advances the directory's counters, because the backup may lack the latest changes.
const (
	recoveryCellNumberGap  = 1 << 12
	recoveryIncarnationGap = 1 << 8
)

// renewDirectory performs the directory's part of [Machine.Renew]. Cells that keep running are pinned to their current nodes,
// regardless of which nodes vote in `default` afterwards.
func (d *directoryState) renewDirectory(inPlace bool) {
	if d.cells.lastCellNumber == 0 && d.cells.lastAdoption == 0 {
		return
	}
	d.edit(func(next *Directory) {
		switch {
		case !inPlace: // in place, the counter stays, so that a cell does not adopt its row's access token again
			next.lastAdoption, next.Drained, next.FormerVoters, next.VoterTarget = 0, nil, nil, 0
		case d.level >= 5:
			next.recordFormerVoters()
		}
		if next.lastCellNumber != 0 {
			next.lastCellNumber += recoveryCellNumberGap
		}
		for _, c := range next.Cells {
			switch c := next.mutableRow(c.Number); {
			case !inPlace:
				c.markDeleted()
				c.Left = nil
			case !c.Ended:
				c.On = SeatNodeNames(c.Wanted)
				c.LastIncarnation += min(recoveryIncarnationGap, math.MaxUint16-c.LastIncarnation)
			}
		}
	})
}

// recordFormerVoters remembers the voters before a recovery leaves only one.
func (d *Directory) recordFormerVoters() {
	names, voters := slices.Clone(d.FormerVoters), uint64(0)
	for _, n := range d.Nodes {
		if n.Voter {
			names, voters = append(names, n.Name), voters+1
		}
	}
	slices.Sort(names)
	d.FormerVoters, d.VoterTarget = slices.Compact(names), max(d.VoterTarget, voters)
}

// pruneFormerVoters forgets the nodes that vote again or were removed, and all nodes once there are enough voters.
func (d *Directory) pruneFormerVoters(nodes []Node) {
	d.FormerVoters = slices.DeleteFunc(slices.Clone(d.FormerVoters), func(name string) bool {
		n := nodeNamed(nodes, name)
		return n.ID == 0 || n.Voter
	})
	voters := slices.DeleteFunc(slices.Clone(nodes), func(n Node) bool { return !n.Voter })
	if len(d.FormerVoters) == 0 || uint64(len(voters)) >= d.VoterTarget {
		d.FormerVoters, d.VoterTarget = nil, 0
	}
}

// rebuild reads the directory from its rows.
func (d *directoryState) rebuild() error {
	next := &Directory{}
	d.cells = next
	return d.eachRow(tableCell, func(number uint64, row []byte) error {
		r := record.NewReader(row)
		readField := func(record.Field, *record.Reader) bool { return false }
		if number == 0 {
			next.serialize(record.Decoder(r))
			readField = record.FieldReader(next.fields)
		} else {
			c := &CellRow{Number: number}
			c.serialize(record.Decoder(r))
			next.Cells = append(next.Cells, c)
		}
		if r.Len() > 0 {
			r.Block(readField)
		}
		if err := r.Done(); err != nil {
			return fmt.Errorf("row %d of the directory: %w", number, err)
		}
		return nil
	})
}

// check verifies that cell names are unique, and that no seat occurs twice.
func (d *directoryState) check() error {
	for _, c := range d.cells.Cells {
		if c.Number > d.cells.lastCellNumber || (!c.Ended && d.cells.Named(c.Name) != c) {
			return fmt.Errorf("cell %q has the number %d, of %d, or another cell has its name", c.Name, c.Number, d.cells.lastCellNumber)
		}
		seen := map[uint16]bool{}
		for _, s := range slices.Concat(c.Wanted, c.Leaving, c.Left) {
			if s.Incarnation == 0 || s.Incarnation > c.LastIncarnation || seen[s.Incarnation] {
				return fmt.Errorf("cell %q has stay %d twice, or before it was counted", c.Name, s.Incarnation)
			}
			seen[s.Incarnation] = true
		}
	}
	return nil
}
