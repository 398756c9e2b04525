package sim

import (
	"cmp"
	"runtime/debug"
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/service"
	"github.com/conch-lock/conch/sessions"
)

// The timeouts of a server. Clients pause for longer than watchStall.
const (
	tickEvery  = 100 * time.Millisecond
	watchStall = 5 * time.Second
)

// server runs the production service for one process of a node, and simulates the service's environment.
type server struct {
	// Clients here log in nowhere and manage no members.
	service.Peers
	service.Secrets
	service.Denials

	n       *node
	run     int // the number of the node's process
	service *service.Service
	inbox   []service.Item
	more    bool          // the service has work left for another turn
	ticked  time.Duration // by the node's clock
	opened  uint64        // the number of streams opened so far
	answers []*call       // the unary calls that were answered in this turn

	subscribers subscribers

	attached map[sessions.ID]*stream // on which the service has confirmed a session, until its client opens a newer one here
	pushed   map[sessions.ID]*stream // that got the events of the present output
}

// newServer makes the server of a process whose cell has just been made.
func newServer(n *node) *server {
	s := &server{n: n, run: n.run, attached: map[sessions.ID]*stream{}, pushed: map[sessions.ID]*stream{}}
	s.service = service.New(service.Config{
		Cell: n.cell, CellName: "default", NodeName: memberOf(n.id).Name,
		Now: func() time.Duration { return n.clock.localTime(n.w.now) }, Wall: n.wallMillis,
		WatchStall: watchStall, MaxTurnTime: 3 * time.Millisecond, MaxRecheckBurst: 20,
		Node: s, Peers: s, Secrets: s, Denials: s, Log: s,
		Delivered: func(int) {}, Lagging: func() { n.w.cover(watchLagged) }, OnQuotaExceeded: func(string, rbac.Resource) {},
	})
	return s
}

// isRunning reports whether the server's process is alive. A process that crashes during a turn finishes that turn without any
// effect.
func (s *server) isRunning() bool { return s.n.up && s.n.run == s.run }

// acceptCall prepares a call as the reader of a connection does, and queues it for the next turn.
func (s *server) acceptCall(c *call) {
	m := s.n.cell.Machine()
	c.at, c.Client, c.Caller = s, c, &c.of.caller
	c.recordArrival()
	it, e := s.service.Prepare(&c.Call, c.request, m.PermissionTable(), int64(m.Now()))
	if e != nil {
		s.n.w.fail(Harness, "client %d sends a malformed %s: %s", c.of.id, c.Kind.Name, e.Message)
		return
	}
	c.allowed = !c.Denied()
	s.subscribers.addCall(c)
	s.Submit(it)
}

// runTurn passes the queued calls and the current time to the service.
func (s *server) runTurn(now time.Duration) {
	if items := s.inbox; len(items) > 0 || s.more {
		s.inbox = nil
		s.more = s.service.Turn(items)
	}
	if now-s.ticked >= tickEvery {
		s.ticked = now
		s.service.Tick()
		s.checkSubscribers()
	}
	s.service.Flush()
}

// hasMoreWork reports whether another turn is due immediately.
func (s *server) hasMoreWork() bool { return s.more || len(s.inbox) > 0 }

// sendResponses sends the responses to a turn's unary calls, which the service does not order.
func (s *server) sendResponses() {
	slices.SortFunc(s.answers, func(a, b *call) int { return cmp.Compare(a.ID, b.ID) })
	for _, c := range s.answers {
		s.n.toClient(c.of, c.deliverResponse)
	}
	s.answers = nil
}

// handleOutput passes on the result of applying entries.
func (s *server) handleOutput(out machine.Output) {
	s.service.Output(out)
	s.checkEventRouting(out.Events)
	s.service.Flush()
}

// handleRestore handles a snapshot that has replaced the state.
func (s *server) handleRestore() {
	s.service.Restored()
	s.service.Flush()
}

// Submit implements [service.Node].
func (s *server) Submit(items ...service.Item) {
	s.inbox = append(s.inbox, items...)
	s.scheduleTurn()
}

// Wake implements [service.Node].
func (s *server) Wake() *api.Error {
	s.more = true
	s.scheduleTurn()
	return nil
}

func (s *server) scheduleTurn() {
	if s.isRunning() {
		s.n.scheduleTurn(0)
	}
}

// ReadIndex implements [service.Node].
func (s *server) ReadIndex(done func(error)) error {
	if s.isRunning() {
		s.n.in.Reads = append(s.n.in.Reads, done)
		s.n.scheduleTurn(0)
	}
	return nil
}

// PublishPermissions implements [service.Node].
func (s *server) PublishPermissions(*rbac.Table) uint64 { return s.opened }

// Panicked implements [service.Node].
func (s *server) Panicked(p any, _ *service.Call) { s.n.w.fail(Panics, "%v\n%s", p, debug.Stack()) }

// Error implements [service.Log]. Nothing that clients do here is a reason for one.
func (s *server) Error(message string, fields ...any) {
	s.n.w.fail(Panics, "node %v logs an error: %s %v", s.n.id, message, fields)
}

// NotEnabled implements [service.Peers].
func (s *server) NotEnabled() *api.Error {
	return apierror.New(api.Code_NOT_ENABLED, "the level of the cell is too low")
}

// The service's remaining dependencies are not simulated.

func (s *server) Stopping() bool                                    { return false }
func (s *server) PublishRevision()                                  {}
func (s *server) Warnings(_ service.Caller, then func([]*api.Look)) { then(nil) }
func (s *server) Warn(string, ...any)                               {}
func (s *server) Hint() *api.LeaderHint                             { return nil }
func (s *server) Rejects(machine.Op) *api.Error                     { return nil }
func (s *server) Random([]byte)                                     {}
func (s *server) Note(bool, string, string, string, string)         {}

// caller is an identity whose credential is valid unless it is blocked.
type caller struct {
	service.Caller // it shows no other credential, and makes no administrator
	name           string

	by       *rbac.Table
	standing *service.AuthInfo
}

// Host implements [service.Caller].
func (c *caller) Host() string { return "" }

// Authenticate implements [service.Caller].
func (c *caller) Authenticate(t *rbac.Table, _ int64) *service.AuthInfo {
	if c.standing == nil || c.by != t {
		s := &service.AuthInfo{Identity: c.name, HasCredential: true}
		if t.Mode() != rbac.Off && t.Blocked(c.name) {
			s.Identity, s.Rejection = rbac.Anonymous, apierror.Unauthenticated("%s is blocked", c.name)
		}
		s.Permissions = t.EffectivePermissions(s.Identity)
		c.by, c.standing = t, s
	}
	return c.standing
}
