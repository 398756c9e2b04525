package store

import (
	"encoding/binary"
	"slices"
	"sort"
	"strings"
)

// The keys of all records and state machine rows lie in [firstRowKey, endRowKey). The keys of the history lie below.
const firstRowKey, endRowKey = string(tableRecords), string(tableRows + 1)

// rowOrder keeps rows in key order. It divides the keys into leaves, and buntdb maps the lower bound of each leaf to the leaf's index.
// A buntdb item for each row would cost 90 bytes, and three objects for the garbage collector to mark.
type rowOrder struct {
	layout *rowLayout
	slots  *slotList
	blocks *rowBlocks
	engine *engine

	leaves []leaf
	free   []leafID // unused indexes of leaves
	recent leafID   // the last result of leafFor

	// pending lists the new rows that are in no leaf yet. A short-lived row, such as that of a waiting claim, is often deleted before
	// an ordered read needs it.
	pending []slotID
}

// leaf lists the rows with keys in [from, to). The next leaf begins at to.
type leaf struct {
	from, to string
	slots    []slotID // in key order
}

// firstLeaf begins at firstRowKey. It always exists, and needs no item in buntdb.
const firstLeaf leafID = 0

func encodeLeafIndex(n leafID) string {
	return string(binary.BigEndian.AppendUint32(make([]byte, 0, 4), uint32(n)))
}

func decodeLeafIndex(value string) leafID { return leafID(binary.BigEndian.Uint32([]byte(value))) }

// leafFor returns the leaf whose range contains a key.
func (o *rowOrder) leafFor(key string) leafID {
	if l := &o.leaves[o.recent]; key >= l.from && key < l.to {
		return o.recent
	}
	o.recent = firstLeaf
	if key >= o.leaves[firstLeaf].to {
		o.recent = decodeLeafIndex(o.engine.floor(key))
	}
	return o.recent
}

// search returns how many rows of a leaf have a key below the given key.
func (o *rowOrder) search(l *leaf, key string) int {
	return sort.Search(len(l.slots), func(i int) bool { return o.blocks.key(l.slots[i]) >= key })
}

// add buffers the insertion of a new row.
func (o *rowOrder) add(slot slotID) {
	o.slots.at(slot).position = pendingAt(len(o.pending))
	o.pending = append(o.pending, slot)
	if len(o.pending) >= o.layout.maxPendingRows {
		o.insertPending()
	}
}

// addLast appends a row to the last leaf, and leaves full leaves behind.
func (o *rowOrder) addLast(x row) {
	n := o.leafFor(x.key())
	if size := len(o.leaves[n].slots); size == o.layout.maxLeafRows {
		n = o.split(n, size, x.key())
	}
	o.leaves[n].slots = append(o.leaves[n].slots, x.slot)
	o.slots.at(x.slot).position = inLeaf(n)
}

func (o *rowOrder) insertPending() {
	for _, slot := range o.pending {
		o.insert(slot)
	}
	o.pending = o.pending[:0]
}

// insert puts a row into its leaf.
func (o *rowOrder) insert(slot slotID) {
	key := o.blocks.key(slot)
	n := o.leafFor(key)
	if slots := o.leaves[n].slots; len(slots) == o.layout.maxLeafRows {
		half := len(slots) / 2
		upper := o.split(n, half, o.blocks.key(slots[half]))
		if key >= o.leaves[upper].from {
			n = upper
		}
	}
	l := &o.leaves[n]
	l.slots = slices.Insert(l.slots, o.search(l, key), slot)
	o.slots.at(slot).position = inLeaf(n)
}

// split moves all but the first keep rows of leaf n to a new leaf, which begins at the key from.
func (o *rowOrder) split(n leafID, keep int, from string) (upper leafID) {
	if last := len(o.free) - 1; last >= 0 {
		upper, o.free = o.free[last], o.free[:last]
	} else {
		upper, o.leaves = leafID(len(o.leaves)), append(o.leaves, leaf{})
	}
	from = strings.Clone(from) // the bound outlives its row
	lower := &o.leaves[n]
	moved := append(make([]slotID, 0, o.layout.maxLeafRows), lower.slots[keep:]...)
	o.leaves[upper] = leaf{from: from, to: lower.to, slots: moved}
	lower.to, lower.slots = from, lower.slots[:keep]
	for _, slot := range moved {
		o.slots.at(slot).position = inLeaf(upper)
	}
	o.engine.put(from, encodeLeafIndex(upper))
	return upper
}

// remove takes a row out of the order.
func (o *rowOrder) remove(slot slotID) {
	p := o.slots.at(slot).position
	if p.isPending() {
		last := len(o.pending) - 1
		o.slots.at(o.pending[last]).position = p
		o.pending[p.pendingIndex()] = o.pending[last]
		o.pending = o.pending[:last]
		return
	}
	n := p.leaf()
	l := &o.leaves[n]
	i := lastIndex(l.slots, slot)
	l.slots = slices.Delete(l.slots, i, i+1)
	if n != firstLeaf && len(l.slots) < o.layout.minLeafRows {
		o.mergeIntoPredecessor(n)
	}
}

// mergeIntoPredecessor removes a leaf. The preceding leaf takes over its range and rows, and is split if necessary.
func (o *rowOrder) mergeIntoPredecessor(n leafID) {
	removed := o.leaves[n]
	o.leaves[n], o.free = leaf{}, append(o.free, n)
	o.engine.drop(removed.from)
	predecessor := &o.leaves[firstLeaf]
	if predecessor.to != removed.from {
		predecessor = &o.leaves[o.leafFor(removed.from)]
	}
	predecessor.to = removed.to
	for _, slot := range removed.slots {
		o.insert(slot)
	}
}

// renumber prepares for the move of a row to another slot.
func (o *rowOrder) renumber(from, to slotID) {
	p := o.slots.at(from).position
	if p.isPending() {
		o.pending[p.pendingIndex()] = to
		return
	}
	slots := o.leaves[p.leaf()].slots
	slots[lastIndex(slots, from)] = to
}

// ascend calls fn for each row with a key in [from, end), in order, until fn returns false. from must lie in [firstRowKey, endRowKey).
// fn may read the store, but must not write.
func (o *rowOrder) ascend(from, end string, fn func(row) bool) {
	o.insertPending()
	visit := func(l *leaf, skip int) (more bool) {
		endsHere := l.to >= end
		for _, slot := range l.slots[skip:] {
			x := o.blocks.row(slot)
			if endsHere && x.key() >= end {
				return false
			}
			o.engine.examined++
			if !fn(x) {
				return false
			}
		}
		return !endsHere
	}
	first := &o.leaves[o.leafFor(from)]
	if visit(first, o.search(first, from)) {
		o.engine.ascend(first.to, end, func(x dbItem) bool { return visit(&o.leaves[decodeLeafIndex(x.value)], 0) })
	}
}
