package sim

import "time"

// logWriter simulates the goroutine that writes a process's log. A write is a separate event at the end of its sync time. Turns
// continue meanwhile, and an earlier crash loses the whole write. node.beforeFileOp injects crashes between the steps of a write.
type logWriter struct {
	n      *node
	run    int    // the number of the process
	write  func() // the write in progress, or nil
	number int    // counts writes
	ends   time.Duration
	takes  time.Duration
}

// Start implements raftnode.Writer. Half of the writes happen in the turn, however long they take: both ways need many.
func (l *logWriter) Start(write func()) {
	n := l.n
	l.number++
	l.write, l.takes = write, randomDuration(n.rng, n.fast, n.slow)
	if n.stall > 0 && n.rng.IntN(stallOneIn) == 0 {
		l.takes += n.stall
	}
	l.ends = n.w.now + n.lag + l.takes
	if !n.writesInBackground && n.rng.IntN(2) == 0 {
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
			l.completeWrite()
			n.scheduleTurn(0)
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
	l.completeWrite()
	n.lag = max(n.lag, l.ends-n.w.now)
	if n.run == l.run {
		n.scheduleTurn(0)
	}
}

// completeWrite performs the write. Start has already chosen the duration of its syncs.
func (l *logWriter) completeWrite() {
	write, lag := l.write, l.n.lag
	l.write = nil
	l.n.strikeIfAppliedUnsynced()
	write()
	l.n.lag = lag
	l.n.synced += l.takes
}
