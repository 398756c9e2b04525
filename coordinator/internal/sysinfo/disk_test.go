package sysinfo

import "testing"

func TestUsersOfDiskShareItsFreeSpaceBySize(t *testing.T) {
	var d DiskMonitor
	var large, small DiskClaim
	d.free.Store(1000)
	for i, step := range []struct {
		claim *DiskClaim
		size  int64
		want  uint64
	}{{&large, 300, 1000}, {&small, 100, 250}, {&large, 300, 750}, {&large, 0, 0}, {&small, 100, 1000}} {
		if got := d.Share(step.claim, step.size); got != step.want {
			t.Errorf("step %d: a claim of %d bytes gets %d bytes, want %d", i, step.size, got, step.want)
		}
	}
}
