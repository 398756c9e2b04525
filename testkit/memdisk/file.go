package memdisk

import (
	"fmt"
	"io"
	"io/fs"
	"syscall"

	"github.com/conch-lock/conch/raftnode/disk"
)

// memFile is a handle of a file in a [Disk].
type memFile struct {
	m      *Disk
	node   *inode
	name   string
	gen    uint64
	closed bool
}

// beginOp starts an operation on the file, and returns with mu held.
func (f *memFile) beginOp(op Op) (*Fault, error) {
	op.Name = f.name
	fault, err := f.m.beginOp(f.gen, op)
	if err == nil && f.closed {
		err = fs.ErrClosed
	}
	if err == nil && op.Offset < 0 {
		err = fmt.Errorf("offset %d: %w", op.Offset, fs.ErrInvalid)
	}
	if err != nil {
		return nil, pathError(op.Kind, f.name, err)
	}
	return fault, nil
}

// WriteAt implements [disk.File].
func (f *memFile) WriteAt(p []byte, off int64) (int, error) {
	fault, err := f.beginOp(Op{Kind: OpWrite, Offset: off, Length: len(p)})
	defer f.m.mu.Unlock()
	if err != nil {
		return 0, err
	}
	if fault != nil {
		p, err = p[:min(len(p), fault.Short)], fault.Err
	}
	if grown := off + int64(len(p)) - int64(len(f.node.data)); f.m.freeBytes >= 0 && grown > f.m.freeBytes {
		// Like a real disk, this disk writes the part that fits.
		p = p[:max(0, int64(len(p))-(grown-f.m.freeBytes))]
		err = syscall.ENOSPC
	}
	if len(p) > 0 {
		f.m.useSpace(f.node.writeAt(p, off))
		f.m.last = f.node
	}
	if err != nil {
		return len(p), pathError(OpWrite, f.name, err)
	}
	return len(p), nil
}

// ReadAt implements [disk.File].
func (f *memFile) ReadAt(p []byte, off int64) (int, error) {
	fault, err := f.beginOp(Op{Kind: OpRead, Offset: off, Length: len(p)})
	defer f.m.mu.Unlock()
	if err != nil {
		return 0, err
	}
	if fault != nil {
		return 0, pathError(OpRead, f.name, fault.Err)
	}
	if off >= int64(len(f.node.data)) {
		return 0, io.EOF
	}
	n := copy(p, f.node.data[off:])
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// Sync implements [disk.File].
func (f *memFile) Sync() error {
	fault, err := f.beginOp(Op{Kind: OpSync})
	defer f.m.mu.Unlock()
	if err != nil {
		return err
	}
	if fault != nil {
		f.node.failSync()
		return pathError(OpSync, f.name, fault.Err)
	}
	f.node.markDurable()
	return nil
}

// WriteSync implements [disk.SyncWriter], and rejects a call that would be unsafe on a real disk.
func (f *memFile) WriteSync(p []byte, off int64) error {
	if err := f.checkWriteSync(off + int64(len(p))); err != nil {
		return pathError(OpWrite, f.name, err)
	}
	if _, err := f.WriteAt(p, off); err != nil {
		return err
	}
	return f.Sync()
}

// checkWriteSync checks that a WriteSync up to byte end is safe. A real disk would make no other write durable, and may
// write zeros over the rest of the last block.
func (f *memFile) checkWriteSync(end int64) error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if f.closed || f.gen != f.m.gen {
		return nil // WriteAt reports the error.
	}
	if n := len(f.node.pending); n > 0 {
		return fmt.Errorf("%d changes of the file are not synced: %w", n, fs.ErrInvalid)
	}
	for i := end; i%disk.BlockBytes != 0 && i < int64(len(f.node.data)); i++ {
		if f.node.data[i] != 0 {
			return fmt.Errorf("byte %d, behind the end, is not zero: %w", i, fs.ErrInvalid)
		}
	}
	return nil
}

// Size implements [disk.File].
func (f *memFile) Size() (int64, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	switch {
	case f.gen != f.m.gen:
		return 0, pathError(OpRead, f.name, ErrCrashed)
	case f.closed:
		return 0, pathError(OpRead, f.name, fs.ErrClosed)
	}
	return int64(len(f.node.data)), nil
}

// Close implements [disk.File].
func (f *memFile) Close() error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if f.closed {
		return fmt.Errorf("close %s: %w", f.name, fs.ErrClosed)
	}
	f.closed = true
	return nil
}
