package rbac

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/conch-lock/conch/internal/record"
)

// storedTable is a Table together with the rows that the store would hold for the table.
type storedTable struct {
	t     *testing.T
	table *Table
	rows  map[string]string
	now   int64
}

func newStoredTable(t *testing.T) *storedTable {
	return &storedTable{t: t, rows: map[string]string{}, now: 1000}
}

func (b *storedTable) applyChanges(by string, changes ...Change) error {
	return b.storeResult(b.table.Change(by, Moment{b.now, 5}, changes))
}

// storeResult stores the result of a change, as the state machine does.
func (b *storedTable) storeResult(next *Table, rows []Row, err error) error {
	if err != nil {
		return err
	}
	b.table = next
	for _, r := range rows {
		if r.Value == nil {
			delete(b.rows, r.Key)
		} else {
			b.rows[r.Key] = string(r.Value)
		}
	}
	return nil
}

func (b *storedTable) mustApply(by string, changes ...Change) {
	b.t.Helper()
	if err := b.applyChanges(by, changes...); err != nil {
		b.t.Fatal(err)
	}
}

func (b *storedTable) expectRejected(kind error, by string, changes ...Change) {
	b.t.Helper()
	was := b.table
	if err := b.applyChanges(by, changes...); !errors.Is(err, kind) {
		b.t.Errorf("the change by %s returned the error %v, want %v", by, err, kind)
	}
	if b.table != was {
		b.t.Errorf("the change by %s modified the table, want the change rejected and the table unchanged", by)
	}
}

func setChange(x Item) Change    { return Change{Item: x} }
func removeChange(x Item) Change { return Change{Item: x, Remove: true} }

func testCredential(id, identity string) *Credential {
	return &Credential{ID: id, Identity: identity, Hash: [32]byte{1}}
}

// newTableWithAdmin returns a table with authentication enabled and one administrator.
func newTableWithAdmin(t *testing.T) *storedTable {
	b := newStoredTable(t)
	b.mustApply(Anonymous, setChange(testCredential("a1", "admin")), setChange(&Grant{To: "admin", Role: "admin"}),
		setChange(&Settings{Mode: On}))
	return b
}

func TestEnabledAuthenticationRequiresAtLeastOneAdministrator(t *testing.T) {
	b := newStoredTable(t)
	b.expectRejected(ErrDenied, Anonymous, setChange(&Settings{Mode: On}))
	b.expectRejected(ErrDenied, Anonymous, setChange(&Settings{Mode: On}), setChange(&Grant{To: "admin", Role: "admin"}))
	b = newTableWithAdmin(t)
	if b.table.AuthRevision() == 0 || b.table.Mode() != On {
		t.Errorf("the mode is %v and AuthRevision is %d, want %v and a revision above 0", b.table.Mode(), b.table.AuthRevision(), On)
	}
	// A second caller cannot make itself an administrator.
	b.expectRejected(ErrDenied, Anonymous, setChange(testCredential("b1", "me")), setChange(&Grant{To: "me", Role: "admin"}))
	b.expectRejected(ErrDenied, "admin", removeChange(testCredential("a1", "")))
	b.expectRejected(ErrDenied, "admin", setChange(&Identity{Name: "admin", Blocked: true}))
	b.mustApply("admin", setChange(testCredential("a2", "admin")))
	b.mustApply("admin", removeChange(testCredential("a1", "")))
	b.mustApply("admin", setChange(&Settings{Mode: Off}))
	if b.table.Open(b.now) {
		t.Error("Open = true after authentication was disabled, want false: permissions must stay protected")
	}
}

