package datadir

import (
	"testing"

	"github.com/conch-lock/conch/raftnode/disk"
)

func TestBootCountRisesWithEachStart(t *testing.T) {
	dir := t.TempDir()
	for want := range uint32(3) {
		boot, err := NextBoot(disk.OS{}, dir)
		if err != nil || boot != want+1 {
			t.Errorf("start %d: NextBoot returned the count %d and the error %v, want %[1]d and no error", want+1, boot, err)
		}
	}
}
