package host

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
)

// A garbage collection costs time for the memory that contains pointers, and almost none for the rest. The runtime nevertheless lets
// garbage grow as large as the whole live heap. Most of a node's heap has no pointers, so a node allows garbage in proportion to the
// memory that must be scanned instead. The memory budget is independent of this target: the runtime obeys whichever is lower.
const (
	garbagePerScannedByte = 2
	// minGarbageBytes keeps the collections of a small heap rare, because each also has a fixed cost.
	minGarbageBytes = 16 << 20
	// minGCPercent does the same for a large heap, all of which is swept after each collection.
	minGCPercent = 10
	// maxGCPercent is the runtime's default.
	maxGCPercent = 100
	// restoreGCFactor raises the target while a state is restored. Most allocations then stay live, and scanning them at each doubling of
	// the heap would take as long as the restore itself.
	restoreGCFactor = 4
)

// gcPercent returns the collector's target for a live heap of which scanned bytes may contain pointers.
func gcPercent(live, scanned uint64) int {
	garbage := max(minGarbageBytes, garbagePerScannedByte*scanned)
	return int(min(maxGCPercent, max(minGCPercent, 100*garbage/max(1, live))))
}

// startGCPacer adjusts the collector's target after each collection, until stop is called. The caller closes restored when its nodes
// have loaded their states. If GOGC is set, the target stays as the user has chosen it.
func startGCPacer(restored <-chan struct{}) (stop func()) {
	if os.Getenv("GOGC") != "" {
		return func() {}
	}
	before := debug.SetGCPercent(restoreGCFactor * maxGCPercent)
	ctx, cancel := context.WithCancel(context.Background())
	var pacer sync.WaitGroup
	pacer.Go(func() { paceGC(ctx, restored) })
	return func() {
		cancel()
		pacer.Wait()
		debug.SetGCPercent(before)
	}
}

func paceGC(ctx context.Context, restored <-chan struct{}) {
	factor := restoreGCFactor
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/total:bytes"}, {Name: "/gc/gogc:percent"}}
	for {
		select {
		case <-nextCollection():
		case <-restored:
			factor, restored = 1, nil
			debug.FreeOSMemory() // An idle node would keep the garbage of its restore for minutes.
		case <-ctx.Done():
			return
		}
		metrics.Read(samples)
		target, current := factor*gcPercent(samples[0].Value.Uint64(), samples[1].Value.Uint64()), int(samples[2].Value.Uint64())
		// Setting the target stops the world briefly, so changes below a tenth are skipped.
		if 10*max(target-current, current-target) >= current {
			debug.SetGCPercent(target)
		}
	}
}

// nextCollection returns a channel that is closed after the next garbage collection.
func nextCollection() <-chan struct{} {
	done := make(chan struct{})
	// The object contains a pointer, because the runtime may put a tiny object without pointers into one slot with live objects.
	runtime.AddCleanup(new(*byte), func(done chan struct{}) { close(done) }, done)
	return done
}

// DeferGC reduces garbage collection for a restore, until the returned function is called. GOGC and GOMEMLIMIT still apply.
func DeferGC() (restore func()) { return startGCPacer(nil) }
