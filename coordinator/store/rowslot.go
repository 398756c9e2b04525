package store

// slotID is an index in rowTable.slots. Removing a row can change the slotID of another row.
type slotID uint32

// noSlot is the first slot, which never has a row.
const noSlot slotID = 0

type slotList = pagedList[slotID, rowSlot]

// blockID identifies the allocation that holds a row: an index in rowBlocks.list, or in rowBlocks.largeRows if the row is large.
type blockID uint32

// leafID is an index in rowOrder.leaves.
type leafID int32

// rowSlot describes one row, without a pointer for the garbage collector to follow.
type rowSlot struct {
	// rowBlocks owns these fields.
	block     blockID
	offset    uint16 // start of the key in the block; the value follows the key
	nameBytes uint16 // length of the key without its prefix
	value     valueLength

	// hashIndex owns these fields.
	hash uint32
	next slotID // the next slot in the same bucket, or noSlot

	// rowOrder owns this field.
	position orderPosition
}

func (s *rowSlot) keyBytes() int    { return keyPrefixBytes + int(s.nameBytes) }
func (s *rowSlot) storedBytes() int { return s.keyBytes() + s.value.storedBytes() }

// valueLength is the length of a stored or a lazy value. The sign tells them apart, which keeps a slot at 24 bytes.
type valueLength int32

func storedValue(bytes int) valueLength { return valueLength(bytes) }
func lazyValue(bytes int) valueLength   { return -valueLength(bytes) }

func (v valueLength) isLazy() bool { return v < 0 }

func (v valueLength) storedBytes() int {
	if v.isLazy() {
		return 0
	}
	return int(v)
}

func (v valueLength) lazyBytes() uint32 {
	if v.isLazy() {
		return uint32(-v)
	}
	return 0
}

// orderPosition says where rowOrder lists a row: in a leaf, or at an index of the pending rows. The sign tells them apart.
type orderPosition int32

func inLeaf(n leafID) orderPosition     { return orderPosition(n) }
func pendingAt(index int) orderPosition { return ^orderPosition(index) }

func (p orderPosition) isPending() bool   { return p < 0 }
func (p orderPosition) pendingIndex() int { return int(^p) }
func (p orderPosition) leaf() leafID      { return leafID(p) }
