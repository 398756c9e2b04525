package backup

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/conch-lock/conch/coordinator"
)

// LaterFinder finds, for the cells of a restore, the newest later backups in a directory or bucket.
type LaterFinder struct {
	// Series holds the backup that is restored.
	Series *Series
	// Wanted reports whether the restore includes a cell. Each file is read once, for all wanted cells.
	Wanted func(cell string) bool
	// OnProblem is called for a file that may be a later backup but cannot be read, and if the files cannot be listed.
	OnProblem func(error)

	isListed bool
	entries  []Entry                                         // sorted by time
	access   map[string]map[string]*coordinator.BackupAccess // by file and cell
}

// Find returns the access control of the newest backup that continues b, or nil if there is none.
func (f *LaterFinder) Find(b *coordinator.Backup) *coordinator.BackupAccess {
	f.list(b)
	for _, e := range slices.Backward(f.entries) {
		if e.stored == nil || e.Cluster != b.Cluster || !e.Time.After(b.Time) || (!e.AllCells && e.stored.Cell != b.Cell) {
			continue
		}
		if e.stored.Cell == b.Cell && !e.stored.position.Continues(b.Position()) { // The header saves loading the file.
			continue
		}
		if a := f.load(e.File)[b.Cell]; a != nil && a.Continues(b) {
			return a
		}
	}
	return nil
}

// list lists the backups at the first call.
func (f *LaterFinder) list(first *coordinator.Backup) {
	if f.isListed {
		return
	}
	entries, err := f.Series.List()
	if err != nil {
		f.OnProblem(err)
	}
	f.isListed, f.entries, f.access = true, entries, map[string]map[string]*coordinator.BackupAccess{}
	for _, e := range entries {
		if e.stored == nil && e.Time.After(first.Time) { // The time is from the name, and is zero for files with other names.
			f.OnProblem(errors.New(e.Problem))
		}
	}
}

// load returns the access control of the wanted and intact cells of a file.
func (f *LaterFinder) load(name string) map[string]*coordinator.BackupAccess {
	if f.access[name] == nil {
		f.access[name] = map[string]*coordinator.BackupAccess{}
		if err := f.read(name); err != io.EOF {
			f.OnProblem(fmt.Errorf("cannot read all of %s: %w", name, err))
		}
	}
	return f.access[name]
}

// read adds the cells of a file to f.access. It returns io.EOF after an intact file.
func (f *LaterFinder) read(name string) error {
	in, err := f.Series.open(name)
	if err != nil {
		return err
	}
	defer in.Close()
	r, err := NewReader(name, in)
	for err == nil {
		var b *coordinator.Backup
		b, err = r.Next(f.Wanted)
		if err == nil {
			f.access[name][b.Cell] = b.Access(name)
			b.Close()
		}
	}
	return err
}
