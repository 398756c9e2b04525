package sysinfo

import (
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/bubble"
)

func forcedCollections() uint32 {
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return stats.NumForcedGC
}

func TestCallersShareOneCollectionPerSecond(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var gc GarbageCollector
		before, start := forcedCollections(), time.Now()
		if !gc.Collect() {
			t.Error("the first Collect returned false, want a current collection")
		}
		var callers sync.WaitGroup
		for range 20 {
			time.Sleep(10 * time.Millisecond)
			if gc.Collect() {
				t.Errorf("Collect returned true %v after a collection, want false", time.Since(start))
			}
			callers.Go(func() { gc.Await(t.Context()) })
		}
		callers.Wait()
		if took := time.Since(start); took != minCollectionInterval {
			t.Errorf("the callers of Await returned after %v, want %v", took, minCollectionInterval)
		}
		if got := forcedCollections() - before; got != 2 {
			t.Errorf("41 calls forced %d collections, want 2", got)
		}
	})
}
