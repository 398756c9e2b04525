package damage

import (
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/conch-lock/conch/coordinator/internal/datadir"
	"github.com/conch-lock/conch/raftnode/disk"
)

// tracker is a file system that remembers which files the node expects in its data directory.
type tracker struct {
	disk.FS
	root  string
	syncs atomic.Uint64 // counts the completed syncs of tracked files
	// lockHandle is the descriptor that has locked the data directory. It is nil if the file system's locks are not files.
	lockHandle atomic.Pointer[disk.File]

	mu   sync.Mutex
	dirs map[string]*trackedDir // by path
}

// trackedDir holds the expected files of one directory.
type trackedDir struct {
	// mu is held while the node changes a name in the directory, so that a check never mistakes that change for damage.
	mu    sync.Mutex
	files map[string]*trackedFile // by path
}

// cellOf returns the cell whose directory contains path, or "" if the path belongs to the whole node.
func (t *tracker) cellOf(path string) string {
	inside, ok := strings.CutPrefix(path, filepath.Join(t.root, datadir.CellsDir)+string(filepath.Separator))
	if !ok {
		return ""
	}
	cell, _, _ := strings.Cut(inside, string(filepath.Separator))
	return cell
}

// lockDir locks and returns the directory of a file. Only the top directory and the cells' directories are remembered, because the
// node can start without its other files.
func (t *tracker) lockDir(name string) *trackedDir {
	path := filepath.Dir(name)
	t.mu.Lock()
	d := t.dirs[path]
	if d == nil {
		d = &trackedDir{files: map[string]*trackedFile{}}
		if path == t.root || t.cellOf(path) != "" {
			t.dirs[path] = d
		}
	}
	t.mu.Unlock()
	d.mu.Lock()
	return d
}

// Create implements [disk.FS].
func (t *tracker) Create(name string) (disk.File, error) {
	name = filepath.Clean(name)
	d := t.lockDir(name)
	defer d.mu.Unlock()
	delete(d.files, name)
	file, err := t.FS.Create(name)
	if err != nil {
		return nil, err
	}
	return t.wrap(file, d.open(name)), nil
}

// Open implements [disk.FS].
func (t *tracker) Open(name string) (disk.File, error) {
	name = filepath.Clean(name)
	d := t.lockDir(name)
	defer d.mu.Unlock()
	file, err := t.FS.Open(name)
	if err != nil {
		return nil, err
	}
	isNew := d.files[name] == nil
	f := d.open(name)
	if isNew && f != nil {
		f.sampleEnd(file)
	}
	return t.wrap(file, f), nil
}

// Lock implements [disk.FS].
func (t *tracker) Lock(name string) (io.Closer, error) {
	name = filepath.Clean(name)
	d := t.lockDir(name)
	defer d.mu.Unlock()
	lock, err := t.FS.Lock(name)
	if err != nil {
		return nil, err
	}
	if file, ok := lock.(disk.File); ok && name == filepath.Join(t.root, lockFile) {
		t.lockHandle.Store(&file)
	}
	if f := d.open(name); f != nil {
		return &trackedLock{Closer: lock, release: sync.OnceFunc(f.release)}, nil
	}
	return lock, nil
}

// Rename implements [disk.FS].
func (t *tracker) Rename(from, to string) error {
	from, to = filepath.Clean(from), filepath.Clean(to)
	d := t.lockDir(from)
	defer d.mu.Unlock()
	if err := t.FS.Rename(from, to); err != nil {
		return err
	}
	delete(d.files, to)
	if f := d.files[from]; f != nil {
		d.files[to] = f
		delete(d.files, from)
	}
	return nil
}

// Remove implements [disk.FS]. The node no longer needs the file, even if it cannot be removed.
func (t *tracker) Remove(name string) error {
	name = filepath.Clean(name)
	d := t.lockDir(name)
	defer d.mu.Unlock()
	delete(d.files, name)
	return t.FS.Remove(name)
}

// forgetCell stops expecting the files of a cell.
func (t *tracker) forgetCell(cell string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.dirs, func(path string, _ *trackedDir) bool { return t.cellOf(path) == cell })
}

// open records a new handle of a file. It returns nil if the file is not on the operating system's file system.
func (d *trackedDir) open(name string) *trackedFile {
	info, err := os.Stat(name)
	if err != nil {
		return nil
	}
	if d.files[name] == nil {
		d.files[name] = &trackedFile{}
	}
	d.files[name].acquire(info)
	return d.files[name]
}

func (t *tracker) wrap(file disk.File, f *trackedFile) disk.File {
	if f == nil {
		return file
	}
	return &trackedHandle{File: file, tracked: f, syncs: &t.syncs, release: sync.OnceFunc(f.release)}
}

// fileProblem is a difference between the data directory and what the node expects.
type fileProblem struct {
	cell string // empty if the whole node is affected
	text string
}

// check returns the first problem of each directory, outer directories first. It calls progress after each file.
func (t *tracker) check(progress func()) (problems []fileProblem) {
	t.mu.Lock()
	dirs := maps.Clone(t.dirs)
	t.mu.Unlock()
	for _, path := range slices.Sorted(maps.Keys(dirs)) {
		if text := dirs[path].check(t.root, progress); text != "" {
			problems = append(problems, fileProblem{cell: t.cellOf(path), text: text})
		}
	}
	return problems
}

func (d *trackedDir) check(root string, progress func()) string {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(d.files)) {
		text := d.files[name].check(root, name)
		progress()
		if text != "" {
			return text
		}
	}
	return ""
}
