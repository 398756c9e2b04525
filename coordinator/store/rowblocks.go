package store

import (
	"slices"
	"strings"
)

// rowBlocks holds the keys and values of rows. Small rows are appended to blocks. Written bytes never change, and only the garbage
// collector frees a block, so the strings of a row stay valid after the row has changed or moved.
type rowBlocks struct {
	layout *rowLayout
	slots  *slotList

	list      []rowBlock
	free      []blockID // unused indexes of list
	sparse    []blockID // the blocks that wait for repack, oldest first
	largeRows pagedList[blockID, largeRow]

	open         blockID         // the block that takes new rows
	openText     strings.Builder // the memory of the open block
	filledBlocks int             // how many blocks have been filled since the last repack
}

// rowBlock is a run of small rows. A row's bytes are dead once the row has been replaced, moved or deleted.
type rowBlock struct {
	text      string
	slots     []slotID // the slots of all live rows, among stale entries of dead rows
	liveBytes int32
	queued    bool // the block is listed in rowBlocks.sparse
}

// isSparse reports whether more than a third of the block is dead.
func (b *rowBlock) isSparse() bool { return 3*int(b.liveBytes) < 2*len(b.text) }

// largeRow is a row with an allocation of its own. It is never copied, and its strings pin no other row.
type largeRow struct {
	text string
	slot slotID
}

// text returns the key of a row, followed by its stored value.
func (r *rowBlocks) text(s *rowSlot) string {
	size := s.storedBytes()
	if r.layout.isLarge(size) {
		return r.largeRows.at(s.block).text
	}
	return r.list[s.block].text[s.offset:][:size]
}

// key returns the key of the row in a slot.
func (r *rowBlocks) key(slot slotID) string {
	s := r.slots.at(slot)
	return r.text(s)[:s.keyBytes()]
}

// row returns the row in a slot.
func (r *rowBlocks) row(slot slotID) row {
	s := r.slots.at(slot)
	return row{text: r.text(s), keyBytes: uint32(s.keyBytes()), slot: slot, lazyBytes: s.value.lazyBytes()}
}

// write stores a copy of data, whose first keyBytes are the key, for a new or released slot.
func (r *rowBlocks) write(slot slotID, data []byte, keyBytes int) {
	s := r.slots.at(slot)
	s.nameBytes, s.value = uint16(keyBytes-keyPrefixBytes), storedValue(len(data)-keyBytes)
	if r.layout.isLarge(len(data)) {
		s.block = r.largeRows.push(largeRow{string(data), slot})
		return
	}
	r.reserve(len(data))
	r.openText.Write(data)
	r.assignAppended(slot)
}

// setLazyBytes sets the length of the value of a row that stores no value.
func (r *rowBlocks) setLazyBytes(slot slotID, n int) { r.slots.at(slot).value = lazyValue(n) }

// reserve ensures that the open block has space for size bytes.
func (r *rowBlocks) reserve(size int) {
	if r.openText.Len()+size > r.layout.blockBytes {
		r.openNextBlock()
	}
	if r.openText.Len() == 0 {
		r.openText.Grow(r.layout.blockBytes)
	}
}

func (r *rowBlocks) openNextBlock() {
	full := r.open
	if last := len(r.free) - 1; last >= 0 {
		r.open, r.free = r.free[last], r.free[:last]
	} else {
		r.open, r.list = blockID(len(r.list)), append(r.list, rowBlock{})
	}
	slots := r.list[full].slots // only the open block needs the spare capacity
	r.list[full].slots, r.list[r.open].slots = slices.Clone(slots), slots[:0]
	r.openText.Reset()
	r.filledBlocks++
	r.queueIfSparse(full)
}

// assignAppended points a slot to the bytes that were just appended to openText.
func (r *rowBlocks) assignAppended(slot slotID) {
	b, s := &r.list[r.open], r.slots.at(slot)
	s.block, s.offset = r.open, uint16(len(b.text))
	b.text, b.slots = r.openText.String(), append(b.slots, slot)
	b.liveBytes += int32(s.storedBytes())
}

// release gives up the bytes of a row.
func (r *rowBlocks) release(slot slotID) {
	s := r.slots.at(slot)
	if !r.layout.isLarge(s.storedBytes()) {
		r.list[s.block].liveBytes -= int32(s.storedBytes())
		r.queueIfSparse(s.block)
		return
	}
	last := r.largeRows.pop()
	if last.slot != slot {
		*r.largeRows.at(s.block) = last
		r.slots.at(last.slot).block = s.block
	}
}

// renumber prepares for the move of a row to another slot.
func (r *rowBlocks) renumber(from, to slotID) {
	s := r.slots.at(from)
	if r.layout.isLarge(s.storedBytes()) {
		r.largeRows.at(s.block).slot = to
		return
	}
	slots := r.list[s.block].slots
	slots[lastIndex(slots, from)] = to
}

// queueIfSparse queues a full block for repack once it is sparse. A block without live rows loses its memory at once.
func (r *rowBlocks) queueIfSparse(block blockID) {
	b := &r.list[block]
	if block == r.open || !b.isSparse() {
		return
	}
	if !b.queued {
		b.queued, r.sparse = true, append(r.sparse, block)
	}
	if b.liveBytes == 0 {
		b.text, b.slots = "", nil
	}
}

// One repack empties at most baseRepackBlocks, plus repackBlocksPerFilled for each block that the batch has filled. Emptying a sparse
// block gains a third of a block or more, so repacking keeps up with any writes, and takes time in proportion to them.
const baseRepackBlocks, repackBlocksPerFilled = 16, 3

// repack frees some sparse blocks by moving their live rows to the open block. It runs between batches, so that a large delete does
// not move the rows that it is about to remove.
func (r *rowBlocks) repack() {
	budget := baseRepackBlocks + repackBlocksPerFilled*r.filledBlocks
	for budget > 0 && len(r.sparse) > r.layout.maxSparseBlocks {
		block := r.sparse[0]
		r.sparse = r.sparse[1:]
		if r.list[block].liveBytes > 0 {
			r.moveLiveRows(block)
			budget--
		}
		r.list[block], r.free = rowBlock{}, append(r.free, block)
	}
	r.filledBlocks = 0
}

func (r *rowBlocks) moveLiveRows(block blockID) {
	for _, slot := range r.list[block].slots {
		if r.contains(block, slot) {
			text := r.text(r.slots.at(slot))
			r.reserve(len(text))
			r.openText.WriteString(text)
			r.assignAppended(slot)
		}
	}
}

// contains reports whether a slot is in use, and has its row in a block.
func (r *rowBlocks) contains(block blockID, slot slotID) bool {
	if slot >= r.slots.len {
		return false
	}
	s := r.slots.at(slot)
	return s.block == block && !r.layout.isLarge(s.storedBytes())
}
