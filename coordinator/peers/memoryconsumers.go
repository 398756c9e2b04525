package peers

import (
	"maps"
	"slices"
	"time"

	"github.com/conch-lock/conch/internal/memorybudget"
	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/raftnode"
)

// memoryConsumers is what takes a node's memory besides this cell. A node that stops the cell's growth sends these figures with each
// status report, so that every node can name them in its errors.
type memoryConsumers struct {
	connections    uint64
	otherCellBytes uint64        // the data size of the node's other cells
	receivedAt     time.Duration // on the receiver's clock
}

func (ns *clusterView) localConsumers() (c memoryConsumers) {
	if ns.cfg.Connections != nil {
		c.connections = uint64(ns.cfg.Connections())
	}
	sizes := ns.cellSizes()
	for _, name := range slices.Sorted(maps.Keys(sizes)) {
		if name != ns.cfg.CellName {
			c.otherCellBytes += sizes[name]
		}
	}
	return c
}

// consumersMessage returns the message with this node's consumers, or nil if this node does not stop the cell's growth.
func (ns *clusterView) consumersMessage() []byte {
	if !ns.localMemory.stopGrowth {
		return nil
	}
	c := ns.localMemory.consumers
	return record.AppendUint(record.AppendUint([]byte{messageMemoryConsumers}, c.connections), c.otherCellBytes)
}

// handleConsumers adds the figures to the sender's last status report.
func (ns *clusterView) handleConsumers(from raftnode.NodeID, r *record.Reader) {
	c := memoryConsumers{connections: r.Uint(), otherCellBytes: r.Uint(), receivedAt: ns.now()}
	if n, known := ns.reports[from]; known && r.Err() == nil {
		n.memory.consumers = c
		ns.reports[from] = n
	}
}

// ExplainShortage returns the error message for a request that is rejected because the named node is low on memory.
func (p *Peers) ExplainShortage(node string) string { return p.memory.explainShortage(node) }

func (m *memoryMonitor) explainShortage(node string) string {
	x := m.machine().Shares()
	s := memorybudget.Shortage{
		Node: node, Keys: uint64(x.Keys), History: uint64(x.History), Locks: uint64(x.Locks + x.Elections), Sessions: uint64(x.Sessions),
	}
	for _, member := range m.group.Status().Members {
		if u := m.memoryOf(member.ID); member.Name == node && u.Limit != 0 {
			s.Usage = u.Usage
			if m.now()-u.consumers.receivedAt <= memoryReportMaxAge {
				s.Connections, s.OtherCells = u.consumers.connections, u.consumers.otherCellBytes
			}
		}
	}
	return s.Message()
}
