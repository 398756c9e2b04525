package machine

import (
	"bytes"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/testkit/tier"
)

// someNodes are three voters and two non-voters.
var someNodes = []Node{{1 << 20, "n1", true}, {2 << 20, "n2", true}, {3 << 20, "n3", true}, {4 << 20, "n4", false}, {5 << 20, "n5", false}}

// drawCellOp draws a command for the cell directory.
func (w *entryGenerator) drawCellOp() Op {
	nodes := slices.Clone(someNodes[:3+w.drawInt(3, "nodes")])
	number := uint64(2 + w.drawInt(2, "number"))
	incarnation := uint16(1 + w.drawInt(4, "stay"))
	nodes[2].ID += uint64(w.drawInt(2, "replaced"))
	key := Key{ID: fmt.Sprint("k", w.drawInt(3, "key")), Hash: [32]byte{1}}
	switch w.drawInt(8, "about") {
	case 0:
		return &NoteNodes{Nodes: nodes, At: w.request}
	case 1:
		return &NoteSeat{
			Number: number, Incarnation: incarnation,
			Gone: w.drawInt(2, "gone") == 0, SoleVoter: w.level >= 5 && w.drawInt(2, "sole") == 0,
		}
	case 2:
		return &Adopt{Number: uint64(incarnation), Administrator: key}
	}
	o := &ChangeCell{
		Change:        CellChange(max(1, w.drawInt(7, "change")-1)),
		Name:          "c",
		Number:        number,
		Nodes:         nodes,
		At:            w.request,
		Incarnation:   incarnation,
		Administrator: key,
	}
	o.On = [][]string{nil, {"n1"}, {"n2", "n3", "n4"}}[w.drawInt(3, "on")]
	if o.Change == CreateCell && w.drawInt(4, "backup") == 0 {
		o.Backup, o.Above, o.Holder = 7, 1<<40, "n2"
	}
	if w.level >= 5 && w.drawInt(3, "named") == 0 {
		o.Named = []string{"n2"}
		if w.drawInt(2, "drain") == 0 {
			o.Change = DrainNodes
		}
	}
	return o
}

// directoryDriver applies commands to the state of the default cell, one command in each entry.
type directoryDriver struct {
	t      *testing.T
	m      *Machine
	millis int64
}

func newDirectoryDriver(t *testing.T) *directoryDriver {
	l := &directoryDriver{t, New(Limits{}), 1_800_000_000_000}
	t.Cleanup(func() { l.m.Close() })
	return l
}

func (l *directoryDriver) applyOp(op Op) Reply {
	l.t.Helper()
	index, term := l.m.Applied()
	if o, ok := op.(*ChangeCell); ok && o.Nodes == nil {
		o.Nodes, o.At = someNodes, index
	}
	h := Header{Level: Newest, Millis: l.millis, Corrects: true}
	l.m.Begin()
	err := l.m.Apply(index+1, max(term, 1),
		Command{Origin: 1, Request: 1, AuthRevision: l.m.PermissionTable().AuthRevision(), Op: op}.Append(h.Append(nil)))
	if err != nil {
		l.t.Fatal(err)
	}
	p := l.m.Commit().Results[0].Reply
	if err := l.m.Check(); err != nil {
		l.t.Fatal(err)
	}
	return p
}

// mustChange applies a change, and returns the row of the changed cell.
func (l *directoryDriver) mustChange(o *ChangeCell) *CellRow {
	l.t.Helper()
	p := l.applyOp(o)
	if p.Code != OK {
		l.t.Fatalf("change %+v returned code %d (%s), want OK", o, p.Code, p.Message)
	}
	return l.m.Directory().Find(p.Number)
}

// expectRejected fails unless a change is rejected for the given reason, and leaves the directory unchanged.
func (l *directoryDriver) expectRejected(o *ChangeCell, code Code, reason string) {
	l.t.Helper()
	was := l.m.Directory()
	if p := l.applyOp(o); p.Code != code || !strings.Contains(p.Message, reason) {
		l.t.Errorf("change %+v returned code %d (%q), want code %d with %q", o, p.Code, p.Message, code, reason)
	}
	if l.m.Directory() != was {
		l.t.Errorf("change %+v modified the directory, want no modification", o)
	}
}

// removeCell deletes a cell, and reports that the cell's nodes have removed their files.
func (l *directoryDriver) removeCell(c *CellRow) {
	for _, s := range l.mustChange(&ChangeCell{Change: DeleteCell, Name: c.Name, Number: c.Number}).Left {
		l.applyOp(&NoteSeat{Number: c.Number, Incarnation: s.Incarnation, Gone: true})
	}
}

