package damage

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/conch-lock/conch/raftnode/disk"
)

// sampleBytes is the size of a sample. The node's files and the frames of its log end with a checksum or with data that differs
// from write to write, so the end of a write identifies the file's version.
const sampleBytes = 64

// sample is a part of a file's expected content. The zero value matches every file.
type sample struct {
	offset int64
	length int
	data   [sampleBytes]byte
}

// sampleOf returns the end of the data p, which starts at the given offset.
func sampleOf(p []byte, offset int64) (s sample) {
	skip := max(0, len(p)-sampleBytes)
	s.offset, s.length = offset+int64(skip), copy(s.data[:], p[skip:])
	return s
}

// trackedFile is what the node expects of one file.
type trackedFile struct {
	// mu is held during writes, so that a check sees the file and the fields in the same state.
	mu      sync.Mutex
	handles int
	opened  fs.FileInfo // identifies the file that the open handles refer to
	minSize int64
	// A check verifies checked, and then replaces it with newest. If the file is overwritten while the node appends to it, newest
	// matches again after the next write, but checked does not.
	checked, newest sample
	verifiedAt      time.Time // the file's modification time when checked last matched; zero if checked has changed since
}

func (f *trackedFile) acquire(info fs.FileInfo) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.handles == 0 {
		f.opened = info
	}
	f.handles++
}

func (f *trackedFile) release() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.handles--
}

// sampleEnd records the size and the last bytes of a file that an earlier process has written.
func (f *trackedFile) sampleEnd(file disk.File) {
	f.mu.Lock()
	defer f.mu.Unlock()
	end := make([]byte, min(f.opened.Size(), sampleBytes))
	offset := f.opened.Size() - int64(len(end))
	_, err := file.ReadAt(end, offset)
	f.recordWrite(end, offset, err)
}

// recordWrite updates the expected content after a write. The caller must hold mu.
func (f *trackedFile) recordWrite(p []byte, offset int64, err error) {
	if err != nil { // any part of p may have been written
		f.checked, f.newest = sample{}, sample{}
		return
	}
	if len(p) == 0 {
		return
	}
	end := offset + int64(len(p))
	f.minSize, f.newest = max(f.minSize, end), sampleOf(p, offset)
	if f.checked.length == 0 || (offset < f.checked.offset+int64(f.checked.length) && f.checked.offset < end) {
		f.checked, f.verifiedAt = f.newest, time.Time{}
	}
}

// check returns what is wrong with the file, or "". root is the data directory.
func (f *trackedFile) check(root, name string) string {
	info, err := os.Stat(name) // before the lock, so that a slow directory does not delay the node's writes
	if isMissing(err) {
		return outermostMissing(root, name) + " was deleted"
	}
	if err != nil {
		return unreadable(name, err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.handles > 0 && !os.SameFile(info, f.opened) {
		return name + " was replaced"
	}
	if f.checked.length == 0 || (info.ModTime().Equal(f.verifiedAt) && info.Size() >= f.minSize && f.checked == f.newest) {
		return ""
	}
	if text := f.checkContent(name); text != "" {
		return text
	}
	f.verifiedAt = info.ModTime()
	if f.checked != f.newest {
		f.checked, f.verifiedAt = f.newest, time.Time{}
	}
	return ""
}

// checkContent compares the file with its expected size and sample. The caller must hold mu.
func (f *trackedFile) checkContent(name string) string {
	file, err := os.Open(name)
	if err != nil {
		return unreadable(name, err)
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return unreadable(name, err)
	}
	if info.Size() < f.minSize {
		return name + " was truncated"
	}
	found := sample{offset: f.checked.offset, length: f.checked.length}
	if _, err := file.ReadAt(found.data[:found.length], found.offset); err != nil {
		return unreadable(name, err)
	}
	if found != f.checked {
		return name + " was overwritten"
	}
	return ""
}

// unreadable describes a failed read. It returns "" if the failure says nothing about the file.
func unreadable(name string, err error) string {
	if isResourceShortage(err) {
		return ""
	}
	return fmt.Sprintf("%s cannot be read: %v", name, cause(err))
}

// outermostMissing returns the highest missing directory above a missing file, up to root, or else the file itself.
func outermostMissing(root, name string) string {
	for name != root {
		parent := filepath.Dir(name)
		if _, err := os.Stat(parent); !isMissing(err) {
			break
		}
		name = parent
	}
	return name
}

func isMissing(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

// isResourceShortage reports whether an operation has failed for lack of file descriptors, memory or disk space.
func isResourceShortage(err error) bool {
	for _, shortage := range []error{syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.ENOSPC, syscall.EDQUOT} {
		if errors.Is(err, shortage) {
			return true
		}
	}
	return false
}

// cause strips the operation and the path from an error.
func cause(err error) error {
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		return failed.Err
	}
	return err
}

// trackedHandle is an open file whose writes update a [trackedFile].
type trackedHandle struct {
	disk.File
	tracked *trackedFile
	syncs   *atomic.Uint64
	release func()
}

// WriteAt implements [disk.File].
func (h *trackedHandle) WriteAt(p []byte, offset int64) (int, error) {
	h.tracked.mu.Lock()
	defer h.tracked.mu.Unlock()
	n, err := h.File.WriteAt(p, offset)
	h.tracked.recordWrite(p, offset, err)
	return n, err
}

// WriteSync implements [disk.SyncWriter].
func (h *trackedHandle) WriteSync(p []byte, offset int64) error {
	h.tracked.mu.Lock()
	defer h.tracked.mu.Unlock()
	err := disk.WriteSync(h.File, p, offset)
	h.tracked.recordWrite(p, offset, err)
	h.syncs.Add(1)
	return err
}

// Sync implements [disk.File].
func (h *trackedHandle) Sync() error {
	defer h.syncs.Add(1)
	return h.File.Sync()
}

// DisableCopyOnWrite passes the request on to a file that supports it.
func (h *trackedHandle) DisableCopyOnWrite() {
	if file, ok := h.File.(interface{ DisableCopyOnWrite() }); ok {
		file.DisableCopyOnWrite()
	}
}

// Close implements [disk.File].
func (h *trackedHandle) Close() error {
	h.release()
	return h.File.Close()
}

// trackedLock is a held file lock.
type trackedLock struct {
	io.Closer
	release func()
}

// Close implements [io.Closer].
func (l *trackedLock) Close() error {
	l.release()
	return l.Closer.Close()
}