func TestGrantsAreScopedAndDelegatedAdminCannotEscalate(t *testing.T) {
	b := newTableWithAdmin(t)
	b.mustApply("admin",
		setChange(&Grant{To: "team-a/", Role: "client", Within: Under("team-a")}),
		setChange(&Grant{To: "team-a/lead", Role: "operator", Within: Under("team-a")}),
		setChange(&Role{Name: "deputy", Rules: []Rule{{Identities, Admin, Under("team-a")}}}),
		setChange(&Grant{To: "team-a/lead", Role: "deputy"}))
	for _, x := range []struct {
		who  string
		need Need
		may  bool
	}{
		{"team-a/cron", Need{Locks, Acquire, Exactly("team-a/x")}, true},
		{"team-a/cron", Need{Locks, Acquire, Exactly("x")}, false},
		{"team-a/cron", Need{Cluster, Observe, Everything}, false}, // The grant is restricted to a path.
		{"team-a/sub/cron", Need{Locks, Acquire, Exactly("team-a/x")}, true},
		{"team-a", Need{Locks, Acquire, Exactly("team-a/x")}, false},
		{"team-a2/cron", Need{Locks, Acquire, Exactly("team-a/x")}, false},
		{"team-a/lead", Need{Locks, Break, Exactly("team-a/x")}, true},
		{"team-a/lead", Need{Sessions, Break, Exactly("team-a/cron")}, true},
		{"team-a/lead", Need{Sessions, Break, Exactly("team-b/cron")}, false},
		{Anonymous, Need{Locks, Observe, Exactly("x")}, false},
	} {
		if h := b.table.PermissionsOf(x.who); h.May(x.need) != x.may {
			t.Errorf("for %s, May(%s) = %t, want %t", x.who, x.need, !x.may, x.may)
		}
	}
	// A delegated administrator can grant its own permissions to the identities that it administers.
	b.mustApply("team-a/lead", setChange(testCredential("c1", "team-a/cron")))
	b.mustApply("team-a/lead", setChange(&Grant{To: "team-a/cron", Role: "reader", Within: Under("team-a")}))
	b.expectRejected(ErrDenied, "team-a/lead", setChange(&Grant{To: "team-a/cron", Role: "reader"}))
	b.expectRejected(ErrDenied, "team-a/lead", setChange(&Grant{To: "team-b/cron", Role: "reader", Within: Under("team-a")}))
	b.expectRejected(ErrDenied, "team-a/lead", setChange(&Role{Name: "mine", Rules: []Rule{{Locks, Break, Everything}}}))
	b.expectRejected(ErrDenied, "team-a/cron", setChange(testCredential("c2", "team-a/cron")))
	// It cannot gain permissions by creating a credential for a more privileged identity.
	b.mustApply("admin", setChange(&Grant{To: "team-a/boss", Role: "admin"}))
	b.expectRejected(ErrDenied, "team-a/lead", setChange(testCredential("c3", "team-a/boss")))
}

func TestInvalidAccessControlChangesAreRejected(t *testing.T) {
	b := newTableWithAdmin(t)
	b.expectRejected(ErrMissing, "admin", setChange(&Grant{To: "x", Role: "none"}))
	b.expectRejected(ErrMissing, "admin", removeChange(&Grant{To: "x", Role: "client"}))
	b.expectRejected(ErrMissing, "admin", removeChange(&Role{Name: "none"}))
	b.expectRejected(ErrMissing, "admin", removeChange(&Identity{Name: "none"}))
	b.expectRejected(ErrMissing, "admin", removeChange(testCredential("none", "")))
	b.expectRejected(ErrInvalid, "admin", setChange(&Role{Name: "client", Rules: []Rule{{Locks, Observe, Everything}}}))
	b.expectRejected(ErrInvalid, "admin", setChange(&Role{Name: "r", Rules: []Rule{{Cluster, Admin, Exactly("x")}}}))
	b.expectRejected(ErrInvalid, "admin", setChange(testCredential("a1", "other")))
	b.expectRejected(ErrInvalid, "admin", setChange(testCredential("c", Anonymous)))
	b.expectRejected(ErrInvalid, "admin", setChange(testCredential("c", "cert/x")))
	b.expectRejected(ErrInvalid, "admin", setChange(&Grant{To: "x//", Role: "client"}))
	b.mustApply("admin", setChange(&Role{Name: "r", Rules: []Rule{{Locks, Observe, Under("a")}}}), setChange(&Grant{To: "x", Role: "r"}))
	// This grant would allow nothing.
	b.expectRejected(ErrInvalid, "admin", setChange(&Grant{To: "x", Role: "r", Within: Under("b")}))
	b.expectRejected(ErrInvalid, "admin", removeChange(&Role{Name: "r"}))
	b.expectRejected(ErrInvalid, "admin", removeChange(&Settings{}))
	for i := range MaxGrants {
		err := b.applyChanges("admin", setChange(&Grant{To: "x", Role: "client", Within: Exactly(strings.Repeat("x", i+1))}))
		last := i == MaxGrants-1
		if last && !errors.Is(err, ErrLimit) {
			t.Fatalf("adding role grant %d, above the limit of %d, returned %v, want ErrLimit", i+2, MaxGrants, err)
		}
		if !last && err != nil {
			t.Fatalf("adding role grant %d, within the limit of %d, returned %v, want no error", i+2, MaxGrants, err)
		}
	}
}

