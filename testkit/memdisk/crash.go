package memdisk

import (
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/conch-lock/conch/raftnode/disk"
)

// Survival decides which unsynced changes survive a crash. Changes of names and sizes survive in order. Sectors survive
// independently of each other.
type Survival struct {
	// Keep is called once for each sector, file size and directory that has n unsynced changes. Keep returns how many of
	// the changes survive, from 0 to n, counted from the oldest. The order of the calls depends only on the earlier
	// operations.
	Keep func(n int) int

	// Tear, if set, is called for the disk's last write if that write is unsynced. Tear returns how many of the write's n
	// bytes survive. The surviving part may end within a sector.
	Tear func(n int) int
}

// DropUnsynced describes a crash that loses all unsynced changes.
func DropUnsynced() Survival {
	return Survival{Keep: func(int) int { return 0 }}
}

// KeepUnsynced describes a crash that loses nothing, as when everything was written back in time or only the process died.
func KeepUnsynced() Survival {
	return Survival{Keep: func(n int) int { return n }}
}

// KeepSome describes a crash that keeps a random part of the unsynced changes.
func KeepSome(rng *rand.Rand) Survival {
	return Survival{Keep: func(n int) int { return rng.IntN(n + 1) }}
}

// TearLast describes a crash in the middle of the last write. A prefix of that write survives, and so do all earlier
// changes.
func TearLast(rng *rand.Rand) Survival {
	return Survival{
		Keep: func(n int) int { return n },
		Tear: func(n int) int { return rng.IntN(n) },
	}
}

// Crash simulates a power cut. Unsynced changes are lost, except for the changes that s keeps, which become durable. Open
// handles and locks become invalid. The hook, the faults and the space limit are kept.
func (m *Disk) Crash(s Survival) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.gen++
	clear(m.locks)

	before := m.totalSize()
	nodes := map[uint64]*inode{}
	for _, path := range slices.Sorted(maps.Keys(m.dirs)) {
		m.dirs[path].applyCrash(s.Keep)
		for _, node := range m.dirs[path].files {
			nodes[node.id] = node
		}
	}
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		tear := s.Tear
		if nodes[id] != m.last {
			tear = nil
		}
		nodes[id].applyCrash(s.Keep, tear)
	}
	m.last = nil
	m.useSpace(m.totalSize() - before)
}

// applyCrash keeps a prefix of the directory's unsynced changes.
func (d *memDir) applyCrash(keep func(int) int) {
	if len(d.pending) == 0 {
		return
	}
	for _, c := range slices.Backward(d.pending) {
		d.undoChange(c)
	}
	for _, c := range d.pending[:keep(len(d.pending))] {
		d.applyChange(c)
	}
	d.pending = nil
}

// applyCrash rolls the file back to its durable state, and reapplies the surviving changes.
func (f *inode) applyCrash(keep, tear func(int) int) {
	if len(f.pending) == 0 && len(f.lost) == 0 {
		return
	}

	// 1. Count the changes of each sector and of the size.
	writes := map[int64]int{}
	sizes := 0
	for _, c := range f.pending {
		for s := range c.touchedSectors() {
			writes[s]++
		}
		if c.changesSize() {
			sizes++
		}
	}

	// 2. Decide how many changes survive.
	kept := map[int64]int{}
	for _, s := range slices.Sorted(maps.Keys(writes)) {
		kept[s] = keep(writes[s])
	}
	if sizes > 0 {
		sizes = keep(sizes)
	}

	// 3. Roll back to the durable state.
	wrote := f.rollBack()
	size := int64(len(f.data))
	for _, s := range slices.Sorted(maps.Keys(f.lost)) {
		if at := s * disk.SectorBytes; kept[s] == 0 && keep(1) == 0 && at < size {
			copy(f.data[at:min(at+disk.SectorBytes, size)], f.lost[s])
		}
	}
	f.lost = nil

	// 4. Reapply the surviving changes. Bytes reach the disk whether or not the size that covers the bytes does.
	for i, c := range f.pending {
		n := len(wrote[i])
		if tear != nil && !c.truncated && i == len(f.pending)-1 {
			n = tear(n)
		}
		if c.changesSize() && sizes > 0 {
			sizes--
			if c.truncated {
				size, f.data = 0, f.data[:0]
			} else {
				size = c.off + int64(n)
			}
		}
		for at := 0; at < n; {
			off := c.off + int64(at)
			piece := min(n-at, int(disk.SectorBytes-off%disk.SectorBytes))
			if s := off / disk.SectorBytes; kept[s] > 0 {
				kept[s]--
				f.data = resizeBuffer(f.data, max(int64(len(f.data)), off+int64(piece)))
				copy(f.data[off:], wrote[i][at:at+piece])
			}
			at += piece
		}
	}
	f.data = resizeBuffer(f.data, size)
	f.pending, f.undo = nil, nil
}

// changesSize reports whether the change altered the size of the file.
func (c fileChange) changesSize() bool {
	if c.truncated {
		return c.size > 0
	}
	return c.off+int64(c.n) > c.size
}

// Clone returns a copy of the file system that includes the unsynced changes, but not the hook, faults, handles or locks.
// A test can crash the copy, and inspect what survives.
func (m *Disk) Clone() *Disk {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := New()
	c.ops, c.nodes, c.freeBytes = m.ops, m.nodes, m.freeBytes
	copies := map[*inode]*inode{nil: nil}
	clone := func(f *inode) *inode {
		if _, done := copies[f]; !done {
			copies[f] = &inode{
				id: f.id, data: slices.Clone(f.data), pending: slices.Clone(f.pending),
				undo: slices.Clone(f.undo), lost: maps.Clone(f.lost),
			}
		}
		return copies[f]
	}
	for path, dir := range m.dirs {
		d := newMemDir()
		for name, f := range dir.files {
			d.files[name] = clone(f)
		}
		for _, p := range dir.pending {
			p.node, p.replaced = clone(p.node), clone(p.replaced)
			d.pending = append(d.pending, p)
		}
		c.dirs[path] = d
	}
	c.last = copies[m.last]
	return c
}
