package webui

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/internal/jobindex"
	"github.com/conch-lock/conch/testkit/bubble"
)

func TestJobListWithUnparsedRecordsIsUpdatedWithoutPause(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		state := jobsState{updated: time.Now()}
		for _, tt := range []struct {
			snapshot jobindex.Snapshot
			want     bool
		}{{jobindex.Snapshot{Unparsed: 1}, true}, {jobindex.Snapshot{Unparsed: 1, Stale: true}, false}, {jobindex.Snapshot{}, false}} {
			state.setList(&tt.snapshot, &Request{})
			if got := state.needsUpdate(); got != tt.want {
				t.Errorf("after the snapshot %+v, needsUpdate() = %t, want %t", tt.snapshot, got, tt.want)
			}
		}
	})
}
