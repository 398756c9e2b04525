//go:build linux

package e2e

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// ext4Shutdown is the ioctl EXT4_IOC_SHUTDOWN, _IOR('X', 125, uint32), after which the file system rejects all operations.
// With noLogFlush, not even the journal is written. As after a power failure, the next mount then lacks all bytes, sizes,
// renames and new files that were not fsynced.
const (
	ext4Shutdown = 0x8004587d
	noLogFlush   = 2
)

// TestAcknowledgedWritesSurvivePowerCutOfAllNodes cuts the power of all nodes at once under load, and checks that every acknowledged
// write is present after the restart.
func TestAcknowledgedWritesSurvivePowerCutOfAllNodes(t *testing.T) {
	tier.Require(t, tier.CI, "needs root to mount disk images")
	t.Parallel()
	c := prepareCluster(t)
	var disks []*loopDisk
	for _, n := range c.Nodes() {
		d := newLoopDisk(t, n.Name)
		n.Data = filepath.Join(d.mount, "data")
		disks = append(disks, d)
	}
	t.Cleanup(c.Close) // before the disks are unmounted
	checkPowerCutWorks(t, disks[0])
	startAll(t, c)
	checkAcknowledgedSurvives(t, c, 3, func() error { return powerCut(t, c, disks) })
}

// powerCut simulates a power failure of all nodes, and starts the nodes again.
func powerCut(t *testing.T, c *cluster.Cluster, disks []*loopDisk) error {
	for _, d := range disks {
		if err := d.cutPower(); err != nil {
			return err
		}
	}
	if err := c.KillAll(); err != nil {
		return err
	}
	for _, d := range disks {
		if err := d.remount(); err != nil {
			return err
		}
	}
	return c.Launch(timeoutContext(t, time.Minute))
}

// checkPowerCutWorks checks that the simulation works on this machine: an fsynced file survives, and an unsynced file is
// lost.
func checkPowerCutWorks(t *testing.T, d *loopDisk) {
	t.Helper()
	safe, unsafe := filepath.Join(d.mount, "fsynced"), filepath.Join(d.mount, "not-fsynced")
	f, err := os.Create(safe)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteString("x"); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(unsafe, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(d.cutPower(), d.remount()); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(safe); err != nil {
		t.Fatalf("the fsynced file is missing after the simulated power cut: %v", err)
	}
	if _, err := os.Stat(unsafe); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("Stat of the unsynced file after the simulated power cut returned error %v, want ErrNotExist", err)
	}
}

// loopDisk is a file system in an image file.
type loopDisk struct {
	image, mount string
	mounted      bool
}

// newLoopDisk creates and mounts a disk, or skips the test if mounting is not allowed.
func newLoopDisk(t *testing.T, name string) *loopDisk {
	t.Helper()
	testenv.RequireRoot(t, "it mounts a disk image")
	dir := t.TempDir()
	d := &loopDisk{image: filepath.Join(dir, name+".ext4"), mount: filepath.Join(dir, name)}
	t.Cleanup(func() {
		if d.mounted {
			_ = unix.Unmount(d.mount, unix.MNT_DETACH)
		}
	})
	err := func() error {
		if err := os.Mkdir(d.mount, 0o755); err != nil {
			return err
		}
		f, err := os.Create(d.image)
		if err != nil {
			return err
		}
		if err := errors.Join(f.Truncate(512<<20), f.Close()); err != nil { // The image is a sparse file.
			return err
		}
		if out, err := exec.Command("mkfs.ext4", "-q", "-F", d.image).CombinedOutput(); err != nil {
			return fmt.Errorf("mkfs.ext4 (apt-get install e2fsprogs): %w: %s", err, out)
		}
		return d.remount()
	}()
	if err != nil {
		testenv.SkipMissing(t, "power cannot be cut here: %v", err)
	}
	return d
}

func (d *loopDisk) cutPower() error {
	dir, err := os.Open(d.mount)
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := unix.IoctlSetPointerInt(int(dir.Fd()), ext4Shutdown, noLogFlush); err != nil {
		return fmt.Errorf("shut down the file system at %s: %w", d.mount, err)
	}
	return nil
}

// remount mounts the disk, and unmounts it first if it is mounted.
//
// Other processes can hold on to the old file system for a moment: a forked child has copies of open files.
// Then the unmount fails with EBUSY, or the mount returns the file system that was shut down.
func (d *loopDisk) remount() (err error) {
	pollUntil(context.Background(), func() bool {
		err = d.remountOnce()
		return !errors.Is(err, unix.EBUSY) && !errors.Is(err, unix.EIO)
	})
	return err
}

func (d *loopDisk) remountOnce() error {
	if d.mounted {
		if err := unix.Unmount(d.mount, 0); err != nil {
			return fmt.Errorf("unmount %s: %w", d.mount, err)
		}
		d.mounted = false
		// Removing the mount point detaches its copies in other mount namespaces, such as those of containers.
		if err := errors.Join(os.Remove(d.mount), os.Mkdir(d.mount, 0o755)); err != nil {
			return err
		}
	}
	if out, err := exec.Command("mount", "-o", "loop", d.image, d.mount).CombinedOutput(); err != nil {
		return fmt.Errorf("mount %s: %w: %s", d.image, err, out)
	}
	d.mounted = true
	return os.WriteFile(filepath.Join(d.mount, "write-probe"), nil, 0o600)
}
