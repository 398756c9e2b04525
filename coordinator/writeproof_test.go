package coordinator

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/raftnode"
)

func TestWriteProofNeedsNewEntryThatIsSyncedAndApplied(t *testing.T) {
	for _, tt := range []struct {
		applied, synced uint64
		want            time.Duration
	}{
		{applied: 8, synced: 8, want: time.Second},
		{applied: 8, synced: 7},
		{applied: 7, synced: 8},
	} {
		p := writeProver{waiting: true, lastIndex: 7, startedAt: time.Second}
		p.recordProgress(tt.applied, raftnode.Status{Synced: tt.synced})
		if p.syncedAt != tt.want {
			t.Errorf("for a log that ended at entry 7, with entry %d applied and entry %d synced, the proof has the time %v, want %v",
				tt.applied, tt.synced, p.syncedAt, tt.want)
		}
	}
}
