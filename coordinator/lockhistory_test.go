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

// TestLockHistoryKeepsLast20HoldersAfterCompaction checks that the last holders of a lock and its typical hold time are still shown
// after its history was compacted.
func TestLockHistoryKeepsLast20HoldersAfterCompaction(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		node := newMemNode(t, nil)
		a := node.connectClient()
		session := a.openSession(time.Minute)
		history := func() *api.LockHistoryResponse {
			return a.mustCall(&api.Request{Op: &api.Request_LockHistory{LockHistory: &api.LockHistoryRequest{Name: "x"}}}).GetLockHistory()
		}
		var tokens []uint64
		for i := range uint64(25) {
			tokens = append(tokens, a.mustAcquire(session, 2*i+1, "x").GetToken())
			if i == 24 {
				a.mustCall(&api.Request{
					Op: &api.Request_BreakLock{BreakLock: &api.BreakLockRequest{
						Name: "x", ForceToken: tokens[i], Reason: "it hangs", By: "ann",
					}},
				})
				break
			}
			a.callRelease(session, 2*i+2, "x", tokens[i])
		}
		if n := len(history().GetTenures()); n != 25 {
			t.Fatalf("the lock's history has %d entries before the compaction, want 25", n)
		}
		last := uint64(0)
		for i := range 200 { // push the lock's changes into history chunks that can be dropped
			last = a.mustPut("k", fmt.Sprint(i))
		}
		a.mustCall(&api.Request{Op: &api.Request_Compact{Compact: &api.CompactRequest{Revision: last}}})
		eventually(t, "the end of the compaction", func() bool {
			a.mustPut("k", "")
			h := history()
			if len(h.GetTenures()) != 20 {
				t.Fatalf("the lock's history has %d entries after the compaction, want the last 20: %v", len(h.GetTenures()), h)
			}
			for i, x := range h.GetTenures() {
				broken := i == 19
				if x.GetToken() != tokens[5+i] || x.GetSession() != session {
					t.Fatalf("history entry %d is {%v}, want token %d and session %d", i, x, tokens[5+i], session)
				}
				if x.GetFromRevision() == 0 || x.GetFromUnixMs() == 0 {
					t.Fatalf("history entry %d is {%v}, want a start revision and a start time", i, x)
				}
				if x.GetToRevision() <= x.GetFromRevision() || x.GetToUnixMs() < x.GetFromUnixMs() {
					t.Fatalf("history entry %d is {%v}, want it to end after its start", i, x)
				}
				if (x.GetEnded() == api.EndReason_END_BROKEN) != broken {
					t.Fatalf("history entry %d has the end reason %v, want END_BROKEN for entry 19 and for no other", i, x.GetEnded())
				}
				if (x.GetReason() == "it hangs" && x.GetBy() == "ann") != broken {
					t.Fatalf("history entry %d is {%v}, want the reason \"it hangs\" by ann for entry 19 and for no other", i, x)
				}
			}
			r := a.callAndWait(&api.Request{Op: &api.Request_Range{Range: &api.RangeRequest{Space: api.Space_LOCKS, Key: []byte("x")}}})
			return len(r.GetRange().GetKvs()) == 0 // the lock's record is dropped with its history
		})
		held := a.mustAcquire(session, 100, "x").GetToken()
		show := a.mustCall(&api.Request{Op: &api.Request_ShowLock{ShowLock: &api.ShowLockRequest{Name: "x"}}}).GetShowLock()
		if ms := show.GetUsualHoldMs(); ms == 0 || ms > uint64(time.Minute.Milliseconds()) {
			t.Errorf("the lock's usual hold time is %d ms, want between 1 ms and a minute", ms)
		}
		if l := history().GetTenures(); len(l) != 21 {
			t.Errorf("the history has %d entries after a new grant, want 21: %v", len(l), l)
		} else if l[20].GetToken() != held || l[20].GetToRevision() != 0 {
			t.Errorf("the last history entry is {%v}, want token %d and no end", l[20], held)
		}
	})
}

// TestLockHistoryShowsCurrentHolderAfterAllRevisionsAreCompacted checks that a lock still reports its holder after all history has expired,
// and that a watch from a dropped revision is rejected.
func TestLockHistoryShowsCurrentHolderAfterAllRevisionsAreCompacted(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		node := newMemNode(t, func(cfg *Config) { cfg.Settings = store.Settings{KeepMillis: 1000} })
		a := node.connectClient()
		token := a.mustAcquire(a.openSession(time.Minute), 1, "x").GetToken()
		last := a.mustPut("k", strings.Repeat("v", 20<<10)) // the large value closes a history chunk
		eventually(t, "all history to be compacted", func() bool {
			return a.mustCall(&api.Request{Op: &api.Request_Status{Status: &api.StatusRequest{}}}).GetStatus().
				GetCompactedRevision() == last
		})
		h := a.mustCall(&api.Request{Op: &api.Request_LockHistory{LockHistory: &api.LockHistoryRequest{Name: "x"}}}).GetLockHistory()
		if l := h.GetTenures(); len(l) != 1 || l[0].GetToken() != token {
			t.Errorf("the lock's history has the entries %v, want one with token %d", l, token)
		}
		e := a.callAndWait(&api.Request{Op: &api.Request_Watch{Watch: watchKeys("k", "", last)}}).GetError()
		if e.GetCode() != api.Code_COMPACTED {
			t.Errorf("a watch from the dropped revision %d got %v, want COMPACTED", last, e)
		}
	})
}
