package service

import (
	"bytes"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/cell"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/internal/accesstoken"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/sessions"
)

// node implements all dependencies of a Service, with a clock that the test advances. Every proposal is applied immediately.
type node struct {
	Peers          // nil, because no test contacts other nodes
	tb             testing.TB
	service        *Service
	cell           *cell.Cell
	now            time.Duration
	index          uint64
	inbox          []Item
	reads          []func(error) // the reads that the leader has not confirmed
	readIndexCalls int           // the number of ReadIndex calls
}

func newNode(tb testing.TB, questions int) *node {
	return newNodeWith(tb, questions, func(*cell.Config) {})
}

// newNodeWith is like newNode, and lets change edit the configuration of the cell.
func newNodeWith(tb testing.TB, questions int, change func(*cell.Config)) *node {
	n := &node{tb: tb}
	wall := func() int64 { return 1_800_000_000_000 + n.now.Milliseconds() }
	cfg := cell.Config{
		Self: 1, Boot: 1, Wall: wall, Send: func(raftnode.NodeID, []byte) bool { return true },
		Output: func(out machine.Output) { n.service.Output(out) }, Leadership: func(raftnode.NodeID) {}, Restored: func() {},
	}
	change(&cfg)
	n.cell = cell.New(cfg)
	tb.Cleanup(n.cell.Machine().Close)
	n.service = New(Config{
		Cell: n.cell, CellName: "default", NodeName: "n1", Now: func() time.Duration { return n.now }, Wall: wall,
		WatchStall: time.Second, MaxTurnTime: 3 * time.Millisecond, MaxRecheckBurst: questions,
		Node: n, Peers: n, Secrets: noSecrets{}, Denials: n, Log: n,
		Delivered: func(int) {},
	})
	n.applyEntry((&machine.Header{Level: machine.Newest, Millis: cfg.Wall()}).Append(nil))
	n.cell.Lead(1)
	return n
}

func (n *node) Submit(items ...Item)                  { n.inbox = append(n.inbox, items...) }
func (n *node) Wake() *api.Error                      { return nil }
func (n *node) Stopping() bool                        { return false }
func (n *node) PublishRevision()                      {}
func (n *node) PublishPermissions(*rbac.Table) uint64 { return 0 }
func (n *node) Warnings(Caller, func([]*api.Look))    {}
func (n *node) Panicked(p any, _ *Call)               { n.tb.Errorf("panic: %v\n%s", p, debug.Stack()) }
func (n *node) Rejects(machine.Op) *api.Error         { return nil }

func (n *node) CheckChange(*api.ChangeMemberRequest) *api.Error { return nil }

func (n *node) Hint() *api.LeaderHint { return nil }
func (n *node) Warn(string, ...any)   {}
func (n *node) Error(message string, fields ...any) {
	n.tb.Errorf("the service logged an error: %s %v", message, fields)
}

func (n *node) Note(bool, string, string, string, string) {}
func (n *node) Report() *api.ReportRefusalsResponse       { return nil }

func (n *node) ReadIndex(done func(error)) error {
	n.readIndexCalls++
	n.reads = append(n.reads, done)
	return nil
}

type noSecrets struct{ Secrets }

func (noSecrets) Random([]byte) {}

func (n *node) applyEntry(entry []byte) {
	n.index++
	if err := n.cell.Apply([]raftnode.Entry{{Index: n.index, Term: 1, Data: entry}}); err != nil {
		n.tb.Fatal(err)
	}
}

// runUntilIdle runs the service loop until no work is left.
func (n *node) runUntilIdle() {
	for more := true; more || len(n.inbox)+len(n.reads) > 0; {
		more = n.runTurn()
	}
}

// runTurn runs one turn of the service loop, and reports whether the service has work left.
func (n *node) runTurn() (more bool) {
	items, reads := n.inbox, n.reads
	n.inbox, n.reads = nil, nil
	more = n.service.Turn(items)
	for _, done := range reads {
		done(nil)
	}
	entries, _ := n.cell.Propose(n.now, 1<<20)
	for _, e := range entries {
		n.applyEntry(e)
	}
	n.service.Flush()
	return more || !n.service.backlog.empty()
}

