package memdisk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"sort"
	"sync"

	"github.com/conch-lock/conch/raftnode/disk"
)

// ErrCrashed is returned by handles and locks that were opened before a [Disk] crashed.
var ErrCrashed = errors.New("the machine crashed under this handle")

// Disk is an in-memory file system that tracks which data is durable. Disk is deterministic: the same calls have the same
// effects, and all randomness comes from the [Survival] given to [Disk.Crash]. Use [New] to create a Disk.
//
// A write copies the new bytes and the replaced bytes, and a sync copies nothing. Disk is safe for concurrent use.
type Disk struct {
	mu        sync.Mutex
	gen       uint64 // incremented by each crash; handles of an older generation are invalid
	ops       uint64 // the number of operations so far
	nodes     uint64 // the number of files created so far, which is the source of inode IDs
	dirs      map[string]*memDir
	locks     map[string]*memLock
	hook      func(Op) error
	faults    []*Fault
	freeBytes int64 // the bytes by which files may still grow; negative means unlimited
	last      *inode
}

var _ disk.FS = (*Disk)(nil)

// memDir is a directory, with its current entries and an undo log of the changes since the last sync.
type memDir struct {
	files   map[string]*inode
	pending []dirChange
}

// dirChange is one unsynced change of a directory. A creation sets only to, a removal sets only from, and a rename sets
// both.
type dirChange struct {
	from, to string
	node     *inode // the file created, removed or renamed
	replaced *inode // the file that previously had the name to
}

// New returns an empty file system of unlimited size.
func New() *Disk {
	return &Disk{
		dirs:      map[string]*memDir{"/": newMemDir(), ".": newMemDir()},
		locks:     map[string]*memLock{},
		freeBytes: -1,
	}
}

func newMemDir() *memDir {
	return &memDir{files: map[string]*inode{}}
}

// SetHook installs a function that is called before every operation. A nil hook removes the function.
//
// If the hook returns an error, the operation fails without an effect. For Sync, the error counts as a failed sync, after
// which the unsynced bytes are lost. The hook may call any method of the Disk. If the hook calls Crash, the operation
// fails with [ErrCrashed].
func (m *Disk) SetHook(hook func(Op) error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hook = hook
}

// Ops returns the number of operations so far.
func (m *Disk) Ops() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.ops
}

// beginOp counts an operation of a handle of generation gen, consults the hook and the faults, and returns with mu held.
// The fault is nil if the operation may proceed. Otherwise the operation must fail with the fault's Err.
func (m *Disk) beginOp(gen uint64, op Op) (fault *Fault, err error) {
	m.mu.Lock()
	m.ops++
	op.Seq = m.ops
	if hook := m.hook; hook != nil {
		m.mu.Unlock()
		err = hook(op)
		m.mu.Lock()
	}
	if gen != m.gen {
		return nil, ErrCrashed
	}
	if err != nil {
		return &Fault{Kind: op.Kind, Err: err}, nil
	}
	return m.matchFault(op), nil
}

// beginDirOp begins an operation on a directory entry, and returns the directory and the base name.
func (m *Disk) beginDirOp(op Op) (*memDir, string, error) {
	m.mu.Lock()
	gen := m.gen
	m.mu.Unlock()
	fault, err := m.beginOp(gen, op)
	if err == nil && fault != nil {
		err = fault.Err
	}
	if err != nil {
		return nil, "", pathError(op.Kind, op.Name, err)
	}
	path := filepath.Clean(op.Name)
	dir := m.dirs[filepath.Dir(path)]
	if dir == nil {
		return nil, "", pathError(op.Kind, op.Name, fs.ErrNotExist)
	}
	return dir, filepath.Base(path), nil
}

func pathError(kind OpKind, name string, err error) error {
	return &fs.PathError{Op: kind.String(), Path: name, Err: err}
}

// Create implements [disk.FS].
func (m *Disk) Create(name string) (disk.File, error) {
	dir, base, err := m.beginDirOp(Op{Kind: OpCreate, Name: name})
	defer m.mu.Unlock()
	if err != nil {
		return nil, err
	}
	node := dir.files[base]
	if node != nil {
		m.useSpace(-node.truncateToZero())
	} else {
		node = m.addFile(dir, base)
	}
	return &memFile{m: m, node: node, name: name, gen: m.gen}, nil
}

// addFile creates an empty file, and records the unsynced directory entry.
func (m *Disk) addFile(dir *memDir, base string) *inode {
	m.nodes++
	node := &inode{id: m.nodes}
	dir.files[base] = node
	dir.pending = append(dir.pending, dirChange{to: base, node: node})
	return node
}

// Open implements [disk.FS].
func (m *Disk) Open(name string) (disk.File, error) {
	dir, base, err := m.beginDirOp(Op{Kind: OpOpen, Name: name})
	defer m.mu.Unlock()
	if err != nil {
		return nil, err
	}
	node := dir.files[base]
	if node == nil {
		return nil, pathError(OpOpen, name, fs.ErrNotExist)
	}
	return &memFile{m: m, node: node, name: name, gen: m.gen}, nil
}

