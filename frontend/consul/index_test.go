package consul

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/frontend"
	"github.com/conch-lock/conch/frontend/frontendtest"
	"github.com/conch-lock/conch/testkit/inproc"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/testnet"
)

// startNodeWith starts a node with the given frontend configuration, and lets change edit the node's configuration.
func startNodeWith(t *testing.T, config Config, change func(*coordinator.Config)) client {
	configs := inproc.Configs(t, 1, NewFrontend(config))
	change(&configs[0])
	n := inproc.Run(t, configs[0])
	poll.Eventually(t, "the first entry", func() bool { return n.Local.CellIncarnation() != 0 })
	return client{t: t, url: "http://" + n.ClientAddress()}
}

// keyIndex returns the index of a key, which must be the same in the header, the body, a list and a transaction.
func (c client) keyIndex(key string) uint64 {
	c.t.Helper()
	index := c.getEntry(key).ModifyIndex
	want := fmt.Sprintf(`"ModifyIndex":%d}`, index)
	if header := c.expectResponse("GET kv/"+key, "", want); header != strconv.FormatUint(index, 10) {
		c.t.Errorf("%s has the index %d in the body and %s in the header, want the same", key, index, header)
	}
	c.expectResponse("GET kv/"+key+"?recurse", "", want)
	c.expectTxn(want, operation{Verb: verbCheckIndex, Key: key, Index: index})
	return index
}

// TestIndexRisesOnlyWhenKeyOrLockChanges checks that a key's index rises exactly when the key or its lock changes.
func TestIndexRisesOnlyWhenKeyOrLockChanges(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := startNodeWith(t, Config{AllowNoTTL: true}, func(*coordinator.Config) {})
		a, b := c.createSession(`{"LockDelay":"0s"}`), c.createSession("")
		var last uint64
		for _, step := range []struct {
			request, body string
			changes       bool
		}{
			{"PUT kv/k", "1", true},
			{"PUT kv/k", "1", false},
			{"PUT kv/k?flags=2", "1", true},
			{"PUT kv/k?acquire=" + a, "1", true},
			{"PUT kv/k?acquire=" + a, "1", false},
			{"PUT kv/k", "1", false},
			{"PUT kv/k?acquire=" + a, "2", true},
			{"PUT kv/k?release=" + a, "2", true},
			{"PUT kv/k", "2", false},
			{"PUT kv/k", "3", true},
			{"PUT kv/k?acquire=" + a, "3", true},
			{"PUT session/destroy/" + a, "", true},
			{"PUT kv/k", "4", true},
			{"PUT kv/k?acquire=" + b, "4", true},
		} {
			_, list := c.sendRequest("GET kv/?recurse", "")
			c.expectResponse(step.request, step.body, "200 true")
			index := c.keyIndex("k")
			if index < last || (index > last) != step.changes {
				t.Fatalf("%s with the body %q moved the index from %d to %d, want %s", step.request, step.body, last, index,
					map[bool]string{true: "an increase", false: "no change"}[step.changes])
			}
			if step.changes && last != 0 {
				c.expectResponse(fmt.Sprint("PUT kv/k?cas=", last), "stale", "200 false")
				c.expectResponse(fmt.Sprint("DELETE kv/k?cas=", last), "", "200 false")
			}
			if !step.changes && c.expectResponse("GET kv/?recurse&wait=20ms&index="+list, "", "200 ") != list {
				t.Errorf("%s with the body %q changed the index of a blocking query on the tree, want it to stay %s",
					step.request, step.body, list)
			}
			last = index
		}
		c.expectTxn(fmt.Sprintf(`"ModifyIndex":%d}`, last+1),
			operation{Verb: verbUnlock, Key: "k", Session: b})
		for _, how := range []string{"k", "?recurse"} {
			c.expectResponse("PUT kv/k?acquire="+c.createSession(""), "", "200 true")
			c.expectResponse("DELETE kv/"+how, "", "200 true")
		}
		c.expectResponse("PUT kv/k?acquire="+b, "", "200 true")
	})
}

// TestKeyIndexStaysStableAfterLockIsLost checks that a key's index stays the same after the key has lost its lock, although the lock's
// record changes when the lock delay ends, and is later removed by compaction.
func TestKeyIndexStaysStableAfterLockIsLost(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n, c := startNode(t)
		s := c.createSession(`{"LockDelay":"300ms"}`)
		c.expectResponse("PUT kv/k?acquire="+s, "", "200 true")
		c.expectResponse("PUT kv/other", "1", "200 true")
		c.expectResponse("PUT kv/other", "2", "200 true")
		_, before := c.sendRequest("GET kv/?recurse", "")
		c.expectResponse("PUT session/destroy/"+s, "", "200 true")
		lost, list := c.keyIndex("k"), c.expectResponse("GET kv/?recurse", "", "200 ")
		c.expectResponse("GET kv/k?index="+before, "", `null,"CreateIndex"`) // This query returns without blocking.
		lock := func() *api.KeyValue {
			return frontend.FirstRecord(frontendtest.Request[*api.RangeResponse](n, &api.RangeRequest{
				Space: api.Space_LOCKS, Key: []byte("consul/k"),
			}))
		}
		if again := c.expectResponse("GET kv/?recurse&wait=500ms&index="+list, "", "200 "); again != list {
			t.Errorf("a blocking query returned index %s after the lock delay ended, want it unchanged at %s", again, list)
		}
		i := 0
		poll.Eventually(t, "the removal of the lock's record", func() bool {
			i++
			c.expectResponse("PUT kv/other", strings.Repeat("x", 20_000+i), "200 true")
			frontendtest.Request[*api.CompactResponse](n, &api.CompactRequest{Revision: revisionOf(n)})
			return lock() == nil
		})
		if index := c.keyIndex("k"); index != lost {
			t.Errorf("the key's index is %d after the compaction, want it unchanged at %d", index, lost)
		}
	})
}

