package sdk

import (
	"fmt"
	"time"
)

// WithStall enables a watchdog. The session ends with ErrStalled if it holds a lock or leadership and
// [Session.Progress] is not called for d. Without a watchdog, a hung process keeps its locks forever, because the
// client keeps renewing the session.
func WithStall(d time.Duration) SessionOption {
	return func(o *sessionOptions) { o.progress = d }
}

// Progress resets the watchdog of [WithStall]. Acquiring a lock or leadership also resets it.
func (s *Session) Progress() {
	s.all.mu.Lock()
	defer s.all.mu.Unlock()
	if s.check() == nil {
		s.progressed = s.all.cfg.Now()
	}
}

// stallsAt is when the session ends without further progress.
func (s *Session) stallsAt() time.Duration {
	if s.progress == 0 || s.claims.held == 0 {
		return never
	}
	return s.progressed + s.progress
}

// stall ends a session without progress, also in the cell: that would keep it for its whole
// time to live.
func (s *Session) stall() {
	s.lose(&Error{Op: "session", Name: s.id.String(), Code: CodeSessionOver, cause: ErrStalled,
		Message: fmt.Sprintf("no progress was reported for %v", s.progress)})
	s.closeInCell()
}
