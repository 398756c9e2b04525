package peers

import (
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/internal/memorybudget"
	"github.com/conch-lock/conch/raftnode"
)

// Rejects returns an error if op must be rejected because too many disks are full or a node lacks the memory, and otherwise nil.
func (p *Peers) Rejects(op machine.Op) *api.Error {
	if t, ok := op.(*machine.Txn); ok {
		if e := p.memory.checkTxn(t); e != nil {
			return e
		}
	}
	if p.disks.fullNodes == "" || op.FreesResources() {
		return nil
	}
	e := apierror.Overloaded("no disk space is left on %s; the request was not applied: free disk space on that node", p.disks.fullNodes)
	e.RetryAfterMs = apierror.RetryDisk
	return e
}

// diskMonitor rejects requests while too many disks are full, and keeps a node with a full disk from being the leader. Nodes
// report a full disk while their logs still have some space. That space is reserved for keep-alives and releases, so that no
// lock is lost.
type diskMonitor struct {
	*clusterView
	transfers      *leaderTransfers
	fullNodes      string        // the names of the nodes whose full disks block writes; empty if writes are possible
	lastTransferAt time.Duration // when this node last tried to transfer leadership because of a full disk, or 0
}

// tick checks whether a majority of the voters has free disk space. A leader with a full disk transfers leadership to a healthy
// node.
func (d *diskMonitor) tick(now time.Duration) {
	var full []string
	var successor raftnode.NodeID
	voters, withSpace := 0, 0
	for _, m := range d.group.Status().Members {
		if m.Learner {
			continue
		}
		voters++
		n := d.reports[m.ID]
		fresh, state := d.reportIsFresh(m.ID, n), State(n.state)
		if m.ID == d.self {
			fresh, state = true, d.state
		}
		switch {
		case !fresh:
		case state == DiskFull:
			full = append(full, m.Name)
		default:
			withSpace++
			if m.ID != d.self && n.healthy {
				successor = m.ID
			}
		}
	}
	d.fullNodes = ""
	if len(full) > 0 && 2*withSpace <= voters {
		slices.Sort(full)
		d.fullNodes = strings.Join(full, ", ")
	}
	if successor == 0 || d.state != DiskFull || !d.cell.Leading() || (d.lastTransferAt != 0 && now-d.lastTransferAt < TransferTimeout) {
		return
	}
	d.lastTransferAt = now
	d.log.Warn("transferring leadership because the disk is full", "to", successor.String(), "to_name", d.nameOf(successor))
	d.transfers.startTransfer(d.self, successor)
}

// memoryMonitor keeps the state from outgrowing the memory of a node, whose process would be killed. A node that nears its
// memory limit reports that to the leaders of the cells that must stop growing (see [memoryShares]). Those cells then reject
// requests that add data.
type memoryMonitor struct {
	*clusterView
	measuredAt     time.Duration // when memory use was last measured
	lastGCAt       time.Duration // when the monitor last forced a garbage collection
	proposedAt     time.Duration // when this node, as the leader, last proposed to stop or resume growth
	proposedNode   string        // the low-memory node of that proposal, or ""
	lastLoggedNode string        // the low-memory node named in the last log message, or ""
	lowOnMemory    bool          // this node is near its memory limit, whichever cell caused that
	measuredBytes  int64         // the size of the state at measuredAt
	lastGCBytes    int64         // the size of the state at lastGCAt
	keptRevision   uint64        // the compacted revision whose events finishCompaction has to drop, or 0
	shares         memoryShares
}

// memoryUse is a node's memory use in bytes, as sent in its status reports.
type memoryUse struct {
	memorybudget.Usage
	stopGrowth bool            // the node is near its limit, and this cell must stop growing
	consumers  memoryConsumers // travels in a message of its own
}

const (
	memoryCheckInterval = time.Second
	// memoryReportMaxAge is how long a node counts as low on memory after its last report.
	memoryReportMaxAge = 10 * time.Second
	// forcedGCInterval is how often a node that is low on memory forces a garbage collection, unless its state shrinks.
	forcedGCInterval = 10 * time.Second
	shrunkGCInterval = 2 * time.Second
)

