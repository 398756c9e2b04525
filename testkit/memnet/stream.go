package memnet

import (
	"io"
	"sync"
	"syscall"
	"time"
)

// stream is one direction of a connection. It belongs to the receiving end.
type stream struct {
	to              *conn
	cond            *sync.Cond // Uses Network.mu.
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
func (s *stream) hostNames() (from, to string) { return s.to.peer.host.name, s.to.host.name }

// isBlockedLocked reports whether a frozen host or a partition keeps the stream's data from arriving.
func (s *stream) isBlockedLocked() bool {
	sender, receiver := s.to.peer.host, s.to.host
	return sender.frozen || receiver.frozen || sender.cutOff[receiver.name]
}

// sendLocked sends a segment.
func (s *stream) sendLocked(data []byte, end error) {
	n := s.to.hostNetwork()
	due := time.Now().Add(n.latencyLocked())
	if s.lastDue.After(due) {
		due = s.lastDue
	}
	s.lastDue = due
	s.inTransit = append(s.inTransit, segment{data, end, due})
	if len(s.inTransit) == 1 {
		s.deliverLocked()
	}
}

// resetLocked resets the connection. Data in transit is lost, and data that has arrived can still be read.
func (s *stream) resetLocked(err error) {
	if s.aborted {
		return
	}
	s.aborted = true
	s.inTransit = nil
	s.sendLocked(nil, err)
}

func (s *stream) scheduleLocked(d time.Duration) {
	if s.timer == nil {
		s.timer = time.AfterFunc(d, func() {
			n := s.to.hostNetwork()
			n.mu.Lock()
			defer n.mu.Unlock()
			s.deliverLocked()
		})
		return
	}
	s.timer.Reset(d)
}

// deliverLocked delivers the segments that are due.
func (s *stream) deliverLocked() {
	n := s.to.hostNetwork()
	_, to := s.hostNames()
	for len(s.inTransit) > 0 {
		next := s.inTransit[0]
		if wait := time.Until(next.due); wait > 0 {
			s.scheduleLocked(wait)
			return
		}
		if n.hosts[to] == nil || s.isBlockedLocked() {
			s.retransmitLocked()
			return
		}
		s.retransmitDelay = minRetransmitDelay
		s.inTransit = s.inTransit[1:]
		switch {
		case s.to.failed != nil:
			// The receiver is gone, so its kernel responds with a reset.
			if next.end == nil && s.to.peer.failed == nil {
				s.to.peer.in.resetLocked(syscall.ECONNRESET)
			}
		case next.end != nil && next.end != io.EOF:
			s.to.failLocked(next.end)
			return
		case next.end != nil:
			s.readErr = next.end
		default:
			s.arrived = append(s.arrived, next.data...)
		}
		s.cond.Broadcast()
	}
}

// retransmitLocked schedules another delivery attempt, with exponential backoff.
func (s *stream) retransmitLocked() {
	s.scheduleLocked(s.retransmitDelay)
	s.retransmitDelay = min(2*s.retransmitDelay, maxRetransmitDelay)
}

// updateWindowLocked tells the sender how many bytes the receiver has read.
func (s *stream) updateWindowLocked() {
	n := s.to.hostNetwork()
	from, to := s.hostNames()
	if s.unreported == 0 || s.to.peer.failed != nil {
		return
	}
	if n.reachableLocked(to, from) {
		s.unread -= s.unreported
		s.unreported = 0
		s.to.peer.writeDeadline.cond.Broadcast()
		return
	}
	time.AfterFunc(minRetransmitDelay, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		s.updateWindowLocked()
	})
}
