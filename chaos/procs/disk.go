//go:build linux

package procs

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conch-lock/conch/raftnode/disk"
)

// These are the ioctl requests that inject disk faults. After ext4Shutdown (EXT4_IOC_SHUTDOWN), the file system fails every operation.
// With noLogFlush, not even the journal is written, so data that was not fsynced is gone at the next mount. After fsFreeze (FIFREEZE),
// all writes and syncs block until fsThaw (FITHAW).
const (
	ext4Shutdown = 0x8004587d
	noLogFlush   = 2
	fsFreeze     = 0xc0045877
	fsThaw       = 0xc0045878
)

// loopDisk is an ext4 file system on a loop device, which can simulate a power cut.
type loopDisk struct {
	image, mount string
	mounted      bool
	powerCuts    atomic.Int64 // Number of times that the disk lost its unsynced data.
}

// probeDiskName names an extra disk that no node uses. The run measures on this disk how long the host takes to sync a loop device.
const probeDiskName = "n0"

func newLoopDisk(dir, name string) (*loopDisk, error) {
	d := &loopDisk{image: filepath.Join(dir, name+".ext4"), mount: filepath.Join(dir, name+".disk")}
	if err := os.Mkdir(d.mount, 0o755); err != nil {
		return nil, err
	}
	f, err := os.Create(d.image)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(f.Truncate(512<<20), f.Close()); err != nil { // The file is sparse.
		return nil, err
	}
	if err := runProgram("mkfs.ext4", "-q", "-F", d.image); err != nil {
		return nil, err
	}
	if err := d.remount(); err != nil {
		d.close()
		return nil, err
	}
	return d, nil
}

// ioctl sends an ioctl request to the file system.
func (d *loopDisk) ioctl(request uint, how int) error {
	dir, err := os.Open(d.mount)
	if err != nil {
		return err
	}
	defer dir.Close()
	if request == ext4Shutdown {
		err = unix.IoctlSetPointerInt(int(dir.Fd()), request, how)
	} else {
		err = unix.IoctlSetInt(int(dir.Fd()), request, how)
	}
	if err != nil {
		return fmt.Errorf("ioctl %#x of the file system at %s: %w", request, d.mount, err)
	}
	return nil
}

func (d *loopDisk) cutPower() error {
	if err := d.ioctl(ext4Shutdown, noLogFlush); err != nil {
		return err
	}
	d.powerCuts.Add(1)
	return nil
}

func (d *loopDisk) freezeWrites() error { return d.ioctl(fsFreeze, 0) }

// thawWrites unfreezes the file system. It does nothing if the file system is not frozen.
func (d *loopDisk) thawWrites() error {
	if err := d.ioctl(fsThaw, 0); err != nil && !errors.Is(err, unix.EINVAL) {
		return err
	}
	return nil
}

// remount mounts the disk, after unmounting it if necessary. While another process uses a copy of the old mount, which happens briefly,
// mounting returns the file system that was shut down. In that case remount retries.
func (d *loopDisk) remount() error {
	const timeout = 10 * time.Second
	for since := time.Now(); ; time.Sleep(20 * time.Millisecond) {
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
		if err := runProgram("mount", "-o", "loop", d.image, d.mount); err != nil {
			return err
		}
		d.mounted = true
		err := os.WriteFile(filepath.Join(d.mount, "alive"), nil, 0o600)
		if !errors.Is(err, unix.EIO) || time.Since(since) > timeout {
			return err
		}
	}
}

func (d *loopDisk) close() {
	if d.mounted {
		_ = unix.Unmount(d.mount, unix.MNT_DETACH)
	}
}

// fillFreeSpace allocates all free space of the disk. releaseFreeSpace undoes the allocation.
func (d *loopDisk) fillFreeSpace() error {
	f, err := os.Create(filepath.Join(d.mount, "filler"))
	if err != nil {
		return err
	}
	defer f.Close()
	for size := int64(64 << 20); size >= 4096; {
		at, _ := f.Seek(0, 2)
		if unix.Fallocate(int(f.Fd()), 0, at, size) != nil {
			size /= 4
		}
	}
	return nil
}

// releaseFreeSpace removes the filler file and syncs the removal. Without the sync, a power cut could bring the file back, and the
// disk would be full after the fault has ended.
func (d *loopDisk) releaseFreeSpace() error {
	if err := os.Remove(filepath.Join(d.mount, "filler")); err != nil {
		return err
	}
	return disk.OS{}.SyncDir(d.mount)
}
