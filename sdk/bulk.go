package sdk

import "context"

// maxBulkInFlight limits the concurrent requests of [Client.NewSessions] and [Client.CloseSessions]. A higher limit would finish
// sooner, but would delay other clients.
const maxBulkInFlight = 128

// NewSessions opens n sessions with the same options. It opens them concurrently, which is much faster than calling
// NewSession in a loop. On failure it closes the sessions that it has opened.
func (c *Client) NewSessions(ctx context.Context, n int, opts ...SessionOption) ([]*Session, error) {
	if n < 0 {
		return nil, invalidArgument("open sessions", "", "invalid number of sessions %d: must not be negative", n)
	}
	o, err := sessionOptionsOf(opts)
	if err != nil {
		return nil, err
	}
	open, pending := make([]*Session, 0, n), make([]*pendingSession, 0, min(n, maxBulkInFlight))
	for len(open) < n && err == nil {
		for len(pending) < min(n-len(open), maxBulkInFlight) && err == nil {
			var op *pendingSession
			op, err = c.sessions.beginOpen(ctx, o)
			if err == nil {
				pending = append(pending, op)
			}
		}
		for _, op := range pending {
			s, waitErr := op.wait(ctx)
			if waitErr == nil {
				open = append(open, s)
			} else if err == nil {
				err = waitErr
			}
		}
		pending = pending[:0]
	}
	if err != nil {
		beginCloseAll(open)
		return nil, err
	}
	return open, nil
}

// CloseSessions closes sessions concurrently, like [Session.Close]. It returns the first error.
func (c *Client) CloseSessions(ctx context.Context, sessions ...*Session) error {
	var first error
	for len(sessions) > 0 {
		batch := sessions[:min(len(sessions), maxBulkInFlight)]
		sessions = sessions[len(batch):]
		beginCloseAll(batch)
		for _, s := range batch {
			if err := s.Close(ctx); err != nil && first == nil {
				first = err
			}
		}
	}
	return first
}

// beginCloseAll starts an orderly close of each session, without waiting for the cell.
func beginCloseAll(sessions []*Session) {
	for _, s := range sessions {
		s.table.mu.Lock()
		s.beginCloseLocked()
		s.table.mu.Unlock()
	}
}