// enableAuth enables authentication, with "root" as an administrator and "me" as an ordinary client.
func (n *node) enableAuth() {
	op := &machine.ChangeRights{By: rbac.Anonymous, IsLocal: true, Changes: []rbac.Change{
		{Item: &rbac.Credential{ID: accesstoken.New([accesstoken.Random]byte{1}).ID(), Identity: "root", Hash: [32]byte{1}}},
		{Item: &rbac.Grant{To: "root", Role: "admin"}}, {Item: &rbac.Grant{To: "me", Role: "client"}},
		{Item: &rbac.Settings{Mode: rbac.On}},
	}}
	n.cell.Submit(n.now, op, func(machine.Reply, error) {})
	n.runUntilIdle()
	if n.cell.Machine().PermissionTable().Mode() != rbac.On {
		n.tb.Fatalf("after enabling authentication the mode is %v, want %v", n.cell.Machine().PermissionTable().Mode(), rbac.On)
	}
}

// fakeCaller is a caller whose credential is always valid.
type fakeCaller struct {
	Caller
	name string
	last AuthInfo
	by   *rbac.Table
}

func (c *fakeCaller) Host() string { return "" }

func (c *fakeCaller) Authenticate(t *rbac.Table, _ int64) *AuthInfo {
	if c.last.Permissions == nil || c.by != t {
		c.by, c.last = t, AuthInfo{Identity: c.name, Permissions: t.EffectivePermissions(c.name), HasCredential: true}
	}
	return &c.last
}

// client records the response to a call.
type client struct {
	tenant string
	answer *api.Response
	over   bool

	reservedBytes int // the response memory that the call has asked for
}

func (c *client) ReserveResponse(bytes int, _ func()) bool {
	c.reservedBytes += bytes
	return true
}

func (c *client) Respond(r *api.Response) { c.Deliver(r) }
func (c *client) IsFinished() bool        { return c.over }
func (c *client) Charge(int)              {}
func (c *client) Tenant() string          { return c.tenant }

func (c *client) Deliver(r *api.Response) {
	if c.Finish(r.GetError().GetCode()) {
		c.answer = r
	}
}

func (c *client) Finish(api.Code) (open bool) {
	open, c.over = !c.over, true
	return open
}

// noopQueue is a ResponseQueue that does nothing, for tests that read responses from the calls.
type noopQueue struct{ ResponseQueue }

func (noopQueue) SetHasState(bool) {}
func (noopQueue) SendFirst(uint64) {}
func (noopQueue) Write(bool)       {}

var kinds = Kinds()

func kindNamed(name string) *Kind {
	return kinds[slices.IndexFunc(kinds, func(k *Kind) bool { return k.Name == name })]
}

// prepareRequest prepares a request from the caller who. st is nil for a unary call.
func (n *node) prepareRequest(who Caller, st *Stream, kind string, q any) (*client, Item) {
	c, m := &client{}, n.cell.Machine()
	it, e := n.service.Prepare(&Call{Client: c, Kind: kindNamed(kind), Caller: who, Stream: st}, q, m.PermissionTable(), int64(m.Now()))
	if e != nil {
		n.tb.Fatalf("preparing the %s request: %v", kind, e)
	}
	return c, it
}

// submitRequest prepares and submits a request from the named identity.
func (n *node) submitRequest(name string, st *Stream, kind string, q any) *client {
	c, it := n.prepareRequest(&fakeCaller{name: name}, st, kind, q)
	n.Submit(it)
	return c
}

