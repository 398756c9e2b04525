package placement

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/internal/bounds"
	"github.com/conch-lock/conch/internal/memorybudget"
	"github.com/conch-lock/conch/raftnode"
)

// DefaultQuota is the storage quota of a new cell, unless the request sets one.
const DefaultQuota = 256 << 20

// DiskReserve is how many bytes a new replica leaves free on its node's disk, for the logs of all cells.
const DiskReserve = 8 << 20

// newLogBytes is the disk space that the log of a new replica takes.
const newLogBytes = 8 << 20

// Cluster is the view of the cluster from which a node decides on a request to change a cell.
type Cluster struct {
	Directory *machine.Directory
	Status    raftnode.Status        // the Raft status of the default cell
	Nodes     []*api.NodeStatus      // the members of the default cell, according to their status reports
	Cells     *api.ListCellsResponse // the result of Describe
	Millis    int64                  // the cluster's agreed wall time, in Unix milliseconds
}

// Command turns a request into a command that changes the directory of cells. It chooses nodes, and does the checks that depend
// on the nodes' status reports. All other checks happen when the command is applied.
func Command(k Cluster, q *api.ChangeCellRequest) (*machine.ChangeCell, *api.Error) {
	if q.GetChange() == api.CellChange_DRAIN_NODE {
		return k.drainCommand(q.GetFrom())
	}
	if err := bounds.CheckCell(q.GetName()); err != nil {
		return nil, apierror.Invalid("name: %v", err)
	}
	if len(q.GetOn()) > machine.MaxCellOn {
		return nil, apierror.Invalid("too many nodes for one cell in the field `on`: %d (limit %d)", len(q.GetOn()), machine.MaxCellOn)
	}
	op := &machine.ChangeCell{
		Name:  q.GetName(),
		Nodes: Nodes(k.Status.Members),
		At:    k.Status.Applied,
		On:    slices.Sorted(slices.Values(q.GetOn())),
	}
	if q.GetChange() == api.CellChange_CREATE_CELL || q.GetChange() == api.CellChange_MOVE_CELL {
		op.Named = k.drainedAmong(append(slices.Clone(op.On), q.GetTo()))
	}
	if a := q.GetAdministrator(); a != nil {
		op.Administrator.ID = a.GetId()
		if a.GetId() == "" || len(a.GetHash()) != len(op.Administrator.Hash) {
			return nil, apierror.Invalid(
				"the field `administrator` must describe the access token of the cell's administrator: its id, and a hash of %d bytes",
				len(op.Administrator.Hash))
		}
		copy(op.Administrator.Hash[:], a.GetHash())
	}
	if q.GetChange() == api.CellChange_CREATE_CELL {
		return op, k.prepareCreate(op, q)
	}
	c := k.Directory.Named(op.Name)
	switch {
	case op.Name == machine.DefaultCell:
		return nil, apierror.Invalid(
			"cell %s cannot be deleted, moved or given a new administrator with conch cells: use conch members to change its nodes",
			op.Name)
	case c == nil:
		return nil, NotFound(op.Name)
	}
	op.Number = c.Number
	switch q.GetChange() {
	case api.CellChange_DELETE_CELL:
		op.Change = machine.DeleteCell
		return op, k.checkNotInUse(c, q.GetForce())
	case api.CellChange_MOVE_CELL:
		return op, k.prepareMove(op, c, q)
	case api.CellChange_ADMINISTER_CELL:
		op.Change = machine.AdministerCell
		return op, nil
	}
	return nil, apierror.Invalid("invalid change %d: it must be CREATE_CELL, DELETE_CELL, MOVE_CELL, ADMINISTER_CELL or DRAIN_NODE",
		q.GetChange())
}

// NotFound returns the error for a cell that is not in the directory.
func NotFound(name string) *api.Error {
	return apierror.New(api.Code_CELL_NOT_FOUND, "the cluster has no cell %.80q: see conch cells ls", name)
}

func rejectf(format string, args ...any) *api.Error {
	return apierror.New(api.Code_CELL_REFUSED, format, args...)
}

