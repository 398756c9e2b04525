package backup

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conch-lock/conch/cmd/conch/filelock"
	"github.com/conch-lock/conch/raftnode/disk"
)

// dirStore stores a series of backups in a local directory. Only one process at a time can write to the directory.
type dirStore struct {
	dir  string
	lock io.Closer
}

const (
	// dirLockFile is the lock file that keeps other processes from writing to the directory.
	dirLockFile = ".conch-snapshots"
	// dirOrderFile lists the backups in the order in which they were written.
	dirOrderFile = dirLockFile + "-order"
	// partialFilePattern matches the temporary names of backups that are being written.
	partialFilePattern = dirLockFile + "-*.part"
)

// OpenSeries locks a backup directory, and removes partial files left by a crash. It does not create the directory, because a
// missing directory may be on an unmounted disk. If keep is 0, the Series removes no backup.
func OpenSeries(dir string, keep int) (*Series, error) {
	lock, err := filelock.TryLock(filepath.Join(dir, dirLockFile))
	if err != nil {
		return nil, fmt.Errorf("cannot lock the backup directory %s: %w", dir, err)
	}
	f := &dirStore{dir: dir, lock: lock}
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if partial, _ := filepath.Match(partialFilePattern, e.Name()); partial { // the pattern is well-formed
			err = errors.Join(err, os.Remove(filepath.Join(dir, e.Name())))
		}
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &Series{store: f, keep: keep}, nil
}

// ReadSeries returns the backups in a directory without locking it. Do not call Add, Prune or Close on the result.
func ReadSeries(dir string) *Series { return &Series{store: &dirStore{dir: dir}} }

// Close releases the lock on the directory.
func (f *dirStore) Close() error { return f.lock.Close() }

func (f *dirStore) add(get Getter) (Backup, error) {
	return writeAtomically(get, filepath.Clean(f.dir)+"/", f.dir, partialFilePattern, func(b Backup) string {
		return unusedName(b, 1, func(name string) bool { // the lock keeps other processes from taking the name meanwhile
			_, err := os.Lstat(filepath.Join(f.dir, name))
			return err == nil
		})
	})
}

func (f *dirStore) open(name string) (io.ReadCloser, error) { return os.Open(name) }

func (f *dirStore) openAt(name string, offset int64) (io.ReadCloser, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	if _, err := file.Seek(offset, io.SeekStart); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// files implements [store]. It leaves out hidden files, which include backups that are being written.
func (f *dirStore) files() (list []storedFile, err error) {
	entries, err := os.ReadDir(f.dir)
	for _, e := range entries {
		name := filepath.Join(f.dir, e.Name())
		if info, err := os.Stat(name); err == nil && info.Mode().IsRegular() && !strings.HasPrefix(e.Name(), ".") {
			list = append(list, storedFile{name: name, bytes: info.Size()})
		}
	}
	return list, err
}

func (f *dirStore) remove(name string) error { return os.Remove(name) }

// markNewest rewrites dirOrderFile with name as the last entry, and drops backups that no longer exist.
func (f *dirStore) markNewest(name string) error {
	names, err := f.names()
	if err != nil {
		return err
	}
	names = append(slices.DeleteFunc(names, func(other string) bool { return other == name }), name)
	var text strings.Builder
	for _, name := range names {
		fmt.Fprintln(&text, filepath.Base(name))
	}
	order := filepath.Join(f.dir, dirOrderFile)
	file, err := disk.OS{}.Create(order + ".part")
	if err != nil {
		return err
	}
	_, err = file.WriteAt([]byte(text.String()), 0)
	err = errors.Join(err, file.Close())
	if err != nil {
		return err
	}
	return disk.OS{}.Rename(order+".part", order)
}

// names implements [store]. A backup is missing from dirOrderFile if it was copied into the directory, or if its writer was killed.
// Such a backup comes last if its name is later than the name of the last recorded backup, and first otherwise.
func (f *dirStore) names() ([]string, error) {
	text, err := os.ReadFile(filepath.Join(f.dir, dirOrderFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	order := map[string]int{}
	recorded := strings.Fields(string(text))
	for i, name := range recorded {
		order[name] = i + 1
	}
	entries, err := os.ReadDir(f.dir)
	var names []string
	for _, e := range entries {
		if _, ok := parseName(e.Name()); !ok || !e.Type().IsRegular() {
			continue
		}
		names = append(names, e.Name())
		if order[e.Name()] == 0 && len(recorded) > 0 && e.Name() > recorded[len(recorded)-1] {
			order[e.Name()] = len(recorded) + 1
		}
	}
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(cmp.Compare(order[a], order[b]), strings.Compare(a, b)) })
	for i, name := range names {
		names[i] = filepath.Join(f.dir, name)
	}
	return names, err
}
