package memdisk

import (
	"slices"

	"github.com/conch-lock/conch/raftnode/disk"
)

// maxSpareUndo is the largest undo buffer that is kept for reuse.
const maxSpareUndo = 1 << 20

// inode is the content of a file, with the bytes that reads return and an undo log of the unsynced changes.
type inode struct {
	id      uint64
	data    []byte
	pending []fileChange // the changes since the last sync, in order
	undo    []byte       // the bytes that the pending changes replaced, in order

	// lost holds the durable content of sectors whose write-back failed. Such a sector reads as written and counts as
	// clean, until a crash restores the durable content.
	lost map[int64][]byte
}

// fileChange is one unsynced change of a file.
type fileChange struct {
	truncated bool  // true for a truncation to zero; false for a write of n bytes at off
	off       int64 //
	n         int   //
	size      int64 // the file's size before the change
	undo      int   // the offset of the replaced bytes in the inode's undo buffer
}

// writeAt copies p to off, and returns the number of bytes by which the file grew.
func (f *inode) writeAt(p []byte, off int64) int64 {
	size, end := int64(len(f.data)), off+int64(len(p))
	f.pending = append(f.pending, fileChange{off: off, n: len(p), size: size, undo: len(f.undo)})
	if off < size {
		f.undo = append(f.undo, f.data[off:min(end, size)]...)
	}
	if end > size {
		f.data = resizeBuffer(f.data, end)
	}
	copy(f.data[off:], p)
	return max(0, end-size)
}

// truncateToZero removes all bytes, and returns the previous size.
func (f *inode) truncateToZero() int64 {
	size := int64(len(f.data))
	f.pending = append(f.pending, fileChange{truncated: true, size: size, undo: len(f.undo)})
	f.undo = append(f.undo, f.data...)
	f.data = f.data[:0]
	return size
}

// markDurable makes all changes durable, except for lost sectors that were not written again.
func (f *inode) markDurable() {
	if len(f.lost) > 0 {
		for _, c := range f.pending {
			for s := range c.touchedSectors() {
				delete(f.lost, s)
			}
		}
	}
	f.clearUndoLog()
}

// failSync simulates a failed sync. The written bytes remain readable and count as clean, but are not on the disk. Size
// changes count as durable.
func (f *inode) failSync() {
	durable := &inode{data: slices.Clone(f.data), pending: f.pending, undo: f.undo}
	durable.rollBack()
	if f.lost == nil {
		f.lost = map[int64][]byte{}
	}
	for _, c := range f.pending {
		for s := range c.touchedSectors() {
			if f.lost[s] == nil {
				sector := make([]byte, disk.SectorBytes)
				if at := s * disk.SectorBytes; at < int64(len(durable.data)) {
					copy(sector, durable.data[at:])
				}
				f.lost[s] = sector
			}
		}
	}
	f.clearUndoLog()
}

// clearUndoLog discards the undo log.
func (f *inode) clearUndoLog() {
	f.pending = f.pending[:0]
	f.undo = f.undo[:0]
	if cap(f.undo) > maxSpareUndo {
		f.undo = nil
	}
}

// rollBack reverts all pending changes, and returns the bytes of each write, so that some writes can be reapplied.
func (f *inode) rollBack() [][]byte {
	wrote := make([][]byte, len(f.pending))
	end := len(f.undo)
	for i, c := range slices.Backward(f.pending) {
		if !c.truncated {
			wrote[i] = slices.Clone(f.data[c.off : c.off+int64(c.n)])
		}
		f.data = resizeBuffer(f.data, c.size)
		if c.off < c.size {
			copy(f.data[c.off:], f.undo[c.undo:end])
		}
		end = c.undo
	}
	return wrote
}

// touchedSectors yields the numbers of the sectors that a write touches.
func (c fileChange) touchedSectors() func(yield func(int64) bool) {
	return func(yield func(int64) bool) {
		if c.truncated || c.n == 0 {
			return
		}
		for s := c.off / disk.SectorBytes; s*disk.SectorBytes < c.off+int64(c.n); s++ {
			if !yield(s) {
				return
			}
		}
	}
}

// resizeBuffer returns data with length n. New bytes are zero, and the capacity grows by doubling.
func resizeBuffer(data []byte, n int64) []byte {
	old := int64(len(data))
	if n <= old {
		return data[:n]
	}
	if n > int64(cap(data)) {
		grown := make([]byte, n, max(n, 2*int64(cap(data))))
		copy(grown, data)
		return grown
	}
	data = data[:n]
	clear(data[old:])
	return data
}