func (m *memoryMonitor) tick(now time.Duration) {
	size := m.machine().Store().Bytes()
	grown := size >= m.measuredBytes+significantBytes
	if m.measuredAt == 0 || grown || now-m.measuredAt >= memoryCheckInterval || (m.lowOnMemory && now-m.measuredAt >= reportInterval) {
		m.measuredAt, m.measuredBytes = now, size
		m.measure(now, false)
	}
	m.logChange()
	if !m.cell.Leading() {
		return
	}
	short := m.lowMemoryNode(m.finishCompaction())
	if short == m.machine().LowMemoryNode() || (short == m.proposedNode && m.proposedAt != 0 && now-m.proposedAt < time.Second) {
		return
	}
	m.proposedAt, m.proposedNode = now, short
	m.cell.Submit(now, &machine.StopGrowth{Node: short}, func(machine.Reply, error) {}) // a later tick retries if the proposal fails
}

// measure determines whether this node is low on memory. Responses that clients have not read are excluded: they have their own
// limit, and must not block other clients' writes.
func (m *memoryMonitor) measure(now time.Duration, collected bool) {
	u, wasLow := &m.localMemory, m.lowOnMemory
	var unread uint64
	u.Needed, unread, u.Limit = m.cfg.Node.Memory()
	own := u.Without(unread)
	short := own.IsShort(wasLow, min(m.machine().Store().Len(store.Keys), store.MaxDeleted))
	shrunk := m.measuredBytes <= m.lastGCBytes-significantBytes && now-m.lastGCAt >= shrunkGCInterval
	if short && !collected && (!wasLow || shrunk || now-m.lastGCAt >= forcedGCInterval) {
		m.lastGCAt, m.lastGCBytes = now, m.measuredBytes
		m.cfg.Background.Collect(func() { m.measure(m.now(), true) })
	}
	if short && !wasLow && !collected {
		return // wait for the forced collection, because the figure dates from the last collection and may include responses that are gone
	}
	m.lowOnMemory = short
	if !short {
		m.shares.endShortage()
	}
	if u.Limit != 0 && own.Pressure() < memorybudget.High {
		m.shares.sample(now, m.cellSizes)
	}
	u.stopGrowth = short && m.shares.mustStop(m.cfg.CellName, m.cellSizes(), own)
	if u.stopGrowth {
		u.consumers = m.localConsumers()
		u.consumers.receivedAt = now
	}
	if short && !wasLow {
		m.log.Warn("this node is low on memory", "needed_bytes", u.Needed, "limit_bytes", u.Limit)
	}
}

func (ns *clusterView) cellSizes() cellSizes {
	if ns.cfg.CellSizes == nil {
		return nil
	}
	return ns.cfg.CellSizes()
}

// lowMemoryNode returns the name of a member that is low on memory, or "". It prefers the member because of which growth is
// already stopped. A member below its limit does not count if freeing reclaimable bytes would end its shortage.
func (m *memoryMonitor) lowMemoryNode(reclaimable uint64) (name string) {
	for _, member := range m.group.Status().Members {
		u := m.memoryOf(member.ID)
		recovers := reclaimable > 0 && u.Pressure() < memorybudget.Exhausted && !u.Without(reclaimable).IsShort(true, 0)
		short := u.stopGrowth && !recovers
		if short && (name == "" || member.Name == m.machine().LowMemoryNode()) {
			name = member.Name
		}
	}
	return name
}

// memoryOf returns a member's memory use, or the zero value if the member has not reported recently.
func (m *memoryMonitor) memoryOf(id raftnode.NodeID) memoryUse {
	if id == m.self {
		return m.localMemory
	}
	if n := m.reports[id]; m.now()-n.receivedAt <= memoryReportMaxAge {
		return n.memory
	}
	return memoryUse{}
}

func (m *memoryMonitor) logChange() {
	switch short := m.machine().LowMemoryNode(); {
	case short == m.lastLoggedNode:
		return
	case short != "":
		m.log.Warn("rejecting writes that add data: a node is low on memory", "short_of_memory", short)
	default:
		m.log.Info("accepting writes that add data again")
	}
	m.lastLoggedNode = m.machine().LowMemoryNode()
}

// Memory returns this node's last measured memory use in bytes, and its limit, or 0 if there is no limit.
func (p *Peers) Memory() (needed, limit uint64) {
	return p.localMemory.Needed, p.localMemory.Limit
}
