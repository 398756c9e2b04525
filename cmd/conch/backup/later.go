package backup

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/conch-lock/conch/coordinator"
)

// LaterFinder finds, for the cells of a restore, the newest later backups in a directory or bucket.
type LaterFinder struct {
	// Series holds the backup that is restored.
	Series *Series
	// Wanted reports whether the restore includes a cell. Each file is read once, for all wanted cells.
	Wanted func(cell string) bool
	// OnProblem is called for a file that may have later revocations but cannot be used, and if the files cannot be listed.
	OnProblem func(error)

	isListed bool
	entries  []Entry                                         // sorted by time
	access   map[string]map[string]*coordinator.BackupAccess // by file and cell
}

// Find returns the access control of the newest backup that continues b, or nil if there is none.
func (f *LaterFinder) Find(b *coordinator.Backup) *coordinator.BackupAccess {
	f.list(b)
	var foreign string // the newest backup of another incarnation
	defer func() {
		if foreign != "" {
			f.OnProblem(fmt.Errorf("%s is not from the same history of cell %s, which may have been restored or recreated", foreign, b.Cell))
		}
	}()
	for _, e := range slices.Backward(f.entries) {
		if e.stored == nil || e.Cluster != b.Cluster || !e.Time.After(b.Time) || (!e.AllCells && e.stored.Cell != b.Cell) {
			continue
		}
		if e.stored.Cell == b.Cell && e.stored.position.Incarnation != b.Incarnation() { // The header saves loading the file.
			foreign = cmp.Or(foreign, e.File)
			continue
		}
		switch a := f.load(e.File)[b.Cell]; {
		case a == nil:
		case a.Continues(b):
			return a
		default:
			foreign = cmp.Or(foreign, e.File)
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
		// The time of an unreadable file comes from its name, and is zero if the name has none.
		if e.stored == nil && (e.Time.After(first.Time) || (e.Time.IsZero() && strings.HasSuffix(e.File, ".snapshot"))) {
			f.OnProblem(errors.New(e.Problem))
		}
	}
}

// load returns the access control of the wanted and intact cells of a file.
func (f *LaterFinder) load(name string) map[string]*coordinator.BackupAccess {
	if f.access[name] == nil {
		f.access[name] = map[string]*coordinator.BackupAccess{}
		if f.read(name) != io.EOF { // The reader's own errors have advice for a restore of that file.
			f.OnProblem(fmt.Errorf("%s is damaged or unreadable: see conch snapshot verify", name))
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
