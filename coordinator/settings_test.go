package coordinator

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/testkit/testnet"
)

// TestSettingsAreSharedByAllNodes checks that all nodes have the same settings, regardless of their startup configuration, and
// that changed settings survive a restart.
func TestSettingsAreSharedByAllNodes(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		n := int64(0)
		c := newTestCluster(t, 3, func(cfg *Config) {
			n++
			cfg.Settings = store.Settings{QuotaBytes: n << 24, KeepMillis: 1000 * n}
		})
		same := func(ok func(store.Settings) bool) bool {
			var first store.Settings
			for i, s := range c.nodes {
				var has store.Settings
				s.defaultCell.loop.Do(t.Context(), func() {
					if s.defaultCell.cell.Machine().Configured() {
						has = s.defaultCell.cell.Machine().Store().Settings()
					}
				})
				if i == 0 {
					first = has
				}
				if has != first || !ok(has) {
					return false
				}
			}
			return true
		}
		eventually(t, "equal settings", func() bool {
			return same(func(s store.Settings) bool { return s.QuotaBytes>>24 == s.KeepMillis/1000 && s.KeepMillis > 0 })
		})
		a := connectClient(t, c.addressOf(c.waitForLeader()))
		r := a.mustCall(&api.Request{Op: &api.Request_Configure{Configure: &api.ConfigureRequest{
			QuotaBytes: 5 << 20, HistoryRevisions: 77,
		}}}).GetConfigure()
		if r.GetQuotaBytes() != 5<<20 || r.GetHistoryRevisions() != 77 {
			t.Errorf("Configure got {%v}, want a quota of 5 MiB and 77 history revisions", r)
		}
		if r.GetHistoryAgeMs() == 0 {
			t.Errorf("Configure without a history age got {%v}, want history_age_ms to keep its nonzero value", r)
		}
		changed := func(s store.Settings) bool { return s.QuotaBytes == 5<<20 && s.KeepRevisions == 77 }
		eventually(t, "the change on all nodes", func() bool { return same(changed) })
		i := c.anyFollower()
		c.killNode(i)
		waitReady(t, c.startNode(i, nil))
		eventually(t, "the change after a restart", func() bool { return same(changed) })
		e := a.callAndWait(&api.Request{Op: &api.Request_Configure{Configure: &api.ConfigureRequest{QuotaBytes: 7}}}).GetError()
		if e.GetCode() != api.Code_INVALID_ARGUMENT {
			t.Errorf("setting a quota of 7 bytes got %v, want INVALID_ARGUMENT", e)
		}
	})
}

// TestFullCellRejectsPutsAndReportsUsageUntilQuotaIsRaised checks that a full cell reports what uses the space and how much must be
// freed, and accepts writes again when the quota is raised.
func TestFullCellRejectsPutsAndReportsUsageUntilQuotaIsRaised(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, func(cfg *Config) { cfg.Settings.QuotaBytes = 4 << 20 })
		a := node.connectClient()
		put := func(i int) *api.Error {
			return a.callAndWait(&api.Request{Op: &api.Request_Txn{Txn: &api.TxnRequest{Success: []*api.Op{
				{Op: &api.Op_Put{Put: &api.PutOp{Key: fmt.Appendf(nil, "k%d", i), Value: make([]byte, 100<<10)}}},
			}}}}).GetError()
		}
		var e *api.Error
		for i := 0; e == nil && i < 100; i++ {
			e = put(i)
		}
		for _, part := range []string{"of 4.0 MiB", "below 3.8 MiB", "Keys take ", "history ", "conch settings"} {
			if e.GetCode() != api.Code_NO_SPACE || !strings.Contains(e.GetMessage(), part) {
				t.Errorf("a put in the full cell got %v, want NO_SPACE with %q", e, part)
			}
		}
		a.mustCall(&api.Request{Op: &api.Request_Configure{Configure: &api.ConfigureRequest{QuotaBytes: 8 << 20}}})
		if e := put(0); e != nil {
			t.Errorf("a put after the quota was raised got %v, want no error", e)
		}
		s := a.mustCall(&api.Request{Op: &api.Request_Status{Status: &api.StatusRequest{}}}).GetStatus()
		if s.GetQuotaBytes() != 8<<20 {
			t.Errorf("the status has a quota of %d bytes, want 8 MiB", s.GetQuotaBytes())
		}
		if s.GetHistoryAgeMs() != uint64(time.Hour.Milliseconds()) {
			t.Errorf("the status has a history age of %d ms, want an hour", s.GetHistoryAgeMs())
		}
		sum := s.GetKeysBytes() + s.GetHistoryBytes() + s.GetLocksBytes() + s.GetElectionsBytes() + s.GetSessionsBytes()
		if sum != s.GetStateBytes() {
			t.Errorf("the parts of the state add up to %d bytes, want the state's size of %d: %v", sum, s.GetStateBytes(), s)
		}
	})
}
