package etcdmodel

import (
	"slices"
	"strings"
	"testing"
)

// difference is a case in which Conch deliberately differs from etcd.
type difference struct {
	name   string
	op     op
	etcd   string // The rejection by etcd. Empty if etcd accepts the operation.
	ours   string
	reason string
}

// wideTxn returns a transaction with n reads in each branch.
func wideTxn(n int) op {
	many := slices.Repeat([]op{{kind: get, key: "k"}}, n)
	return op{kind: nested, txn: &txn{then: many, orElse: many}}
}

// nestedPut returns a put inside the given number of nested transactions.
func nestedPut(levels int) op {
	o := op{kind: put, key: "deep", value: "v"}
	for range levels {
		o = op{kind: nested, txn: &txn{then: []op{o}}}
	}
	return o
}

var differences = []difference{
	{
		name: "a delete of all keys from one on, and a put of one of them, in a transaction",
		op: op{kind: nested, txn: &txn{then: []op{
			{kind: del, key: "b", end: "\x00"},
			{kind: put, key: "c", value: "v"},
		}}},
		etcd: "", ours: duplicate,
		reason: "etcd refuses to change a key twice in a transaction, but takes the end of such a range for a key and so misses it; Conch refuses it as it refuses every other range that has the key in it",
	},
	{
		name: "many operations in nested transactions",
		op:   op{kind: nested, txn: &txn{then: []op{wideTxn(60), wideTxn(60), wideTxn(60), wideTxn(60), wideTxn(60)}}},
		etcd: "", ours: tooMany,
		reason: "both allow 128 in each list; Conch 512 compares and operations in the whole transaction, those of nested ones too, which bounds what one entry can cost",
	},
	{
		name: "a transaction of 17 levels",
		op:   nestedPut(17),
		etcd: "", ours: tooDeep,
		reason: "etcd has no bound of the depth; Conch allows 16 levels, so that what walks a transaction needs no more",
	},
	{
		name:   "a key of 5,000 bytes",
		op:     op{kind: put, key: strings.Repeat("k", 5000), value: "v"},
		etcd:   "",
		ours:   emptyKey, // An empty key and a long key get the same rejection.
		reason: "etcd bounds the request (1.5 MiB); Conch a key to 4 KiB and a value to 1,562,624 bytes, each by itself",
	},
	{
		name:   "the first compaction is of revision 0",
		op:     op{kind: compact, rev: 0},
		etcd:   "",
		ours:   compacted,
		reason: "nothing is before revision 1 in either; Conch says so, etcd accepts it once",
	},
}

// TestListedDifferencesFromEtcdStillExist checks that each listed difference from etcd still exists, so that the list matches exactly
// what the random sequences avoid.
func TestListedDifferencesFromEtcdStillExist(t *testing.T) {
	for _, d := range differences {
		t.Run(d.name, func(t *testing.T) {
			model, s := startEtcd(t), newStore(t)
			if got := model.execute(d.op); got.refused != d.etcd {
				t.Errorf("etcd's rejection is %q, want %q (empty means accepted): the listed difference has changed", got.refused, d.etcd)
			}
			if got := s.execute(d.op); got.refused != d.ours {
				t.Errorf("Conch's rejection is %q (empty means accepted), want %q: the listed difference has changed", got.refused, d.ours)
			}
			if d.reason == "" {
				t.Error("the listed difference has no reason")
			}
		})
	}
}
