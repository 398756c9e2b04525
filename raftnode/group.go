package raftnode

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"go.etcd.io/raft/v3/raftpb"
)

// Group runs one replica on a goroutine of its own. All methods may be called from any goroutine. Only those with a
// context, and Stop, wait for the disk or the network.
type Group struct {
	id   GroupID
	cell string
	self NodeID // the local replica's member ID in this group
	host *Host
	dir  string
	log  zerolog.Logger

	// Owned by the group's goroutine.
	replica           *Replica // nil until the group has bootstrapped or joined
	machine           Machine
	inputs            Inputs
	callbacks         []func()
	statusPublishedAt time.Duration // when status was last updated, or negative if never
	nextYieldAt       time.Duration // the earliest time of the next runtime.Gosched

	wakeup      chan struct{} // signaled when a turn is requested
	timer       *time.Timer   // fires when the next turn is due
	replicaOpen atomic.Bool   // set once replica is not nil

	cfg            GroupConfig
	rand           *rand.Rand
	hadData        bool
	bootstrapper   *bootstrapper // nil if the group started without probing other nodes
	initialMembers []Member      // the nodes that bootstrapped the group, or nil if unknown

	removedIDs     atomic.Pointer[[]NodeID] // the IDs of removed members; set only for a managed group
	noLeaderReason atomic.Pointer[string]   // why this member has no leader, or nil if unknown

	syncTime syncTimer
	inbox    inbox
	stop     chan struct{}
	ctx      context.Context // canceled when the group stops; ends bootstrap and monitoring
	cancel   context.CancelFunc
	failure  chan error    // receives the error that stops the group
	ended    chan struct{} // closed when the group has ended
	stopOnce sync.Once
	workers  sync.WaitGroup // counts background goroutines, such as file operations and incoming snapshots

	snapshotSlot chan struct{} // a semaphore that allows one incoming snapshot at a time

	mu     sync.Mutex
	status Status
	err    error // why the group ended
}

// statusInterval is how often the group refreshes the value that Status returns.
const statusInterval = 100 * time.Millisecond

// If runtime.Gosched takes longer than longYield, the group skips it for yieldBackoffFactor times that duration.
const (
	longYield          = time.Millisecond
	yieldBackoffFactor = 20
)

// ID returns the group's id.
func (g *Group) ID() GroupID { return g.id }

// Cell returns the name of the group's cell.
func (g *Group) Cell() string { return g.cell }

// Wake makes the group's goroutine run another turn, for example because the state machine has something to propose.
func (g *Group) Wake() { notify(g.wakeup) }

// Do runs f on the group's goroutine, at the start of the next turn. If Do returns ErrBusy (too many queued functions) or
// ErrStopped, f does not run. Otherwise f runs, even if the group stops meanwhile.
func (g *Group) Do(f func()) error {
	return g.inbox.put(func() error {
		if len(g.inbox.callbacks) >= maxInboxCallbacks {
			return ErrBusy
		}
		g.inbox.callbacks = append(g.inbox.callbacks, f)
		return nil
	})
}

// ReadIndex calls done(nil) in a turn of the group, as soon as this node has applied everything that any node committed
// before the call. Reading the machine in done is linearizable. It works on every member while there is a leader with a
// majority; otherwise done gets ErrReadTimeout or ErrStopped. If ReadIndex itself returns ErrBusy or ErrStopped, done
// is not called.
func (g *Group) ReadIndex(done func(err error)) error {
	return g.inbox.put(func() error {
		if len(g.inbox.inputs.Reads) >= g.cfg.Tuning.MaxReads {
			return ErrBusy
		}
		g.inbox.inputs.Reads = append(g.inbox.inputs.Reads, done)
		return nil
	})
}

// Send sends an application message to this group's replica on another node, where Machine.Receive handles the message. Send
// must be called on the group's goroutine, and the message leaves at the end of the turn. Delivery is not guaranteed; false
// means that the message was dropped. The payload must not be modified afterwards.
func (g *Group) Send(to NodeID, payload []byte) bool {
	if to == g.self {
		return g.inbox.addPayload(PeerPayload{to, payload}) == nil
	}
	group, node := g.route(to)
	return g.host.transport.SendPayload(group, node, payload)
}