func seatsOf(c *CellRow) string {
	text := func(list []Seat) (s string) {
		for _, x := range list {
			s += fmt.Sprintf(" %s/%d", x.Name, x.Incarnation)
		}
		return s
	}
	return fmt.Sprintf("wanted%s, leaving%s, left%s", text(c.Wanted), text(c.Leaving), text(c.Left))
}

// TestReplicaAssignmentsFollowCellMovesAndNodeReplacements checks that a seat (a cell's replica on a node) goes through the states wanted,
// leaving and left, and is then removed. A node that is assigned to the cell again gets a new seat.
func TestReplicaAssignmentsFollowCellMovesAndNodeReplacements(t *testing.T) {
	l := newDirectoryDriver(t)
	l.applyOp(&NoteNodes{Nodes: someNodes, At: 1})
	if d := l.m.Directory(); !reflect.DeepEqual(d, &Directory{}) {
		t.Fatalf("with only the default cell, the directory is %+v, want an empty directory", d)
	}
	n := l.mustChange(&ChangeCell{Change: CreateCell, Name: "c", Nonce: 9}).Number
	replaced := slices.Clone(someNodes)
	replaced[1].ID++
	move := func(on ...string) Op { return &ChangeCell{Change: MoveCell, Name: "c", Number: n, On: on} }
	for _, step := range []struct {
		op   Op
		want string
	}{
		{&ChangeCell{Change: CreateCell, Name: "c", Nonce: 9}, "wanted n1/1 n2/2 n3/3, leaving, left"},
		{move("n1", "n2", "n4"), "wanted n1/1 n2/2 n4/4, leaving n3/3, left"},
		{move(), "wanted n1/1 n2/2 n3/3, leaving n4/4, left"},
		{&NoteSeat{Number: n, Incarnation: 3, Gone: true}, "wanted n1/1 n2/2 n3/3, leaving n4/4, left"},
		{&NoteSeat{Number: n, Incarnation: 3}, "wanted n1/1 n2/2 n3/5, leaving n4/4, left n3/3"},
		{&NoteSeat{Number: n, Incarnation: 3}, "wanted n1/1 n2/2 n3/5, leaving n4/4, left n3/3"},
		{&NoteSeat{Number: n, Incarnation: 3, Gone: true}, "wanted n1/1 n2/2 n3/5, leaving n4/4, left"},
		{&ChangeCell{Change: CopyCell, Name: "c", Number: n, Incarnation: 1}, "wanted n1/6 n2/2 n3/5, leaving n4/4 n1/1, left"},
		{&NoteNodes{Nodes: replaced, At: 1}, "wanted n1/6 n2/2 n3/5, leaving n4/4 n1/1, left"},
		{&NoteNodes{Nodes: replaced, At: 100}, "wanted n1/6 n2/7 n3/5, leaving n1/1 n2/2 n4/4, left"},
		{&NoteSeat{Number: n, Incarnation: 2}, "wanted n1/6 n2/7 n3/5, leaving n1/1 n4/4, left"},
		{move("n1"), "wanted n1/1, leaving n4/4 n3/5 n1/6 n2/7, left"},
	} {
		if p := l.applyOp(step.op); p.Code != OK || seatsOf(l.m.Directory().Find(n)) != step.want {
			t.Fatalf("%+v returned code %d (%q) and left the replica assignments %q, want OK and %q",
				step.op, p.Code, p.Message, seatsOf(l.m.Directory().Find(n)), step.want)
		}
		again := New(Limits{})
		index, term := l.m.Applied()
		err := again.Restore(bytes.NewReader(snapshotOf(l.m)), index, term)
		if err != nil {
			t.Fatalf("after %+v, restoring a snapshot failed: %v", step.op, err)
		}
		if got, want := again.Directory().Find(n).encoded(), l.m.Directory().Find(n).encoded(); !bytes.Equal(got, want) {
			t.Fatalf("after %+v, the cell's row from a snapshot is %x, want %x", step.op, got, want)
		}
		again.Close()
	}
}

