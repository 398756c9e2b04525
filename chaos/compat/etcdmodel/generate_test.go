package etcdmodel

import (
	"fmt"
	"math/rand/v2"
)

// generator creates random operations that often interact: they use few keys, and revisions close to the existing revisions.
type generator struct {
	rng               *rand.Rand
	revision          uint64 // The model's current revision.
	compacted         uint64
	singleKeyCompares bool // Comparisons cover a single key, never a range.
}

var keys = []string{"a", "a/b", "ab", "b", "b\x00", "b\x00c", "c", "\x01", "\xff", "é"}

func (g *generator) randomKey() string       { return keys[g.rng.IntN(len(keys))] }
func (g *generator) chance(percent int) bool { return g.rng.IntN(100) < percent }

// randomEnd returns the end of a range that starts at key. The end may be empty, or lie before the key.
func (g *generator) randomEnd(key string) string {
	switch g.rng.IntN(6) {
	case 0:
		return "\x00"
	case 1, 2:
		return g.randomKey()
	case 3:
		return key + "\x00"
	default:
		return ""
	}
}

func (g *generator) randomValue() string {
	if g.chance(10) {
		return ""
	}
	return fmt.Sprintf("v%d", g.rng.IntN(5))
}

// randomRevision returns a revision that can usually be read.
func (g *generator) randomRevision() uint64 {
	switch {
	case g.chance(5):
		return g.revision + 1 + g.rng.Uint64N(3)
	case g.chance(10) && g.compacted > 1:
		return 1 + g.rng.Uint64N(g.compacted)
	default:
		least := max(1, g.compacted)
		return least + g.rng.Uint64N(g.revision-least+1)
	}
}

// randomBound returns a number to compare a revision with.
func (g *generator) randomBound() uint64 {
	if g.chance(30) {
		return 0
	}
	return g.rng.Uint64N(g.revision + 3)
}

// nextOp returns a random top-level operation.
func (g *generator) nextOp() op {
	switch n := g.rng.IntN(100); {
	case n < 2:
		return op{kind: compact, rev: 1 + g.rng.Uint64N(g.revision+2)}
	case n < 40:
		return g.randomTxn(1)
	default:
		return g.randomOp(1)
	}
}

// randomOp returns a get, a put or a delete, or a nested transaction if the level allows.
func (g *generator) randomOp(level int) op {
	switch n := g.rng.IntN(100); {
	case n < 40:
		return g.randomPut()
	case n < 55:
		key := g.randomKey()
		end := g.randomEnd(key)
		if level > 1 && end == "\x00" { // See TestListedDifferencesFromEtcdStillExist.
			end = "\xff\xff"
		}
		return op{kind: del, key: key, end: end, prev: g.chance(50)}
	case n < 65 && level > 1 && level < 4:
		return g.randomTxn(level)
	default:
		return g.randomGet()
	}
}

func (g *generator) randomPut() op {
	o := op{kind: put, key: g.randomKey(), value: g.randomValue(), prev: g.chance(40)}
	if g.chance(15) {
		o.keepValue, o.value = true, ""
		if g.chance(5) {
			o.value = "v" // A value together with keepValue is rejected.
		}
	}
	return o
}

func (g *generator) randomGet() op {
	key := g.randomKey()
	o := op{kind: get, key: key, end: g.randomEnd(key), keysOnly: g.chance(10), countOnly: g.chance(10), descending: g.chance(30)}
	if g.chance(40) {
		o.rev = g.randomRevision()
	}
	if g.chance(30) {
		o.order = g.rng.IntN(5)
	}
	if o.order == 0 && g.chance(40) { // With other orders, ties make the result of a limit unspecified.
		o.limit = 1 + g.rng.Uint64N(4)
	}
	for _, bound := range []*uint64{&o.minMod, &o.maxMod, &o.minCreate, &o.maxCreate} {
		if g.chance(8) {
			*bound = g.randomBound()
		}
	}
	return o
}

func (g *generator) randomTxn(level int) op {
	t := &txn{}
	for range g.rng.IntN(4) {
		t.compares = append(t.compares, g.randomCompare())
	}
	for range g.rng.IntN(4) {
		t.then = append(t.then, g.randomOp(level+1))
	}
	for range g.rng.IntN(3) {
		t.orElse = append(t.orElse, g.randomOp(level+1))
	}
	return op{kind: nested, txn: t}
}

func (g *generator) randomCompare() compare {
	c := compare{target: g.rng.IntN(4), relation: g.rng.IntN(4), key: g.randomKey()}
	if !g.singleKeyCompares && g.chance(25) {
		c.end = g.randomEnd(c.key)
	}
	switch c.target {
	case targetValue:
		c.value = g.randomValue()
	case targetVersion:
		c.number = g.rng.Uint64N(4)
	default:
		c.number = g.randomBound()
	}
	return c
}