// TestNoisyTenantDelaysAnotherTenantByAtMost10ms checks that under load, a tenant with thousands of requests and many large responses
// does not delay another tenant, and that its large responses are built one at a time.
func TestNoisyTenantDelaysAnotherTenantByAtMost10ms(t *testing.T) {
	n := newNode(t, 1)
	l := &n.service.backlog
	var done []string
	from := func(tenant string, step time.Duration, what string) Item {
		return Item{Call: &Call{Client: &client{tenant: tenant}}, Run: func() {
			n.now += step
			done = append(done, what)
		}}
	}
	for range 10_000 {
		l.add(from("greedy", 10*time.Microsecond, "short"))
	}
	for i := range 3 {
		it, steps := from("greedy", 0, ""), 0
		it.Long = true
		it.Run = func() {
			n.now += 2 * time.Millisecond
			done = append(done, fmt.Sprint("step of ", i))
			steps++
			if steps < 4 {
				l.add(it)
			}
		}
		l.add(it)
	}
	l.add(from("calm", 0, "calm"))
	for !slices.Contains(done, "calm") {
		l.runTimeSlice()
	}
	if n.now > 10*time.Millisecond {
		t.Errorf("the quiet tenant waited %v, want at most 10ms", n.now)
	}
	for !l.empty() {
		l.runTimeSlice()
	}
	long := slices.DeleteFunc(done, func(s string) bool { return s == "short" || s == "calm" })
	if len(long) != 12 || !slices.IsSorted(long) {
		t.Errorf("the large responses were built in the steps %q, want 12 steps, one response after the other", long)
	}
}

// TestQueuedReadIsSkippedIfItsStreamHasEnded checks that a read is skipped if its stream has ended in the meantime.
func TestQueuedReadIsSkippedIfItsStreamHasEnded(t *testing.T) {
	n := newNode(t, 1)
	for _, gone := range []bool{true, false} {
		st := &Stream{Out: noopQueue{}}
		c := n.submitRequest("me", st, "list_locks", &api.ListLocksRequest{})
		if gone {
			n.Submit(Item{Run: func() { n.service.Leave(st) }})
		}
		n.runUntilIdle()
		if !c.over || (c.answer == nil) != gone {
			t.Errorf("a read (stream ended: %t) has finished = %t and the response %v, want true and %s",
				gone, c.over, c.answer, map[bool]string{true: "no response", false: "a response"}[gone])
		}
	}
}

// TestFloodOfDeniedRequestsCausesOneReadIndexPerTick checks that a flood of denials causes one ReadIndex round per tick, and that a
// limited number of denials wait.
func TestFloodOfDeniedRequestsCausesOneReadIndexPerTick(t *testing.T) {
	n := newNode(t, 1)
	n.enableAuth()
	var calls []*client
	ask := func() {
		calls = append(calls, n.submitRequest("me", nil, "hash", &api.HashRequest{}))
		n.runUntilIdle()
	}
	refused := func() (count int) {
		for _, c := range calls {
			if c.answer.GetError().GetCode() == api.Code_PERMISSION_DENIED {
				count++
			}
		}
		return count
	}
	ask()
	if refused() != 1 || n.readIndexCalls != 1 {
		t.Fatalf("the first request got %v after %d ReadIndex calls, want PERMISSION_DENIED after 1", calls[0].answer, n.readIndexCalls)
	}
	for range maxPendingRechecks + 10 {
		ask()
	}
	if got := refused(); got != 1+10 || n.readIndexCalls != 1 {
		t.Errorf("the flood caused %d immediate denials and %d ReadIndex calls, want 10 and 0", got-1, n.readIndexCalls-1)
	}
	n.service.Tick()
	n.runUntilIdle()
	if refused() != len(calls) || n.readIndexCalls != 2 {
		t.Errorf("after a tick, %d of %d requests were denied with %d ReadIndex calls in total, want all denied with 2 calls",
			refused(), len(calls), n.readIndexCalls)
	}
}