func TestInvalidCellChangesAreRejected(t *testing.T) {
	l := newDirectoryDriver(t)
	c := l.mustChange(&ChangeCell{Change: CreateCell, Name: "c"})
	for _, name := range []string{"", "default", "none", "Billing", "-x", "a/b", "..", strings.Repeat("x", 64)} {
		l.expectRejected(&ChangeCell{Change: CreateCell, Name: name}, InvalidArgument, "name")
	}
	l.expectRejected(&ChangeCell{Change: CreateCell, Name: "c"}, CellRejected, "exists")
	l.expectRejected(&ChangeCell{Change: CreateCell, Name: "d", On: []string{"n1", "n1"}}, InvalidArgument, "twice")
	l.expectRejected(&ChangeCell{Change: CreateCell, Name: "d", On: []string{"n9"}}, NotFound, "n9")
	l.expectRejected(&ChangeCell{Change: CreateCell, Name: "d", QuotaBytes: 1}, InvalidArgument, "quota")
	l.expectRejected(&ChangeCell{Change: MoveCell, Name: "other", Number: c.Number}, CellNotFound, "other")

	// A name is free once fewer than a majority may still run its cell.
	l.mustChange(&ChangeCell{Change: DeleteCell, Name: "c", Number: c.Number})
	l.applyOp(&NoteSeat{Number: c.Number, Incarnation: 1, Gone: true})
	l.expectRejected(&ChangeCell{Change: CreateCell, Name: "c"}, CellRejected, "n2, n3")
	l.applyOp(&NoteSeat{Number: c.Number, Incarnation: 2, Gone: true})
	next := l.mustChange(&ChangeCell{Change: CreateCell, Name: "c"})
	l.mustChange(&ChangeCell{Change: DeleteCell, Name: "c", Number: c.Number})
	if l.m.Directory().Named("c") != next {
		t.Error("a late deletion of a cell changed the newer cell of the same name")
	}

	for i := 2; i < MaxReplicas; i++ {
		l.mustChange(&ChangeCell{Change: CreateCell, Name: fmt.Sprint("c", i), On: []string{"n1"}})
	}
	l.expectRejected(&ChangeCell{Change: CreateCell, Name: "d"}, LimitReached, "node n1 has 100 cells")
}

// TestRepeatedCellCreationHasNoEffect checks that a repeated command to create a cell has no effect, whether the cell still exists, was
// deleted, or has a successor.
func TestRepeatedCellCreationHasNoEffect(t *testing.T) {
	l := newDirectoryDriver(t)
	c := l.mustChange(&ChangeCell{Change: CreateCell, Name: "c", Nonce: 7})
	for i, meanwhile := range []func(){
		func() {}, func() { l.removeCell(c) }, func() { l.mustChange(&ChangeCell{Change: CreateCell, Name: "c", Nonce: 8}) },
	} {
		meanwhile()
		was := l.m.Directory()
		p := l.applyOp(&ChangeCell{Change: CreateCell, Name: "c", Nonce: 7})
		if p.Code != OK || p.Number != c.Number {
			t.Errorf("step %d: the repeated creation returned code %d (%q) and cell %d, want OK and cell %d",
				i, p.Code, p.Message, p.Number, c.Number)
		}
		if l.m.Directory() != was {
			t.Errorf("step %d: the repeated creation modified the directory", i)
		}
	}
}

// TestFencingTokensKeepIncreasingWhenACellIsRecreated checks that fencing tokens keep increasing when a cell is deleted and created again
// under the same name. This must also hold for an immediate re-creation, with a clock that was set back, and after the cell's directory row
// was dropped.
func TestFencingTokensKeepIncreasingWhenACellIsRecreated(t *testing.T) {
	tier.Require(t, tier.CI, "fills the list of deleted cells")
	l, highest := newDirectoryDriver(t), uint64(0)
	create := func(name string) *CellRow {
		c := l.mustChange(&ChangeCell{Change: CreateCell, Name: name, On: []string{"n1"}})
		if name == "c" {
			m, err := InitialState(Limits{}, c)
			if err != nil {
				t.Fatal(err)
			}
			if uint64(m.LastToken()) < highest {
				t.Fatalf("the new cell's tokens continue at %d, want at least %d", m.LastToken(), highest)
			}
			if err := m.Check(); err != nil {
				t.Fatal(err)
			}
			// Assume that the cell issues tokens at the maximum rate for 400 ms.
			highest = max(uint64(m.LastToken())+watermarkRatePerSec*2/5, uint64(cachedTokenCeiling(true, l.millis+maxClockLagMillis-1000)))
			m.Close()
		}
		return c
	}
	for _, by := range []int64{0, 0, 400, 86_400_000, -86_400_000, 0} {
		c := create("c")
		l.millis += by
		l.removeCell(c)
	}
	for i := range maxDeletedCellRows {
		l.removeCell(create(fmt.Sprint("x", i%5)))
	}
	d := l.m.Directory()
	if len(d.Cells) != maxDeletedCellRows || slices.ContainsFunc(d.Cells, func(c *CellRow) bool { return c.Name == "c" }) {
		t.Fatalf("the directory keeps %d rows, with cell c at index %d, want %d rows and index -1 (absent)",
			len(d.Cells), slices.IndexFunc(d.Cells, func(c *CellRow) bool { return c.Name == "c" }), maxDeletedCellRows)
	}
	create("c")
}

