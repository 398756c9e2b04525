package damage

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/health"
	"github.com/conch-lock/conch/raftnode/disk"
)

// longAgo is a modification time that differs from that of any file which a test has written.
var longAgo = time.Unix(1e9, 0)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// testNode is a data directory with a closed file of the node, and an open log of the cell "orders".
type testNode struct {
	*Monitor
	root, identity, logPath string
	log                     disk.File
}

func newTestNode(t *testing.T) *testNode {
	root := filepath.Join(t.TempDir(), "data")
	n := &testNode{
		Monitor: NewMonitor(Config{FS: disk.OS{}, DataDir: root}),
		root:    root, identity: filepath.Join(root, "identity"), logPath: filepath.Join(root, "cells", "orders", "wal", "1.wal"),
	}
	must(t, n.FS().MkdirAll(filepath.Dir(n.logPath)))
	lock, err := n.FS().Lock(filepath.Join(root, lockFile))
	must(t, err)
	t.Cleanup(func() { lock.Close() })
	must(t, n.create(t, n.identity+".tmp", "node n1").Close())
	must(t, n.FS().Rename(n.identity+".tmp", n.identity))
	n.log = n.create(t, n.logPath, "first entry")
	t.Cleanup(func() { n.log.Close() })
	return n
}

func (n *testNode) create(t *testing.T, path, content string) disk.File {
	file, err := n.FS().Create(path)
	must(t, err)
	_, err = file.WriteAt([]byte(content), 0)
	must(t, err)
	return file
}

func TestMonitorDetectsDeletedTruncatedOrReplacedFiles(t *testing.T) {
	for name, c := range map[string]struct {
		damage    func(n *testNode) error
		want      string
		wholeNode bool
	}{
		"deleted directory": {func(n *testNode) error { return os.RemoveAll(n.root) }, "data was deleted", true},
		"deleted identity":  {func(n *testNode) error { return os.Remove(n.identity) }, "identity was deleted", true},
		"deleted cell":      {func(n *testNode) error { return os.RemoveAll(filepath.Dir(n.logPath)) }, "wal was deleted", false},
		"truncated log":     {func(n *testNode) error { return os.Truncate(n.logPath, 3) }, "1.wal was truncated", false},
		"copy of the open log": {func(n *testNode) error {
			return errors.Join(os.WriteFile(n.logPath+".copy", []byte("first entry"), 0o600), os.Rename(n.logPath+".copy", n.logPath))
		}, "1.wal was replaced", false},
		"identity of another node": {func(n *testNode) error {
			return errors.Join(os.WriteFile(n.identity, []byte("node n2"), 0o600), os.Chtimes(n.identity, longAgo, longAgo))
		}, "identity was overwritten", true},
	} {
		t.Run(name, func(t *testing.T) {
			n := newTestNode(t)
			if found := n.CheckNow(); len(found) != 0 {
				t.Fatalf("an intact directory has the damage %+v, want none", found)
			}
			must(t, c.damage(n))
			found := n.CheckNow()
			if len(found) != 1 {
				t.Fatalf("CheckNow = %+v, want 1 finding", found)
			}
			if found[0].Kind != health.DamageDataDirectory || !strings.HasSuffix(found[0].Text, c.want) {
				t.Fatalf("the finding has the kind %q and the text %q, want the kind %q and a text that ends with %q",
					found[0].Kind, found[0].Text, health.DamageDataDirectory, c.want)
			}
			if !found[0].Affects("orders") || found[0].Affects("default") != c.wholeNode {
				t.Errorf("Affects(orders) = %t and Affects(default) = %t, want true and %t",
					found[0].Affects("orders"), found[0].Affects("default"), c.wholeNode)
			}
		})
	}
}

// mandatoryLockFS behaves like SMB for a locked file: the file can be opened again, but not be read or written that way.
type mandatoryLockFS struct{ disk.OS }

type deniedFile struct{ disk.File }

func (deniedFile) ReadAt([]byte, int64) (int, error)  { return 0, syscall.EACCES }
func (deniedFile) WriteAt([]byte, int64) (int, error) { return 0, syscall.EACCES }

func (f mandatoryLockFS) Open(name string) (disk.File, error) {
	file, err := f.OS.Open(name)
	return deniedFile{file}, err
}

func TestDiskWriteCheckSucceedsDespiteMandatoryFileLocks(t *testing.T) {
	root := t.TempDir()
	m, path := NewMonitor(Config{FS: mandatoryLockFS{}, DataDir: root}), filepath.Join(root, lockFile)
	lock, err := m.FS().Lock(path)
	must(t, err)
	defer lock.Close()
	must(t, os.Chtimes(path, longAgo, longAgo))
	m.checkWritable()
	if m.unwritable != nil {
		t.Fatalf("a healthy disk has the damage %+v, want none", *m.unwritable)
	}
	info, err := os.Stat(path)
	must(t, err)
	if info.ModTime().Equal(longAgo) {
		t.Error("the lock file's modification time is unchanged after checkWritable, want the file rewritten")
	}
}