func (k Cluster) prepareCreate(op *machine.ChangeCell, q *api.ChangeCellRequest) *api.Error {
	b := q.GetBackup()
	op.Change, op.Nonce = machine.CreateCell, q.GetNonce()
	op.QuotaBytes, op.KeepMillis, op.KeepRevisions = cmp.Or(q.GetQuotaBytes(), b.GetQuotaBytes(), DefaultQuota),
		q.GetHistoryAgeMs(), q.GetHistoryRevisions()
	op.Backup, op.Above, op.Holder = b.GetId(), b.GetAbove(), b.GetNode()
	onlyAbove := op.Above != 0 && op.Backup == 0 && op.Holder == ""
	if b != nil && !onlyAbove && (op.Backup == 0 || op.Holder == "" || len(op.Holder) > 64) {
		return apierror.Invalid(
			"invalid field `backup`: upload the backup with PUT /snapshot and pass the response unchanged, or set only `backup.above`")
	}
	if k.Directory.Named(op.Name) != nil || k.Directory.Created(op.Name, op.Nonce) != nil {
		return nil // applying the command rejects the duplicate, or treats it as a retry
	}
	if len(op.On) == 0 {
		var e *api.Error
		op.On, e = k.chooseNodes(op.Name, q.GetForce())
		if e != nil {
			return e
		}
	}
	return k.checkQuotaFits(op.On, nil, op.QuotaBytes, q.GetForce())
}

// checkNotInUse rejects the deletion of a cell whose clients may hold locks, unless force is set.
func (k Cluster) checkNotInUse(c *machine.CellRow, force bool) *api.Error {
	switch info := findCellInfo(k.Cells, c.Number); {
	case force:
	case info.GetLeader() == "":
		return rejectf("cell %s has no leader, so it may still have sessions: use --force to delete it anyway", c.Name)
	case info.GetSessions() > 0:
		return rejectf("cell %s is in use (open sessions: %d): end the sessions, or use --force", c.Name, info.GetSessions())
	}
	return nil
}

func (k Cluster) prepareMove(op *machine.ChangeCell, c *machine.CellRow, q *api.ChangeCellRequest) *api.Error {
	op.Change = machine.MoveCell
	from, to, current := q.GetFrom(), q.GetTo(), machine.SeatNodeNames(c.Wanted)
	at := slices.IndexFunc(c.Wanted, func(s machine.Seat) bool { return s.Name == from })
	member := slices.ContainsFunc(k.Nodes, func(n *api.NodeStatus) bool { return n.GetName() == from })
	switch {
	case from == "" && to == "":
		return k.checkTargets(op.On, c, q.GetForce())
	case from == "" || len(op.On) > 0:
		return apierror.Invalid("a request to move a cell must list all of its new nodes in `on`, or name the node to leave in `from` (and optionally the new node in `to`)")
	case at < 0 && member && slices.Contains(current, to): // a retry of a move that has already been applied
		op.On = c.On
		return nil
	case at < 0:
		return rejectf("cell %s is not on node %.80q: it runs on %s", c.Name, from, strings.Join(current, ", "))
	case from == to:
		op.Change, op.Incarnation = machine.CopyCell, c.Wanted[at].Incarnation
		return nil
	case slices.Contains(current, to):
		return rejectf("cell %s is already on %s: to run it on fewer nodes, list them with --on", c.Name, to)
	case to == "":
		var e *api.Error
		to, e = k.chooseReplacement(c, from, q.GetForce())
		if e != nil {
			return e
		}
	}
	op.On = append(slices.DeleteFunc(slices.Clone(current), func(name string) bool { return name == from }), to)
	slices.Sort(op.On)
	return k.checkTargets(op.On, c, q.GetForce())
}

// checkTargets rejects a move to nodes that cannot host the cell. If on is empty, the targets are the voters of the default
// cell.
func (k Cluster) checkTargets(on []string, c *machine.CellRow, force bool) *api.Error {
	targets := on
	if len(on) == 0 {
		targets = k.voters()
	}
	for _, name := range targets {
		if slices.Contains(machine.SeatNodeNames(slices.Concat(c.Wanted, c.Leaving)), name) {
			continue
		}
		if len(on) == 0 && k.Directory.IsDrained(name) {
			return rejectf("cell %s cannot follow the voters, because %s is drained: to use that node again, name it with --on",
				c.Name, name)
		}
		if e := k.checkDisk(name, c); e != nil && !force {
			return e
		}
	}
	return k.checkQuotaFits(on, machine.SeatNodeNames(c.Wanted), findCellInfo(k.Cells, c.Number).GetQuotaBytes(), force)
}

// checkDisk rejects a new replica on a node that has reported too little free disk space.
func (k Cluster) checkDisk(node string, c *machine.CellRow) *api.Error {
	needed := findCellInfo(k.Cells, c.Number).GetStateBytes() + newLogBytes + DiskReserve
	for _, n := range k.Nodes {
		if n.GetName() == node && n.GetHealthy() && n.GetDiskBytes() != 0 && n.GetDiskFreeBytes() < needed {
			return rejectf(
				"cell %s needs %d MiB of disk space, but %s has %d MiB free: free disk space there, choose another node, or use --force",
				c.Name, (needed+1<<20-1)>>20, node, n.GetDiskFreeBytes()>>20)
		}
	}
	return nil
}