// Rename implements [disk.FS].
func (m *Disk) Rename(from, to string) error {
	if err := disk.SameDir(filepath.Clean(from), filepath.Clean(to)); err != nil {
		return err
	}
	dir, base, err := m.beginDirOp(Op{Kind: OpRename, Name: from, To: to})
	defer m.mu.Unlock()
	if err != nil {
		return err
	}
	c := dirChange{from: base, to: filepath.Base(filepath.Clean(to)), node: dir.files[base]}
	if c.node == nil {
		return pathError(OpRename, from, fs.ErrNotExist)
	}
	if c.from == c.to {
		return nil
	}
	c.replaced = dir.files[c.to]
	if c.replaced != nil {
		m.useSpace(-int64(len(c.replaced.data)))
	}
	dir.pending = append(dir.pending, c)
	dir.applyChange(c)
	return nil
}

// Remove implements [disk.FS].
func (m *Disk) Remove(name string) error {
	dir, base, err := m.beginDirOp(Op{Kind: OpRemove, Name: name})
	defer m.mu.Unlock()
	if err != nil {
		return err
	}
	c := dirChange{from: base, node: dir.files[base]}
	if c.node == nil {
		return pathError(OpRemove, name, fs.ErrNotExist)
	}
	m.useSpace(-int64(len(c.node.data)))
	dir.pending = append(dir.pending, c)
	dir.applyChange(c)
	return nil
}

// List implements [disk.FS].
func (m *Disk) List(dir string) ([]string, error) {
	_, _, err := m.beginDirOp(Op{Kind: OpList, Name: dir})
	defer m.mu.Unlock()
	if err != nil {
		return nil, err
	}
	d := m.dirs[filepath.Clean(dir)]
	if d == nil {
		return nil, pathError(OpList, dir, fs.ErrNotExist)
	}
	names := make([]string, 0, len(d.files))
	for name := range d.files {
		names = append(names, name)
	}
	sort.Strings(names)
	return names, nil
}

// MkdirAll implements [disk.FS].
func (m *Disk) MkdirAll(dir string) error {
	m.mu.Lock()
	gen := m.gen
	m.mu.Unlock()
	fault, err := m.beginOp(gen, Op{Kind: OpMkdir, Name: dir})
	defer m.mu.Unlock()
	if err == nil && fault != nil {
		err = fault.Err
	}
	if err != nil {
		return pathError(OpMkdir, dir, err)
	}
	for path := filepath.Clean(dir); m.dirs[path] == nil; path = filepath.Dir(path) {
		if parent := m.dirs[filepath.Dir(path)]; parent != nil && parent.files[filepath.Base(path)] != nil {
			return pathError(OpMkdir, path, errors.New("exists and is not a directory"))
		}
		m.dirs[path] = newMemDir()
	}
	return nil
}

// SyncDir implements [disk.FS].
func (m *Disk) SyncDir(dir string) error {
	_, _, err := m.beginDirOp(Op{Kind: OpSyncDir, Name: dir})
	defer m.mu.Unlock()
	if err != nil {
		return err
	}
	d := m.dirs[filepath.Clean(dir)]
	if d == nil {
		return pathError(OpSyncDir, dir, fs.ErrNotExist)
	}
	clear(d.pending)
	d.pending = d.pending[:0]
	return nil
}

// Lock implements [disk.FS]. A crash ends all locks.
func (m *Disk) Lock(name string) (io.Closer, error) {
	dir, base, err := m.beginDirOp(Op{Kind: OpLock, Name: name})
	defer m.mu.Unlock()
	if err != nil {
		return nil, err
	}
	path := filepath.Clean(name)
	if m.locks[path] != nil {
		return nil, fmt.Errorf("lock %s: %w", name, disk.ErrLocked)
	}
	if dir.files[base] == nil {
		m.addFile(dir, base)
	}
	lock := &memLock{m: m, path: path}
	m.locks[path] = lock
	return lock, nil
}

// memLock is a held lock.
type memLock struct {
	m    *Disk
	path string
}

// Close releases the lock. A lock that a crash has released counts as already closed.
func (l *memLock) Close() error {
	l.m.mu.Lock()
	defer l.m.mu.Unlock()
	if l.m.locks[l.path] != l {
		return fmt.Errorf("unlock %s: %w", l.path, fs.ErrClosed)
	}
	delete(l.m.locks, l.path)
	return nil
}

// applyChange applies a change to the directory's entries.
func (d *memDir) applyChange(c dirChange) {
	if c.from != "" {
		delete(d.files, c.from)
	}
	if c.to != "" {
		d.files[c.to] = c.node
	}
}

// undoChange reverts a change. All later changes must already be reverted.
func (d *memDir) undoChange(c dirChange) {
	if c.to != "" {
		if c.replaced != nil {
			d.files[c.to] = c.replaced
		} else {
			delete(d.files, c.to)
		}
	}
	if c.from != "" {
		d.files[c.from] = c.node
	}
}
