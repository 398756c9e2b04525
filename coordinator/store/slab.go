package store

import "encoding/binary"

// row holds the key and current value of a record or a state machine row.
type row struct {
	key, value string
	slot       uint32 // the row's index in the slab
	lazyBytes  uint32 // the length of a value that the store does not hold; see Tx.SetLazy
}

// valueBytes returns the length of the row's value.
func (x *row) valueBytes() int { return len(x.value) + int(x.lazyBytes) }

// item returns the row's buntdb entry, which maps its key to its slot number.
func (x *row) item() dbItem {
	return dbItem{x.key, string(binary.BigEndian.AppendUint32(make([]byte, 0, 4), x.slot))}
}

// rowSlab allocates rows in numbered slots. buntdb stores the slot number with each key, so an ordered read needs no map lookup
// per row.
type rowSlab struct {
	pages [][]row // rowsPerPage rows each; slot n is the n-th row overall
	free  []*row  // released rows, whose slots are reused
}

const rowsPerPage = 256

// at returns the row to which a buntdb entry refers.
func (s *rowSlab) at(x dbItem) *row {
	n := binary.BigEndian.Uint32([]byte(x.value))
	return &s.pages[n/rowsPerPage][n%rowsPerPage]
}

// alloc returns a new row, reusing a free slot if possible.
func (s *rowSlab) alloc(key, value string) *row {
	if n := len(s.free); n > 0 {
		x := s.free[n-1]
		s.free = s.free[:n-1]
		x.key, x.value = key, value
		return x
	}
	last := len(s.pages) - 1
	if last < 0 || len(s.pages[last]) == rowsPerPage {
		s.pages = append(s.pages, make([]row, 0, rowsPerPage))
		last++
	}
	n := len(s.pages[last])
	s.pages[last] = append(s.pages[last], row{key: key, value: value, slot: uint32(last*rowsPerPage + n)})
	return &s.pages[last][n]
}

// release clears a row and frees its slot.
func (s *rowSlab) release(x *row) {
	*x = row{slot: x.slot}
	s.free = append(s.free, x)
}
