// Package healthcheck shares the health checks of the whole cluster among the callers on one node.
package healthcheck

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/placement"
	"github.com/conch-lock/conch/internal/health"
)

// Recent starts a health check every refreshInterval, and does not return a result that is older than maxResultAge.
const (
	refreshInterval = time.Second
	maxResultAge    = 10 * time.Second
)

// Evaluate returns the health of a surveyed cluster. The members and cells of a survey are from the same moment, so a promotion
// cannot fall between the two.
func Evaluate(cluster placement.Cluster) *health.Report {
	status := &api.StatusResponse{Nodes: cluster.Nodes}
	for _, m := range cluster.Status.Members {
		if m.ID == cluster.Status.Node {
			status.Node = m.Name
		}
		if m.ID == cluster.Status.Leader {
			status.Leader = m.Name
		}
	}
	return health.Evaluate(status, cluster.Cells)
}

// Monitor runs one health check at a time for all callers on a node. Any goroutine may use it.
type Monitor struct {
	check      func(context.Context) *health.Report
	background func(func(context.Context))

	running    chan struct{} // holds an element during a check
	lastResult atomic.Pointer[checkResult]
	refreshing atomic.Bool
}

type checkResult struct {
	report  *health.Report // nil if the check timed out
	started time.Time
}

// NewMonitor returns a monitor that calls check, which returns nil after a timeout. background starts the goroutines for
// Recent.
func NewMonitor(check func(context.Context) *health.Report, background func(func(context.Context))) *Monitor {
	return &Monitor{check: check, background: background, running: make(chan struct{}, 1)}
}

// CheckNow returns the result of a check that started after this call, or nil if the check timed out or ctx ended.
func (m *Monitor) CheckNow(ctx context.Context) *health.Report {
	called := time.Now()
	select {
	case m.running <- struct{}{}:
		defer func() { <-m.running }()
	case <-ctx.Done():
		return nil
	}
	if last := m.lastResult.Load(); last != nil && last.started.After(called) {
		return last.report
	}
	started := time.Now()
	report := m.check(ctx)
	if ctx.Err() == nil {
		m.lastResult.Store(&checkResult{report, started})
	}
	return report
}

// Recent returns the last result without waiting, and starts the next check if one is due. It returns nil if there is no recent
// result.
func (m *Monitor) Recent() *health.Report {
	last := m.lastResult.Load()
	if (last == nil || time.Since(last.started) >= refreshInterval) && m.refreshing.CompareAndSwap(false, true) {
		m.background(func(ctx context.Context) {
			defer m.refreshing.Store(false)
			m.CheckNow(ctx)
		})
	}
	if last == nil || time.Since(last.started) > maxResultAge {
		return nil
	}
	return last.report
}

// Warnings checks the cluster's health, and returns its problems in front of a cell's other warnings. See
// [health.Report.Warnings].
func (m *Monitor) Warnings(ctx context.Context, cell string, details bool, others []*api.Look) []*api.Look {
	report := m.CheckNow(ctx)
	if report == nil {
		return append(others, &api.Look{
			What: health.KindCell,
			Text: "the health check of the cells timed out on this node: retry, or connect to another node",
		})
	}
	return append(report.Warnings(cell, details, others), others...)
}
