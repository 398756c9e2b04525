package rbac

import (
	"fmt"
	"testing"
)

// TestRevocationInvalidatesOlderTokens checks that a revocation invalidates the access tokens and logins from before a given time, for
// one identity or a whole path, and that newer ones are accepted.
func TestRevocationInvalidatesOlderTokens(t *testing.T) {
	b := newTableWithAdmin(t)
	// These credentials are created at time 5.
	b.mustApply("admin", setChange(testCredential("old", "team-a/cron")), setChange(testCredential("far", "team-b/cron")))
	revoke := func(of string, before int64) Change { return setChange(&Revocation{of, before}) }
	valid := func(id string) bool { return b.table.Valid(b.table.Credential(id).Identity, id, b.now) }
	judged := b.table.AuthRevision()
	b.mustApply("admin", revoke("team-a/", 6))
	if valid("old") || !valid("far") {
		t.Errorf("after revoking team-a/, valid(token of team-a) = %t and valid(token of team-b) = %t, want false and true",
			valid("old"), valid("far"))
	}
	if b.table.AuthRevision() == judged {
		t.Errorf("AuthRevision is still %d after a revocation, want it changed", judged)
	}
	b.mustApply("admin", revoke("team-a/", 0)) // 0 revokes everything up to now.
	if !valid("old") {
		t.Error("a token that was created at the time of the revocation is rejected, want it valid")
	}
	b.mustApply("admin", revoke("team-a/cron", 6), removeChange(&Revocation{Of: "team-a/"}),
		removeChange(&Identity{Name: "team-a/cron"}), setChange(testCredential("old", "team-a/cron")))
	if valid("old") {
		t.Error("a revoked token is valid after its identity was removed, want the revocation to remain")
	}
	b.mustApply("admin", removeChange(&Revocation{Of: "team-a/cron"}))
	if !valid("old") {
		t.Error("a token is rejected after its revocation was removed, want it valid")
	}

	b.expectRejected(ErrDenied, "admin", revoke(Everybody, 6)) // No administrator would be left.
	b.expectRejected(ErrDenied, "team-a/cron", revoke("team-a/cron", 6))
	b.expectRejected(ErrInvalid, "admin", revoke("team-a/", 5+maxClockSkewMillis+1))
	b.expectRejected(ErrInvalid, "admin", revoke("team-a/", -1))
	b.expectRejected(ErrInvalid, "admin", revoke(Anonymous, 0))
	b.expectRejected(ErrInvalid, "admin", revoke("cert/web", 0))
	b.expectRejected(ErrInvalid, "admin", revoke("", 0))
	b.expectRejected(ErrMissing, "admin", removeChange(&Revocation{Of: "team-a/"}))
	for i := range MaxRevocations {
		b.mustApply("admin", revoke(fmt.Sprint("x", i), 0))
	}
	b.expectRejected(ErrLimit, "admin", revoke("one-more", 0))
	b.mustApply("admin", revoke("x1", 1))
}
