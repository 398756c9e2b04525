package sim

import "time"

// logWriter is the goroutine that writes the log of one process. A write is an event of its own, at the end of the time that
// its sync takes: turns go on meanwhile, and a crash before it loses all of it. Crashes between its steps come from hook.
type logWriter struct {
	n      *node
	run    int    // of the process
	write  func() // under way; nil: none
	number int    // counts writes
	ends   time.Duration
	takes  time.Duration
}

// Start implements raftnode.Writer. Half of the writes happen in the turn, however long they take: both ways need many.
func (l *logWriter) Start(write func()) {
	n := l.n
	l.number++
	l.write, l.takes = write, between(n.rng, n.fast, n.slow)
	l.ends = n.w.now + n.lag + l.takes
	if n.rng.IntN(2) == 0 {
		l.Wait()
		return
	}
	number := l.number
	var end func()
	end = func() {
		switch {
		case n.run != l.run || l.number != number || l.write == nil:
		case n.w.now < n.paused:
			n.w.after(n.paused-n.w.now, end)
		default:
			l.finish()
			n.wake(0)
		}
	}
	n.w.after(l.ends-n.w.now, end)
}

// Wait implements raftnode.Writer: the turn takes until the write ends.
func (l *logWriter) Wait() {
	n := l.n
	if l.write == nil {
		return
	}
	l.finish()
	n.lag = max(n.lag, l.ends-n.w.now)
	if n.run == l.run {
		n.wake(0)
	}
}

// finish does the write. Start has drawn the time of its syncs.
func (l *logWriter) finish() {
	write, lag := l.write, l.n.lag
	l.write = nil
	write()
	l.n.lag = lag
	l.n.synced += l.takes
}