// TestKeyStoredByVersion1_0CanBeReadUpdatedAndLocked covers a key stored by version 1.0.0, which left the fencing token in a key after a
// release and later writes.
func TestKeyStoredByVersion1_0CanBeReadUpdatedAndLocked(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n, c := startNode(t)
		frontendtest.Request[*api.TxnResponse](n, &api.TxnRequest{
			Success: []*api.Op{frontend.Put("consul/k", []byte("\x00conch flags 3 token 9\nold"), 0)},
		})
		c.expectResponse("GET kv/k", "", `"LockIndex":9,"Key":"k","Flags":3,"Value":"b2xk","CreateIndex"`)
		for i := range 3 {
			cas := fmt.Sprint("PUT kv/k?cas=", c.keyIndex("k"))
			c.expectResponse(cas, fmt.Sprint(i), "200 true")
			c.expectResponse(cas, "stale", "200 false")
		}
		c.expectResponse("PUT kv/k?acquire="+c.createSession(""), "", "200 true")
	})
}

// TestSessionStillWorksAfter1100IdenticalAcquires checks that a session survives many identical acquires. A session stores at most
// 1,024 responses, and these acquires create no new revision that would acknowledge them.
func TestSessionStillWorksAfter1100IdenticalAcquires(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		_, c := startNode(t)
		acquire := "PUT kv/k?acquire=" + c.createSession("")
		c.expectResponse(acquire, "me", "200 true")
		var all sync.WaitGroup
		for range 22 {
			all.Go(func() {
				for range 50 {
					if got, _ := c.sendRequest(acquire, "me"); got != "200 true" {
						t.Errorf("a repeated acquire returned %s, want 200 true", got)
						return
					}
				}
			})
		}
		all.Wait()
		c.expectResponse(acquire, "new", "200 true")
	})
}

func TestReleaseOrDeleteOfLockedKeyFreesLockInOneRevision(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n, c := startNode(t)
		s := c.createSession("")
		for _, request := range []string{"PUT kv/t/k?release=" + s, "DELETE kv/t/k", "DELETE kv/t/?recurse"} {
			c.expectResponse("PUT kv/t/k?acquire="+s, "", "200 true")
			before := revisionOf(n)
			c.expectResponse(request, "", "200 true")
			if after := revisionOf(n); after != before+1 || holderOf(n, "t/k") != nil {
				t.Errorf("%s advanced the revision by %d and left the lock holder %v, want an advance of 1 and no holder",
					request, after-before, holderOf(n, "t/k"))
			}
		}
	})
}

// TestTreeDeleteRacingWithAcquireLeavesNoOrphanedLock checks that deleting a busy tree succeeds, and leaves no lock without its key.
func TestTreeDeleteRacingWithAcquireLeavesNoOrphanedLock(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n, c := startNode(t)
		var all sync.WaitGroup
		for i := range 6 {
			request := fmt.Sprintf("PUT kv/t/%d?acquire=%s", i, c.createSession(""))
			if i == 0 {
				request = "DELETE kv/t/?recurse"
			}
			all.Go(func() {
				for round := range 15 {
					if got, _ := c.sendRequest(request, fmt.Sprint(round)); got != "200 true" {
						t.Errorf("%s returned %s, want 200 true", request, got)
					}
				}
			})
		}
		all.Wait()
		for i := range 6 {
			key := fmt.Sprint("t/", i)
			if got, _ := c.sendRequest("GET kv/"+key, ""); strings.Contains(got, "Session") != (holderOf(n, key) != nil) {
				t.Errorf("GET kv/%s returned %s and the lock holder is %v, want a Session field if and only if there is a holder",
					key, got, holderOf(n, key))
			}
		}
	})
}