// TestNewCellStateIsDeterministicAndHasItsAuthAndQuota checks that the initial state of a cell has its access control settings and its
// quota, is identical on every node, and adopts each administrator only once.
func TestNewCellStateIsDeterministicAndHasItsAuthAndQuota(t *testing.T) {
	l, key := newDirectoryDriver(t), Key{ID: "first", Hash: [32]byte{1}}
	l.applyOp(&ResetRights{ID: "root"})
	l.applyOp(&ChangeRights{By: rbac.Administrator, Changes: []rbac.Change{{Item: &rbac.Settings{Mode: rbac.On}}}})
	l.expectRejected(&ChangeCell{Change: CreateCell, Name: "c"}, InvalidArgument, "needs an administrator")
	row := l.mustChange(&ChangeCell{Change: CreateCell, Name: "c", QuotaBytes: 5 << 20, Administrator: key})
	var states [2][]byte
	for i := range states {
		m, err := InitialState(Limits{}, row)
		if err != nil {
			t.Fatal(err)
		}
		states[i] = snapshotOf(m)
		m.Close()
	}
	c := newDirectoryDriver(t)
	if err := c.m.Restore(bytes.NewReader(states[0]), 1, 1); err != nil {
		t.Fatalf("loading the initial state of a cell: %v", err)
	}
	if !bytes.Equal(states[0], states[1]) {
		t.Fatal("two initial states that were built from the same directory row differ, want identical snapshots")
	}
	valid := func(k Key) bool {
		_, ok := c.m.PermissionTable().Identify(k.ID, k.Hash, 0)
		return ok
	}
	if got := c.m.PermissionTable().Mode(); got != rbac.On {
		t.Errorf("the initial state has authentication mode %v, want %v", got, rbac.On)
	}
	if !valid(key) {
		t.Error("the initial state does not accept the administrator's access token")
	}
	if got := c.m.Store().Settings().QuotaBytes; got != 5<<20 {
		t.Errorf("the initial state has a quota of %d bytes, want 5 MiB", got)
	}
	if c.m.LastToken() != 0 {
		t.Errorf("the initial state has fencing token %d, want 0", c.m.LastToken())
	}
	if c.m.CellIncarnation() != row.CellIncarnation {
		t.Errorf("the initial state has the incarnation ID %d, want %d as in the directory row",
			c.m.CellIncarnation(), row.CellIncarnation)
	}
	if c.m.Level() != Newest {
		t.Errorf("the initial state has feature level %d, want %d", c.m.Level(), Newest)
	}
	second, third := Key{ID: "second"}, Key{ID: "third"}
	for _, op := range []Op{
		&Adopt{Number: 1, Administrator: second}, &Adopt{Number: 2, Administrator: third}, &Adopt{Number: 1, Administrator: second},
	} {
		c.applyOp(op)
	}
	for _, earlier := range []Key{key, second} {
		if valid(earlier) {
			t.Errorf("the access token of the replaced administrator %q is still accepted", earlier.ID)
		}
	}
	if !valid(third) {
		t.Error("the access token of the newest administrator is not accepted")
	}
}

// TestRestoreRemovesOtherCellsButInPlaceRecoveryKeepsThem checks that a restore removes the other cells, and that an in-place recovery
// keeps them on their nodes.
func TestRestoreRemovesOtherCellsButInPlaceRecoveryKeepsThem(t *testing.T) {
	for _, inPlace := range []bool{false, true} {
		l := newDirectoryDriver(t)
		c := l.mustChange(&ChangeCell{Change: CreateCell, Name: "c"})
		if err := l.m.Renew(Renewal{CellIncarnation: 1, Millis: l.millis, InPlace: inPlace}); err != nil {
			t.Fatal(err)
		}
		l.applyOp(&NoteNodes{
			Nodes: []Node{{1 << 20, "n1", false}, {2 << 20, "n2", false}, {3 << 20, "n3", false}, {4 << 20, "n4", true}},
			At:    3,
		})
		got := l.m.Directory().Named("c")
		if inPlace && seatsOf(got) != seatsOf(c) {
			t.Errorf("after an in-place recovery the cell has the replica assignments %q, want %q", seatsOf(got), seatsOf(c))
		}
		if !inPlace && got != nil {
			t.Errorf("after a restore the directory has the cell %+v, want none", got)
		}
		if next := l.mustChange(&ChangeCell{Change: CreateCell, Name: "unknown"}); next.Number <= c.Number+1 || next.Above == 0 {
			t.Errorf("the next new cell gets number %d and tokens above %d, want a number above %d and a nonzero token floor",
				next.Number, next.Above, c.Number+1)
		}
	}
}
