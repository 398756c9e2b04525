package etcdmodel

import (
	"fmt"
	"strings"
)

// opKind is the type of an operation.
type opKind int

const (
	get opKind = iota
	put
	del
	nested
	compact // Never inside a transaction.
)

// op is one operation, independent of the types of etcd and Conch.
type op struct {
	kind     opKind
	key, end string // An empty end means only key, and "\x00" means all keys from key on.

	value     string // For put.
	keepValue bool   // For put.
	prev      bool   // For put and del.

	rev                  uint64 // For get and compact. A get with 0 reads the current revision.
	limit                uint64
	order                int // The sort order, from 0 to 4: key, version, create revision, mod revision, value.
	descending           bool
	keysOnly, countOnly  bool
	minMod, maxMod       uint64
	minCreate, maxCreate uint64

	txn *txn // For nested.
}

type txn struct {
	compares     []compare
	then, orElse []op
}

// compare is a condition of a transaction. The relations 0 to 3 mean equal, greater, less and not equal.
type compare struct {
	target, relation int
	key, end         string
	value            string
	number           uint64
}

// The targets of a compare.
const (
	targetValue = iota
	targetVersion
	targetCreate
	targetMod
)

// kv is one record.
type kv struct {
	key, value           string
	create, mod, version uint64
}

// result is the response to an operation. For a rejected operation, only refused is set.
type result struct {
	refused   string // The kind of rejection.
	revision  uint64 // Set only for top-level operations.
	kvs       []kv
	count     uint64
	more      bool
	succeeded bool
	results   []result
}

// These are the kinds of rejection.
const (
	compacted = "compacted"
	future    = "future revision"
	duplicate = "key written twice"
	absent    = "no such key"
	emptyKey  = "empty key"
	tooMany   = "too many operations"
	tooDeep   = "nested too deep"
	invalid   = "malformed"
)

// system is a key-value store that can execute operations.
type system interface {
	execute(o op) result
}

func (o op) String() string {
	switch o.kind {
	case get:
		return fmt.Sprintf("get %q..%q rev %d limit %d order %d desc %v keys %v count %v mod %d..%d create %d..%d", o.key, o.end, o.rev,
			o.limit, o.order, o.descending, o.keysOnly, o.countOnly, o.minMod, o.maxMod, o.minCreate, o.maxCreate)
	case put:
		return fmt.Sprintf("put %q %q keep %v prev %v", o.key, o.value, o.keepValue, o.prev)
	case del:
		return fmt.Sprintf("del %q..%q prev %v", o.key, o.end, o.prev)
	case compact:
		return fmt.Sprintf("compact %d", o.rev)
	}
	return "txn " + o.txn.String()
}

func (t *txn) String() string {
	var b strings.Builder
	for _, c := range t.compares {
		fmt.Fprintf(&b, "if %+v; ", c)
	}
	fmt.Fprintf(&b, "then %v else %v", t.then, t.orElse)
	return b.String()
}
