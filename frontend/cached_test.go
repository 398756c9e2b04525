package frontend

import (
	"testing"

	"github.com/conch-lock/conch/api"
)

func TestLockWithOnlyDisconnectedWaitersMayBeFree(t *testing.T) {
	for disconnected, want := range map[uint32]bool{1: false, 2: true} {
		if got := MayBeFree(&api.LockInfo{WaiterCount: 2, DisconnectedCount: disconnected}); got != want {
			t.Errorf("with %d of 2 waiters disconnected, MayBeFree = %t, want %t", disconnected, got, want)
		}
	}
}
