package sdk

import "context"

// CloseNoWait is like [Session.Close], but returns as soon as the request is written if the session holds no lock or leadership,
// and the cluster has acknowledged every release, resignation and cancellation. This saves a process that is about to exit one
// round trip. If the request is lost, the session and its keys remain until the TTL expires. CloseNoWait therefore also waits
// like Close if the session owned keys when it released a lock or leadership.
func (s *Session) CloseNoWait(ctx context.Context) error {
	s.table.mu.Lock()
	s.beginCloseLocked()
	mustWait := s.hasKeys || len(s.heldAtClose) > 0 || len(s.pendingCleanups) > 0
	if !mustWait && s.closeCall != nil && !s.closeCall.sent {
		s.closeCall.finishOnWrite = true
	}
	s.table.mu.Unlock()
	return s.Close(ctx)
}
