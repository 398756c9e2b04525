//go:build linux

package child

import (
	"context"
	"sync"
	"testing"
)

func TestRequestsDuringScanShareTheNextScan(t *testing.T) {
	const requests = 100
	var b batcher[int, int]
	var waiting sync.WaitGroup
	c := &conchProcess{t: t, dir: t.TempDir()} // only needed for waitUntil
	_, _ = b.do(0, func([]int) (int, error) {
		for i := range requests {
			waiting.Go(func() {
				if size, _ := b.do(i, func(all []int) (int, error) { return len(all), nil }); size != requests {
					t.Errorf("request %d was served in a batch of %d, want %d", i, size, requests)
				}
			})
		}
		c.waitUntil("all requests wait", func() bool {
			b.mu.Lock()
			defer b.mu.Unlock()
			return b.next != nil && len(b.next.requests) == requests
		})
		return 0, nil
	})
	waiting.Wait()
}

func TestScanLockExcludesOthersUntilTheyTimeOutRepeatedly(t *testing.T) {
	dir := t.TempDir()
	holder, other := &scanLock{path: dir}, &scanLock{path: dir}
	expired, cancel := context.WithCancel(t.Context())
	cancel()
	release, err := holder.acquire(expired)
	if err != nil {
		t.Fatalf("acquiring a free lock: %v", err)
	}
	defer release()
	for range maxScanLockTimeouts {
		if _, err := other.acquire(expired); err != context.Canceled {
			t.Fatalf("acquiring a held lock returned the error %v, want %v", err, context.Canceled)
		}
	}
	release, err = other.acquire(expired)
	if err != nil {
		t.Fatalf("acquiring the lock after %d timeouts: %v", maxScanLockTimeouts, err)
	}
	release()
}
