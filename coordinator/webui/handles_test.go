package webui

import (
	"slices"
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

// TestLockDetachedFromItsClientCausesNoSessionExpiryWarning checks that a long step of a pipeline causes no warning, which would fail conch
// status --check.
func TestLockDetachedFromItsClientCausesNoSessionExpiryWarning(t *testing.T) {
	s := newPageHarness(t)
	s.applyOps(&machine.OpenSession{Nonce: sessions.Nonce{3}, TTL: 500}, &machine.OpenSession{Nonce: sessions.Nonce{4}, TTL: 500})
	s.applyOps(acquireOp(3, 1, "deploy"), acquireOp(4, 1, "backup"),
		&machine.RenewHandle{Name: "deploy", Token: 1, Session: 3, Nonce: sessions.Nonce{3}, Detach: true})
	for range 300 {
		s.applyOps() // Each entry advances the cluster time by a millisecond.
	}
	var expiring []string
	for _, w := range s.Warnings(t.Context(), nil) {
		if w.GetWhat() == "expiring" {
			expiring = append(expiring, w.GetName())
		}
	}
	if !slices.Equal(expiring, []string{"backup"}) {
		t.Errorf("the expiry warnings name the locks %q, want only backup, whose client sends no keep-alives", expiring)
	}
}

func TestLockRowsShowExpiryTimeOfLockHeldThroughHandle(t *testing.T) {
	s := newPageHarness(t)
	s.applyOps(&machine.OpenSession{Nonce: sessions.Nonce{3}, TTL: 500}, &machine.OpenSession{Nonce: sessions.Nonce{4}, TTL: 500})
	s.applyOps(acquireOp(3, 1, "deploy"), acquireOp(4, 1, "backup"),
		&machine.RenewHandle{
			Name: "deploy", Token: 1, Session: 3, Nonce: sessions.Nonce{3},
			TTLMillis: 60_000,
			Detach:    true,
		})
	c := s.ensureCatalog()
	for name, want := range map[locks.Name]int64{"deploy": c.wallMillis(c.m.Now()) + 60_000, "backup": 0} {
		row, _ := c.lockRow(string(name))
		holder := c.holderRow(c.m.Locks().Get(name).Holder(), locks.Item{})
		if row.HandleExpiry != want || holder.HandleExpiry != want {
			t.Errorf("lock %s has HandleExpiry = %d in the lock list and %d in its holder row, want %d in both",
				name, row.HandleExpiry, holder.HandleExpiry, want)
		}
	}
}
