package sdk

import "context"

// together is how many requests of [Client.NewSessions] and [Client.CloseSessions] await an answer at a time. With more of
// them the cell would need less time for all, and other clients would wait longer.
const together = 128

// NewSessions opens n sessions with the same options. It opens them concurrently, which is much faster than calling
// NewSession in a loop. On failure it closes the sessions that it has opened.
func (c *Client) NewSessions(ctx context.Context, n int, opts ...SessionOption) ([]*Session, error) {
	if n < 0 {
		return nil, invalid("open sessions", "", "invalid number of sessions %d: must not be negative", n)
	}
	o, err := sessionOptionsOf(opts)
	if err != nil {
		return nil, err
	}
	open, pending := make([]*Session, 0, n), make([]*newSession, 0, min(n, together))
	for len(open) < n && err == nil {
		for len(pending) < min(n-len(open), together) && err == nil {
			var op *newSession
			if op, err = c.sessions.request(ctx, o); err == nil {
				pending = append(pending, op)
			}
		}
		for _, op := range pending {
			s, wrong := op.wait(ctx)
			if wrong == nil {
				open = append(open, s)
			} else if err == nil {
				err = wrong
			}
		}
		pending = pending[:0]
	}
	if err != nil {
		shut(open)
		return nil, err
	}
	return open, nil
}

// CloseSessions closes sessions concurrently, like [Session.Close]. It returns the first error.
func (c *Client) CloseSessions(ctx context.Context, sessions ...*Session) error {
	var first error
	for len(sessions) > 0 {
		these := sessions[:min(len(sessions), together)]
		sessions = sessions[len(these):]
		shut(these)
		for _, s := range these {
			if err := s.Close(ctx); err != nil && first == nil {
				first = err
			}
		}
	}
	return first
}

// shut ends sessions for their users, and closes them in the cell. Locks mu.
func shut(sessions []*Session) {
	for _, s := range sessions {
		s.all.mu.Lock()
		s.shut()
		s.all.mu.Unlock()
	}
}
