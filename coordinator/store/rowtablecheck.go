package store

import (
	"errors"
	"fmt"
	"slices"
)

// check verifies the invariants of [rowTable].
func (t *rowTable) check() error {
	if err := errors.Join(t.blocks.check(), t.index.check(), t.order.check()); err != nil {
		return err
	}
	for slot := noSlot + 1; slot < t.slots.len; slot++ {
		key := t.blocks.key(slot)
		if found := t.find(key[0], key[1], key[keyPrefixBytes:]).slot; found != slot {
			return fmt.Errorf("row %q is in slot %d, but its key finds slot %d", key, slot, found)
		}
	}
	return nil
}

func (r *rowBlocks) check() error {
	seen := make([]bool, r.slots.len)
	seen[noSlot] = true
	var queued, unused []blockID
	for i, b := range r.list {
		block, live := blockID(i), 0
		for _, slot := range b.slots {
			if r.contains(block, slot) && !seen[slot] {
				seen[slot] = true
				live += r.slots.at(slot).storedBytes()
			}
		}
		switch {
		case live != int(b.liveBytes):
			return fmt.Errorf("block %d has %d live bytes, counted as %d", block, live, b.liveBytes)
		case b.queued:
			queued = append(queued, block)
		case block == r.open:
		case b.isSparse():
			return fmt.Errorf("block %d has %d live bytes of %d, but is not queued", block, live, len(b.text))
		case b.text == "":
			unused = append(unused, block)
		}
	}
	if !slices.Equal(queued, slices.Sorted(slices.Values(r.sparse))) || !slices.Equal(unused, slices.Sorted(slices.Values(r.free))) {
		return fmt.Errorf("blocks %d are queued and %d unused, listed are %d and %d", queued, unused, r.sparse, r.free)
	}
	for i := range r.largeRows.len {
		x := r.largeRows.at(i)
		if x.slot >= r.slots.len || r.slots.at(x.slot).block != i || r.slots.at(x.slot).storedBytes() != len(x.text) {
			return fmt.Errorf("large row %d does not match its slot %d", i, x.slot)
		}
		seen[x.slot] = true
	}
	if slot := slices.Index(seen, false); slot >= 0 {
		return fmt.Errorf("no block lists slot %d", slot)
	}
	return nil
}

func (h *hashIndex) check() error {
	rows, chained := uint32(h.slots.len-1), uint32(0)
	for i := range h.buckets.len {
		for slot := *h.buckets.at(i); slot != noSlot && chained <= rows; slot = h.slots.at(slot).next {
			chained++
		}
	}
	if chained != rows || h.buckets.len < rows || h.buckets.len/2 > uint32(h.slots.len) {
		return fmt.Errorf("the hash index has %d entries in %d buckets for %d rows", chained, h.buckets.len, rows)
	}
	return nil
}

func (o *rowOrder) check() error {
	for i, slot := range o.pending {
		if known := o.slots.at(slot).position.pendingIndex(); known != i {
			return fmt.Errorf("pending row %d is known as number %d", i, known)
		}
	}
	items := []dbItem{{firstRowKey, encodeLeafIndex(firstLeaf)}}
	o.engine.ascend(firstRowKey, endRowKey, func(x dbItem) bool {
		items = append(items, x)
		return true
	})
	rows, bound := len(o.pending), firstRowKey
	for _, x := range items {
		n := decodeLeafIndex(x.value)
		l := &o.leaves[n]
		if l.from != bound || x.key != bound {
			return fmt.Errorf("leaf %d begins at %q and is filed under %q where %q is due", n, l.from, x.key, bound)
		}
		if err := o.checkLeaf(n); err != nil {
			return err
		}
		rows, bound = rows+len(l.slots), l.to
	}
	if used := len(o.leaves) - len(o.free); bound != endRowKey || rows != int(o.slots.len)-1 || len(items) != used {
		return fmt.Errorf("%d of %d leaves order %d of %d rows, up to %q", len(items), used, rows, o.slots.len-1, bound)
	}
	return nil
}

func (o *rowOrder) checkLeaf(n leafID) error {
	l, previous := &o.leaves[n], ""
	mayBeSmall := n == firstLeaf || l.to == endRowKey // a restore ends with a small leaf
	if len(l.slots) > o.layout.maxLeafRows || (len(l.slots) < o.layout.minLeafRows && !mayBeSmall) {
		return fmt.Errorf("leaf %d has %d rows", n, len(l.slots))
	}
	for _, slot := range l.slots {
		key := o.blocks.key(slot)
		if key <= previous || key < l.from || key >= l.to || o.slots.at(slot).position != inLeaf(n) {
			return fmt.Errorf("row %q does not belong after %q in leaf %d, from %q to %q", key, previous, n, l.from, l.to)
		}
		previous = key
	}
	return nil
}