// TestPendingRequestIsPolledUntilResponseDisconnectOrShutdown checks that a waiting call is polled until it has a response, and
// a last time when its client disconnects or the node stops.
func TestPendingRequestIsPolledUntilResponseDisconnectOrShutdown(t *testing.T) {
	n := newNode(t, 1)
	var lasts []string
	ready := false
	wait := func(name string) *client {
		c := &client{}
		call := &Call{Client: c, Kind: kindNamed("hash")}
		n.service.cluster.awaitResponse(call, func(last bool) *api.Response {
			switch {
			case last:
				lasts = append(lasts, name)
				return &api.Response{Error: apierror.Stopping()}
			case ready && name == "answered":
				return &api.Response{}
			}
			return nil
		}, c.Deliver)
		return c
	}
	answered, gone, stopped := wait("answered"), wait("gone"), wait("stopped")
	n.runUntilIdle()
	for i, c := range []*client{answered, gone, stopped} {
		if c.over {
			t.Fatalf("call %d ended before its response was ready, want it to wait", i)
		}
	}
	ready, gone.over = true, true
	n.runUntilIdle()
	if answered.answer == nil {
		t.Error("a pending call got no response after the response became ready, want it delivered")
	}
	if gone.answer != nil {
		t.Errorf("the disconnected client got the response %v, want none", gone.answer)
	}
	if stopped.over {
		t.Errorf("the call whose response is not ready ended with %v, want it to wait", stopped.answer)
	}
	n.service.Stop()
	n.runUntilIdle()
	if stopped.answer.GetError().GetCode() != api.Code_UNAVAILABLE || !slices.Equal(lasts, []string{"gone", "stopped"}) {
		t.Errorf("after Stop, the pending call got %v and the calls %q were polled a final time, want UNAVAILABLE and [gone stopped]",
			stopped.answer, lasts)
	}
}

// TestIdleTickDoesNotAllocate checks that a tick allocates nothing while no client is active.
func TestIdleTickDoesNotAllocate(t *testing.T) {
	n := newNode(t, 1)
	allocs := testing.AllocsPerRun(100, func() {
		n.service.Tick()
		n.service.Flush()
	})
	if allocs != 0 {
		t.Errorf("an idle tick made %v allocations, want 0", allocs)
	}
}

// BenchmarkGate measures decoding and authorizing the acquire of one lock, without executing it.
func BenchmarkGate(b *testing.B) {
	for _, mode := range []rbac.Mode{rbac.Off, rbac.On} {
		b.Run(mode.String(), func(b *testing.B) {
			n := newNode(b, 1)
			if mode == rbac.On {
				n.enableAuth()
			}
			opened := n.submitRequest("me", nil, "open_session", &api.OpenSessionRequest{
				TtlMs: 10_000, Nonce: bytes.Repeat([]byte{1}, len(sessions.Nonce{})),
			})
			n.runUntilIdle()
			q := &api.AcquireRequest{
				Session:  opened.answer.GetOpenSession().GetSession(),
				Sequence: 1,
				Items:    []*api.ClaimItem{{Name: "team-a/backup"}},
			}
			who := &fakeCaller{name: "me"}
			b.ReportAllocs()
			for b.Loop() {
				_, it := n.prepareRequest(who, nil, "acquire", q)
				if !n.service.authorizer.authorizeOrDefer(it.Call, it.Run) {
					b.Fatal("the acquire was not authorized immediately")
				}
				if mode == rbac.On {
					if _, d := n.service.authorizer.checkSessions(it.Call); d != nil {
						b.Fatalf("the use of the session was denied: %v", d.reason)
					}
				}
			}
		})
	}
}

// TestReadIndexDiskErrorIsReportedAsUnavailable checks that a node with a failed disk tells readers to try another node. An internal
// error would end a watch permanently.
func TestReadIndexDiskErrorIsReportedAsUnavailable(t *testing.T) {
	rs := &newNode(t, 1).service.reads
	for want, err := range map[api.Code]error{
		api.Code_UNAVAILABLE: fmt.Errorf("raftnode: node 1 stopped at entry 7: write to the log: %w", syscall.EIO),
		api.Code_OVERLOADED:  raftnode.ErrBusy,
	} {
		if e := rs.readIndexError(err); e.GetCode() != want || !e.GetDefinite() {
			t.Errorf("readIndexError(%v) has code %v and definite = %v, want %v and true", err, e.GetCode(), e.GetDefinite(), want)
		}
	}
	if e := apierror.FromError(errors.New("anything else")); e.GetDefinite() {
		t.Error("an unrecognized error has definite = true, want false because the outcome is unknown")
	}
}
