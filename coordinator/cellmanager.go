package coordinator

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"syscall"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/internal/backup"
	"github.com/conch-lock/conch/coordinator/internal/capacity"
	"github.com/conch-lock/conch/coordinator/internal/datadir"
	"github.com/conch-lock/conch/coordinator/internal/sysinfo"
	"github.com/conch-lock/conch/coordinator/internal/taskgroup"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/placement"
	"github.com/conch-lock/conch/coordinator/store"
	"github.com/conch-lock/conch/raftnode"
)

// reconcileRetryInterval is how long the cell manager waits before it retries a failed step or a lost proposal.
const reconcileRetryInterval = time.Second

// cellManager starts, stops and deletes this node's replicas of the cells other than the default cell. Package placement decides the
// steps, and one goroutine executes them in order.
type cellManager struct {
	cells         *cellRegistry
	host          *raftnode.Host
	uploads       *backup.Uploads
	defaultConfig cellConfig // the default cell's configuration, from which the other cells' configurations are derived
	files         *fileBudget
	// stopNode begins to stop the node, and does not wait for the stop.
	stopNode func(error)

	wakeup chan struct{} // holds an element after the directory has changed or a replica has failed
	tasks  *taskgroup.Group

	// The following fields belong to the goroutine that runs reconcileReplicas.
	started            map[raftnode.GroupID]bool                    // the replicas that this process has started, including failed replicas
	retryAt            map[stepKey]time.Time                        // the earliest time at which a step is repeated
	snapshotGuards     map[raftnode.GroupID]*capacity.SnapshotGuard // for the replicas that started without data
	reconcilingMembers bool
}

// stepKey identifies a step, to delay its repetition.
type stepKey struct {
	action      placement.Action
	group       raftnode.GroupID
	incarnation uint16
}

// wake triggers a reconciliation.
func (mgr *cellManager) wake() {
	select {
	case mgr.wakeup <- struct{}{}:
	default:
	}
}

// start starts the manager's goroutines. From now on, requests for the cells in the data directory wait for those cells to start.
func (mgr *cellManager) start() {
	incarnations, _ := mgr.host.Incarnations().List()
	for _, inc := range incarnations {
		if inc.Begun && !inc.Condemned {
			mgr.cells.setReplica(inc.Cell, &replica{incarnation: inc})
		}
	}
	mgr.started, mgr.retryAt = map[raftnode.GroupID]bool{}, map[stepKey]time.Time{}
	mgr.snapshotGuards = map[raftnode.GroupID]*capacity.SnapshotGuard{}
	mgr.tasks.Go(mgr.reconcileReplicas)
	mgr.tasks.Go(mgr.cells.recordMemberAddresses)
}

// Limits of the wait for a current directory when the node starts.
const (
	directoryLeaderTimeout  = 3 * time.Second  // while the default cell has no leader
	directoryCatchUpTimeout = 30 * time.Second // in total
)

