package sdk

import "context"

// CloseNoWait is like [Session.Close], but returns as soon as the request is written if the session holds no lock or leadership.
// This saves a process that is about to exit one round trip. If the request is lost, the session and its keys remain until the
// TTL expires. CloseNoWait therefore waits like Close if the session owned keys when it released a lock or leadership.
func (s *Session) CloseNoWait(ctx context.Context) error {
	s.table.mu.Lock()
	holds := s.hasKeys
	for _, cl := range s.claims.bySequence {
		holds = holds || cl.delivered
	}
	if s.beginClose(); !holds && s.closeCall != nil && !s.closeCall.sent {
		s.closeCall.finishOnWrite = true
	}
	s.table.mu.Unlock()
	return s.Close(ctx)
}
