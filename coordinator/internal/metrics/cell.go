package metrics

import (
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/conch-lock/conch/coordinator/internal/failedterms"
	"github.com/conch-lock/conch/coordinator/internal/jobindex"
	"github.com/conch-lock/conch/coordinator/internal/warnings"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/peers"
	"github.com/conch-lock/conch/coordinator/service"
	"github.com/conch-lock/conch/raftnode"
)

// Cell provides the values of one cell at scrape time.
type Cell struct {
	State      func() peers.State
	RaftStatus func() raftnode.Status
	InboxLen   func() int
	Jobs       *jobindex.Index
	// Do queues a function for the cell's event loop.
	Do func(func()) error
	// Machine, Stats and FailedTerms are called on the event loop.
	Machine     func() *machine.Machine
	Stats       func() CellStats
	FailedTerms func() failedterms.Report
}

// CellStats are the values of a cell that its event loop owns, apart from the replicated state.
type CellStats struct {
	Service                   service.Stats
	MemoryNeeded, MemoryLimit uint64 // in bytes
	Pending                   int    // commands from this node that have not been applied
	Proposals                 uint64
	EarlyCompactions          uint64 // requested by this node to free memory
}

// Replica is the source of the metrics for this node's replica of a named cell. The default cell is reported separately.
type Replica struct {
	Failed bool
	Cell   *Cell // nil if the replica is not running
}

// readOnLoop returns the result of f, which runs on the cell's event loop. ok is false if the loop does not respond within a second.
func readOnLoop[T any](c *Cell, f func(*machine.Machine) T) (result T, ok bool) {
	done := make(chan T, 1)
	if err := c.Do(func() { done <- f(c.Machine()) }); err != nil {
		return result, false
	}
	select {
	case result = <-done:
		return result, true
	case <-time.After(time.Second):
		return result, false
	}
}

func (c *Cell) collect(put putFunc) {
	current := c.State()
	for _, state := range peers.States() {
		put("conch_node_state", oneIf(state == current), string(state))
	}
	collectRaft(put, c.RaftStatus())
	values, _ := readOnLoop(c, c.readLoopValues)
	for name, v := range values {
		put(name, v)
	}
	put("conch_inbox_items", float64(c.InboxLen()))
	c.collectJobs(put)
	c.collectElections(put)
}

func collectRaft(put putFunc, st raftnode.Status) {
	for _, role := range []raftnode.Role{raftnode.Follower, raftnode.Candidate, raftnode.Leader, raftnode.Learner} {
		put("conch_raft_role", oneIf(role == st.Role), role.String())
	}
	put("conch_raft_term", float64(st.Term))
	put("conch_raft_commit_index", float64(st.Commit))
	put("conch_raft_applied_index", float64(st.Applied))
	put("conch_raft_last_index", float64(st.Last))
	put("conch_raft_snapshot_index", float64(st.Snapshot))
	put("conch_raft_has_leader", oneIf(st.Leader != 0))
	put("conch_raft_reads_waiting", float64(st.Reads))
	put("conch_raft_refused_total", float64(st.Rejected))
	put("conch_raft_late_turns_total", float64(st.Late))
	put("conch_wal_frames_total", float64(st.Log.Frames))
	put("conch_wal_bytes", float64(st.Log.Bytes))
	put("conch_wal_segments", float64(st.Log.Segments))
	put("conch_wal_syncs_total", float64(st.Log.Syncs))
	put("conch_wal_written_bytes_total", float64(st.Log.Written))
}

// readLoopValues returns the metrics that only the event loop may read, by name.
func (c *Cell) readLoopValues(m *machine.Machine) map[string]float64 {
	s := c.Stats()
	f := s.Service
	return map[string]float64{
		"conch_credential_expiry_timestamp_seconds": float64(f.Expires / 1000),
		"conch_credentials_expiring":                float64(f.Expiring),
		"conch_backup_timestamp_seconds":            float64(m.LastBackupMillis()) / 1000,
		"conch_sessions":                            float64(m.Sessions().Len()),
		"conch_locks":                               float64(m.Locks().LockedCount()),
		"conch_waiters":                             float64(m.Locks().WaitingCount() - m.Locks().AsideCount()),
		"conch_elections":                           float64(m.Elections().LedCount()),
		"conch_candidates":                          float64(m.Elections().WaitingCount() - m.Elections().AsideCount()),
		"conch_holder_disconnected_seconds":         longestDisconnect(m).Seconds(),
		"conch_revision":                            float64(m.Store().Revision()),
		"conch_compacted_revision":                  float64(m.Store().Compacted()),
		"conch_records_examined_total":              float64(m.Store().Examined()),
		"conch_early_compactions_total":             float64(s.EarlyCompactions),
		"conch_state_bytes":                         float64(m.Store().Bytes()),
		"conch_quota_bytes":                         float64(m.Store().Settings().QuotaBytes),
		"conch_memory_needed_bytes":                 float64(s.MemoryNeeded),
		"conch_memory_limit_bytes":                  float64(s.MemoryLimit),
		"conch_malformed_commands_total":            float64(m.MalformedCount()),
		"conch_streams":                             float64(f.Streams),
		"conch_sessions_attached":                   float64(f.Attached),
		"conch_watches":                             float64(f.Watches),
		"conch_watches_behind":                      float64(f.Behind),
		"conch_events_pushed_total":                 float64(f.Pushed),
		"conch_requests_pending":                    float64(s.Pending),
		"conch_outbox_bytes":                        float64(f.Unwritten),
		"conch_raft_proposals_total":                float64(s.Proposals),
	}
}

// longestDisconnect returns the longest time for which a holder or leader has been disconnected, or 0.
func longestDisconnect(m *machine.Machine) time.Duration {
	longest := warnings.DisconnectedSessions(m, 1)
	if len(longest) == 0 {
		return 0
	}
	return time.Duration(m.DisconnectedFor(longest[0])) * time.Microsecond
}

// cellFailed is exported only for cells other than the default cell, whose failure stops the node.
const cellFailed = "conch_cell_failed"

// cellsCollector exports the metrics of the cells other than the default cell, with the additional label "cell".
type cellsCollector struct {
	replicas func() map[string]Replica
	descs    map[string]*prometheus.Desc
}

func newCellsCollector(replicas func() map[string]Replica) *cellsCollector {
	c := &cellsCollector{replicas: replicas, descs: map[string]*prometheus.Desc{
		cellFailed: prometheus.NewDesc(cellFailed, "1 if the cell has failed on this node; conch cells ls shows the reason.",
			[]string{"cell"}, nil),
	}}
	for _, d := range descriptions {
		if !strings.HasPrefix(d.name, "conch_memory_") { // memory belongs to the node
			c.descs[d.name] = prometheus.NewDesc(d.name, d.help, append(slices.Clone(d.labels), "cell"), nil)
		}
	}
	return c
}

// Describe implements prometheus.Collector. It sends nothing, because the registry would reject descriptions that reuse the names of
// the default cell's metrics with another label.
func (*cellsCollector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector. It reads the cells concurrently, so that a stalled cell delays no other cell.
func (c *cellsCollector) Collect(ch chan<- prometheus.Metric) {
	var wg sync.WaitGroup
	for name, r := range c.replicas() {
		put := func(metric string, v float64, labels ...string) {
			if desc := c.descs[metric]; desc != nil {
				ch <- prometheus.MustNewConstMetric(desc, valueType(metric), v, append(labels, name)...)
			}
		}
		put(cellFailed, oneIf(r.Failed))
		if r.Cell != nil {
			wg.Go(func() { r.Cell.collect(put) })
		}
	}
	wg.Wait()
}