func TestMonitorIgnoresFileChangesByTheNodeItself(t *testing.T) {
	n := newTestNode(t)
	next := filepath.Join(filepath.Dir(n.logPath), "2.wal")
	for step, change := range []func() error{
		func() error { return disk.WriteSync(n.log, []byte("second entry"), 11) },
		func() error { return disk.WriteSync(n.log, []byte("another entry"), 5) },
		func() error { return n.create(t, next, "third entry").Close() },
		func() error { return n.FS().Remove(n.logPath) },
		func() error { return n.create(t, n.identity+".tmp", "n1").Close() },
		func() error { return n.FS().Rename(n.identity+".tmp", n.identity) },
		n.rewriteLockFile,
		func() error {
			n.ForgetCell("orders")
			return os.RemoveAll(filepath.Join(n.root, "cells", "orders"))
		},
	} {
		must(t, change())
		if found := n.CheckNow(); len(found) != 0 {
			t.Fatalf("after the node's own file change number %d, CheckNow returned the findings %+v, want none", step, found)
		}
	}
}

func TestDamageReportClearsWhenDataDirIsMovedBack(t *testing.T) {
	n := newTestNode(t)
	must(t, os.Rename(n.root, n.root+".moved"))
	n.checkDirectory()
	if _, now := n.update(false); len(now) != 1 {
		t.Fatalf("a moved directory has the damage %+v, want one finding", now)
	}
	must(t, os.Rename(n.root+".moved", n.root))
	n.checkDirectory()
	if _, now := n.update(false); len(now) != 0 {
		t.Errorf("the directory that was moved back has the damage %+v, want none", now)
	}
}

// failingFS fails to open any file.
type failingFS struct {
	disk.FS
	err error
}

func (f failingFS) Open(string) (disk.File, error) { return nil, f.err }

func TestReadOnlyAndIOErrorsMarkDiskUnwritable(t *testing.T) {
	for err, want := range map[syscall.Errno]bool{syscall.EROFS: true, syscall.EIO: true, syscall.ENOSPC: false, syscall.EMFILE: false} {
		m := NewMonitor(Config{FS: failingFS{err: err}, DataDir: "data"})
		m.checkWritable()
		_, now := m.update(false)
		if got := len(now) == 1 && now[0].Kind == health.DamageDiskUnwritable; got != want {
			t.Errorf("the error %q causes the findings %+v, want %s",
				err, now, map[bool]string{true: "only DamageDiskUnwritable", false: "no DamageDiskUnwritable"}[want])
		}
	}
}

func TestCertificateErrorIsReportedWithoutMarkingCellsDamaged(t *testing.T) {
	m := NewMonitor(Config{FS: disk.OS{}, CertificateError: func() error { return errors.New(strings.Repeat("ü", maxTextBytes)) }})
	_, now := m.update(false)
	if len(now) != 1 {
		t.Fatalf("rejected certificates cause the damage %+v, want 1 finding", now)
	}
	if now[0].Kind != health.DamageCertificates {
		t.Errorf("the finding has the kind %v, want %v", now[0].Kind, health.DamageCertificates)
	}
	if now[0].Affects("default") {
		t.Error("the finding about rejected certificates has Affects(default) = true, want false")
	}
	if len(now[0].Text) != maxTextBytes {
		t.Errorf("the finding's text has %d bytes, want it truncated to %d", len(now[0].Text), maxTextBytes)
	}
}

func TestDiskCountsAsHungOnlyWhileCheckMakesNoProgress(t *testing.T) {
	for name, c := range map[string]struct {
		checking, steps, syncs bool // which activities occur in every tick
		want                   time.Duration
	}{
		"no check in progress":  {want: 0},
		"slow check":            {checking: true, steps: true, want: 0},
		"hung disk":             {checking: true, want: hungAfter},
		"syncs on another disk": {checking: true, syncs: true, want: hungDespiteSyncsAfter},
	} {
		var d stallDetector
		var steps, syncs uint64
		var got time.Duration
		for now := tickInterval; now < 2*hungDespiteSyncsAfter && got == 0; now += tickInterval {
			if c.steps {
				steps++
			}
			if c.syncs {
				syncs++
			}
			if d.tick(c.checking, steps, syncs) {
				got = now
			}
		}
		if got != c.want {
			t.Errorf("%s: the disk counts as hung after %v, want %v (0s means never)", name, got, c.want)
		}
	}
}
