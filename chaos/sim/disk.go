package sim

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"path"
	"strings"
	"syscall"
	"time"

	"github.com/conch-lock/conch/raftnode/disk"
	"github.com/conch-lock/conch/testkit/memdisk"
)

// The directories of a node's files.
const (
	logDir      = "cell/log"
	snapshotDir = "cell/snapshots"
)

// drive is a node's disk with its injected faults. The drive outlives the node's processes.
type drive struct {
	fs         *memdisk.Disk
	earlier    *memdisk.Disk // an older copy of the disk, in runs with Corruption
	hasHadData bool          // if true, the node must never bootstrap again
	fast       time.Duration // how long a sync takes at least
	slow       time.Duration // how long a sync takes at most

	// These fields belong to degradeLeaderDisk.
	writesInBackground bool          // no log write runs within a turn
	stall              time.Duration // the extra time of one in stallOneIn log writes
	strike             func()        // the fault for the next write whose entries are applied already, or nil

	failKind memdisk.OpKind // the kind of operation that fails once failLeft has run out; 0: none
	failLeft int
	full     bool
	broken   failedFile

	corruptedSinceStart bool // whether data was corrupted since a process last started successfully
	mayHoldCorruption   bool // whether fewer than two snapshots were taken since the corruption
	snapshotsUntilClean int  // the snapshots still needed to replace the corrupt data
	newest              uint64
}

func newDrive() drive {
	d := drive{fs: memdisk.New()}
	d.resetLatency()
	return d
}

// resetLatency gives syncs the latency of a healthy disk.
func (d *drive) resetLatency() {
	d.fast, d.slow = 50*time.Microsecond, time.Millisecond
	d.writesInBackground, d.stall, d.strike = false, 0, nil
}

// makeRoom ends the fault of a full disk.
func (d *drive) makeRoom() {
	d.full = false
	d.fs.SetFreeSpace(-1)
}

// injectError returns an error for an operation that a fault has selected to fail.
func (d *drive) injectError(op memdisk.Op) error {
	if d.failKind == 0 || op.Kind != d.failKind {
		return nil
	}
	d.failLeft--
	if d.failLeft > 0 {
		return nil
	}
	d.failKind, d.broken = 0, failedFile{op.Name, op.Kind}
	return syscall.EIO
}

// recordSnapshot counts a new snapshot toward replacing corrupt data. The process read the whole log when it started, but its second
// newest snapshot may still be corrupt.
func (d *drive) recordSnapshot(snapshot uint64) {
	if d.mayHoldCorruption && snapshot > d.newest {
		d.newest = snapshot
		d.snapshotsUntilClean--
		d.mayHoldCorruption = d.snapshotsUntilClean > 0
	}
}

// dataFiles lists the segments of the log and the snapshots.
func (d *drive) dataFiles() []string {
	var l []string
	for _, dir := range []string{logDir, snapshotDir} {
		names, err := d.fs.List(dir)
		if err != nil {
			continue
		}
		for _, name := range names {
			if strings.HasSuffix(name, ".wal") || strings.HasSuffix(name, ".snap") {
				l = append(l, path.Join(dir, name))
			}
		}
	}
	return l
}

func (d *drive) lastSegment() string {
	last := ""
	for _, name := range d.dataFiles() {
		if strings.HasSuffix(name, ".wal") {
			last = max(last, name)
		}
	}
	return last
}

// corruptFile corrupts one file, choosing among the given number of methods. It returns a description, or "" if it changed nothing.
func (d *drive) corruptFile(rng *rand.Rand, ways int) string {
	names := d.dataFiles()
	if len(names) == 0 {
		return ""
	}
	name := names[rng.IntN(len(names))]
	data, err := d.fs.ReadFile(name)
	if err != nil || len(data) == 0 {
		return ""
	}
	end, last := int64(len(data)), name == d.lastSegment()
	if last {
		// Damage of the very last batch, with nothing after it, looks like a
		// write that a crash tore: package wal says so.
		end = lastFrame(data)
		if end == 0 {
			return ""
		}
	}
	at := rng.Int64N(end)
	switch rng.IntN(ways) {
	case 0:
		_ = d.fs.ZeroSector(name, at/disk.SectorBytes)
		if (at/disk.SectorBytes+1)*disk.SectorBytes > end && last {
			_ = d.fs.WriteFile(name, data)
			return ""
		}
		return fmt.Sprintf("sector %d of %s is zeroed", at/disk.SectorBytes, name)
	case 1:
		_ = d.fs.WriteFile(name, data[:at])
		return fmt.Sprintf("%s is cut to %d of %d bytes", name, at, len(data))
	case 2:
		if last && d.mayHoldCorruption {
			// The end of the segment before, which says that there is another, may
			// be gone, too: then the log looks like one that ends there, torn.
			return ""
		}
		_ = d.fs.Remove(name)
		_ = d.fs.SyncDir(path.Dir(name))
		return name + " is removed"
	case 4:
		to := min(end, at+1+rng.Int64N(300))
		for i := at; i < to; i++ {
			data[i] = byte(rng.Uint32())
		}
		_ = d.fs.WriteFile(name, data)
		return fmt.Sprintf("bytes %d to %d of %s are overwritten", at, to, name)
	case 5:
		// With an older copy of the newest segment the log is as it was then, which
		// package wal does not promise to notice.
		if last || d.earlier == nil {
			return ""
		}
		old, err := d.earlier.ReadFile(name)
		if err != nil || bytes.Equal(old, data) {
			return ""
		}
		_ = d.fs.WriteFile(name, old)
		return name + " is replaced with an older copy"
	case 6:
		return d.deleteFiles(logDir)
	case 7:
		return d.deleteFiles(snapshotDir)
	}
	_ = d.fs.FlipBit(name, at, uint(rng.IntN(8)))
	return fmt.Sprintf("a bit of byte %d of %s is flipped", at, name)
}

// deleteFiles deletes all log files or all snapshots, and returns a description.
func (d *drive) deleteFiles(dir string) string {
	removed := false
	for _, name := range d.dataFiles() {
		if path.Dir(name) == dir && d.hasHadData {
			_ = d.fs.Remove(name)
			removed = true
		}
	}
	if !removed {
		return ""
	}
	_ = d.fs.SyncDir(dir)
	return dir + " is emptied"
}
