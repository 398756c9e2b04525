package sysinfo

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestDiskSpaceUsesStatfsFragmentSize(t *testing.T) {
	total, free := spaceOf(&unix.Statfs_t{Bsize: 1 << 20, Frsize: 4096, Blocks: 1000, Bfree: 20, Bavail: 10})
	if total != 1000*4096 {
		t.Errorf("spaceOf reports a disk size of %d bytes, want 4096000 (1000 fragments of 4096 bytes)", total)
	}
	if free != 10*4096 {
		t.Errorf("spaceOf reports %d free bytes, want 40960 (10 fragments of 4096 bytes)", free)
	}
}