func TestOnlyValidCredentialsAuthenticate(t *testing.T) {
	b := newTableWithAdmin(t)
	c := testCredential("c1", "x")
	c.Expires = 500
	b.mustApply("admin", setChange(c), setChange(&Grant{To: "x", Role: "client"}))
	b.mustApply("admin", setChange(c)) // Repeating the change succeeds.
	who, ok := b.table.Identify("c1", c.Hash, 1499)
	if who != "x" || !ok {
		t.Errorf("Identify just before the expiry returned the identity %q, ok = %t, want x and true", who, ok)
	}
	if _, ok := b.table.Identify("c1", c.Hash, 1500); ok {
		t.Error("Identify accepted an expired credential, want a rejection")
	}
	if _, ok := b.table.Identify("c1", [32]byte{2}, 1); ok {
		t.Error("Identify accepted a wrong secret, want a rejection")
	}
	if _, ok := b.table.Identify("c2", c.Hash, 1); ok {
		t.Error("Identify accepted an unknown credential, want a rejection")
	}
	judged := b.table.AuthRevision()
	b.mustApply("admin", setChange(&Grant{To: "x", Role: "reader"}))
	if b.table.AuthRevision() != judged {
		t.Errorf("AuthRevision is %d after a grant was added, want it unchanged at %d", b.table.AuthRevision(), judged)
	}
	b.mustApply("admin", setChange(&Identity{Name: "x", Blocked: true}))
	if _, ok := b.table.Identify("c1", c.Hash, 1); ok || b.table.AuthRevision() <= judged {
		t.Errorf("after the identity was blocked, Identify returned ok = %t and AuthRevision is %d, want false and more than %d",
			ok, b.table.AuthRevision(), judged)
	}
	b.mustApply("admin", removeChange(&Identity{Name: "x"}))
	if b.table.Credential("c1") != nil {
		t.Error("the removed identity still has its credential, want the credential removed too")
	}
	if b.table.PermissionsOf("x").MayAcquireOrWrite() {
		t.Error("MayAcquireOrWrite = true for the removed identity, want false")
	}
	if b.table.Blocked("x") {
		t.Error("Blocked = true for the removed identity, want false")
	}
}

// TestAccessControlTableIsRestoredFromItsStoredRows checks that a table can be restored from its rows, and that changes do not modify
// older tables.
func TestAccessControlTableIsRestoredFromItsStoredRows(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		b := newTableWithAdmin(t)
		names := []string{"x", "team/a", "team/b", "team/"}
		for range rapid.IntRange(0, 30).Draw(rt, "changes") {
			c := Change{Remove: rapid.Bool().Draw(rt, "remove")}
			name := rapid.SampledFrom(names).Draw(rt, "name")
			switch rapid.IntRange(0, 5).Draw(rt, "item") {
			case 0:
				c.Item = &Role{Name: "r", Rules: []Rule{{Locks, Acquire, drawRange(rt)}}}
			case 1:
				c.Item = &Grant{To: name, Role: rapid.SampledFrom([]string{"r", "client"}).Draw(rt, "role"), Within: drawRange(rt)}
			case 2:
				c.Item = &Identity{Name: name, Blocked: true}
			case 3:
				c.Item = testCredential(name, strings.TrimSuffix(name, "/"))
			case 4:
				c.Item = &Settings{Mode: Mode(rapid.IntRange(0, 2).Draw(rt, "mode"))}
			case 5:
				c.Item = testQuota(name, rapid.SampledFrom([]Resource{OpenSessions, KeyBytes}).Draw(rt, "resource"), 5)
			}
			was, before := b.table, rowsOf(b.table)
			encoded := AppendChanges(nil, []Change{c})
			r := record.NewReader(encoded)
			if again := ReadChanges(r); r.Done() != nil || string(AppendChanges(nil, again)) != string(encoded) {
				rt.Fatalf("the change %+v was decoded as %+v, error %v, want the same change and no error", c, again, r.Err())
			}
			_ = b.applyChanges("admin", c)
			if !maps.Equal(before, rowsOf(was)) {
				rt.Fatalf("after a change, the previous table has the rows %q, want them unchanged: %q", rowsOf(was), before)
			}
		}
		restored, err := Restore(func(f func(key, row string) error) error {
			for _, key := range slices.Sorted(maps.Keys(b.rows)) {
				if err := f(key, b.rows[key]); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			rt.Fatal(err)
		}
		if got := rowsOf(restored); !maps.Equal(got, b.rows) {
			rt.Errorf("the restored table has the rows %q, want the stored rows %q", got, b.rows)
		}
		if got := rowsOf(b.table); !maps.Equal(got, b.rows) {
			rt.Errorf("the original table has the rows %q, want the stored rows %q", got, b.rows)
		}
		if restored.settings != b.table.settings {
			rt.Errorf("the restored table has the settings %+v, want %+v", restored.settings, b.table.settings)
		}
		if restored.bytes != b.table.bytes {
			rt.Errorf("the restored table counts %d bytes, want %d", restored.bytes, b.table.bytes)
		}
		if restored.roleCount != b.table.roleCount {
			rt.Errorf("the restored table counts %d roles, want %d", restored.roleCount, b.table.roleCount)
		}
		if restored.Quotas() != b.table.Quotas() {
			rt.Errorf("the restored table counts %d quotas, want %d", restored.Quotas(), b.table.Quotas())
		}
	})
}

