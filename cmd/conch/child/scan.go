//go:build unix

package child

import (
	"context"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// One outage can stop all commands on a machine at once. If each command then scanned the whole process table, the scans would take
// the CPU from the guards that must send SIGKILL. So the commands of one process share their scans, and processes take turns.

const (
	// scanTimeout limits the wait for the scans of other processes, and one run of ps.
	scanTimeout = 2 * time.Second
	// maxScanLockPollInterval is the longest time between two attempts to get the scan lock.
	maxScanLockPollInterval = 250 * time.Millisecond
	// maxScanLockTimeouts is the number of consecutive timeouts after which a scan runs without the lock, whose holder may be stopped.
	maxScanLockTimeouts = 5
)

// scanLock is an advisory lock on a system file that every conch process of the machine can open.
type scanLock struct {
	path     string
	timeouts atomic.Int32 // consecutive calls of acquire whose context has ended
}

// acquire waits until no other process scans the process table, or ctx is done. If the file cannot be locked at all, every call succeeds.
func (l *scanLock) acquire(ctx context.Context) (release func(), err error) {
	file, err := os.Open(l.path)
	if err != nil {
		return func() {}, nil
	}
	for pause := time.Millisecond; ; pause = min(2*pause, maxScanLockPollInterval) {
		err := unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if err != unix.EWOULDBLOCK || l.timeouts.Load() >= maxScanLockTimeouts {
			l.timeouts.Store(0)
			return func() { file.Close() }, nil
		}
		select {
		case <-time.After(pause - rand.N(pause/2)):
		case <-ctx.Done():
			file.Close()
			l.timeouts.Add(1)
			return nil, ctx.Err()
		}
	}
}

// batcher serves concurrent requests with one call of a function. A batch has at most one request for each waiting goroutine.
type batcher[Request, Response any] struct {
	runMu sync.Mutex // held while a batch is served

	mu   sync.Mutex
	next *batch[Request, Response] // the batch that has not started; nil if no request waits
}

type batch[Request, Response any] struct {
	once     sync.Once
	requests []Request
	response Response
	err      error
}

// do returns the result of a call of serve that includes the request, and so has started after the call of do.
func (b *batcher[Request, Response]) do(request Request, serve func([]Request) (Response, error)) (Response, error) {
	b.mu.Lock()
	if b.next == nil {
		b.next = &batch[Request, Response]{}
	}
	joined := b.next
	joined.requests = append(joined.requests, request)
	b.mu.Unlock()

	joined.once.Do(func() {
		b.runMu.Lock()
		defer b.runMu.Unlock()
		b.mu.Lock()
		b.next = nil
		b.mu.Unlock()
		joined.response, joined.err = serve(joined.requests)
	})
	return joined.response, joined.err
}
