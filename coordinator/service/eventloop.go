package service

import (
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/cell"
	"github.com/conch-lock/conch/coordinator/machine"
)

// MaxRequestsPerTurn is the largest number of requests that are handled in arrival order between two Raft steps.
const MaxRequestsPerTurn = 4096

// maxBatchTime is how long requests or confirmed reads are handled in arrival order. The remainder then goes to the fair queue,
// and Raft gets to run: heartbeats must not wait for large responses.
const maxBatchTime = 5 * time.Millisecond

// eventLoop holds the state and helpers that all components of the service share.
type eventLoop struct {
	cfg        Config
	cell       *cell.Cell
	backlog    fairQueue
	reads      linearizableReads
	authorizer authorizer

	staleness    stalenessDetector
	polled       polledCalls
	dirtyStreams []*Stream // streams with unwritten responses
}

func newEventLoop(cfg Config) *eventLoop {
	l := &eventLoop{cfg: cfg, cell: cfg.Cell}
	l.backlog = fairQueue{eventLoop: l, byTenant: map[string]*tenantQueue{}}
	l.reads = linearizableReads{eventLoop: l, recheckBudget: cfg.MaxRecheckBurst}
	l.authorizer = authorizer{eventLoop: l, renewingTokens: map[string]struct{}{}}
	l.staleness = stalenessDetector{log: cfg.Log, onChange: cfg.StaleChanged}
	return l
}

func (l *eventLoop) now() time.Duration        { return l.cfg.Now() }
func (l *eventLoop) machine() *machine.Machine { return l.cell.Machine() }

// authInfoOf returns what a caller's credential proves under the current permissions, even while authentication is disabled.
func (l *eventLoop) authInfoOf(c Caller) *AuthInfo {
	return c.Authenticate(l.machine().PermissionTable(), int64(l.machine().Now()))
}

// principalOf returns the principal of a caller under the current permissions.
func (l *eventLoop) principalOf(c Caller) Principal {
	return PrincipalOf(c, l.machine().PermissionTable(), int64(l.machine().Now()))
}

// resubmit continues a call with run in a later turn, where the call is authorized again.
func (l *eventLoop) resubmit(c *Call, run func()) { l.cfg.Node.Submit(Item{Call: c, Run: run}) }

// enqueue adds an item to the backlog, and schedules a turn.
func (l *eventLoop) enqueue(it Item) {
	l.backlog.add(it)
	if e := l.cfg.Node.Wake(); e != nil { // there will be no more turns
		l.backlog.rejectAll(e)
	}
}

// scheduleNextStep queues the next step of a large response, unless the client has disconnected.
func (l *eventLoop) scheduleNextStep(c *Call, step func()) {
	if !c.IsFinished() && !c.endIfStreamClosed() {
		l.enqueue(Item{Call: c, Run: step, Long: true})
	}
}

// withResponseMemory runs f once memory is available for a response of the given maximum size.
func (l *eventLoop) withResponseMemory(c *Call, bytes int, f func()) {
	if c.ReserveResponse(bytes, f) {
		f()
	}
}

// runItem authorizes and runs one item.
func (l *eventLoop) runItem(it *Item) {
	defer l.recoverPanic(it.Call)
	if it.Call == nil || l.authorizer.authorizeOrDefer(it.Call, it.Run) {
		it.Run()
	}
}

// runRecovering runs the node's internal work f, and recovers from a panic in f.
func (l *eventLoop) runRecovering(f func()) {
	defer l.recoverPanic(nil)
	f()
}

// recoverPanic makes a panic fail only the call c, which is safe because the service does not modify the replicated state. It
// must be deferred.
func (l *eventLoop) recoverPanic(c *Call) {
	if p := recover(); p != nil {
		l.cfg.Node.Panicked(p, c)
		if c != nil {
			c.Reject(apierror.Internal(p))
		}
	}
}

// reject queues an error response to a call. It omits the leader's address if the caller may not see it.
func (l *eventLoop) reject(c *Call, e *api.Error) {
	if e.LeaderEndpoint != "" && l.authorizer.hidesNodeAddresses(c.Caller) {
		e.LeaderEndpoint = ""
	}
	l.reply(c, &api.Response{Error: e})
}

// reply queues the response to a call. The next flush writes it.
func (l *eventLoop) reply(c *Call, r *api.Response) {
	c.Deliver(r)
	if c.Stream != nil {
		l.markDirty(c.Stream)
	}
}

// pushToStream queues an event on a stream. The next flush writes it.
func (l *eventLoop) pushToStream(st *Stream, r *api.Response) {
	st.Out.Push(r)
	l.markDirty(st)
}

func (l *eventLoop) markDirty(st *Stream) {
	if !st.dirty {
		st.dirty = true
		l.dirtyStreams = append(l.dirtyStreams, st)
	}
}

// apiError converts the error of a command or read that got no reply. If there is no leader, the result names the last known
// leader.
func (l *eventLoop) apiError(err error) *api.Error {
	e := apierror.FromError(err)
	if e.Code == api.Code_NO_LEADER || e.Code == api.Code_UNKNOWN_OUTCOME {
		e.LeaderEndpoint = l.cfg.Peers.Hint().GetEndpoint()
	}
	return e
}

// maxInlineWrites is the largest number of streams that flush writes on the event loop's goroutine, which saves waking their
// writers.
const maxInlineWrites = 4

// flush completes a unit of work.
func (l *eventLoop) flush() {
	// 1. Poll the waiting calls, whose responses may be ready now.
	if len(l.polled.list) > 0 {
		l.runRecovering(func() { l.polled.pollAll(false) })
	}
	// 2. Send one ReadIndex request for all new reads.
	l.reads.requestReadIndex()
	// 3. Write the new responses.
	few := len(l.dirtyStreams) <= maxInlineWrites
	for i, st := range l.dirtyStreams {
		st.dirty = false
		st.Out.SetHasState(len(st.attached) > 0 || (st.watches != nil && st.watches.Any()))
		st.Out.Write(few)
		l.dirtyStreams[i] = nil
	}
	l.dirtyStreams = l.dirtyStreams[:0]
}