// TransferLeader transfers leadership to a member; 0 selects the voter with the longest log. It returns nil when that
// node leads. If ctx ends first, the transfer may still happen.
func (g *Group) TransferLeader(ctx context.Context, to NodeID) error {
	result := make(chan error, 1)
	req := TransferRequest{To: to, Done: func(err error) { result <- err }}
	return g.request(ctx, result, func() error {
		if len(g.inbox.inputs.Transfers) >= maxInboxRequests {
			return ErrBusy
		}
		g.inbox.inputs.Transfers = append(g.inbox.inputs.Transfers, req)
		return nil
	})
}

// ChangeMembers changes one member and returns nil when the change is complete. It works only on the leader. If ctx ends
// first, the change may still happen.
func (g *Group) ChangeMembers(ctx context.Context, req ChangeRequest) error {
	result := make(chan error, 1)
	req.Done = func(err error) { result <- err }
	return g.request(ctx, result, func() error {
		if len(g.inbox.inputs.Changes) >= maxInboxRequests {
			return ErrBusy
		}
		g.inbox.inputs.Changes = append(g.inbox.inputs.Changes, req)
		return nil
	})
}

// request adds a request to the inbox and waits for its result.
func (g *Group) request(ctx context.Context, result <-chan error, add func() error) error {
	if err := g.inbox.put(add); err != nil {
		return err
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", ErrUnknownOutcome, context.Cause(ctx))
	}
}

// Members returns the current members, including learners, and whether a membership change is in progress. It must be called on
// the group's goroutine.
func (g *Group) Members() (members []NodeID, changing bool) {
	if g.replica == nil { // the group has not bootstrapped yet
		return nil, true
	}
	return g.replica.Members()
}

// Status describes the replica as it was at most a few ticks ago.
func (g *Group) Status() Status {
	g.mu.Lock()
	s := g.status
	g.mu.Unlock()
	if g.bootstrapper != nil && !g.replicaOpen.Load() {
		s.NotStartedReason = g.bootstrapper.waitReason()
	}
	s.NoLeaderReason = g.whyNoLeader()
	return s
}

// whyNoLeader explains why this member has no leader, with advice for the operator. It returns "" if there is a leader or the
// cause is unknown.
func (g *Group) whyNoLeader() string {
	if t := g.noLeaderReason.Load(); t != nil {
		return *t
	}
	return ""
}

// Done returns a channel that is closed when the group has ended. Err then returns the reason.
func (g *Group) Done() <-chan struct{} { return g.ended }

// Err returns nil while the group runs, ErrStopped after Stop, and otherwise the failure that ended the group.
func (g *Group) Err() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.err
}

// Stop ends the group and waits until it has ended. All waiting requests get ErrStopped.
func (g *Group) Stop() {
	g.stopOnce.Do(func() { close(g.stop) })
	<-g.ended
}

// run is the group's main loop. It runs turns until the group is stopped or fails, and then shuts the group down.
func (g *Group) run() {
	if err := g.checkNoSeparateCluster(); err != nil {
		g.timer.Stop()
		g.shutDown(err)
		return
	}
	for {
		busy, err := g.turn()
		if err != nil {
			g.timer.Stop()
			g.shutDown(err)
			return
		}
		if busy {
			continue
		}
		select {
		case <-g.wakeup:
		case <-g.timer.C:
		case <-g.stop:
		}
	}
}

// turn runs one iteration of the main loop, and reports whether the next iteration is due immediately. An error stops the group.
func (g *Group) turn() (busy bool, err error) {
	defer g.recoverPanic(&err)
	g.yield()
	select {
	case <-g.stop:
		return false, ErrStopped
	case err := <-g.failure:
		return false, err
	default:
	}
	// 1. Drain the inbox.
	select {
	case <-g.wakeup:
	default:
	}
	g.inputs, g.callbacks = g.inbox.take(g.inputs, g.callbacks)
	for _, f := range g.callbacks {
		f()
	}
	if g.replica == nil {
		g.inputs.fail(fmt.Errorf("%w: %s", ErrNotBootstrapped, g.bootstrapper.waitReason()))
		return false, nil
	}
	// 2. Pass the inputs to the replica.
	now := g.host.now()
	g.inputs.Synced = g.syncTime.take()
	out, err := g.replica.Turn(now, g.inputs)
	if err != nil {
		return false, err
	}
	// 3. Update the status.
	if g.statusPublishedAt < 0 || now-g.statusPublishedAt >= statusInterval || g.statusOutdated(g.replica) {
		g.statusPublishedAt = now
		g.publishStatus()
	}
	g.timer.Reset(max(0, out.Next-g.host.now()))
	return out.Busy, nil
}

