package rbac

import "testing"

// TestSettingClockBackPreservesRevocations corrects a wall clock that was ahead. Revoked tokens must stay revoked, and valid tokens
// must stay valid. A new revocation must apply to older tokens, and an older revocation must not reject new tokens.
func TestSettingClockBackPreservesRevocations(t *testing.T) {
	b := newTableWithAdmin(t) // The table's clock is at 5.
	at := func(millis int64, changes ...Change) {
		t.Helper()
		next, _, err := b.table.Change("admin", Moment{b.now, millis}, changes)
		if err != nil {
			t.Fatal(err)
		}
		b.table = next
	}
	valid := func(id string) bool { return b.table.Valid(b.table.Credential(id).Identity, id, b.now) }
	at(1000, setChange(testCredential("revoked", "x")), setChange(testCredential("kept", "y")))
	at(2000, setChange(&Revocation{Of: "x"}))
	at(3000, setChange(testCredential("after", "x")))
	back, rows := b.table.SetBack(10)
	if len(rows) != 4 {
		t.Errorf("SetBack(10) changed %d records, want 4", len(rows))
	}
	b.table = back
	for id, want := range map[string]bool{"revoked": false, "kept": true, "after": true} {
		if got := valid(id); got != want {
			t.Errorf("after SetBack, valid(%q) = %t, want %t", id, got, want)
		}
	}
	if before := b.table.RevokedBefore("x"); before != 10 {
		t.Errorf("RevokedBefore(x) = %d after SetBack(10), want 10", before)
	}
	at(20, setChange(&Revocation{Of: "y"}))
	if valid("kept") {
		t.Error("a token that was created while the clock was ahead is still valid after a new revocation, want it revoked")
	}
	if again, rows := b.table.SetBack(20); len(rows) != 0 || again != b.table {
		t.Errorf("SetBack to the current time changed %d records and returned the table %p, want 0 and the original table %p",
			len(rows), again, b.table)
	}
	b.table, _ = b.table.SetBack(-1000)
	if valid("revoked") || !valid("after") {
		t.Errorf(`after SetBack(-1000), valid("revoked") = %t and valid("after") = %t, want false and true`,
			valid("revoked"), valid("after"))
	}
	if none, _ := (*Table)(nil).SetBack(1); none != nil {
		t.Error("SetBack on a nil table returned a table, want nil")
	}
}