// voters returns the names of the default cell's voters.
func (k Cluster) voters() (names []string) {
	for _, n := range k.Nodes {
		if !n.GetLearner() {
			names = append(names, n.GetName())
		}
	}
	return names
}

// drainCommand returns the command that marks a node as drained, so that no cells are placed on it.
func (k Cluster) drainCommand(node string) (*machine.ChangeCell, *api.Error) {
	if !slices.ContainsFunc(k.Nodes, func(n *api.NodeStatus) bool { return n.GetName() == node }) {
		return nil, apierror.New(api.Code_NOT_FOUND, "the cluster has no node %.80q: see conch members ls", node)
	}
	return &machine.ChangeCell{Change: machine.DrainNodes, Named: []string{node}, Nodes: Nodes(k.Status.Members), At: k.Status.Applied}, nil
}

// drainedAmong returns the names that belong to drained nodes.
func (k Cluster) drainedAmong(names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !k.Directory.IsDrained(name) })
}

// checkQuotaFits rejects placing a cell on nodes where the quotas of all cells would then exceed the memory limit. It skips the
// nodes in current, which already host the cell. If on is empty, it checks the voters of the default cell.
func (k Cluster) checkQuotaFits(on, current []string, quota uint64, force bool) *api.Error {
	for _, n := range k.Nodes {
		name, limit := n.GetName(), k.configuredMemoryLimit(n)
		if force || limit == 0 || slices.Contains(current, name) || (!slices.Contains(on, name) && (len(on) > 0 || n.GetLearner())) {
			continue
		}
		if sum := quota + totalQuota(k.cellsOnNode(name)); sum > limit {
			return memoryLimitError(n, sum, "lower a quota (--quota, conch settings), or use --force")
		}
	}
	return nil
}

// CheckQuotaIncrease rejects a new quota for a cell if the quotas on one of the cell's nodes would then exceed the memory limit. It skips
// nodes that host only the default cell, and nodes whose quotas already exceed the limit, for example after a forced change.
func CheckQuotaIncrease(k Cluster, cell string, quota uint64) *api.Error {
	for _, n := range k.Nodes {
		cells := k.cellsOnNode(n.GetName())
		i := slices.IndexFunc(cells, func(c *api.CellInfo) bool { return c.GetName() == cell })
		sum, limit := totalQuota(cells), k.configuredMemoryLimit(n)
		if i < 0 || len(cells) == 1 || sum > limit {
			continue
		}
		if others := sum - cells[i].GetQuotaBytes(); quota > limit-others {
			return memoryLimitError(n, others+min(quota, math.MaxUint64-others),
				"lower the quota of another cell, move a cell to another node, or give the node more memory")
		}
	}
	return nil
}

// configuredMemoryLimit returns the memory limit that an operator has given a node, or 0 if its budget only follows its machine. The
// quotas of such a node may exceed its memory, as those of a few cells with the default quota do, and cause only a warning. The result
// is also 0 for a node that has not responded, because the size of its machine is unknown.
func (k Cluster) configuredMemoryLimit(n *api.NodeStatus) uint64 {
	for _, c := range k.Cells.GetCells() {
		for _, r := range c.GetReplicas() {
			// Only the report of the default cell's replica has the size of the machine.
			isNodeReport := r.GetNumber() == defaultCellNumber && r.GetNode() == n.GetName()
			if isNodeReport && n.GetMemoryLimitBytes() != memorybudget.Of(r.GetMachineMemoryBytes()) {
				return n.GetMemoryLimitBytes()
			}
		}
	}
	return 0
}

// cellsOnNode returns the cells that are assigned to a node, including the default cell.
func (k Cluster) cellsOnNode(node string) (list []*api.CellInfo) {
	for _, c := range k.Cells.GetCells() {
		if c.GetNumber() == defaultCellNumber || slices.Contains(c.GetNodes(), node) {
			list = append(list, c)
		}
	}
	return list
}

func totalQuota(cells []*api.CellInfo) (sum uint64) {
	for _, c := range cells {
		sum += c.GetQuotaBytes()
	}
	return sum
}

func memoryLimitError(n *api.NodeStatus, sum uint64, remedy string) *api.Error {
	return rejectf("the quotas of all cells on %s, including default, would total %d MiB, above its memory limit of %d MiB: %s",
		n.GetName(), sum>>20, n.GetMemoryLimitBytes()>>20, remedy)
}
