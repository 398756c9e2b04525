package host

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
	"time"
)

func TestGCTargetFollowsScannedBytes(t *testing.T) {
	for _, x := range []struct {
		liveMiB, scannedMiB uint64
		want                int
	}{{0, 0, 100}, {8, 4, 100}, {64, 4, 25}, {1000, 4, 10}, {1000, 200, 40}, {1000, 900, 100}} {
		if got := gcPercent(x.liveMiB<<20, x.scannedMiB<<20); got != x.want {
			t.Errorf("with %d MiB live and %d MiB scanned, the target is %d %%, want %d %%", x.liveMiB, x.scannedMiB, got, x.want)
		}
	}
}

func currentGCPercent() int {
	sample := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	metrics.Read(sample)
	return int(sample[0].Value.Uint64())
}

func TestPacerFollowsHeapAndLeavesMemoryLimitAlone(t *testing.T) {
	t.Setenv("GOGC", "")
	collectUntil := func(want int) {
		for start := time.Now(); currentGCPercent() != want; runtime.GC() {
			if time.Since(start) > time.Minute {
				t.Fatalf("the target is %d %%, want %d %%", currentGCPercent(), want)
			}
		}
	}
	limit, restored := debug.SetMemoryLimit(-1), make(chan struct{})
	defer startGCPacer(restored)()
	pointerFree := make([]byte, 256<<20)
	collectUntil(restoreGCFactor * minGCPercent)
	close(restored)
	collectUntil(minGCPercent)
	runtime.KeepAlive(pointerFree)
	collectUntil(maxGCPercent)
	if got := debug.SetMemoryLimit(-1); got != limit {
		t.Errorf("the memory limit is %d, want %d as before", got, limit)
	}
}

func TestGOGCDisablesPacer(t *testing.T) {
	t.Setenv("GOGC", "77")
	defer debug.SetGCPercent(debug.SetGCPercent(77))
	defer startGCPacer(nil)()
	if got := currentGCPercent(); got != 77 {
		t.Errorf("the target is %d %%, want the user's 77 %%", got)
	}
}
