package consul

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend/frontendtest"
	"github.com/conch-lock/conch/testkit/testnet"
)

// txnBody encodes operations as the body of a transaction.
func txnBody(ops ...operation) string {
	var list []map[string]operation
	for _, op := range ops {
		list = append(list, map[string]operation{"KV": op})
	}
	text, _ := json.Marshal(list)
	return string(text)
}

func (c client) expectTxn(want string, ops ...operation) {
	c.t.Helper()
	c.expectResponse("PUT txn", txnBody(ops...), want)
}

func setOp(key, value string) operation {
	return operation{Verb: verbSet, Key: key, Value: []byte(value)}
}

func revisionOf(n *frontendtest.Node) uint64 {
	return frontendtest.Request[*api.RangeResponse](n, &api.RangeRequest{Key: []byte("any")}).GetRevision()
}

// holderOf returns the holder of a key's native lock, or nil.
func holderOf(n *frontendtest.Node, key string) *api.LockHolder {
	r := frontendtest.Request[*api.RangeResponse](n, &api.RangeRequest{Space: api.Space_LOCKS, Key: []byte(keyPrefix + key)})
	for _, lock := range r.GetKvs() {
		return newKVEntry(0, nil, lock).holder
	}
	return nil
}

func TestTxnAppliesAllOrNothingAndRejectsInvalidRequests(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n, c := startNode(t)
		revision := revisionOf(n) + 1
		c.expectTxn(fmt.Sprintf(`"Key":"t/a","Flags":0,"Value":"MQ==","CreateIndex":%d,"ModifyIndex":%[1]d}}],"Errors":null}`, revision),
			setOp("t/a", "1"), setOp("t/b", "2"), operation{Verb: verbGet, Key: "t/a"})
		c.expectTxn(`409 {"Results":null,"Errors":[{"OpIndex":1,"What":"failed to set key \"t/b\", index is stale"},{"OpIndex":2,"What":"key \"t/a\" exists"}]}`,
			setOp("t/a", "lost"), operation{Verb: verbCAS, Key: "t/b", Index: revision - 1},
			operation{Verb: verbCheckNotExists, Key: "t/a"})
		c.expectResponse("GET kv/t/a?raw", "", "200 1")
		c.expectTxn(`"Key":"none","Flags":0,"Value":null,"CreateIndex":0`, operation{Verb: verbGetOrEmpty, Key: "none"})

		// A tree is replaced in one revision.
		c.expectTxn(`"Key":"t/c","Flags":0,"Value":"NA=="`, setOp("t/d", "gone"), operation{Verb: verbDeleteTree, Key: "t/"},
			operation{Verb: verbDeleteTree, Key: "t/b"},
			setOp("t/b", "3"), setOp("t/c", "4"), operation{Verb: verbGetTree, Key: "t/"})
		c.expectResponse("GET kv/t/?keys", "", `["t/b","t/c"]`)
		if got := revisionOf(n); got != revision+1 {
			t.Errorf("the revision after replacing the tree is %d, want %d", got, revision+1)
		}

		// The keys of a transaction may be larger than one native response.
		var many []operation
		for i := range maxTxnOps {
			key := fmt.Sprint("large/", i)
			many = append(many, setOp(key, "small"))
			if i < 5 {
				c.expectResponse("PUT kv/"+key, strings.Repeat("x", maxValueBytes), "200 true")
			}
		}
		c.expectTxn("200 ", many...)
		c.expectTxn("413 Transaction contains too many operations", append(many, many[0])...)
		c.expectTxn("too large", setOp("k", strings.Repeat("x", maxValueBytes))) // OpenTofu splits its state when it gets this error.
		c.expectTxn(`409 {"Results":null,"Errors":[{"OpIndex":0,"What":"unknown KV verb`, operation{Verb: "increment", Key: "k"})
		c.expectResponse("PUT txn", `[{"Node":{"Verb":"get"}}]`, "501 a transaction on nodes")
		c.expectResponse("PUT txn", "", "400 Failed to parse body")
		c.expectResponse("PUT txn", "[]", `200 {"Results":[]`)
	})
}

