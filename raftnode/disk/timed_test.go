package disk_test

import (
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/conch-lock/conch/raftnode/disk"
	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/memdisk"
)

// TestTimedFileSystemReportsDurationOfSyncsOnly checks that every sync, and no other operation, is reported with its file and
// duration.
func TestTimedFileSystemReportsDurationOfSyncsOnly(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		mem := memdisk.New()
		mem.SetHook(func(op memdisk.Op) error {
			if op.Kind == memdisk.OpSync {
				time.Sleep(time.Second) // This is virtual time, so the test does not wait.
			}
			return nil
		})
		var told []string
		fs := disk.Timed{FS: mem, Synced: func(name string, took time.Duration) { told = append(told, name+" "+took.String()) }}
		for _, open := range []func(string) (disk.File, error){fs.Create, fs.Open} {
			f, err := open("a")
			if err != nil {
				t.Fatal(err)
			}
			if _, err := f.WriteAt([]byte("x"), 0); err != nil {
				t.Error(err)
			}
			if err := f.Sync(); err != nil {
				t.Error(err)
			}
			if err := f.Close(); err != nil {
				t.Error(err)
			}
		}
		if _, err := fs.Open("b"); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("Open of a missing file = %v, want %v", err, os.ErrNotExist)
		}
		if want := []string{"a 1s", "a 1s"}; !slices.Equal(told, want) {
			t.Errorf("the reported syncs are %q, want %q", told, want)
		}
	})
}
