package store

import "strings"

// rowLayout sizes the structures of a rowTable. No output of the store depends on the layout.
type rowLayout struct {
	blockBytes       int    // capacity of a block; below 64 KiB
	maxSmallRowBytes int    // a row up to this size shares a block with other rows
	maxSparseBlocks  int    // how many sparse blocks are not repacked, because their remaining rows often die soon
	maxLeafRows      int    // a leaf with this many rows is split before it takes another row
	minLeafRows      int    // a leaf with fewer rows is merged into its predecessor
	maxPendingRows   int    // limits the work that an ordered read must do first
	hashMask         uint32 // the bits of a key's hash that are used
}

// defaultRowLayout returns the layout of New and Restore. A block and a full leaf each fill a size class of Go's allocator. A large
// delete copies the small rows out of their blocks, so MaxDeleted times maxSmallRowBytes must be affordable.
func defaultRowLayout() rowLayout {
	return rowLayout{
		blockBytes: 16 << 10, maxSmallRowBytes: 384, maxSparseBlocks: 8,
		maxLeafRows: 128, minLeafRows: 24, maxPendingRows: 1024, hashMask: 1<<32 - 1,
	}
}

// isLarge reports whether a row that stores this many bytes has an allocation of its own.
func (l *rowLayout) isLarge(bytes int) bool { return bytes > l.maxSmallRowBytes }

// keyPrefixBytes is the length of the start of a row's key: tableRecords and a Space, or tableRows and a Table. The rest of the key
// is the row's name.
const keyPrefixBytes = 2

// row is a view of a record or a state machine row. The zero row stands for a row that does not exist. With more fields, the
// compiler would not keep a row in registers.
type row struct {
	text      string // the key and the stored value; valid indefinitely, but pins the row's block
	keyBytes  uint32
	slot      slotID // valid until any row is removed
	lazyBytes uint32 // the length of a value that the store does not hold; see Tx.SetLazy
}

func (x row) key() string   { return x.text[:x.keyBytes] }
func (x row) value() string { return x.text[x.keyBytes:] }
func (x row) exists() bool  { return x.slot != noSlot }

// valueBytes returns the length of the row's value.
func (x row) valueBytes() int { return len(x.value()) + int(x.lazyBytes) }

// rowTable stores the records and the state machine's rows. Its three parts refer to a row by the row's slot:
//
//	index: buckets ---first---> +---------+ ---next---> another slot of the bucket
//	                            | rowSlot |
//	order: leaves  ---slots---> +---------+ ---block, offset---> blocks: |key value|dead bytes|key value|
//	       pending ---slots-------^                                      or a large row of its own
//
// Invariant: every slot except noSlot has a row, and is in exactly one bucket's chain, one block or large row, and one leaf or
// the pending list.
//
// Invariant: the leaves cover [firstRowKey, endRowKey) without gaps, and each lists its rows in key order. Only the first and the
// last leaf may have fewer than minLeafRows.
//
// Invariant: a block's liveBytes is the size of its live rows. A block other than the open one is queued for repack if it is sparse.
//
// [rowTable.check] verifies these invariants.
type rowTable struct {
	layout rowLayout
	slots  slotList  // has no gaps, so that it shrinks with the number of rows
	blocks rowBlocks // holds keys and values
	index  hashIndex // finds a row by its key
	order  rowOrder  // lists the rows in key order
}

// newRowTable returns an empty table, whose leaves e orders.
func newRowTable(layout rowLayout, e *engine) *rowTable {
	t := &rowTable{layout: layout}
	t.slots.push(rowSlot{})
	t.blocks = rowBlocks{layout: &t.layout, slots: &t.slots, list: make([]rowBlock, 1)}
	t.index = newHashIndex(&t.slots, layout.hashMask)
	t.order = rowOrder{layout: &t.layout, slots: &t.slots, blocks: &t.blocks, engine: e}
	t.order.leaves = []leaf{{from: firstRowKey, to: endRowKey}}
	return t
}

// len returns the number of rows.
func (t *rowTable) len() int { return int(t.slots.len) - 1 }

// find returns the row with a key prefix and a name, or the zero row.
func (t *rowTable) find(table, subtable byte, name string) row {
	hash := t.index.hashName(table, subtable, name)
	for slot := t.index.first(hash); slot != noSlot; slot = t.index.next(slot) {
		if x := t.blocks.row(slot); x.text[0] == table && x.text[1] == subtable && x.key()[keyPrefixBytes:] == name {
			return x
		}
	}
	return row{}
}

// findBytes is like find. Converting a long name to a string would allocate.
func (t *rowTable) findBytes(table, subtable byte, name []byte) row {
	hash := t.index.hashNameBytes(table, subtable, name)
	for slot := t.index.first(hash); slot != noSlot; slot = t.index.next(slot) {
		if x := t.blocks.row(slot); x.text[0] == table && x.text[1] == subtable && x.key()[keyPrefixBytes:] == string(name) {
			return x
		}
	}
	return row{}
}

// detach returns a view of a row whose strings pin no block.
func (t *rowTable) detach(x row) row {
	if !t.layout.isLarge(len(x.text)) {
		x.text = strings.Clone(x.text)
	}
	return x
}

// add stores a new row. The first keyBytes of data are the key, and the rest is the value.
func (t *rowTable) add(data []byte, keyBytes int) row {
	x := t.addUnordered(data, keyBytes)
	t.order.add(x.slot)
	return x
}

// addLast is a faster add for a key that is above all keys that the table has ever had.
func (t *rowTable) addLast(data []byte, keyBytes int) row {
	x := t.addUnordered(data, keyBytes)
	t.order.addLast(x)
	return x
}

func (t *rowTable) addUnordered(data []byte, keyBytes int) row {
	slot := t.slots.push(rowSlot{})
	t.blocks.write(slot, data, keyBytes)
	t.index.add(slot, t.index.hashNameBytes(data[0], data[1], data[keyPrefixBytes:keyBytes]))
	return t.blocks.row(slot)
}

// replace gives a row a new value. data is the row's key, followed by that value.
func (t *rowTable) replace(x row, data []byte) row {
	t.blocks.release(x.slot)
	t.blocks.write(x.slot, data, len(x.key()))
	return t.blocks.row(x.slot)
}

// remove deletes a row. The row in the last slot moves into the vacated slot.
func (t *rowTable) remove(slot slotID) {
	t.order.remove(slot)
	t.index.remove(slot)
	t.blocks.release(slot)
	if last := t.slots.len - 1; slot != last {
		t.order.renumber(last, slot)
		t.index.renumber(last, slot)
		t.blocks.renumber(last, slot)
		*t.slots.at(slot) = *t.slots.at(last)
	}
	t.slots.pop()
}

// lastIndex returns the last position of a slot in a list that contains it. New rows, which change most, tend to be near the end.
func lastIndex(list []slotID, slot slotID) int {
	i := len(list) - 1
	for list[i] != slot {
		i--
	}
	return i
}
