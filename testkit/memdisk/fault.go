package memdisk

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/conch-lock/conch/raftnode/disk"
)

// Fault describes an injected failure: the Nth matching operation from now fails.
type Fault struct {
	Kind   OpKind // the kind of operation that matches
	Name   string // if set, only files whose name contains this text match
	Nth    int    // which matching operation fails; 0 and 1 both mean the next
	Err    error  // the error to return; nil means EIO
	Short  int    // for a write, the number of bytes that are written before the failure
	Always bool   // if set, all later matching operations fail too
}

// Inject adds a fault. The fault happens once, unless Always is set.
func (m *Disk) Inject(f Fault) {
	if f.Err == nil {
		f.Err = syscall.EIO
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.faults = append(m.faults, &f)
}

// ClearFaults removes all faults.
func (m *Disk) ClearFaults() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.faults = nil
}

// matchFault returns the fault that applies to op, or nil.
func (m *Disk) matchFault(op Op) *Fault {
	for i, f := range m.faults {
		if f.Kind != op.Kind || !strings.Contains(op.Name, f.Name) {
			continue
		}
		f.Nth--
		if f.Nth > 0 {
			continue
		}
		if !f.Always {
			m.faults = slices.Delete(m.faults, i, i+1)
		}
		return f
	}
	return nil
}

// SetFreeSpace lets the files grow by n bytes in total. A write beyond that limit stores the bytes that fit, and fails
// with ENOSPC. Shrinking or removing a file frees space. A negative n removes the limit.
func (m *Disk) SetFreeSpace(n int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.freeBytes = n
}

// useSpace uses n bytes of free space, or frees space if n is negative.
func (m *Disk) useSpace(n int64) {
	if m.freeBytes >= 0 {
		m.freeBytes = max(0, m.freeBytes-n)
	}
}

// totalSize returns the total length of all files.
func (m *Disk) totalSize() int64 {
	var n int64
	for _, dir := range m.dirs {
		for _, node := range dir.files {
			n += int64(len(node.data))
		}
	}
	return n
}

// ReadFile returns a copy of the content of a file.
func (m *Disk) ReadFile(name string) ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	node := m.findFile(name)
	if node == nil {
		return nil, pathError(OpRead, name, fs.ErrNotExist)
	}
	return slices.Clone(node.data), nil
}

// WriteFile durably creates or replaces a file. The call does not count as an operation, so the hook and the faults do not
// apply.
func (m *Disk) WriteFile(name string, data []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	dir := m.dirs[filepath.Dir(filepath.Clean(name))]
	if dir == nil {
		return pathError(OpWrite, name, fs.ErrNotExist)
	}
	m.nodes++
	dir.files[filepath.Base(filepath.Clean(name))] = &inode{id: m.nodes, data: slices.Clone(data)}
	clear(dir.pending)
	dir.pending = dir.pending[:0]
	return nil
}

// FlipBit inverts one bit (0 to 7) of the stored byte at off.
func (m *Disk) FlipBit(name string, off int64, bit uint) error {
	return m.corruptBytes(name, off, 1, func(p []byte) { p[0] ^= 1 << (bit % 8) })
}

// ZeroSector overwrites a stored sector with zeros.
func (m *Disk) ZeroSector(name string, sector int64) error {
	return m.corruptBytes(name, sector*disk.SectorBytes, disk.SectorBytes, func(p []byte) { clear(p) })
}

// corruptBytes changes up to n stored bytes from off. A crash does not undo the change, so the range should have no
// unsynced changes.
func (m *Disk) corruptBytes(name string, off, n int64, change func(p []byte)) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	node := m.findFile(name)
	if node == nil {
		return pathError(OpWrite, name, fs.ErrNotExist)
	}
	size := int64(len(node.data))
	if off < 0 || off >= size {
		return pathError(OpWrite, name, fmt.Errorf("byte %d of %d: %w", off, size, fs.ErrInvalid))
	}
	change(node.data[off:min(off+n, size)])
	return nil
}

func (m *Disk) findFile(name string) *inode {
	path := filepath.Clean(name)
	dir := m.dirs[filepath.Dir(path)]
	if dir == nil {
		return nil
	}
	return dir.files[filepath.Base(path)]
}
