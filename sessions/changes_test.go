package sessions

import (
	"bytes"
	"testing"
)

// TestSnapshotHookSeesSessionRowBeforeChange checks that a snapshot in progress can save a session's row before the row changes.
func TestSnapshotHookSeesSessionRowBeforeChange(t *testing.T) {
	for name, change := range map[string]func(*Table, ID){
		"keep-alive": func(table *Table, id ID) { table.RecordKeepAlive(id, 500*Millisecond) },
		"new owner":  func(table *Table, id ID) { table.SetOwner(id, "worker") },
		"end":        func(table *Table, id ID) { table.End(id) },
	} {
		table := NewTable(1)
		var labels Labels
		s, err := table.Open(Nonce{1}, 10_000*Millisecond, labels, 0, 1)
		if err != nil {
			t.Fatal(err)
		}
		table.Flush(func(ID, *Session) {}, func(ID) {})
		want := s.Append(nil)
		var got []byte
		table.Changes = func(s *Session) { got = s.Append(nil) }
		change(table, s.ID)
		if !bytes.Equal(got, want) {
			t.Errorf("%s: the Table.Changes hook saw the session row %x, want the row before the change, %x", name, got, want)
		}
	}
}
