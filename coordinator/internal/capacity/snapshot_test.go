package capacity

import (
	"bytes"
	"errors"
	"io"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/placement"
	"github.com/conch-lock/conch/testkit/bubble"
)

// smallDisk counts the free bytes that remain after writes.
type smallDisk struct{ free, lowest uint64 }

func (d *smallDisk) Write(p []byte) (int, error) {
	d.free -= uint64(len(p))
	d.lowest = min(d.lowest, d.free)
	return len(p), nil
}

func TestSnapshotTransferIsAbortedBeforeItFillsTheDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const mib = 1 << 20
		disk, aborts := &smallDisk{lowest: 64 * mib}, 0
		space := &SnapshotGuard{Measure: func() (uint64, uint64) { return 64 * mib, disk.free }, OnAbort: func() { aborts++ }}
		receive := func(free uint64) error {
			disk.free = free
			if err := space.Retry(); err != nil {
				return err
			}
			_, err := io.Copy(disk, space.Limit(bytes.NewReader(make([]byte, 6*mib))))
			return err
		}
		for range 3 {
			if err := receive(10 * mib); !errors.Is(err, syscall.ENOSPC) || aborts != 1 {
				t.Fatalf("on a nearly full disk, %d transfers were aborted and the error is %v, want 1 and ENOSPC", aborts, err)
			}
		}
		time.Sleep(spaceRetryInterval)
		if err := receive(10 * mib); !errors.Is(err, syscall.ENOSPC) || aborts != 2 {
			t.Errorf("after the retry interval, %d transfers were aborted and the error is %v, want 2 and ENOSPC", aborts, err)
		}
		if err := receive(20 * mib); err != nil {
			t.Errorf("the transfer after disk space was freed failed: %v", err)
		}
		if disk.lowest < placement.DiskReserve-spaceCheckBytes {
			t.Errorf("the free space fell to %d bytes, want at least %d", disk.lowest, placement.DiskReserve-spaceCheckBytes)
		}
	})
}
