package coordinator

import (
	"context"
	"fmt"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/internal/datadir"
)

// A restored or recovered cell does not know the locks that its predecessor granted last. The cell starts with a single voter, which
// therefore delays its first election. Without a leader the cell grants nothing, and no other node can join it and serve instead.

// RestoreWait is how long a restored or recovered cell serves no client after its start. A holder with the default TTL and lock delay
// has stopped by then.
const RestoreWait = 15500 * time.Millisecond

// beginRestoreWait returns the election delay for the cell's Raft group, which is about to start.
func (s *cellServer) beginRestoreWait() time.Duration {
	if !datadir.IsRestored(s.cfg.FS, s.cfg.DataDir, s.name) {
		return 0
	}
	s.waitsAfterRestore.Store(true)
	s.log.Warn().Msg(s.restoreWaitReason())
	return RestoreWait
}

// endRestoreWait is called whenever the cell has a leader. If the node stops before that, its next start repeats the whole wait.
func (s *cellServer) endRestoreWait() {
	if waited := s.waitsAfterRestore.Swap(false); !waited {
		return
	}
	s.loop.Go(func(context.Context) {
		if err := datadir.UnmarkRestored(s.cfg.FS, s.cfg.DataDir, s.name); err != nil {
			s.log.Error().Err(err).Msg("failed to record the end of the wait after a restore; the next start may wait again")
		}
	})
}

func (s *cellServer) restoreWaitReason() string {
	return fmt.Sprintf("cell %s was restored or recovered, and serves no client for its first %v, so that earlier lock holders can stop",
		s.name, RestoreWait)
}

// checkRestoreWait returns the error for clients while the cell waits, and otherwise nil. Any goroutine may call it.
func (s *cellServer) checkRestoreWait() *api.Error {
	if !s.waitsAfterRestore.Load() {
		return nil
	}
	e := apierror.New(api.Code_NO_LEADER, "%s", s.restoreWaitReason())
	e.RetryAfterMs = apierror.RetryElection
	return e
}
