package backup

import (
	"cmp"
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
	keep int // the number of backups that Prune leaves; 0 leaves all
	// OnLoss, if not nil, is called by Prune with the backups that it keeps because their cluster or cell was lost, oldest first.
	OnLoss func(names []string)

	positions positionReader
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
	// files lists all files with their sizes, whatever their names.
	files() ([]storedFile, error)
	open(name string) (io.ReadCloser, error)
	// openAt is like open, but starts at an offset within the file.
	openAt(name string, offset int64) (io.ReadCloser, error)
	remove(name string) error
	io.Closer
}

// Add writes a new backup. Call Prune afterwards to remove old backups.
func (s *Series) Add(get Getter) (Backup, error) { return s.add(get) }

// Prune removes the oldest backups beyond the number to keep. It considers only the cluster and scope of b, the newest backup, and
// never removes a backup from before that cluster was recreated empty. If b lacks a cell or has only a stale copy, the newest
// expired backup with a better copy of that cell stays.
//
// Prune keeps a file that it cannot read, because the file may belong to another cluster, and reports it in the error.
func (s *Series) Prune(b Backup) error {
	if err := s.markNewest(b.File); err != nil || s.keep == 0 {
		return err
	}
	names, err := s.names()
	if err != nil {
		return err
	}
	older, lost, unreadable := s.classifyOlder(names, b)
	if len(lost) > 0 && s.OnLoss != nil {
		s.OnLoss(lost)
	}
	if len(older)+len(unreadable) < s.keep {
		return nil
	}
	var unremovable []error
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
		err = fmt.Errorf("--keep cannot read an old backup, and keeps it because it may belong to another cluster: %w",
			summarizeErrors(unreadable))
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

// classifyOlder sorts the other backups of b's cluster and scope into those that b continues, and those from before a loss.
func (s *Series) classifyOlder(names []string, b Backup) (continued, lost []string, unreadable []error) {
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		n, _ := parseName(filepath.Base(name))
		return name == b.File || (n.scope != b.scope() && (n.scope != "" || b.AllCells)) // earlier versions put no cell into the name
	})
	if len(names) == 0 {
		return nil, nil, nil
	}
	newest, err := s.readPosition(b.File)
	if err != nil {
		return nil, nil, slices.Repeat([]error{err}, len(names))
	}
	for _, name := range names {
		n, _ := parseName(filepath.Base(name))
		old, err := s.readPosition(name)
		switch {
		case errors.Is(err, fs.ErrNotExist): // another machine has pruned it
		case errors.As(err, new(*headerError)): // not a file that a Series wrote
		case err != nil:
			unreadable = append(unreadable, err)
		case old.Cluster != b.Cluster || old.scope() != b.scope() || !old.Time.Truncate(time.Second).Equal(n.time):
		case newest.position.Continues(old.position):
			continued = append(continued, name)
		default:
			lost = append(lost, name)
		}
	}
	return continued, lost, unreadable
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

// LossError says that the newest backup does not continue an older backup, so the newest backup may be of an empty cluster.
type LossError struct {
	Newest, Older string
}

// Error names the two backups between which the cluster was lost.
func (e *LossError) Error() string {
	return fmt.Sprintf("the cluster was lost and recreated between %s and the newest backup, %s, which may therefore lack the data",
		e.Older, e.Newest)
}

// NewestClusterBackup returns the name of the cluster backup that was written last; empty if there is none. It fails if the
// cluster backups belong to several clusters, and with a [LossError] if the cluster was recreated empty after another backup.
func (s *Series) NewestClusterBackup() (string, error) {
	names, err := s.namesInScope(allCellsScope)
	if err != nil || len(names) == 0 {
		return "", err
	}
	newest, err := s.readPosition(names[len(names)-1])
	if err != nil {
		return "", err
	}
	names, err = s.names()
	if err != nil {
		return "", err
	}
	var loss, lossOfDefault error // about the last cluster backup, and the last backup of the default cell alone
	for _, name := range names[:max(0, slices.Index(names, newest.File))] {
		n, _ := parseName(filepath.Base(name))
		if n.scope != allCellsScope && n.scope != "" {
			continue
		}
		switch old, err := s.readPosition(name); {
		case errors.Is(err, fs.ErrNotExist): // another machine has pruned it
		case err != nil:
			if n.scope == allCellsScope && !newest.position.ExistedAt(n.time.Add(time.Second)) { // a name has whole seconds
				loss = fmt.Errorf("%w (judged by its name: %v)", &LossError{Newest: newest.File, Older: name}, err)
			}
		case old.Cluster != newest.Cluster && old.AllCells:
			return "", fmt.Errorf("%s belongs to cluster %q, but %s to cluster %q: give the name of one backup",
				newest.File, newest.Cluster, name, old.Cluster)
		case old.Cluster != newest.Cluster || old.Cell != newest.Cell || newest.position.Continues(old.position):
		case old.AllCells:
			loss = &LossError{Newest: newest.File, Older: name}
		default:
			lossOfDefault = &LossError{Newest: newest.File, Older: name}
		}
	}
	if err := cmp.Or(loss, lossOfDefault); err != nil {
		return "", err
	}
	return newest.File, nil
}