func rowsOf(t *Table) map[string]string {
	rows := map[string]string{}
	t.Each("", "", func(key string, x Item) bool {
		rows[key] = string(encodeRow(x))
		return true
	})
	return rows
}

// FuzzRows checks that no row and no change makes the package panic.
func FuzzRows(f *testing.F) {
	for _, x := range []Item{
		&Settings{On, 3, true, 9}, &Role{"r", []Rule{{Keys, Read, Everything}}},
		&Grant{To: "x", Role: "r", Within: Under("a"), Until: 9}, &Identity{"x", true, true}, testCredential("c", "x"),
		&Password{Identity: "x", KiB: 1, Passes: 1, Threads: 1, Salt: [16]byte{1}}, &RoleRule{"r", Rule{Keys, Read, Everything}},
		testQuota("a/", KeyBytes, 300),
	} {
		r := record.NewReader(AppendChanges(nil, []Change{setChange(x)}))
		wantError(f, "the change of "+x.Key(), errors.Join(CheckChanges(ReadChanges(r)), r.Done()), "")
		if _, onlyChange := x.(*RoleRule); !onlyChange {
			_, err := readItem(x.Key(), string(encodeRow(x)))
			wantError(f, "the row of "+x.Key(), err, "")
		}
		f.Add(x.Key(), string(encodeRow(x)))
		f.Add("", string(AppendChanges(nil, []Change{setChange(x)})))
	}
	f.Fuzz(func(t *testing.T, key, row string) {
		if x, err := readItem(key, row); err == nil && x.Key() != key {
			t.Errorf("the item read from key %q has the key %q, want the same", key, x.Key())
		}
		r := record.NewReader([]byte(row))
		if changes := ReadChanges(r); r.Done() == nil && CheckChanges(changes) == nil {
			_, _, _ = (*Table)(nil).Change("x", Moment{}, changes)
		}
	})
}

// TestCredentialThatExpiredSinceBackupIsInvalidAfterRestore checks that a credential that expired between a backup and its restore
// stays expired.
func TestCredentialThatExpiredSinceBackupIsInvalidAfterRestore(t *testing.T) {
	b := newTableWithAdmin(t)
	brief, long := testCredential("c1", "x"), testCredential("c2", "x")
	brief.Expires, long.Expires = 500, 5000
	b.mustApply("admin", setChange(brief), setChange(long))
	next, rows := b.table.Age(1000)
	for id, want := range map[string]bool{"a1": true, "c1": false, "c2": true} {
		if _, ok := next.Identify(id, [32]byte{1}, b.now); ok != want {
			t.Errorf("Identify(%s) returned ok = %t after Age(1000), want %t", id, ok, want)
		}
	}
	if len(rows) != 3 || next.AuthRevision() <= b.table.AuthRevision() { // two credentials and the restriction
		t.Errorf("Age changed %d rows and AuthRevision is %d, want 3 rows and more than %d",
			len(rows), next.AuthRevision(), b.table.AuthRevision())
	}
	if same, rows := b.table.Age(-5); same != b.table || rows != nil {
		t.Errorf("Age(-5) returned the table %p and the rows %v, want the original table %p and no rows", same, rows, b.table)
	}
}

