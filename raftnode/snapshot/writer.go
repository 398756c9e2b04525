package snapshot

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/conch-lock/conch/raftnode/disk"
)

// ErrFinished is returned by a Writer after Commit or Abort.
var ErrFinished = errors.New("snapshot: the writer is closed")

// Writer writes a new snapshot. It is not safe for concurrent use.
type Writer struct {
	fs        disk.FS
	dir       string
	tempPath  string // the file's path while it is written
	finalPath string // the file's path after Commit
	file      disk.File
	pos       int64
	encoder
}

// Create begins a snapshot in a temporary file in dir, which must exist. Only one
// Writer at a time may write a snapshot of the same index and term there, since
// both would use the same file. End it with Commit or Abort.
func Create(fs disk.FS, dir string, m Meta) (*Writer, error) {
	return create(fs, dir, m, tempSuffix, snapshotSuffix)
}

// Receive begins a snapshot from another node, as Create does. Its files have
// different names, because this node may be writing a snapshot of the same index
// and term. The path that Commit returns is for Adopt.
func Receive(fs disk.FS, dir string, m Meta) (*Writer, error) {
	return create(fs, dir, m, receivingSuffix, receivedSuffix)
}

// Adopt durably renames a received file to a snapshot, and returns the new path. It
// replaces a snapshot of the same index and term.
func Adopt(fs disk.FS, path string) (string, error) {
	base, ok := strings.CutSuffix(path, receivedSuffix)
	if !ok {
		return "", fmt.Errorf("snapshot: %s is not named like a snapshot received from a peer; nothing was changed", path)
	}
	err := fs.Rename(path, base+snapshotSuffix)
	if err == nil {
		err = fs.SyncDir(filepath.Dir(path))
	}
	if err != nil {
		return "", fmt.Errorf("snapshot: cannot put the received snapshot %s into place: %w", path, err)
	}
	return base + snapshotSuffix, nil
}

func create(fs disk.FS, dir string, m Meta, temp, final string) (*Writer, error) {
	if err := m.validate(); err != nil {
		return nil, err
	}
	base := filepath.Join(dir, baseName(m.Index, m.Term))
	w := &Writer{fs: fs, dir: dir, tempPath: base + temp, finalPath: base + final}
	file, err := fs.Create(w.tempPath)
	if err != nil {
		return nil, fmt.Errorf("snapshot: %w", err)
	}
	w.file = file
	w.encoder = newEncoder(w.write)
	w.writeHeader(&snapshotFormat, m)
	if w.err != nil {
		w.Abort()
		return nil, w.err
	}
	return w, nil
}

// write writes p at the end of the file.
func (w *Writer) write(p []byte) error {
	if _, err := w.file.WriteAt(p, w.pos); err != nil {
		return fmt.Errorf("snapshot: cannot write %s: %w", w.tempPath, err)
	}
	w.pos += int64(len(p))
	return nil
}

// Sync makes the bytes written so far durable. Without intermediate syncs, Commit would sync everything at once and delay the
// syncs of other files. After an error, all later calls fail.
func (w *Writer) Sync() error {
	if w.file == nil {
		return ErrFinished
	}
	if w.err == nil {
		if err := w.file.Sync(); err != nil {
			w.err = fmt.Errorf("snapshot: %w", err)
		}
	}
	return w.err
}

// Commit makes the snapshot durable, renames it to its final name, and returns that path. It replaces a snapshot of the same
// index and term. After an error, a file with the final name may exist, but is never incomplete. Commit tries to remove the
// temporary file.
func (w *Writer) Commit() (path string, err error) {
	if w.file == nil {
		return "", ErrFinished
	}
	w.writeTrailer()
	if w.err == nil {
		if err := w.file.Sync(); err != nil {
			w.err = fmt.Errorf("snapshot: %w", err)
		}
	}
	if w.err != nil {
		err := w.err
		w.Abort()
		return "", err
	}
	err = w.file.Close()
	w.file, w.err = nil, ErrFinished
	if err == nil {
		err = w.fs.Rename(w.tempPath, w.finalPath)
	}
	if err == nil {
		err = w.fs.SyncDir(w.dir)
	}
	if err != nil {
		return "", fmt.Errorf("snapshot: cannot finish writing %s: %w", w.finalPath, err)
	}
	return w.finalPath, nil
}

// Abort cancels the snapshot and removes the temporary file. After Commit or Abort,
// it does nothing.
func (w *Writer) Abort() {
	if w.file == nil {
		return
	}
	w.file.Close()
	w.file = nil
	if w.err == nil {
		w.err = ErrFinished
	}
	// If this fails, Clean removes the file at the next start.
	w.fs.Remove(w.tempPath)
}
