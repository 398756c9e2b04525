package sdk

import (
	"context"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/sdk/internal/argcheck"
)

// requestBuilder builds the request of a session's command. seq is the command's sequence number, and the client has received
// all responses up to acked.
type requestBuilder func(seq, acked uint64) *api.Request

// enqueueCleanupLocked sends a release or a similar cleanup command in the background; see newCleanupLocked.
func (s *Session) enqueueCleanupLocked(op string, cl *claim, build requestBuilder, finish func(*api.Response, error)) {
	s.table.calls.enqueueLocked(s.newCleanupLocked(op, cl, build, finish))
}

// newCleanupLocked returns a call that ends the claim cl or its lock delay in the cell. The caller must send the call. A cleanup
// bypasses the limit on pending requests, and CloseSession waits for its response. If finish is not nil, it handles the response
// with mu held.
func (s *Session) newCleanupLocked(op string, cl *claim, build requestBuilder, finish func(*api.Response, error)) *call {
	ca := &call{op: op, name: argcheck.TruncateName(cl.heldNamesLocked()[0]), policy: idempotent, owner: s, build: build, isCleanup: true}
	if s.pendingCleanups == nil {
		s.pendingCleanups = map[*call]*claim{}
	}
	s.pendingCleanups[ca] = cl
	ca.onFinish = func(resp *api.Response, err error) {
		s.resolveSequenceLocked(ca.seq)
		s.hasKeys = s.hasKeys || resp.GetRelease().GetSessionHasKeys() || resp.GetResign().GetSessionHasKeys()
		if finish != nil {
			finish(resp, err)
		}
		delete(s.pendingCleanups, ca)
		s.noteRejectedCleanupLocked(cl, err)
		if s.cleanupsDone != nil && len(s.pendingCleanups) == 0 {
			close(s.cleanupsDone)
			s.cleanupsDone = nil
		}
		s.continueCloseLocked()
	}
	return ca
}

// cleanupsDoneLocked returns a channel that is closed when no cleanup is pending. At least one must be pending now.
func (s *Session) cleanupsDoneLocked() <-chan struct{} {
	if s.cleanupsDone == nil {
		s.cleanupsDone = make(chan struct{})
	}
	return s.cleanupsDone
}

// runCommand runs a session's command exactly once, and waits for the response. If the response is lost, the command is resent
// with the same sequence number. If ctx is done first, a command that was already sent is not withdrawn, and its outcome is
// unknown.
//
// If check returns an error, the command is not sent. If handle is not nil, it sees the response before the caller does. Both
// run with mu held.
func (s *Session) runCommand(
	ctx context.Context, op, name string, check func() error, build requestBuilder, handle func(*api.Response, error),
) (*api.Response, error) {
	c := s.table
	ca := &call{op: op, name: argcheck.TruncateName(name), policy: idempotent, owner: s, build: build, req: build(1, 0)}
	if err := c.calls.admit(ctx, ca); err != nil {
		return nil, err
	}
	c.mu.Lock()
	if err := check(); err != nil {
		c.calls.releaseAdmissionLocked(ca)
		c.mu.Unlock()
		return nil, err
	}
	results := make(chan callResult, 1)
	ca.onFinish = func(resp *api.Response, err error) {
		s.resolveSequenceLocked(ca.seq)
		if handle != nil {
			handle(resp, err)
		}
		results <- callResult{resp, err}
	}
	c.calls.sendAndUnlock(ca)
	return c.calls.await(ctx, ca, results, func(err *waitError) {
		err.outcomeUnknown = ca.sent
		if !ca.sent {
			c.calls.completeLocked(ca, nil, err)
		}
	})
}
