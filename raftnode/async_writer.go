package raftnode

import (
	"sync"
	"time"
)

const (
	// fastWriteThreshold is the longest synced write for which the disk counts as fast, so that log writes run inline. On a fast
	// disk, background writes make batches smaller, and cost more CPU time than waiting.
	fastWriteThreshold = 500 * time.Microsecond
	// inlineWritesAfterFastWrite is how many writes run inline after one fast write. A single fast write has to suffice, because
	// on a busy machine nearly all writes to a fast disk are delayed by CPU scheduling.
	inlineWritesAfterFastWrite = 256
)

// asyncWriter runs log writes on a separate goroutine, or inline while the disk is fast.
type asyncWriter struct {
	now              func() time.Duration
	wake             func()
	running          sync.WaitGroup
	inlineWritesLeft int // owned by the write in progress
}

func (w *asyncWriter) Start(write func()) {
	w.Wait() // the last write has returned, but its goroutine may not have
	if w.inlineWritesLeft > 0 {
		w.inlineWritesLeft--
		w.timeWrite(write)
		return
	}
	w.running.Go(func() {
		w.timeWrite(write)
		w.wake()
	})
}

func (w *asyncWriter) timeWrite(write func()) {
	began := w.now()
	write()
	if w.now()-began <= fastWriteThreshold {
		w.inlineWritesLeft = inlineWritesAfterFastWrite
	}
}

func (w *asyncWriter) Wait() { w.running.Wait() }
