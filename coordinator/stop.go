package coordinator

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/conch-lock/conch/raftnode"
)

// Timeouts for the steps of a graceful stop.
const (
	drainTimeout           = time.Second // for frontends to finish the requests that they have read
	pendingRequestsTimeout = time.Second // for proposed commands to be applied
	flushTimeout           = time.Second // for streams and unary calls to write their responses
)

// Stop stops the node gracefully: it transfers the leadership, rejects new requests, ends the requests in flight, writes the
// queued responses, and closes everything. If ctx ends, Stop skips the remaining waits. It returns once all
// goroutines of the node have ended.
func (s *Server) Stop(ctx context.Context) error {
	s.shutdown(ctx, true, nil)
	<-s.done
	return s.Err()
}

// Close stops the node immediately, without transferring the leadership.
func (s *Server) Close() error {
	s.shutdown(context.Background(), false, nil)
	<-s.done
	return s.Err()
}

// shutdown stops the node. reason is not nil if the node stops by itself. Later calls return at once, and done is closed when
// the first call has finished.
func (s *Server) shutdown(ctx context.Context, graceful bool, reason error) {
	if !s.stopping.CompareAndSwap(false, true) {
		return
	}
	if reason != nil {
		s.mu.Lock()
		s.err = reason
		s.mu.Unlock()
		if NeedsRestart(reason) {
			s.log.Info().Msg("added to a cluster; restarting as a new member")
		} else {
			s.log.Error().Err(reason).Msg("stopping the node because the default cell has failed")
		}
	}
	s.stopComponents(ctx, graceful)
}

func (s *Server) stopComponents(ctx context.Context, graceful bool) {
	defer close(s.done)
	s.cellManager.stopReconciling()
	c, all := s.defaultCell, s.cells.runningServers()
	// 1. Tell the other nodes that this node is stopping, and transfer the leadership.
	if graceful {
		forEachConcurrently(all, func(c *cellServer) {
			c.loop.Do(ctx, c.peers.Stop)
			c.transferLeadership(ctx)
		})
	}
	// 2. Close the ports, let frontends finish the requests that they have read, and reject new requests.
	for _, l := range s.ports {
		_ = l.Close()
	}
	if graceful {
		s.frontends.drain(ctx)
	}
	s.load.Stop()
	// 3. Give the requests in flight a moment to finish, and then end them.
	forEachConcurrently(all, func(c *cellServer) {
		if graceful {
			c.loop.Await(ctx, pendingRequestsTimeout, func() bool { return c.cell.Pending() == 0 })
		}
		c.loop.Do(ctx, func() {
			c.endCalls()
			c.service.EndStreams(errStoppingNode)
		})
	})

	// 4. Let streams and unary calls write their responses.
	if graceful {
		awaitResponders(ctx, all)
	}
	s.tasks.Cancel()
	httpCtx, cancel := context.WithTimeout(ctx, flushTimeout)
	if !graceful {
		cancel()
	}
	s.frontends.stop(httpCtx)
	if !graceful || s.http.Shutdown(httpCtx) != nil {
		_ = s.http.Close()
	}
	cancel()
	// 5. Stop the Raft groups, and close the data directory.
	s.cellManager.stopAllReplicas()
	if err := s.host.Close(); err != nil {
		s.log.Error().Err(err).Msg("failed to close the data directory")
	}
	<-c.loop.Group.Done()
	c.onGroupStopped()
	// 6. Close the connections, and wait for all goroutines.
	for _, l := range s.ports {
		l.Shutdown()
	}
	s.tasks.Stop()
	c.cell.Machine().Close()
	s.log.Info().Msg("node stopped")
	s.logWriter.Close()
}

// transferRetryDelay is the pause after a failed leadership transfer, in which the cell accepts proposals again.
const transferRetryDelay = 100 * time.Millisecond

// transferLeadership hands the leadership to the best other voter, if this node is the leader and not the only voter.
func (s *cellServer) transferLeadership(ctx context.Context) {
	st := s.loop.Group.Status()
	voters := 0
	for _, m := range st.Members {
		if !m.Learner {
			voters++
		}
	}
	if st.Role != raftnode.Leader || voters < 2 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.HandOver)
	defer cancel()
	err := s.loop.Group.TransferLeader(ctx, 0)
	// Another transfer may be running, and Raft gives a busy successor only one election timeout.
	for ctx.Err() == nil && mayRetryTransfer(err) && s.loop.Group.Status().Role == raftnode.Leader {
		time.Sleep(transferRetryDelay)
		err = s.loop.Group.TransferLeader(ctx, 0)
	}
	if err != nil && !errors.Is(err, raftnode.ErrNotLeader) {
		s.log.Warn().Err(err).Msg("stopping without a leadership transfer")
	}
}

// mayRetryTransfer reports whether a leadership transfer has failed although a successor may be ready.
func mayRetryTransfer(err error) bool {
	return errors.Is(err, raftnode.ErrTransferInProgress) ||
		(errors.Is(err, raftnode.ErrTransferFailed) && !errors.Is(err, raftnode.ErrNotCaughtUp))
}

// forEachConcurrently calls f for all cells concurrently, and waits for the calls to return.
func forEachConcurrently(all []*cellServer, f func(*cellServer)) {
	var wg sync.WaitGroup
	for _, c := range all {
		wg.Go(func() { f(c) })
	}
	wg.Wait()
}

// awaitResponders waits up to flushTimeout for all streams and unary calls to end.
func awaitResponders(ctx context.Context, all []*cellServer) {
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	for _, c := range all {
		for c.responders.Load() > 0 && ctx.Err() == nil {
			time.Sleep(time.Millisecond)
		}
	}
}

// leaveRetryInterval is how often a leaving node repeats its request, because the leader may have changed.
const leaveRetryInterval = 500 * time.Millisecond

// Leave asks the cluster to remove this node permanently, even if the cluster then tolerates no further failure. It returns nil
// once the node has stopped because of its removal.
func (s *Server) Leave(ctx context.Context) error {
	ticker := time.NewTicker(leaveRetryInterval)
	defer ticker.Stop()
	for {
		s.defaultCell.loop.Post(s.defaultCell.peers.Leave)
		select {
		case <-ticker.C:
		case <-s.done:
			if err := s.Err(); !errors.Is(err, raftnode.ErrRemoved) {
				return fmt.Errorf("the node stopped before it was removed: %w", err)
			}
			return nil
		case <-ctx.Done():
			return fmt.Errorf("timed out waiting for the cluster to remove this node: %w", ctx.Err())
		}
	}
}