func TestTxnLocksKeysAndChecksSessionsAtomically(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n, c := startNode(t)
		a, b := c.createSession(`{"LockDelay":"1m"}`), c.createSession("")
		with := func(verb, key, session string) operation { return operation{Verb: verb, Key: key, Session: session} }
		c.expectTxn("200 ", with(verbLock, "x", a), with(verbLock, "y", a), with(verbCheckSession, "x", a), setOp("data", "1"))
		c.expectTxn("failed session check", with(verbCheckSession, "x", b), setOp("data", "2"))
		c.expectTxn("cannot pass a lock", with(verbUnlock, "x", a), with(verbLock, "x", b))

		// A tree that is deleted and locked again keeps only the new lock.
		c.expectTxn("200 ", with(verbDeleteTree, "", ""), with(verbLock, "x", a), setOp("data", "1"))
		if holderOf(n, "x") == nil || holderOf(n, "y") != nil {
			t.Errorf("x has the holder %v and y has %v, want only x to be held", holderOf(n, "x"), holderOf(n, "y"))
		}

		// After the end of its session, the holder cannot write. A failed transaction keeps none of its locks.
		c.expectResponse("PUT session/destroy/"+a, "", "200 true")
		c.expectTxn("failed session check", with(verbCheckSession, "x", a), setOp("data", "3"))
		c.expectTxn(`{"OpIndex":0,"What":"failed to lock key \"x\" due to lock delay"}`, with(verbLock, "x", b), with(verbLock, "free", b))
		if h := holderOf(n, "free"); h != nil {
			t.Errorf("the failed transaction left the key \"free\" locked by %v, want no holder", h)
		}
		c.expectResponse("GET kv/data?raw", "", "200 1")
	})
}

// TestConcurrentTxnsAreAtomicAndAllSucceed checks that transactions are atomic, and that all concurrent writers of the same keys succeed.
func TestConcurrentTxnsAreAtomicAndAllSucceed(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		_, c := startNode(t)
		var all sync.WaitGroup
		for writer := range 8 {
			all.Go(func() {
				for i := range 10 {
					value := fmt.Sprint(writer, "-", i)
					got, _ := c.sendRequest("PUT txn", txnBody(setOp("a", value), setOp("b", value)))
					read, _ := c.sendRequest("PUT txn", txnBody(operation{Verb: verbGet, Key: "a"}, operation{Verb: verbGetTree, Key: "b"}))
					var r txnResponse
					if got[:3] != "200" {
						t.Errorf("the writing transaction returned %s, want status 200", got)
					}
					if err := json.Unmarshal([]byte(read[4:]), &r); err != nil || len(r.Results) != 2 {
						t.Errorf("the reading transaction returned %s (decoding error: %v), want 2 results", read, err)
					} else if a, b := string(r.Results[0].KV.Value), string(r.Results[1].KV.Value); a != b {
						t.Errorf("one transaction read a = %q and b = %q, want equal values", a, b)
					}
				}
			})
		}
		all.Wait()
	})
}

// FuzzTxn checks that any body is rejected, or can be planned and translated.
func FuzzTxn(f *testing.F) {
	f.Add(`[{"KV":{"Verb":"delete-tree","Key":"a"}},{"KV":{"Verb":"set","Key":"ab","Value":"eA=="}},{"KV":{"Verb":"unlock","Key":"k","Session":"s"}}]`)
	f.Add(`[{"KV":{"Verb":"delete","Key":"a"}},{"KV":{"Verb":"get-tree"}},{}]`)
	const valid = `[{"KV":{"Verb":"delete","Key":"a"}},{"KV":{"Verb":"set","Key":"a","Value":"eA=="}}]`
	f.Add(valid)
	if ops, _, e := parseTxn([]byte(valid)); e != nil || len(ops) != 2 {
		f.Fatalf("parsing the valid seed returned the operations %+v, error %v, want 2 operations and no error", ops, e)
	}
	f.Fuzz(func(t *testing.T, body string) {
		ops, _, _ := parseTxn([]byte(body))
		snap := &snapshot{entries: map[string]*kvEntry{}}
		for _, op := range ops {
			snap.entries[op.Key] = &kvEntry{}
		}
		p := newTxnPlan(&transaction{ops: ops}, snap)
		for _, put := range p.buildRequest().GetSuccess() {
			for _, other := range p.buildRequest().GetSuccess() {
				key, d := string(put.GetPut().GetKey()), other.GetDelete()
				deleted := key == string(d.GetKey()) || (string(d.GetKey()) <= key && key < string(d.GetRangeEnd()))
				if key != "" && deleted {
					t.Errorf("the native transaction both puts and deletes the key %q, want at most one of the two", key)
				}
			}
		}
	})
}

// FuzzStoredValue checks that every value survives being stored with its header.
func FuzzStoredValue(f *testing.F) {
	f.Add(headerPrefix+"flags 1 freed 2\nx", uint64(0), uint64(0), false)
	f.Add("value", uint64(7), uint64(9), true)
	f.Fuzz(func(t *testing.T, value string, flags, token uint64, released bool) {
		var got kvEntry
		got.decodeValue([]byte(value)) // Native clients can store any bytes.
		got = kvEntry{}
		got.decodeValue((&kvEntry{Value: []byte(value), Flags: flags, LockIndex: token, released: released}).encodeValue())
		if string(got.Value) != value || got.Flags != flags {
			t.Errorf("the decoded entry has value %q and flags %d, want %q and %d", got.Value, got.Flags, value, flags)
		}
		if got.LockIndex != token || got.released != released {
			t.Errorf("the decoded entry has LockIndex %d and released = %t, want %d and %t", got.LockIndex, got.released, token, released)
		}
	})
}