// TestAuthResetReplacesAllCredentialsWithOneAdminCredential checks that after a restore with a reset, only the new administrator has a
// credential, while roles and grants are kept.
func TestAuthResetReplacesAllCredentialsWithOneAdminCredential(t *testing.T) {
	var table *Table
	at := Moment{Now: 5, Millis: 7}
	next, _, err := table.Change("", at, []Change{
		{Item: &Credential{ID: "a", Identity: Administrator}}, {Item: &Grant{To: Administrator, Role: "admin"}},
		{Item: &Credential{ID: "b", Identity: "ann"}}, {Item: &Grant{To: "ann", Role: "admin"}},
		{Item: &Grant{To: "ops/", Role: "operator"}},
		{Item: &Password{Identity: "ann", KiB: 1, Passes: 1, Threads: 1, Salt: [16]byte{1}}}, {Item: &Settings{Mode: On}},
	})
	if err != nil {
		t.Fatal(err)
	}
	if list := next.Administrators(); !slices.Equal(list, []string{"admin", "ann"}) {
		t.Errorf("the administrators are %q, want admin and ann", list)
	}
	reset, rows, err := next.ResetAll(at, &Credential{ID: "new", Identity: Administrator})
	if err != nil {
		t.Fatal(err)
	}
	for id, want := range map[string]bool{"a": false, "b": false, "new": true} {
		if got := reset.Credential(id) != nil; got != want {
			t.Errorf("after ResetAll, exists(credential %q) = %t, want %t", id, got, want)
		}
	}
	if reset.Password("ann") != nil {
		t.Error("ann still has a password after ResetAll, want none")
	}
	if reset.Mode() != On {
		t.Errorf("the mode after the reset is %v, want %v", reset.Mode(), On)
	}
	if list := reset.Administrators(); len(list) != 2 {
		t.Errorf("the administrators after the reset are %q, want 2 administrators", list)
	}
	if reset.AuthRevision() <= next.AuthRevision() {
		t.Errorf("AuthRevision after the reset is %d, want more than %d", reset.AuthRevision(), next.AuthRevision())
	}
	// Restoring the rows gives the same table.
	kept := map[string][]byte{}
	next.Each("", "", func(key string, x Item) bool {
		kept[key] = encodeRow(x)
		return true
	})
	for _, r := range rows {
		kept[r.Key] = r.Value
		if r.Value == nil {
			delete(kept, r.Key)
		}
	}
	again, err := Restore(func(f func(key, row string) error) error {
		for key, row := range kept {
			if err := f(key, string(row)); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if again.Credential("a") != nil {
		t.Error("the restored table has the credential \"a\" that ResetAll removed, want it absent")
	}
	if again.Credential("new") == nil {
		t.Error("the restored table lacks the credential \"new\" that ResetAll added, want it present")
	}
	if again.AuthRevision() != reset.AuthRevision() {
		t.Errorf("the restored table has AuthRevision %d, want %d", again.AuthRevision(), reset.AuthRevision())
	}
}

// TestDenialMessageNamesIdentityOrAsksAnonymousClientForToken checks that the denial tells an anonymous client to present a token,
// whichever permission it lacks. For other clients, the denial names their identity.
func TestDenialMessageNamesIdentityOrAsksAnonymousClientForToken(t *testing.T) {
	need := Need{Locks, Acquire, Exactly("x")}
	if text := need.Rejection(Anonymous); !strings.Contains(text, "anonymous may not acquire locks exactly x: set CONCH_URL") {
		t.Errorf("the denial for an anonymous client is %q, want it to name the permission and ask for an access token", text)
	}
	if text := need.Rejection("team-a/cron"); text != "team-a/cron may not acquire locks exactly x" {
		t.Errorf("the denial for team-a/cron is %q, want only the identity and the missing permission", text)
	}
	if text := (Need{Locks, Acquire, Exactly(strings.Repeat("x", 2*maxDenialBytes))}).Rejection("me"); len(text) > maxDenialBytes+50 {
		t.Errorf("the denial for a long name has %d bytes, want at most %d", len(text), maxDenialBytes+50)
	}
}
