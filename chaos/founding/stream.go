package founding

import (
	"io"
	"sync"
	"syscall"
	"time"
)

// stream is one direction of a connection. It belongs to the receiving end.
type stream struct {
	to              *conn
	cond            *sync.Cond // Uses network.mu.
	inTransit       []segment  // Segments that were sent and have not arrived.
	lastDue         time.Time  // When the last segment is due.
	timer           *time.Timer
	retransmitDelay time.Duration // The delay before lost segments are retransmitted.
	arrived         []byte
	readErr         error // The error that Read returns after all data, such as io.EOF.
	unread          int   // Bytes that were sent and, as far as the sender knows, not read.
	unreported      int   // Bytes that were read and not yet reported to the sender.
	finished        bool  // The sender has closed the connection.
	aborted         bool  // The sender has reset the connection.
}

// segment is data in transit, or the end of a stream.
type segment struct {
	data []byte
	end  error
	due  time.Time
}

// hostNames returns the names of the stream's sender and receiver.
func (h *stream) hostNames() (from, to string) { return h.to.peer.host.name, h.to.host.name }

// sendLocked sends a segment.
func (h *stream) sendLocked(data []byte, end error) {
	n := h.to.hostNetwork()
	due := time.Now().Add(n.latencyLocked())
	if h.lastDue.After(due) {
		due = h.lastDue
	}
	h.lastDue = due
	h.inTransit = append(h.inTransit, segment{data, end, due})
	if len(h.inTransit) == 1 {
		h.scheduleLocked(time.Until(due))
	}
}

// resetLocked resets the connection. Data in transit is lost, and data that has arrived can still be read.
func (h *stream) resetLocked(err error) {
	if h.aborted {
		return
	}
	h.aborted = true
	h.inTransit = nil
	h.sendLocked(nil, err)
}

func (h *stream) scheduleLocked(d time.Duration) {
	if h.timer == nil {
		h.timer = time.AfterFunc(d, func() {
			n := h.to.hostNetwork()
			n.mu.Lock()
			defer n.mu.Unlock()
			h.deliverLocked()
		})
		return
	}
	h.timer.Reset(d)
}

// deliverLocked delivers the segments that are due.
func (h *stream) deliverLocked() {
	n := h.to.hostNetwork()
	_, to := h.hostNames()
	for len(h.inTransit) > 0 {
		s := h.inTransit[0]
		if wait := time.Until(s.due); wait > 0 {
			h.scheduleLocked(wait)
			return
		}
		if n.hosts[to] == nil {
			h.retransmitLocked()
			return
		}
		h.retransmitDelay = minRetransmitDelay
		h.inTransit = h.inTransit[1:]
		switch {
		case h.to.failed != nil:
			// The receiver is gone, so its kernel responds with a reset.
			if s.end == nil && h.to.peer.failed == nil {
				h.to.peer.in.resetLocked(syscall.ECONNRESET)
			}
		case s.end != nil && s.end != io.EOF:
			h.to.failLocked(s.end)
			return
		case s.end != nil:
			h.readErr = s.end
		default:
			h.arrived = append(h.arrived, s.data...)
		}
		h.cond.Broadcast()
	}
}

// retransmitLocked schedules another delivery attempt, with exponential backoff.
func (h *stream) retransmitLocked() {
	h.scheduleLocked(h.retransmitDelay)
	h.retransmitDelay = min(2*h.retransmitDelay, maxRetransmitDelay)
}

// updateWindowLocked tells the sender how many bytes the receiver has read.
func (h *stream) updateWindowLocked() {
	n := h.to.hostNetwork()
	from, to := h.hostNames()
	if h.unreported == 0 || h.to.peer.failed != nil {
		return
	}
	if n.reachableLocked(to, from) {
		h.unread -= h.unreported
		h.unreported = 0
		h.to.peer.writeDeadline.cond.Broadcast()
		return
	}
	time.AfterFunc(minRetransmitDelay, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		h.updateWindowLocked()
	})
}