// yield lets other goroutines run first, so that requests that are about to arrive are batched into this turn. If thousands of
// goroutines are runnable, the group would be scheduled after all of them, so it yields less often after a slow yield.
func (g *Group) yield() {
	began := g.host.now()
	if began < g.nextYieldAt {
		return
	}
	runtime.Gosched()
	if took := g.host.now() - began; took > longYield {
		g.nextYieldAt = began + yieldBackoffFactor*took
	}
}

// fail makes the group stop with the given error at its next turn.
func (g *Group) fail(reason error) {
	select {
	case g.failure <- reason:
		g.Wake()
	default: // another failure came first
	}
}

// shutDown closes the replica, and fails all pending requests with err.
func (g *Group) shutDown(err error) {
	if !errors.Is(err, ErrStopped) && !errors.Is(err, ErrInvited) {
		g.log.Error().Err(err).Msg("Raft group stopped after a failure")
	}
	g.inbox.close()
	g.inputs, g.callbacks = g.inbox.take(g.inputs, g.callbacks)
	for _, f := range g.callbacks {
		f()
	}
	if closeErr := g.close(); closeErr != nil && errors.Is(err, ErrStopped) {
		err = fmt.Errorf("%w, and closing the log failed: %w", err, closeErr)
	}
	g.inputs.fail(err)
	g.cancel()
	g.workers.Wait()
	g.publishStatus()
	g.mu.Lock()
	g.err = err
	g.mu.Unlock()
	close(g.ended)
}

// close closes the replica if it exists.
func (g *Group) close() error {
	if g.replica == nil {
		return nil
	}
	return g.replica.Close()
}

// statusOutdated reports whether the role, the leader or the joint state has changed since the status was published. Other
// goroutines wait for these changes.
func (g *Group) statusOutdated(r *Replica) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	s := &g.status
	return s.Role != r.leadership.role || s.Leader != r.leadership.leader || s.Leading != r.leadership.leading ||
		s.Joint != r.applied.members.isJoint()
}

func (g *Group) publishStatus() {
	s := Status{Node: g.self, Role: Learner}
	if g.replica != nil {
		s = g.replica.Status()
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.status = s
}

// runInBackground runs a slow file operation on another goroutine, and then wakes the group.
func (g *Group) runInBackground(work func()) {
	g.workers.Go(func() {
		work()
		g.Wake()
	})
}

// receiveSnapshot stores a snapshot from the network on disk and passes it to the replica.
func (g *Group) receiveSnapshot(from NodeID, m *raftpb.Message, r io.Reader) error {
	if !g.replicaOpen.Load() {
		return ErrNotBootstrapped
	}
	select {
	case g.snapshotSlot <- struct{}{}:
		defer func() { <-g.snapshotSlot }()
	default:
		return fmt.Errorf("%w: another snapshot is being received", ErrBusy)
	}
	// Stop waits for this function, so it must not start after Stop.
	if err := g.inbox.put(func() error {
		g.workers.Add(1)
		return nil
	}); err != nil {
		return err
	}
	defer g.workers.Done()
	if g.cfg.FilterSnapshot != nil {
		r = g.cfg.FilterSnapshot(r)
	}
	path, err := Spool(g.host.cfg.FS, g.dir, g.host.cfg.Identity.Cluster, g.id, m, r)
	if err != nil {
		return err
	}
	result := make(chan error, 1)
	s := ReceivedSnapshot{From: from, Message: m, Path: path, Done: func(err error) { result <- err }}
	err = g.inbox.put(func() error {
		g.inbox.inputs.Snapshots = append(g.inbox.inputs.Snapshots, s)
		return nil
	})
	if err != nil {
		return err
	}
	return <-result
}

// hostOutbox sends the messages of one group over the host's transport.
type hostOutbox struct {
	host  *Host
	group GroupID
}

func (o hostOutbox) Send(m *raftpb.Message) { o.host.transport.Send(o.group, m) }

func (o hostOutbox) Flush() { o.host.transport.Flush() }

func (o hostOutbox) SendSnapshot(m *raftpb.Message, open func() (io.ReadCloser, error)) {
	o.host.transport.SendSnapshot(o.group, m, open)
}