// TestOverQuotaAcquireDoesNotUndoConcurrentAcquireBySameSession checks that a request keeps its lock if a quota rejects another request of
// the same session that shares the grant.
func TestOverQuotaAcquireDoesNotUndoConcurrentAcquireBySameSession(t *testing.T) {
	t.Parallel()
	n, c := startNode(t)
	n.EnableAuth()
	c.token = n.Token("admin")
	n.Limit("consul/", &api.RightsAmounts{KeyBytes: 2000})
	s := c.createSession("")
	for i := range 20 {
		acquire := fmt.Sprintf("PUT kv/%d?acquire=%s", i, s)
		var failing sync.WaitGroup
		failing.Go(func() {
			if got, _ := c.sendRequest(acquire, strings.Repeat("x", 3000)); !strings.HasPrefix(got, "429 ") {
				t.Errorf("an acquire that exceeds the quota returned %s, want status 429", got)
			}
		})
		got, _ := c.sendRequest(acquire, "")
		failing.Wait()
		if holder := holderOf(n, fmt.Sprint(i)); got != "200 true" || holder == nil {
			t.Fatalf("the acquire within the quota returned %s and the holder is %v, want 200 true and a holder", got, holder)
		}
	}
}

func TestReleaseSucceedsWhenStorageQuotaIsExhausted(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		c := startNodeWith(t, Config{}, func(cfg *coordinator.Config) { cfg.Limits.Store.QuotaBytes = 1 << 20 })
		s := c.createSession(`{"TTL":"1h"}`)
		for _, key := range []string{"same", "larger", "deleted"} {
			c.expectResponse("PUT kv/"+key+"?acquire="+s, "me", "200 true")
		}
		for i := 0; ; i++ {
			if got, _ := c.sendRequest(fmt.Sprint("PUT kv/fill/", i), strings.Repeat("x", 100_000)); got != "200 true" {
				break
			}
		}
		c.expectResponse("PUT session/renew/"+s, "", "200 ")
		c.expectResponse("PUT kv/same?acquire="+s, "me", "200 true")
		c.expectResponse("PUT kv/same?release="+s, "me", "200 true")
		c.expectResponse("PUT kv/larger?release="+s, "a larger value", "200 true")
		c.expectResponse("DELETE kv/deleted", "", "200 true")
		if got, _ := c.sendRequest("GET kv/?recurse", ""); strings.Contains(got, "Session") {
			t.Errorf("a key is still held after the releases, want no key with a session: %.300s", got[strings.Index(got, "Session")-100:])
		}
	})
}

func TestOnlyHolderUnlocksKeyAndOnlyHolderOrAdminDeletesIt(t *testing.T) {
	t.Parallel()
	n, ann := startNode(t)
	n.EnableAuth()
	n.Grant("ann", "client", "under consul/a")
	n.Grant("bob", "client", "under consul/a")
	n.Grant("eve", "reader", "under consul/a")
	bob, eve, admin := ann, ann, ann
	ann.token, bob.token, eve.token, admin.token = n.Token("ann"), n.Token("bob"), n.Token("eve"), n.Token("admin")
	s := ann.createSession(`{"LockDelay":"0s"}`)
	ann.expectResponse("PUT kv/a/k?acquire="+s, "v", "200 true")
	eve.expectResponse("PUT kv/a/k", "v", "403 ")
	eve.expectTxn("200 ", operation{Verb: verbCheckSession, Key: "a/k", Session: s})
	bob.expectResponse("PUT kv/a/free", "", "200 true")
	bob.expectResponse("DELETE kv/a/k", "", "403 ")
	bob.expectResponse("DELETE kv/a/?recurse", "", "403 ")
	bob.expectTxn("lock isn't held", operation{Verb: verbLock, Key: "a/own", Session: bob.createSession("")},
		operation{Verb: verbUnlock, Key: "a/k", Session: s})
	admin.expectResponse("PUT kv/a/k?release="+s, "", "200 false")
	admin.expectResponse("PUT kv/a/j?acquire="+s, "", "500 invalid session")
	ann.expectResponse("GET kv/a/?keys", "", `["a/free","a/k"]`)
	ann.expectResponse("GET kv/a/k", "", s)

	ann.expectResponse("DELETE kv/a/?recurse", "", "200 true")
	ann.expectResponse("PUT kv/a/k?acquire="+s, "v", "200 true")
	admin.expectResponse("DELETE kv/a/?recurse", "", "200 true")
	for _, key := range []string{"a/k", "a/own"} {
		if holder := holderOf(n, key); holder != nil {
			t.Errorf("%s has the holder %v after the tree was deleted, want none", key, holder)
		}
	}
	if broken := n.Audited("break"); len(broken) != 1 {
		t.Errorf("the audit log has %d lock breaks, want 1: %v", len(broken), broken)
	}
}

// TestBlockingQueryReportsEarlierDeletionHoweverShortItsWait checks that a wait does not time out while the node is still reading the
// history, which is the only record of a deletion.
func TestBlockingQueryReportsEarlierDeletionHoweverShortItsWait(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		_, c := startNode(t)
		c.expectResponse("PUT kv/k", "1", "200 true")
		before := c.keyIndex("k")
		c.expectResponse("DELETE kv/k", "", "200 true")
		for range 10 {
			for _, query := range []string{"k?", "k?recurse&", "k?keys&"} {
				request := fmt.Sprintf("GET kv/%swait=1ns&index=%d", query, before)
				if index := c.expectResponse(request, "", "404"); index == fmt.Sprint(before) {
					t.Fatalf("%s returned the index %s after the key was deleted, want a higher index", request, index)
				}
			}
		}
	})
}
