package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/failedterms"
	"github.com/conch-lock/conch/coordinator/internal/jobindex"
	"github.com/conch-lock/conch/coordinator/internal/metrics"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/raftnode"
)

// cellStats is the summary of a cell's state that the loop publishes for other goroutines.
type cellStats struct {
	incarnationID, appliedIndex, sessions, locks, dataBytes, quotaBytes atomic.Uint64
	directory                                                           atomic.Pointer[machine.Directory]
	silentVoters                                                        atomic.Pointer[[]string] // nil before the first tick
	adminResets, level, maxCellQuota                                    atomic.Uint64
}

// publishStats updates the cell's statistics, and notifies the node if the directory of cells has changed.
func (s *cellServer) publishStats() {
	m, f := s.cell.Machine(), &s.stats
	applied, _ := m.Applied()
	f.incarnationID.Store(m.CellIncarnation())
	f.level.Store(uint64(m.Level()))
	f.maxCellQuota.Store(m.MaxCellQuota())
	f.appliedIndex.Store(applied)
	f.sessions.Store(uint64(m.Sessions().Len()))
	f.locks.Store(uint64(m.Locks().LockedCount()))
	f.dataBytes.Store(uint64(m.Store().Bytes()))
	f.quotaBytes.Store(uint64(m.Store().Settings().QuotaBytes))
	s.history.publish(m, s.cfg.hostNow())
	if d := m.Directory(); f.directory.Load() != d {
		f.directory.Store(d)
		f.adminResets.Store(m.LastAdoption())
		if s.cfg.onDirectoryChange != nil {
			s.cfg.onDirectoryChange()
		}
	}
}

// directory returns the newest directory of cells that this node has applied. Any goroutine may call it.
func (s *cellServer) directory() *machine.Directory {
	return cmp.Or(s.stats.directory.Load(), &machine.Directory{})
}

// writableLevel returns the feature level of the cell's state on this node, and at least [machine.Writable]. Any goroutine may call it.
func (s *cellServer) writableLevel() machine.Level {
	return max(machine.Level(s.stats.level.Load()), machine.Writable)
}

// replicaReport describes this replica for a survey of the cluster. Any goroutine may call it.
func (s *cellServer) replicaReport() *api.CellReplica {
	st, f := s.loop.Group.Status(), &s.stats
	r := &api.CellReplica{
		Node:        s.cfg.Name,
		Number:      uint64(s.loop.Group.ID()),
		Role:        st.Role.String(),
		State:       string(s.nodeState()),
		Term:        st.Term,
		Applied:     f.appliedIndex.Load(),
		Sessions:    f.sessions.Load(),
		Locks:       f.locks.Load(),
		StateBytes:  f.dataBytes.Load(),
		QuotaBytes:  f.quotaBytes.Load(),
		Rights:      api.RightsMode(s.auth.Table().Mode()),
		AdminResets: f.adminResets.Load(),
		Gated:       s.cfg.exposure != ExposureOpen,
	}
	if silent := f.silentVoters.Load(); silent != nil {
		r.SilentVoters = *silent
	}
	switch votes := slices.Contains(st.Voters, st.Node); {
	case !votes:
		r.Role = raftnode.Learner.String()
	case st.Role == raftnode.Learner:
		r.Role = raftnode.Follower.String()
	}
	if st.Leading && !st.Joint {
		for _, id := range st.Voters {
			r.Voters = append(r.Voters, uint32(id.Incarnation()))
		}
	}
	return r
}

// checkReady returns nil if this replica has caught up with a leader, and otherwise its state and the reason.
func (s *cellServer) checkReady(ctx context.Context) error {
	if s.waitsAfterRestore.Load() {
		return gateError("starting: " + s.restoreWaitReason())
	}
	err := s.confirmLinearizableRead(ctx)
	if state := s.nodeState(); err != nil && !state.Healthy() {
		if trouble := s.loop.Group.Status().NoLeaderReason; trouble != "" {
			return fmt.Errorf("%s: %s", state, trouble)
		}
		return fmt.Errorf("%s: %w", state, err)
	}
	return err
}

// confirmLinearizableRead waits until a leader has confirmed that this replica is up to date.
func (s *cellServer) confirmLinearizableRead(ctx context.Context) error {
	if s.cfg.load.Stopping() {
		return errors.New("the node is stopping")
	}
	result := make(chan error, 1)
	if err := s.loop.Group.ReadIndex(func(err error) { result <- err }); err != nil {
		return err
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return fmt.Errorf("no leader confirmed a read in time: %w", context.Cause(ctx))
	}
}

// newJobIndex returns the index of the cell's periodic jobs, which metrics and warnings share.
func (s *cellServer) newJobIndex() *jobindex.Index {
	return jobindex.New(jobindex.Config{
		Cell:    s.name,
		Do:      func(ctx context.Context, f func()) bool { return s.loop.Do(ctx, func() { s.loop.RunRecovering(f) }) },
		Machine: func() *machine.Machine { return s.cell.Machine() },
		Clock:   func() (millis, movedMillis int64) { return s.cell.Clock() },
	})
}

// reportFailedTerms returns the elections whose leaders keep failing. It must be called from the loop.
func (s *cellServer) reportFailedTerms() failedterms.Report {
	now, _ := s.cell.Clock()
	return s.failedTerms.Report(now)
}

// metricsSource returns the functions through which a scrape reads the cell.
func (s *cellServer) metricsSource() *metrics.Cell {
	return &metrics.Cell{
		State: s.nodeState, InboxLen: s.loop.QueueLen, Jobs: s.jobs, FailedTerms: s.reportFailedTerms,
		Machine:    func() *machine.Machine { return s.cell.Machine() },
		RaftStatus: func() raftnode.Status { return s.loop.Group.Status() },
		Do:         func(f func()) error { return s.loop.Group.Do(f) },
		Stats: func() metrics.CellStats {
			needed, limit := s.peers.Memory()
			return metrics.CellStats{
				Service:          s.service.Stats(),
				MemoryNeeded:     needed,
				MemoryLimit:      limit,
				Pending:          s.cell.Pending(),
				Proposals:        s.proposedEntries,
				EarlyCompactions: s.history.earlyCompactions,
			}
		},
	}
}
