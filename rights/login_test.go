package rights

import (
	"errors"
	"fmt"
	"testing"
)

func passwordOf(identity string, salt byte) *Password {
	return &Password{Identity: identity, KiB: 1024, Passes: 1, Threads: 1, Salt: [16]byte{salt}, Hash: [32]byte{2}}
}

// logIn logs in with the password that passwordOf returns for salt 1.
func (b *storedTable) logIn(id, identity string) error {
	return b.storeResult(b.table.Login(Moment{b.now, 5}, Login{ID: id, Identity: identity, Hash: [32]byte{9}, Salt: [16]byte{1}}))
}

func (b *storedTable) isValidCredential(id string) bool {
	_, ok := b.table.Identify(id, [32]byte{9}, b.now)
	return ok
}

// TestLogin checks that a login is valid until it has been unused for an hour, or until the password changes.
func TestLogin(t *testing.T) {
	b := newTableWithAdmin(t)
	if err := b.logIn("l1", "ann"); !errors.Is(err, ErrDenied) {
		t.Errorf("without a password: %v", err)
	}
	b.mustApply("admin", setChange(passwordOf("ann", 1)))
	judged, changes := b.table.AuthRevision(), b.table.Changes()
	if err := b.logIn("l1", "ann"); err != nil || !b.isValidCredential("l1") {
		t.Fatalf("%v, valid: %v", err, b.isValidCredential("l1"))
	}
	if b.table.AuthRevision() != judged {
		t.Error("a login restricts somebody")
	}
	if b.table.Changes() != changes {
		t.Error("a login counts as a change of rights")
	}
	if err := b.logIn("l1", "ann"); err != nil {
		t.Errorf("repeated: %v", err)
	}
	if x := b.table.Credential("l1"); x.Due(b.now) || !x.Due(b.now+LoginLasts/2) {
		t.Error("it is renewed at another time than after a while")
	}
	b.now += LoginLasts - 1
	if err := b.logIn("l1", ""); err != nil {
		t.Errorf("used: %v", err)
	}
	b.now += LoginLasts - 1
	if !b.isValidCredential("l1") {
		t.Error("use did not renew it")
	}
	b.now++
	if err := b.logIn("l1", ""); b.isValidCredential("l1") || !errors.Is(err, ErrMissing) {
		t.Errorf("it never ends, or is renewed too late: %v", err)
	}
	if err := b.logIn("l2", "ann"); err != nil || b.table.Credential("l1") != nil {
		t.Errorf("%v, or what is over stays in the table", err)
	}
	b.mustApply("admin", setChange(passwordOf("ann", 3)))
	if b.isValidCredential("l2") || b.table.AuthRevision() == judged {
		t.Error("a login outlives its password")
	}
	if err := b.logIn("l3", "ann"); !errors.Is(err, ErrDenied) {
		t.Errorf("with the old password: %v", err)
	}
}

// TestManyLogins checks that the least recently used login is evicted at the limit.
func TestManyLogins(t *testing.T) {
	b := newTableWithAdmin(t)
	b.mustApply("admin", setChange(passwordOf("ann", 1)), setChange(passwordOf("bob", 1)))
	for i := range MaxLogins {
		if err := b.logIn(fmt.Sprintf("l%d", i), "ann"); err != nil {
			t.Fatal(err)
		}
		b.now++
	}
	for _, x := range []struct{ id, identity string }{{"l0", ""}, {"bob's", "bob"}, {"new", "ann"}} {
		if err := b.logIn(x.id, x.identity); err != nil {
			t.Fatal(err)
		}
	}
	for id, want := range map[string]bool{"l0": true, "l1": false, "l2": true, "new": true, "bob's": true} {
		if b.isValidCredential(id) != want {
			t.Errorf("%s is valid: %v", id, !want)
		}
	}
}

// TestPasswordOfAdministrator checks that a password is a sufficient credential for a cell's administrator. Until authentication is
// enabled, other identities can still be given passwords.
func TestPasswordOfAdministrator(t *testing.T) {
	b := newStoredTable(t)
	b.mustApply(Anonymous, setChange(passwordOf("admin", 1)), setChange(&Grant{To: "admin", Role: "admin"}))
	b.mustApply(Anonymous, setChange(passwordOf("ann", 1)))
	b.mustApply(Anonymous, setChange(&Settings{Mode: On}))
	if err := b.logIn("l1", "admin"); err != nil {
		t.Fatal(err)
	}
	b.expectRejected(ErrDenied, "admin", removeChange(passwordOf("admin", 1))) // A login alone would expire soon.
	b.mustApply("admin", setChange(&Settings{Mode: Off}))
	b.expectRejected(ErrDenied, Anonymous, setChange(passwordOf("admin", 2)))
	b.expectRejected(ErrInvalid, "admin", setChange(passwordOf(Anonymous, 1)))
	b.expectRejected(ErrMissing, "admin", removeChange(passwordOf("nobody", 1)))
}

// TestRoleRule checks that changing one rule of a role keeps the other rules.
func TestRoleRule(t *testing.T) {
	b := newTableWithAdmin(t)
	rule := func(verbs Verbs, names Range) *RoleRule { return &RoleRule{"r", Rule{Keys, verbs, names}} }
	b.expectRejected(ErrMissing, "admin", setChange(rule(Read, Exactly("a"))))
	b.mustApply("admin", setChange(&Role{Name: "r"}), setChange(&Grant{To: "x", Role: "r"}))
	b.mustApply("admin", setChange(rule(Read, Exactly("a"))), setChange(rule(Read, Exactly("b"))), setChange(rule(Write, Exactly("a"))))
	if got := fmt.Sprint(b.table.Role("r").Rules); got != "[write keys exactly a read keys exactly b]" {
		t.Error(got)
	}
	b.expectRejected(ErrMissing, "admin", removeChange(rule(Read, Under("a"))))
	b.mustApply("admin", removeChange(rule(Read, Exactly("a"))))
	if got := fmt.Sprint(b.table.Role("r").Rules); got != "[read keys exactly b]" {
		t.Error(got)
	}
	b.expectRejected(ErrInvalid, "admin", setChange(&RoleRule{"client", Rule{Keys, Read, Everything}}))
}
