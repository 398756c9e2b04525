package rbac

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

// TestLoginEndsWhenIdleOrPasswordChanges checks that a login is valid until it has been unused for an hour, or until the password changes.
func TestLoginEndsWhenIdleOrPasswordChanges(t *testing.T) {
	b := newTableWithAdmin(t)
	if err := b.logIn("l1", "ann"); !errors.Is(err, ErrDenied) {
		t.Errorf("the login of an identity without a password returned %v, want ErrDenied", err)
	}
	b.mustApply("admin", setChange(passwordOf("ann", 1)))
	judged, changes := b.table.AuthRevision(), b.table.Changes()
	if err := b.logIn("l1", "ann"); err != nil || !b.isValidCredential("l1") {
		t.Fatalf("the login returned the error %v and valid(l1) = %t, want no error and true", err, b.isValidCredential("l1"))
	}
	if b.table.AuthRevision() != judged {
		t.Errorf("AuthRevision is %d after a login, want it unchanged at %d", b.table.AuthRevision(), judged)
	}
	if b.table.Changes() != changes {
		t.Errorf("Changes is %d after a login, want it unchanged at %d", b.table.Changes(), changes)
	}
	if err := b.logIn("l1", "ann"); err != nil {
		t.Errorf("repeating the login failed: %v", err)
	}
	if x := b.table.Credential("l1"); x.Due(b.now) || !x.Due(b.now+LoginLifetime/2) {
		t.Errorf("Due(now) = %t and Due(half the lifetime later) = %t, want false and true",
			x.Due(b.now), x.Due(b.now+LoginLifetime/2))
	}
	b.now += LoginLifetime - 1
	if err := b.logIn("l1", ""); err != nil {
		t.Errorf("renewing the login just before its expiry failed: %v", err)
	}
	b.now += LoginLifetime - 1
	if !b.isValidCredential("l1") {
		t.Error("the login is invalid within the lifetime of its renewal, want it valid")
	}
	b.now++
	if err := b.logIn("l1", ""); b.isValidCredential("l1") || !errors.Is(err, ErrMissing) {
		t.Errorf("renewing an expired login returned the error %v and valid(l1) = %t, want ErrMissing and false",
			err, b.isValidCredential("l1"))
	}
	if err := b.logIn("l2", "ann"); err != nil || b.table.Credential("l1") != nil {
		t.Errorf("a new login returned the error %v and the expired credential is %+v, want no error and no credential",
			err, b.table.Credential("l1"))
	}
	b.mustApply("admin", setChange(passwordOf("ann", 3)))
	if b.isValidCredential("l2") || b.table.AuthRevision() == judged {
		t.Errorf("after a password change, valid(l2) = %t and AuthRevision is %d, want false and a revision other than %d",
			b.isValidCredential("l2"), b.table.AuthRevision(), judged)
	}
	if err := b.logIn("l3", "ann"); !errors.Is(err, ErrDenied) {
		t.Errorf("a login with the old password returned %v, want ErrDenied", err)
	}
}

// TestLeastRecentlyUsedLoginIsEvictedAtLoginLimit checks that the least recently used login is evicted at the limit.
func TestLeastRecentlyUsedLoginIsEvictedAtLoginLimit(t *testing.T) {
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
			t.Errorf("after the login limit was exceeded, valid(%s) = %t, want %t", id, !want, want)
		}
	}
}

// TestAdministratorNeedsNoCredentialBesidesPassword checks that a password is a sufficient credential for a cell's administrator. Until
// authentication is enabled, other identities can still be given passwords.
func TestAdministratorNeedsNoCredentialBesidesPassword(t *testing.T) {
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

// TestChangingOneRuleOfRoleKeepsItsOtherRules checks that changing one rule of a role keeps the other rules.
func TestChangingOneRuleOfRoleKeepsItsOtherRules(t *testing.T) {
	b := newTableWithAdmin(t)
	rule := func(verbs Verbs, names Range) *RoleRule { return &RoleRule{"r", Rule{Keys, verbs, names}} }
	b.expectRejected(ErrMissing, "admin", setChange(rule(Read, Exactly("a"))))
	b.mustApply("admin", setChange(&Role{Name: "r"}), setChange(&Grant{To: "x", Role: "r"}))
	b.mustApply("admin", setChange(rule(Read, Exactly("a"))), setChange(rule(Read, Exactly("b"))), setChange(rule(Write, Exactly("a"))))
	if got := fmt.Sprint(b.table.Role("r").Rules); got != "[write keys exactly a read keys exactly b]" {
		t.Errorf("the rules are %s, want [write keys exactly a read keys exactly b]", got)
	}
	b.expectRejected(ErrMissing, "admin", removeChange(rule(Read, Under("a"))))
	b.mustApply("admin", removeChange(rule(Read, Exactly("a"))))
	if got := fmt.Sprint(b.table.Role("r").Rules); got != "[read keys exactly b]" {
		t.Errorf("the rules after the removal are %s, want [read keys exactly b]", got)
	}
	b.expectRejected(ErrInvalid, "admin", setChange(&RoleRule{"client", Rule{Keys, Read, Everything}}))
}
