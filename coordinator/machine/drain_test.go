package machine

import (
	"bytes"
	"slices"
	"testing"
)

// reloadSnapshot replaces the state with a copy that was loaded from a snapshot.
func (l *directoryDriver) reloadSnapshot() {
	l.t.Helper()
	again := New(Limits{})
	index, term := l.m.Applied()
	if err := again.Restore(bytes.NewReader(snapshotOf(l.m)), index, term); err != nil {
		l.t.Fatal(err)
	}
	l.m.Close()
	l.m = again
}

// noteNodes reports someNodes with the given voters, and without the removed node.
func (l *directoryDriver) noteNodes(removed string, voters ...string) {
	nodes := slices.DeleteFunc(slices.Clone(someNodes), func(n Node) bool { return n.Name == removed })
	for i := range nodes {
		nodes[i].Voter = slices.Contains(voters, nodes[i].Name)
	}
	index, _ := l.m.Applied()
	l.applyOp(&NoteNodes{Nodes: nodes, At: index})
}

func TestNodeStaysDrainedUntilGivenACellPromotedOrAddedAgain(t *testing.T) {
	for name, tt := range map[string]struct {
		then    func(l *directoryDriver)
		drained bool
	}{
		"restart":      {(*directoryDriver).reloadSnapshot, true},
		"other cell":   {func(l *directoryDriver) { l.mustChange(&ChangeCell{Change: CreateCell, Name: "d", On: []string{"n1"}}) }, true},
		"other node":   {func(l *directoryDriver) { l.noteNodes("n5", "n1", "n2", "n3") }, true},
		"failed named": {func(l *directoryDriver) { l.applyOp(&ChangeCell{Change: CreateCell, Name: "c", Named: []string{"n4"}}) }, true},
		"named": {func(l *directoryDriver) {
			l.mustChange(&ChangeCell{Change: MoveCell, Name: "c", Number: 2, Named: []string{"n4"}})
		}, false},
		"promoted": {func(l *directoryDriver) { l.noteNodes("", "n1", "n2", "n3", "n4") }, false},
		"added again": {func(l *directoryDriver) {
			l.noteNodes("n4", "n1", "n2", "n3")
			l.noteNodes("", "n1", "n2", "n3")
		}, false},
	} {
		l := newDirectoryDriver(t)
		l.mustChange(&ChangeCell{Change: DrainNodes, Named: []string{"n4"}}) // before the first cell exists
		l.expectRejected(&ChangeCell{Change: DrainNodes, Named: []string{"n9"}}, NotFound, "n9")
		l.mustChange(&ChangeCell{Change: CreateCell, Name: "c"})
		tt.then(l)
		if d := l.m.Directory(); d.IsDrained("n4") != tt.drained || d.IsDrained("n1") {
			t.Errorf("%s: IsDrained(n4) = %t and IsDrained(n1) = %t, want %t and false",
				name, d.IsDrained("n4"), d.IsDrained("n1"), tt.drained)
		}
	}
}

func TestRecoveryTracksFormerVotersUntilTheyArePromotedAgain(t *testing.T) {
	l := newDirectoryDriver(t)
	l.mustChange(&ChangeCell{Change: CreateCell, Name: "c"})
	for _, step := range []struct {
		recovers     bool
		voters, want []string
	}{
		{true, []string{"n1"}, []string{"n2", "n3"}},
		{false, []string{"n1", "n2"}, []string{"n3"}},
		{true, []string{"n4"}, []string{"n1", "n2", "n3"}},
		{false, []string{"n2", "n4"}, []string{"n1", "n3"}},
		{false, []string{"n2", "n3", "n4"}, nil},
	} {
		if step.recovers {
			if err := l.m.Renew(Renewal{CellIncarnation: 1, Millis: l.millis, InPlace: true}); err != nil {
				t.Fatal(err)
			}
		}
		l.reloadSnapshot()
		l.noteNodes("", step.voters...)
		if got := l.m.Directory().FormerVoters; !slices.Equal(got, step.want) {
			t.Fatalf("with the voters %v, the former voters are %v, want %v", step.voters, got, step.want)
		}
	}
}

// A recovered cell must not accept an access token again that it has adopted and revoked.
func TestInPlaceRecoveryKeepsCountOfInstalledAdministrators(t *testing.T) {
	l := newDirectoryDriver(t)
	l.applyOp(&Adopt{Number: 1, Administrator: Key{ID: "old"}})
	if err := l.m.Renew(Renewal{CellIncarnation: 1, Millis: l.millis, InPlace: true}); err != nil || l.m.LastAdoption() != 1 {
		t.Errorf("the recovery left a count of %d installed administrators, error %v, want 1 and no error", l.m.LastAdoption(), err)
	}
}

// TestDeletedCellNameIsReservedWhileARecoveredReplicaMayRun checks that a cell's name cannot be reused while a node may still run a
// recovered replica of the cell, because such a replica can commit alone.
func TestDeletedCellNameIsReservedWhileARecoveredReplicaMayRun(t *testing.T) {
	l := newDirectoryDriver(t)
	c := l.mustChange(&ChangeCell{Change: CreateCell, Name: "c"})
	l.applyOp(&NoteSeat{Number: c.Number, Incarnation: 2, SoleVoter: true})
	for _, s := range l.mustChange(&ChangeCell{Change: DeleteCell, Name: "c", Number: c.Number}).Left {
		if s.Name != "n1" {
			l.applyOp(&NoteSeat{Number: c.Number, Incarnation: s.Incarnation, Gone: true})
		}
	}
	l.expectRejected(&ChangeCell{Change: CreateCell, Name: "c"}, CellRejected, "on n1:")
}
