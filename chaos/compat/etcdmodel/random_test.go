package etcdmodel

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

var (
	seed  = flag.Uint64("seed", 1, "the first sequence; the same one gives the same operations")
	runs  = flag.Int("runs", 3, "how many sequences, each with an etcd of its own")
	steps = flag.Int("steps", 400, "operations of a sequence")
)

func TestRandomOperationsOnStoreMatchEtcd(t *testing.T) {
	for n := range *runs {
		compareRandomSequence(t, *seed+uint64(n), func(t *testing.T) system { return newStore(t) })
	}
}

func TestRandomOperationsViaSDKMatchEtcd(t *testing.T) {
	tier.Require(t, tier.CI, "starts real servers")
	compareRandomSequence(t, *seed, func(t *testing.T) system { return newSDKSystem(t) })
}

// TestRandomOperationsViaEtcdAPIMatchEtcd sends random requests to a cell with etcd's client. The responses must not differ from
// etcd's responses.
func TestRandomOperationsViaEtcdAPIMatchEtcd(t *testing.T) {
	tier.Require(t, tier.CI, "starts real servers")
	compareRandomSequence(t, *seed, func(t *testing.T) system { return newEtcdFrontend(t) })
}

// binaryDir is the directory of the conch binary.
var binaryDir string

func TestMain(m *testing.M) {
	flag.Parse()
	testenv.Reset()
	dir, err := os.MkdirTemp("", "etcdmodel-")
	if err != nil {
		panic(err)
	}
	binaryDir = dir
	code := m.Run()
	_ = os.RemoveAll(dir)
	os.Exit(code)
}

// coarsenRejection merges the kinds of rejection that Conch's protocol does not distinguish.
func coarsenRejection(s system, r result) result {
	if _, ok := s.(*sdkSystem); ok && (r.refused == duplicate || r.refused == emptyKey) {
		r.refused = invalid
	}
	return r
}

// compareRandomSequence sends the same random operations to a new etcd server and to another new system, and compares the results.
func compareRandomSequence(t *testing.T, seed uint64, other func(*testing.T) system) {
	t.Run(fmt.Sprintf("seed %d", seed), func(t *testing.T) {
		model, other := startEtcd(t), other(t)
		g := &generator{rng: rand.New(rand.NewPCG(seed, 0)), revision: 1}
		_, g.singleKeyCompares = other.(*sdkSystem) // The Go client cannot compare ranges.
		refusals := make(map[string]int)
		for n := range *steps {
			o := g.nextOp()
			want, got := normalizeOrder(o, model.execute(o)), normalizeOrder(o, other.execute(o))
			if !reflect.DeepEqual(coarsenRejection(other, want), got) {
				t.Fatalf("seed %d, step %d: the results of %v differ\netcd:  %+v\nconch: %+v", seed, n, o, want, got)
			}
			refusals[want.refused]++
			if want.refused == "" {
				g.revision = want.revision
				if o.kind == compact {
					g.compacted = o.rev
				}
			}
		}
		t.Logf("at revision %d, compacted up to %d; by refusal: %v", g.revision, g.compacted, refusals)
		for _, word := range []string{"", compacted, future, duplicate, absent} {
			if *steps >= 400 && refusals[word] == 0 {
				t.Errorf("no operation of the sequence had the rejection %q (empty means accepted), want at least one", word)
			}
		}
	})
}

// normalizeOrder checks the sort order of a result, and then sorts the records by key, because etcd leaves the order of ties
// unspecified.
func normalizeOrder(o op, r result) result {
	if o.kind == nested {
		branch := o.txn.orElse
		if r.succeeded {
			branch = o.txn.then
		}
		for i := range r.results {
			r.results[i] = normalizeOrder(branch[i], r.results[i])
		}
		return r
	}
	if o.kind != get || o.order == 0 {
		return r
	}
	rank := func(a, b kv) int {
		switch o.order {
		case 1:
			return int(a.version) - int(b.version)
		case 2:
			return int(a.create) - int(b.create)
		case 3:
			return int(a.mod) - int(b.mod)
		}
		return strings.Compare(a.value, b.value)
	}
	inOrder := slices.IsSortedFunc(r.kvs, func(a, b kv) int {
		if o.descending {
			a, b = b, a
		}
		return rank(a, b)
	})
	if !inOrder && !(o.keysOnly && o.order == 4) { // The response lacks the values that it was sorted by.
		panic(fmt.Sprintf("%v is not in order: %+v", o, r))
	}
	slices.SortFunc(r.kvs, func(a, b kv) int { return strings.Compare(a.key, b.key) })
	return r
}
