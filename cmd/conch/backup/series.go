package backup

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"time"
)

// Series keeps the newest backups of each cell, and of the whole cluster, in a directory or in object storage.
type Series struct {
	store
	keep int
}

// store is the directory or bucket that holds a Series. A backup's name is its full path or URL.
type store interface {
	// add writes a backup that is named by its time and scope. It replaces no other backup.
	add(get Getter) (Backup, error)
	// markNewest records that the named backup was written last.
	markNewest(name string) error
	// names lists the files that are named like backups, in the order in which they were written. The times in the names are not
	// used for ordering, because a clock can be wrong.
	names() ([]string, error)
	open(name string) (io.ReadCloser, error)
	remove(name string) error
	io.Closer
}

// Add writes a new backup. Call Prune afterwards to remove old backups.
func (s *Series) Add(get Getter) (Backup, error) { return s.add(get) }

// Prune removes the oldest backups beyond the number to keep. It considers only the cluster and scope of b, the newest backup.
// If b lacks a cell or has only a stale copy, the newest expired backup with a better copy of that cell stays.
//
// Prune keeps a file that it cannot read, because the file may belong to another cluster, and reports it in the error.
func (s *Series) Prune(b Backup) error {
	if err := s.markNewest(b.File); err != nil {
		return err
	}
	names, err := s.names()
	if err != nil || len(names) <= s.keep {
		return err
	}
	var older []string
	var unreadable, unremovable []error
	for _, name := range names {
		if name == b.File {
			continue
		}
		if same, err := s.isSameSeries(name, b); err != nil {
			unreadable = append(unreadable, err)
		} else if same {
			older = append(older, name)
		}
	}
	if len(older)+len(unreadable) < s.keep {
		return nil
	}
	lacking := b.CellsWithProblems()
	for _, name := range slices.Backward(older[:max(0, len(older)+1-s.keep)]) {
		needed, err := s.mergeBetterCopies(lacking, name)
		if !needed && err == nil {
			err = s.remove(name)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			unremovable = append(unremovable, err)
		}
	}
	if len(unreadable) > 0 {
		err = fmt.Errorf("--keep cannot read an old backup, and keeps it because it may belong to another cluster: %w", summarizeErrors(unreadable))
	}
	return errors.Join(err, summarizeErrors(unremovable))
}

// summarizeErrors returns the first error, with the number of further errors. It returns nil if there are none.
func summarizeErrors(errs []error) error {
	switch len(errs) {
	case 0:
		return nil
	case 1:
		return errs[0]
	}
	return fmt.Errorf("%w (and %d more)", errs[0], len(errs)-1)
}

// mergeBetterCopies replaces each entry of best for which the named backup has a better copy of the cell. It reports whether any
// entry was replaced.
func (s *Series) mergeBetterCopies(best []Cell, name string) (improved bool, err error) {
	if !slices.ContainsFunc(best, func(c Cell) bool { return c.Problem != "" }) {
		return false, nil
	}
	f, err := s.open(name)
	if err != nil {
		return false, err
	}
	defer f.Close()
	r, err := NewReader(name, f)
	if err == nil {
		err = r.Finish()
	}
	if err != nil {
		return false, err
	}
	for _, c := range r.Cells {
		i := slices.IndexFunc(best, func(x Cell) bool { return x.Name == c.Name })
		if i >= 0 && c.qualityRank() > best[i].qualityRank() {
			best[i], improved = c, true
		}
	}
	return improved, nil
}

// isSameSeries reports whether the named file is a backup of the same cluster and scope as like, and was named by a Series.
// It fails only if the file exists and cannot be read.
func (s *Series) isSameSeries(name string, like Backup) (bool, error) {
	n, _ := parseName(filepath.Base(name))
	if n.scope != like.scope() && (n.scope != "" || like.AllCells) { // earlier versions put no cell into the name
		return false, nil
	}
	f, err := s.open(name)
	if errors.Is(err, fs.ErrNotExist) { // another machine has pruned it
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer f.Close()
	in := &errorRecordingReader{Reader: f}
	b, err := readBackupHeader(name, in)
	if err != nil && in.err != nil {
		return false, fmt.Errorf("%s: %w", name, in.err)
	}
	return err == nil && b.Cluster == like.Cluster && b.scope() == like.scope() && b.Time.Truncate(time.Second).Equal(n.time), nil
}

// errorRecordingReader records a read error, so that an unreadable file can be told from a file that is not a backup.
type errorRecordingReader struct {
	io.Reader
	err error
}

func (r *errorRecordingReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if err != nil && err != io.EOF {
		r.err = err
	}
	return n, err
}

func (s *Series) readHeader(name string) (Backup, error) {
	f, err := s.open(name)
	if err != nil {
		return Backup{}, err
	}
	defer f.Close()
	return readBackupHeader(name, f)
}

// namesInScope lists the backups whose names have the given scope, oldest first.
func (s *Series) namesInScope(scope string) ([]string, error) {
	names, err := s.names()
	return slices.DeleteFunc(names, func(name string) bool {
		n, _ := parseName(filepath.Base(name))
		return n.scope != scope
	}), err
}

// Newest returns the time of the newest backup with the given scope, or the zero time if there is none.
func (s *Series) Newest(scope string) (time.Time, error) {
	names, err := s.namesInScope(scope)
	if err != nil || len(names) == 0 {
		return time.Time{}, err
	}
	n, _ := parseName(filepath.Base(names[len(names)-1]))
	return n.time, nil
}

// NewestClusterBackup returns the name of the cluster backup that was written last; empty if there is none. It fails if the
// cluster backups belong to several clusters.
func (s *Series) NewestClusterBackup() (string, error) {
	names, err := s.namesInScope(allCellsScope)
	if err != nil || len(names) == 0 {
		return "", err
	}
	newest := names[len(names)-1]
	last, err := s.readHeader(newest)
	if err != nil {
		return "", err
	}
	for _, name := range names[:len(names)-1] {
		if b, err := s.readHeader(name); err == nil && b.Cluster != last.Cluster {
			return "", fmt.Errorf("%s belongs to cluster %q, but %s to cluster %q: give the name of one backup", newest, last.Cluster, name, b.Cluster)
		}
	}
	return newest, nil
}
