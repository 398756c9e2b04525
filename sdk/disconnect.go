package sdk

import "time"

// disconnectDelay is how long a watch may be interrupted before its consumer is notified. Moving to another node takes less time.
const disconnectDelay = time.Second

// OnConnectionChange reports when a watch or an observer may be missing changes. f is called with the reason when no node
// that has a quorum serves the watch, at most 10 s after the connection or the quorum was lost. f is called with nil when the
// watch has resumed. The watch retries meanwhile and resumes without a gap, with or without this option.
//
// An ordinary leader change or a move to another node is not reported. f runs between the iterations of the loop that
// consumes the watch, never concurrently with the loop's body.
func OnConnectionChange(f func(err error)) StartOption { return connectionOption(f) }

type connectionOption func(error)

func (f connectionOption) watch(o *watchOptions)     { o.onConnection = f }
func (f connectionOption) observe(o *observeOptions) { o.onConnection = f }

// watchConnection is the connection state of a watch. See [OnConnectionChange].
type watchConnection struct {
	rejection        error         // why a node last rejected the watch; nil once the watch has started
	interruptedSince time.Duration // 0: the watch is not interrupted
	err              error         // why the watch is disconnected; nil: it is connected
	reported         bool          // the consumer knows that the watch is disconnected
}

// checkConnectionLocked updates the connection state of a watch, and returns when to call it again.
func (w *watch) checkConnectionLocked(now time.Duration) time.Duration {
	state, conns := &w.connection, w.table.conns
	var cause error
	next := never
	switch timeout := conns.unconfirmedSince + quorumTimeout; {
	case conns.current == nil:
		cause = conns.dialer.unreachableErrorLocked(nil)
	case state.rejection != nil:
		cause = state.rejection
	case conns.unconfirmedSince == 0:
	case now >= timeout || state.err != nil: // a new connection counts only once its node has confirmed a quorum
		cause = errNoQuorum
	default:
		next = timeout
	}
	switch {
	case cause == nil:
		state.interruptedSince = 0
	case state.interruptedSince == 0:
		state.interruptedSince = now
	}
	if due := state.interruptedSince + disconnectDelay; cause != nil && now < due {
		return due
	}
	if (cause == nil) != (state.err == nil) {
		state.err = cause
		w.notify()
	}
	return next
}

// reportConnection notifies the consumer if the connection state has changed. A disconnect is reported after the batches
// that arrived before it.
func (w *watch) reportConnection() {
	if w.opts.onConnection == nil {
		return
	}
	w.table.mu.Lock()
	state := &w.connection
	err := state.err
	changed := (err == nil && state.reported) || (err != nil && !state.reported && len(w.buffer) == 0)
	if changed {
		state.reported = err != nil
	}
	w.table.mu.Unlock()
	if changed {
		w.opts.onConnection(err)
	}
}