// awaitDirectory waits until this node's directory of cells is up to date. If a cell was recovered elsewhere while its nodes
// were down, the old replicas could otherwise elect a leader before they learn of their removal. The wait is limited, because a
// cell must be able to start without the default cell.
func (mgr *cellManager) awaitDirectory(ctx context.Context) {
	defaultCell := mgr.cells.defaultCell
	for began := time.Now(); ctx.Err() == nil; {
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		hasLeader := defaultCell.loop.Group.Status().Leader != 0
		current := hasLeader && defaultCell.loop.CatchUp(attempt) == nil
		cancel()
		if waited := time.Since(began); current || waited > directoryCatchUpTimeout || (!hasLeader && waited > directoryLeaderTimeout) {
			return
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}

// stopReconciling stops the manager's goroutines. The replicas keep running.
func (mgr *cellManager) stopReconciling() { mgr.tasks.Stop() }

// stopAllReplicas stops all replicas. It must be called after stopReconciling.
func (mgr *cellManager) stopAllReplicas() {
	for _, r := range mgr.cells.replicas() {
		mgr.stopReplica(r, errStoppingNode)
	}
}

// reconcileReplicas executes the steps that make this node's replicas match the directory, until ctx ends.
func (mgr *cellManager) reconcileReplicas(ctx context.Context) {
	if len(mgr.cells.replicas()) > 0 {
		mgr.awaitDirectory(ctx)
	}
	for ctx.Err() == nil {
		mgr.stopFailedReplicas()
		d := mgr.cells.defaultCell.directory()
		incarnations, seen := mgr.host.Incarnations().List()
		if !mgr.reconcilingMembers && (d.Version != 0 || len(incarnations) > 0) {
			mgr.reconcilingMembers = true
			mgr.tasks.Go(mgr.reconcileMembers)
			mgr.tasks.Go(mgr.cells.recordAuthModes)
		}
		steps := placement.NextSteps(d, placement.Node{
			ID:           mgr.defaultConfig.self,
			Incarnations: incarnations,
			Seen:         seen,
			Started:      func(inc raftnode.Incarnation) bool { return mgr.started[inc.Group] },
		})
		if mgr.executeSteps(ctx, steps) {
			continue
		}
		mgr.forgetUnassignedFailures(d, incarnations)
		var retry <-chan time.Time
		if mgr.uploads.Sweep(d, incarnations) || len(steps) > 0 {
			retry = time.After(reconcileRetryInterval)
		}
		select {
		case <-mgr.wakeup:
		case <-retry:
		case <-ctx.Done():
		}
	}
}

// executeSteps executes the steps that are due, and reports whether anything has changed.
func (mgr *cellManager) executeSteps(ctx context.Context, steps []placement.Step) (changed bool) {
	for p, until := range mgr.retryAt {
		if !time.Now().Before(until) {
			delete(mgr.retryAt, p)
		}
	}
	for _, step := range steps {
		p := stepKey{step.Action, step.Incarnation.Group, step.Incarnation.Number}
		if _, backingOff := mgr.retryAt[p]; backingOff || ctx.Err() != nil {
			continue
		}
		err := mgr.executeStep(step)
		if err != nil {
			mgr.handleStepFailure(step, err)
		}
		if err != nil || step.Action == placement.Gone {
			mgr.retryAt[p] = time.Now().Add(reconcileRetryInterval)
		} else {
			changed = true
		}
	}
	return changed
}

func (mgr *cellManager) executeStep(step placement.Step) error {
	inc, incarnations := step.Incarnation, mgr.host.Incarnations()
	switch step.Action {
	case placement.Add:
		if err := mgr.files.resize(countIncarnations(mgr.host) + 1); err != nil {
			return err
		}
		return incarnations.Add(inc.Cell, inc.Group, inc.Number)
	case placement.Start:
		return mgr.startReplica(inc, step.Origin)
	case placement.MarkForRemoval:
		r := mgr.cells.replicas()[inc.Cell]
		mgr.cells.setReplica(inc.Cell, nil)
		mgr.stopReplica(r, apierror.Unavailable("cell %s was moved off this node or deleted: reconnect", inc.Cell))
		delete(mgr.started, inc.Group)
		delete(mgr.snapshotGuards, inc.Group)
		return incarnations.MarkForRemoval(inc.Group, step.Version)
	case placement.Remove:
		mgr.defaultConfig.log.Info().Str("cell", inc.Cell).Msg("removing the files of a moved or deleted cell")
		if err := incarnations.Remove(inc.Group); err != nil {
			return err
		}
		mgr.defaultConfig.damage.own.ForgetCell(inc.Cell)
		_ = mgr.files.resize(countIncarnations(mgr.host)) // the previous limit stays if the other cells still do not fit
		return nil
	case placement.RecordVersion:
		return incarnations.RecordVersion(step.Version)
	default:
		mgr.cells.defaultCell.loop.ProposeAsync(&machine.NoteSeat{Number: uint64(inc.Group), Incarnation: inc.Number, Gone: true})
		return nil
	}
}

// countIncarnations returns how many cells other than the default cell have a place in the node's data directory.
func countIncarnations(host *raftnode.Host) int {
	incarnations, _ := host.Incarnations().List()
	return len(incarnations)
}

// handleStepFailure logs and records the failure of a step. A step that ran out of disk space or file descriptors is retried.
// Any other disk failure stops the node, and a replica with damaged data is not started again.
func (mgr *cellManager) handleStepFailure(step placement.Step, err error) {
	inc, transient := step.Incarnation, errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || errors.Is(err, syscall.EMFILE)
	if raftnode.DiskFailed(err) && !transient {
		mgr.stopNode(err)
	}
	if step.Action != placement.Add && step.Action != placement.Start {
		mgr.defaultConfig.log.Error().Err(err).Str("cell", inc.Cell).
			Msg("failed to remove the files of a moved or deleted cell; will retry")
		return
	}
	if r := mgr.cells.replicas()[inc.Cell]; r == nil || r.failure != failureText(err) {
		mgr.defaultConfig.log.Error().Err(err).Str("cell", inc.Cell).
			Msg("cell failed on this node; see conch cells ls for how to repair it")
	}
	mgr.started[inc.Group] = step.Action == placement.Start && !transient
	mgr.cells.setReplica(inc.Cell, &replica{incarnation: inc, failure: failureText(err)})
}

// failureText describes a replica's failure for conch cells ls. It omits the remedies in raftnode's errors, because those
// remedies apply to a whole node.
func failureText(err error) string {
	text, _, _ := strings.Cut(strings.ReplaceAll(err.Error(), "raftnode: ", ""), ". ")
	return text
}

// forgetUnassignedFailures removes the failure records of cells that have no data on this node and are no longer assigned to it.
func (mgr *cellManager) forgetUnassignedFailures(d *machine.Directory, incarnations []raftnode.Incarnation) {
	onDisk := map[string]bool{}
	for _, inc := range incarnations {
		onDisk[inc.Cell] = true
	}
	for name, r := range mgr.cells.replicas() {
		if c := d.Find(uint64(r.incarnation.Group)); !onDisk[name] && (c == nil || !c.Seated(uint64(mgr.defaultConfig.self))) {
			mgr.cells.setReplica(name, nil)
		}
	}
}

// stopFailedReplicas stops the replicas whose Raft groups have failed, or whose first snapshot did not fit on the disk.
func (mgr *cellManager) stopFailedReplicas() {
	for name, r := range mgr.cells.replicas() {
		if guard := mgr.snapshotGuards[r.incarnation.Group]; r.runningReplica != nil && guard != nil && guard.Err() != nil {
			mgr.handleStepFailure(placement.Step{Action: placement.Start, Incarnation: r.incarnation}, guard.Err())
			mgr.stopReplica(r, apierror.Unavailable("cell %s does not fit on this node's disk: connect to another node", name))
			continue
		}
		if r.runningReplica == nil || r.group.Err() == nil {
			continue
		}
		err := r.group.Err()
		if raftnode.DiskFailed(err) {
			mgr.stopNode(err)
		}
		mgr.cells.setReplica(name, &replica{incarnation: r.incarnation, failure: failureText(err)})
		mgr.stopReplica(r, apierror.Unavailable("cell %s has failed on this node: connect to another node", name))
	}
}

// startReplica starts the replica of an incarnation. If origin is not nil, the replica bootstraps the cell that origin
// describes.
func (mgr *cellManager) startReplica(inc raftnode.Incarnation, origin *machine.CellRow) error {
	config := raftnode.GroupConfig{ID: inc.Group, Cell: inc.Cell, Incarnation: inc.Number, Tuning: mgr.defaultConfig.Tuning}
	if origin == nil && !inc.Begun {
		if mgr.snapshotGuards[inc.Group] == nil {
			mgr.snapshotGuards[inc.Group] = &capacity.SnapshotGuard{
				Measure: func() (total, free uint64) { return sysinfo.DiskSpace(mgr.defaultConfig.DataDir) },
				OnAbort: mgr.wake,
			}
		}
		guard := mgr.snapshotGuards[inc.Group]
		if err := guard.Retry(); err != nil {
			return err
		}
		config.FilterSnapshot = func(content io.Reader) io.Reader {
			if g := mgr.host.Group(inc.Group); g != nil && len(g.Status().Members) > 0 {
				return content // the replica has data now, and stopping it could cost its cell a vote
			}
			return guard.Limit(content)
		}
	}
	if origin != nil {
		m, err := mgr.initialState(origin)
		if err != nil {
			return fmt.Errorf("cannot create the initial state: %w", err)
		}
		defer m.Close()
		state := m.Snapshot()
		defer state.Close()
		config.Initial, config.First = placement.InitialMembers(origin), &raftnode.FirstState{State: state}
		config.First.Index, config.First.Term = m.Applied()
	}
	tasks := taskgroup.New()
	cfg := mgr.defaultConfig
	cfg.cellName, cfg.self, cfg.log, cfg.background = inc.Cell, raftnode.ReplicaID(cfg.self, inc.Number),
		cfg.log.With().Str("cell", inc.Cell).Logger(), tasks.Go
	cfg.Settings, cfg.onDirectoryChange, cfg.replicaReports, cfg.host = store.Settings{}, nil, nil, replicaHost{mgr.host, inc.Group}
	cfg.clusterLevel = mgr.cells.defaultCell.writableLevel
	cfg.connectionLosses = func(id raftnode.NodeID) uint64 { return mgr.defaultConfig.connectionLosses(mgr.host.NodeOf(id)) }
	cfg.connected = func(id raftnode.NodeID) bool { return mgr.defaultConfig.connected(mgr.host.NodeOf(id)) }
	server := newCellServerWithHTTP(tasks.Context(), cfg)
	config.Machine, config.ElectionDelay = server.raftMachine(), server.beginRestoreWait()
	group, err := mgr.host.StartGroup(config)
	if err != nil {
		tasks.Stop()
		server.cell.Machine().Close()
		return err
	}
	r := &replica{incarnation: inc, runningReplica: &runningReplica{server: server, group: group, tasks: tasks}}
	if err := server.start(group); err != nil {
		mgr.stopReplica(r, errStoppingNode)
		return err
	}
	tasks.Go(server.runTicker)
	tasks.Go(server.resetAdministrator)
	tasks.Go(func(ctx context.Context) {
		select {
		case <-group.Done():
			mgr.wake()
		case <-ctx.Done():
		}
	})
	mgr.started[inc.Group] = true
	mgr.cells.setReplica(inc.Cell, r)
	cfg.log.Info().Bool("first", origin != nil).Msg("cell started")
	return nil
}

func (mgr *cellManager) initialState(c *machine.CellRow) (*machine.Machine, error) {
	if c.Backup == 0 {
		return machine.InitialState(mgr.defaultConfig.Limits, c)
	}
	if err := datadir.MarkRestored(mgr.defaultConfig.FS, mgr.defaultConfig.DataDir, mgr.defaultConfig.Cluster, c.Name); err != nil {
		return nil, err
	}
	return mgr.uploads.InitialState(c)
}

// stopReplica stops a replica if it is running, and ends its streams with the error why.
func (mgr *cellManager) stopReplica(r *replica, why *api.Error) {
	if r == nil || r.runningReplica == nil {
		return
	}
	s := r.server
	mgr.host.Release(r.group)
	s.loop.RunRecovering(s.onGroupStopped) // the replica may have failed with a panic, which can leave its state inconsistent
	s.loop.RunRecovering(func() { s.service.EndStreams(why) })
	r.tasks.Stop()
	s.loop.RunRecovering(s.cell.Machine().Close)
}

// replicaHost adapts the node's [raftnode.Host] for a cell other than the default cell. The member IDs of such a cell are
// replica IDs, and only the default cell tracks the addresses of nodes.
type replicaHost struct {
	*raftnode.Host
	group raftnode.GroupID
}

func (g replicaHost) AddressOf(m raftnode.Member) string { return g.Host.AddressOf(g.LookUpNode(m.ID)) }
func (g replicaHost) LookUpNode(id raftnode.NodeID) raftnode.Member {
	return g.Host.LookUpNode(g.NodeOf(id))
}
func (replicaHost) PeerAddresses() []raftnode.AdvertisedAddress       { return nil }
func (replicaHost) StoreAddresses([]raftnode.AdvertisedAddress) error { return nil }
func (replicaHost) AwaitsVote() bool                                  { return false }

func (g replicaHost) StopDiverged(index uint64) {
	if group := g.Group(g.group); group != nil {
		group.StopDiverged(index)
	}
}
