package backup

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/memdisk"
)

func newestLevel() machine.Level { return machine.Newest }

// TestOnlyUploadedBackupsThatNoCellNeedsAreEvicted checks that uploaded backups of rejected cell creations are evicted for new
// uploads, and that backups which a cell still needs are kept.
func TestOnlyUploadedBackupsThatNoCellNeedsAreEvicted(t *testing.T) {
	d := &machine.Directory{}
	u := newTestUploads(d, newestLevel)
	var file []byte
	for _, file = range kept(t) {
		break
	}
	var ids []uint64
	for i := range maxUploads + 2 {
		b, e := u.Receive(bytes.NewReader(file))
		if e != nil {
			t.Fatalf("upload %d failed: %v", i, e)
		}
		ids, u.storedAt[b.Id] = append(ids, b.Id), time.Unix(int64(i), 0)
		if i == 0 || i > 2 {
			d.Cells = append(d.Cells, &machine.CellRow{Backup: b.Id})
		}
	}
	if _, e := u.Receive(bytes.NewReader(file)); e.GetCode() != api.Code_LIMIT_REACHED {
		t.Errorf("an upload while cells need all stored backups got %v, want LIMIT_REACHED", e)
	}
	for i, id := range ids {
		b, err := u.load(id)
		if err == nil {
			b.machine.Close()
		}
		if gone := i == 1 || i == 2; gone != (err != nil) {
			t.Errorf("loading backup %d returned the error %v, want an error for the evicted backups 1 and 2 and none for the others",
				i, err)
		}
		if err != nil && !strings.Contains(fmt.Sprint(err), "is no longer on") {
			t.Errorf("loading backup %d got the error %v, want one that says that it is no longer on the node", i, err)
		}
	}
}

func TestCorruptUploadIsRejectedAndRemoved(t *testing.T) {
	u := newTestUploads(&machine.Directory{}, newestLevel)
	if _, e := u.Receive(strings.NewReader("junk")); !strings.Contains(e.GetMessage(), "(uploaded file) is corrupt") {
		t.Errorf("the upload of junk got %v, want an error that the file is corrupt", e)
	}
	if names, _ := u.fs.List(u.dir); len(names) > 0 {
		t.Errorf("the rejected upload left the files %v, want none", names)
	}
}

// TestUploadAboveClusterFeatureLevelIsRejected checks that a backup is accepted only once the cluster has reached the backup's level.
func TestUploadAboveClusterFeatureLevelIsRejected(t *testing.T) {
	m := smallCell(t)
	file := backupFile(t, rowsOf(m), Describe(m, "conch", machine.DefaultCell, "n1"))
	bubble.Test(t, func(t *testing.T) {
		defer time.Sleep(time.Minute) // the goroutine of a closed store exits at its next tick
		level := machine.Newest - 1
		u := newTestUploads(&machine.Directory{}, func() machine.Level { return level })
		if _, e := u.Receive(bytes.NewReader(file)); e.GetCode() != api.Code_NOT_ENABLED {
			t.Errorf("an upload while the cluster's feature level is below the backup's got the error %v, want NOT_ENABLED", e)
		}
		if names, _ := u.fs.List(u.dir); len(names) > 0 {
			t.Errorf("the rejected upload left the files %v, want none", names)
		}
		level = machine.Newest
		if _, e := u.Receive(bytes.NewReader(file)); e != nil {
			t.Errorf("an upload after the feature level has risen got %v, want no error", e)
		}
	})
}

func newTestUploads(d *machine.Directory, level func() machine.Level) *Uploads {
	return NewUploads(UploadsConfig{
		FS: memdisk.New(), DataDir: "data", Level: level,
		DiskSpace:  func() (total, free uint64) { return 0, 0 },
		Directory:  func() *machine.Directory { return d },
		WallMillis: func() (int64, bool) { return 1_800_000_000_000, true },
	})
}
