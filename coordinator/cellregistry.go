package coordinator

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/internal/datadir"
	"github.com/conch-lock/conch/coordinator/internal/sysinfo"
	"github.com/conch-lock/conch/coordinator/internal/taskgroup"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/peers"
	"github.com/conch-lock/conch/coordinator/placement"
	"github.com/conch-lock/conch/internal/bounds"
	"github.com/conch-lock/conch/raftnode"
)

// findCellTimeout is how long a request waits for its cell to start on this node, or for the default cell to confirm that no
// such cell exists.
const findCellTimeout = 2 * time.Second

// cellRegistry finds the cells of a node by name. Any goroutine may read it, and only the [cellManager] changes it.
type cellRegistry struct {
	defaultCell    *cellServer
	others         atomic.Pointer[map[string]*replica] // all other cells by name; the map is copied on write
	machineMonitor sysinfo.MachineMonitor

	memberAddresses atomic.Pointer[[]datadir.MemberAddresses] // see recordMemberAddresses
	selfCheck       selfChecker
}

// replica is an immutable record of this node's replica of a cell other than the default cell.
type replica struct {
	incarnation raftnode.Incarnation
	*runningReplica
	// failure says why the replica is not running. If runningReplica is nil and failure is empty, the replica is starting.
	failure string
}

// runningReplica holds the parts of a replica that exist only while the replica runs.
type runningReplica struct {
	server *cellServer
	group  *raftnode.Group
	tasks  *taskgroup.Group // the replica's goroutines outside its event loop

	changeInProgress atomic.Bool // startNextChange has started a change that has not finished yet
	wasServing       bool        // the result of isServing when [cellManager.reconcileMembers] last checked it
}

// isServing reports whether clients may use a replica. Only a voter serves, because a replica that still waits for its state
// does not have the cell's permissions yet.
func (r *replica) isServing() bool {
	if r == nil || r.runningReplica == nil {
		return false
	}
	s := r.group.Status()
	return slices.Contains(s.Voters, s.Node)
}

func (cs *cellRegistry) replicas() map[string]*replica {
	if t := cs.others.Load(); t != nil {
		return *t
	}
	return nil
}

// setReplica replaces the replica of a cell, or removes the replica if r is nil.
func (cs *cellRegistry) setReplica(name string, r *replica) {
	next := map[string]*replica{}
	maps.Copy(next, cs.replicas())
	next[name] = r
	if r == nil {
		delete(next, name)
	}
	cs.others.Store(&next)
}

// runningServers returns the servers of all running cells, beginning with the default cell.
func (cs *cellRegistry) runningServers() []*cellServer {
	list := []*cellServer{cs.defaultCell}
	for _, r := range cs.replicas() {
		if r.runningReplica != nil {
			list = append(list, r.server)
		}
	}
	return list
}

// lookup returns the server of a cell, or nil if this node cannot serve the cell now. An empty name means the default cell.
func (cs *cellRegistry) lookup(name string) *cellServer {
	if name == "" || name == DefaultCell {
		return cs.defaultCell
	}
	if r := cs.replicas()[name]; r.isServing() {
		return r.server
	}
	return nil
}

// find is like lookup, but waits for a cell that is starting, and returns the error for the client if the cell is not available.
func (cs *cellRegistry) find(ctx context.Context, name string) (*cellServer, *api.Error) {
	if c := cs.lookup(name); c != nil {
		return c, nil
	}
	if bounds.CheckCell(name) != nil {
		return nil, placement.NotFound(name)
	}
	waitCtx, cancel := context.WithTimeout(ctx, findCellTimeout)
	defer cancel()
	for confirmed := false; ; {
		r, row := cs.replicas()[name], cs.defaultCell.directory().Named(name)
		starting := r != nil && r.runningReplica == nil && r.failure == ""
		if row != nil && (r == nil || uint64(r.incarnation.Group) != row.Number) {
			_, starting = placement.SeatOf(row, cs.defaultCell.self)
		}
		switch {
		case r.isServing():
			return r.server, nil
		case starting && waitCtx.Err() == nil:
			time.Sleep(5 * time.Millisecond)
		case row != nil:
			return nil, cs.redirectError(ctx, row, r)
		case confirmed:
			return nil, placement.NotFound(name)
		case cs.defaultCell.loop.CatchUp(waitCtx) != nil: // the cell may have been created a moment ago
			return nil, apierror.Unavailable("cell %q is unknown to this node, and the cluster's list of cells cannot be checked because cell %s has no leader: try another node",
				name, DefaultCell)
		default:
			confirmed = true
		}
	}
}

// redirectError returns the error for a cell that this node does not serve, with the addresses of the nodes that host the cell.
func (cs *cellRegistry) redirectError(ctx context.Context, row *machine.CellRow, local *replica) *api.Error {
	found := make(chan []*api.NodeStatus, 1)
	if !cs.defaultCell.loop.Do(ctx, func() { found <- cs.defaultCell.peers.Overview().GetNodes() }) {
		return apierror.Stopping()
	}
	nodes, seats := <-found, slices.Concat(row.Wanted, row.Leaving)
	var reachable, unreachable []string
	for _, n := range nodes {
		hostsCell := slices.ContainsFunc(seats, func(s machine.Seat) bool { return peers.IDText(raftnode.NodeID(s.Node)) == n.GetId() })
		switch {
		case !hostsCell || n.GetEndpoint() == "" || n.GetId() == peers.IDText(cs.defaultCell.self):
		case n.GetState() != "":
			reachable = append(reachable, n.GetEndpoint())
		default:
			unreachable = append(unreachable, n.GetEndpoint())
		}
	}
	why := "is not hosted on this node"
	if local != nil {
		why = "is currently unavailable on this node"
	}
	endpoints := append(reachable, unreachable...)
	if len(endpoints) == 0 {
		return apierror.Unavailable("cell %s %s, and none of its other nodes is known to be up: see conch cells ls", row.Name, why)
	}
	e := apierror.New(api.Code_CELL_ELSEWHERE, "cell %s %s: connect to %s", row.Name, why, strings.Join(endpoints, ", "))
	e.Endpoints = endpoints
	return e
}

// maxFailureTextBytes limits the description of a replica's failure in the reports to other nodes.
const maxFailureTextBytes = 400

// replicaReports describes all replicas on this node, for a survey of the cluster.
func (cs *cellRegistry) replicaReports() []*api.CellReplica {
	list := []*api.CellReplica{cs.defaultCell.replicaReport()}
	list[0].MachineMemoryBytes = cs.machineMonitor.MemoryBytes()
	for _, r := range cs.replicas() {
		x := &api.CellReplica{
			Node:    cs.defaultCell.cfg.Name,
			Number:  uint64(r.incarnation.Group),
			Problem: strings.ToValidUTF8(r.failure[:min(len(r.failure), maxFailureTextBytes)], ""),
		}
		if r.runningReplica != nil {
			x = r.server.replicaReport()
		}
		x.Stay = uint32(r.incarnation.Number)
		list = append(list, x)
	}
	return list
}

// dataSizes returns the data size of each cell that runs on this node, in bytes.
func (cs *cellRegistry) dataSizes() map[string]uint64 {
	sizes := map[string]uint64{}
	for _, s := range cs.runningServers() {
		sizes[s.name] = s.stats.dataBytes.Load()
	}
	return sizes
}
