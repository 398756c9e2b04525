package coordinator

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/coordinator/internal/admission"
	"github.com/conch-lock/conch/coordinator/internal/httpjson"
	"github.com/conch-lock/conch/coordinator/internal/metrics"
	"github.com/conch-lock/conch/coordinator/internal/sysinfo"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/internal/wire"
	"github.com/conch-lock/conch/raftnode"
	"github.com/conch-lock/conch/sessions"
)

// cellHarness is a cell's server without network, disk or goroutines. Every proposal is applied immediately.
type cellHarness struct {
	tb               testing.TB
	server           *cellServer
	index            uint64
	queue            []func()
	running          bool
	turns            int                         // the number of event loop turns so far
	backgroundRunner func(func(context.Context)) // runs the server's background work; if nil, the work does not run
}

// defectLog is a log writer that fails the test when the server logs a defect.
type defectLog struct{ tb testing.TB }

func (c defectLog) Write(p []byte) (int, error) {
	if bytes.Contains(p, []byte(`"panic"`)) {
		c.tb.Errorf("the server logged a panic: %s", p)
	}
	return len(p), nil
}

var harnessMetrics = metrics.NewRequests() // shared, because no test reads these counters

func newCellHarness(tb testing.TB) *cellHarness { return newHarnessWithLimits(tb, 1<<20, 0) }

// newHarnessWithLimits returns a harness with a quota for keys, and a limit on the bytes queued for a client. 0 selects
// the default.
func newHarnessWithLimits(tb testing.TB, quota int64, queue int) *cellHarness {
	return newHarnessWithConfig(tb, quota, Config{MaxQueueBytes: queue})
}

func newHarnessWithConfig(tb testing.TB, quota int64, cfg Config) *cellHarness {
	b := &cellHarness{tb: tb}
	cfg = cfg.withDefaults()
	cfg.Limits.Store.QuotaBytes = quota
	cfg.maxRecheckBurst = math.MaxInt // The tests cause many rejections in no time.
	cfg.Name, cfg.Version = "n1", "test"
	b.server = newCellServer(cellConfig{
		cellSettings:     cfg.cellSettings(),
		counters:         harnessMetrics,
		cellName:         DefaultCell,
		self:             1,
		bootCount:        1,
		log:              zerolog.New(defectLog{tb}),
		load:             admission.NewLoad(cfg.MaxInFlight),
		host:             singleNodeHost{},
		hostNow:          func() time.Duration { return 0 },
		background:       b.runInBackground,
		certExpiry:       func() int64 { return 0 },
		certRenewal:      func() int64 { return 0 },
		connectionLosses: func(raftnode.NodeID) uint64 { return 0 },
		disk:             &sysinfo.DiskMonitor{},
		measureMemory:    func() (needed, limit uint64) { return 1 << 20, 0 },
		plainText:        func() *api.PlainText { return nil },
	})
	b.server.loop.Group = b
	b.server.peers.Join(b)
	over, end := context.WithCancel(context.Background())
	end()
	b.server.passwords.Go = func(f func(context.Context)) { f(over) } // No password is hashed.
	b.server.planner.background = func(f func(context.Context)) { f(context.Background()) }
	tb.Cleanup(b.server.cell.Machine().Close)
	b.applyEntry(nil)
	b.server.cell.Lead(1)
	return b
}

func (b *cellHarness) runInBackground(f func(context.Context)) {
	if b.backgroundRunner != nil {
		b.backgroundRunner(f)
	}
}

// advanceClock moves the server's clock ahead.
func (b *cellHarness) advanceClock(by time.Duration) {
	b.server.loop.Started = b.server.loop.Started.Add(-by)
}

func (b *cellHarness) applyEntry(p []byte) {
	b.index++
	b.server.cell.Apply([]raftnode.Entry{{Index: b.index, Term: 1, Data: p}})
}

// Do implements group.
func (b *cellHarness) Do(f func()) error {
	b.queue = append(b.queue, f)
	if b.running {
		return nil
	}
	b.running = true
	defer func() { b.running = false }()
	for len(b.queue) > 0 {
		f := b.queue[0]
		b.queue = b.queue[1:]
		b.turns++
		f()
		if !b.server.cell.Leading() {
			continue
		}
		payloads, _ := b.server.raftMachine().Propose(b.server.loop.Now(), 1<<20)
		for _, p := range payloads {
			b.applyEntry(p)
		}
	}
	return nil
}

// runQueued runs the queued functions, without proposing the commands that the functions submit.
func (b *cellHarness) runQueued() {
	queued := b.queue
	b.queue = nil
	for _, f := range queued {
		f()
	}
}

// ReadIndex implements group.
func (b *cellHarness) ReadIndex(done func(error)) error { return b.Do(func() { done(nil) }) }

// Send implements group.
func (b *cellHarness) Send(raftnode.NodeID, []byte) bool { return true }

// ID and ChangeMembers implement group.
func (b *cellHarness) ID() raftnode.GroupID { return 1 }

func (b *cellHarness) ChangeMembers(context.Context, raftnode.ChangeRequest) error {
	return raftnode.ErrNotLeader
}

// singleNodeHost is the host of a node without peers.
type singleNodeHost struct{}

func (singleNodeHost) Floor() int                                        { return 0 }
func (singleNodeHost) StopDiverged(uint64)                               {}
func (singleNodeHost) RaiseFloor(int) error                              { return nil }
func (singleNodeHost) LookUpNode(raftnode.NodeID) raftnode.Member        { return raftnode.Member{} }
func (singleNodeHost) AddressOf(m raftnode.Member) string                { return m.Address }
func (singleNodeHost) PeerAddresses() []raftnode.AdvertisedAddress       { return nil }
func (singleNodeHost) StoreAddresses([]raftnode.AdvertisedAddress) error { return nil }
func (singleNodeHost) AwaitsVote() bool                                  { return false }
func (singleNodeHost) Invite(context.Context, raftnode.GroupID, raftnode.Invitation) (raftnode.Member, error) {
	return raftnode.Member{}, raftnode.ErrBadChange
}

// Status implements group.
func (b *cellHarness) Status() raftnode.Status {
	return raftnode.Status{Role: raftnode.Leader, Leader: 1, Members: []raftnode.Member{{ID: 1, Name: "n1"}, {ID: 2, Name: "n2"}}}
}

// Members implements group.
func (b *cellHarness) Members() ([]raftnode.NodeID, bool) { return []raftnode.NodeID{1}, false }

// newStream returns a stream whose responses are never written to a connection.
func (b *cellHarness) newStream() *stream {
	pipe, _ := net.Pipe() // Every write to a pipe may block.
	conn := &clientport.Conn{Conn: pipe, Sender: wire.NewSender(pipe, pipe, nil)}
	st := b.server.newStream(Caller{Address: pipe.RemoteAddr()})
	st.conn, st.packets = conn, wire.NewWriter(conn)
	b.tb.Cleanup(func() { takenResponses.Delete(st) })
	return st
}

// takenResponses maps each stream of a harness to the responses that drainResponses has taken from the stream's outbox.
var takenResponses sync.Map

// drainResponses returns all responses that a stream has been sent, and the reason for the stream's end, if any. The
// responses still count as unread.
func drainResponses(st *stream) (all []*api.Response, ended *api.Error) {
	earlier, _ := takenResponses.Load(st)
	all, _ = earlier.([]*api.Response)
	for n := -1; n < len(all); {
		n = len(all)
		all, ended = st.out.Take(all)
	}
	takenResponses.Store(st, all)
	return all, ended
}

func responsesOf(st *stream) []*api.Response {
	all, _ := drainResponses(st)
	return all
}

// TransferLeader implements group.
func (b *cellHarness) TransferLeader(context.Context, raftnode.NodeID) error { return nil }

// Done implements group.
func (b *cellHarness) Done() <-chan struct{} { return nil }

// Err implements group.
func (b *cellHarness) Err() error { return nil }

// stopAndCheck stops the server, and checks that every request got a response and that no defect was logged.
func (b *cellHarness) stopAndCheck(streams ...*stream) {
	b.tb.Helper()
	_ = b.Do(b.server.tick)
	for _, st := range streams {
		_ = b.Do(func() { b.server.service.Leave(&st.Stream) })
	}
	b.server.onGroupStopped()
	for _, st := range streams {
		for _, r := range responsesOf(st) {
			if r.GetError().GetCode() == api.Code_INTERNAL {
				b.tb.Errorf("a stream got the response {%v}, want no INTERNAL error", r)
			}
		}
		st.out.Close()
	}
	if err := b.server.cell.Machine().Check(); err != nil {
		b.tb.Error(err)
	}
	load := b.server.cfg.load
	requests, size := load.InFlight()
	if requests != 0 || size != 0 {
		b.tb.Errorf("%d requests of %d bytes count as in flight after the stop, want 0", requests, size)
	}
	if used := load.Responses.Used(); used != 0 {
		b.tb.Errorf("%d bytes of responses count as queued after the stop, want 0", used)
	}
}

// frameList is a client's stream that consists of the given messages.
type frameList [][]byte

// next implements messages.
func (f *frameList) next() ([]byte, error) {
	if len(*f) == 0 {
		return nil, io.EOF
	}
	b := (*f)[0]
	*f = (*f)[1:]
	return b, nil
}

// seedRequests returns valid requests of every kind.
func seedRequests() []*api.Request {
	put := &api.Op{Op: &api.Op_Put{Put: &api.PutOp{Key: []byte("k"), Value: []byte("v"), Prev: true}}}
	all := &api.RangeRequest{Key: []byte("a"), RangeEnd: []byte("z")}
	handle := &api.LockHandle{Name: "x", Token: 1, Session: 1, Nonce: bytes.Repeat([]byte{1}, 16)}
	return []*api.Request{
		{
			Op: &api.Request_OpenSession{
				OpenSession: &api.OpenSessionRequest{
					Nonce: bytes.Repeat([]byte{1}, 16), TtlMs: 10_000, Labels: map[string]string{"a": "b"},
				},
			},
		},
		{Op: &api.Request_Authenticate{Authenticate: &api.AuthenticateRequest{Credential: tokenOf("me").Reveal()}}},
		{Op: &api.Request_Login{Login: &api.LoginRequest{Identity: "ann", Password: "guess"}}},
		{Op: &api.Request_KeepAlive{KeepAlive: &api.KeepAliveRequest{Sessions: []*api.KeepAlive{{Session: 1, Number: 1}}}}},
		{
			Op: &api.Request_Acquire{
				Acquire: &api.AcquireRequest{
					Session:  1,
					Sequence: 1,
					Items:    []*api.ClaimItem{{Name: "x"}, {Name: "p", Mode: api.Mode_PERMITS, Permits: 1, Capacity: 2}},
				},
			},
		},
		{
			Op: &api.Request_Acquire{
				Acquire: &api.AcquireRequest{
					Session:  1,
					Sequence: 2,
					Items:    []*api.ClaimItem{{Name: "x", Mode: api.Mode_SHARED}},
					WaitMs:   5,
				},
			},
		},
		{Op: &api.Request_Campaign{Campaign: &api.CampaignRequest{Session: 1, Sequence: 3, Name: "e", Value: []byte("v")}}},
		{Op: &api.Request_WatchContention{WatchContention: &api.WatchContentionRequest{Session: 1, Sequence: 3}}},
		{
			Op: &api.Request_Txn{
				Txn: &api.TxnRequest{
					Session:  1,
					Sequence: 4,
					Compares: []*api.Compare{{Key: []byte("k")}},
					Success:  []*api.Op{put, {Op: &api.Op_Range{Range: all}}},
					Failure:  []*api.Op{{Op: &api.Op_Txn{Txn: &api.TxnRequest{Success: []*api.Op{put}}}}},
				},
			},
		},
		{Op: &api.Request_Watch{Watch: &api.WatchRequest{Key: []byte("a"), RangeEnd: []byte("z"), Prev: true, FromRevision: 1}}},
		{Op: &api.Request_ResizeSemaphore{ResizeSemaphore: &api.ResizeSemaphoreRequest{Name: "p", Capacity: 1}}},
		{Op: &api.Request_PlanRun{PlanRun: &api.PlanRunRequest{Name: "x", Cron: "30 2 * * 1-5", Tz: "Europe/Rome", Token: 1}}},
		{Op: &api.Request_RenewHandle{RenewHandle: &api.RenewHandleRequest{Handle: handle}}},
		{Op: &api.Request_Release{Release: &api.ReleaseRequest{Session: 1, Sequence: 5, Name: "x", Token: 1}}},
		{Op: &api.Request_ReleaseHandle{ReleaseHandle: &api.ReleaseHandleRequest{Handle: handle}}},
		{Op: &api.Request_CancelClaim{CancelClaim: &api.CancelClaimRequest{Session: 1, Sequence: 6, ClaimSequence: 2}}},
		{Op: &api.Request_Proclaim{Proclaim: &api.ProclaimRequest{Session: 1, Sequence: 7, Name: "e", Token: 2, Value: []byte("w")}}},
		{Op: &api.Request_Transfer{Transfer: &api.TransferRequest{Session: 1, Sequence: 8, Name: "e", Token: 2, To: 1}}},
		{Op: &api.Request_Resign{Resign: &api.ResignRequest{Session: 1, Sequence: 9, Name: "e", Token: 2}}},
		{Op: &api.Request_BreakLock{BreakLock: &api.BreakLockRequest{Name: "p", Token: 1, Reason: "r"}}},
		{Op: &api.Request_ShowLock{ShowLock: &api.ShowLockRequest{Name: "x"}}},
		{Op: &api.Request_ListLocks{ListLocks: &api.ListLocksRequest{}}},
		{Op: &api.Request_LockHistory{LockHistory: &api.LockHistoryRequest{Name: "x"}}},
		{Op: &api.Request_CheckToken{CheckToken: &api.CheckTokenRequest{Name: "x", Token: 1}}},
		{Op: &api.Request_ShowElection{ShowElection: &api.ShowElectionRequest{Name: "e"}}},
		{Op: &api.Request_ListElections{ListElections: &api.ListElectionsRequest{}}},
		{Op: &api.Request_ElectionHistory{ElectionHistory: &api.ElectionHistoryRequest{Name: "e"}}},
		{Op: &api.Request_ListSessions{ListSessions: &api.ListSessionsRequest{}}},
		{Op: &api.Request_ShowSession{ShowSession: &api.ShowSessionRequest{Session: 1}}},
		{Op: &api.Request_AttachSession{AttachSession: &api.AttachSessionRequest{Session: 1}}},
		{Op: &api.Request_Range{Range: all}}, {Op: &api.Request_Compact{Compact: &api.CompactRequest{Revision: 2}}},
		{Op: &api.Request_Status{Status: &api.StatusRequest{}}},
		{Op: &api.Request_Hash{Hash: &api.HashRequest{}}},
		{Op: &api.Request_TransferLeader{TransferLeader: &api.TransferLeaderRequest{Node: "n2"}}},
		{Op: &api.Request_CancelWatch{CancelWatch: &api.CancelWatchRequest{Watch: 7}}},
		{Op: &api.Request_Configure{Configure: &api.ConfigureRequest{QuotaBytes: 1 << 30, HistoryAgeMs: 1000, HistoryRevisions: 10}}},
		{Op: &api.Request_ChangeMember{ChangeMember: &api.ChangeMemberRequest{Change: 1, Node: "n4", Peer: "127.0.0.1:1"}}},
		{Op: &api.Request_Audit{Audit: &api.AuditRequest{FromRevision: 2, Limit: 3}}},
		{Op: &api.Request_OpenSession{OpenSession: &api.OpenSessionRequest{Nonce: []byte("a process's own."), TtlMs: 10_000}}},
		{Op: &api.Request_ReportDeath{ReportDeath: &api.ReportDeathRequest{Session: 2, Nonce: []byte("a process's own.")}}},
		{Op: &api.Request_EndSession{EndSession: &api.EndSessionRequest{Session: 1, Reason: "r"}}},
		{Op: &api.Request_CloseSession{CloseSession: &api.CloseSessionRequest{Session: 1}}},
	}
}

var frameEnd = []byte("\xff\xffframe\xff\xff")

// FuzzStream checks that the real state machine answers or rejects anything that a client sends on its stream, without a
// panic. At the end, all accounted resources must be released and the state must satisfy its invariants.
func FuzzStream(f *testing.F) {
	hello := &api.Request{Id: 1, Op: &api.Request_Hello{Hello: &api.Hello{Client: "c"}}}
	all := &api.ClientFrames{Requests: []*api.Request{hello}}
	for i, q := range seedRequests() {
		q.Id = uint64(i + 2)
		all.Requests = append(all.Requests, q)
		one, _ := (&api.ClientFrames{Requests: []*api.Request{hello}}).MarshalVT()
		two, _ := (&api.ClientFrames{Requests: []*api.Request{q, q}}).MarshalVT()
		f.Add(bytes.Join([][]byte{one, two}, frameEnd))
	}
	b, err := all.MarshalVT()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Add(deepTxn(2000))
	s := newCellHarness(f)
	st := s.newStream()
	_ = st.readLoop(f.Context(), &frameList{b}) // The loop returns after the last frame.
	if !slices.ContainsFunc(responsesOf(st), func(r *api.Response) bool { return r.GetAcquire().GetToken() != 0 }) {
		f.Fatalf("the valid seed got the responses %v, want a lock grant among them", responsesOf(st))
	}
	s.stopAndCheck(st)
	f.Fuzz(func(t *testing.T, data []byte) {
		if len(data) > 1<<16 {
			return
		}
		s := newCellHarness(t)
		st := s.newStream()
		in := frameList(bytes.Split(data, frameEnd))
		for _, b := range in {
			heap, _ := measureMemory(func() {
				if release, err := s.server.decoder.Decode(b, new(api.ClientFrames)); err == nil {
					release()
				}
			})
			if heap > uint64(200*len(b)+256<<10) {
				t.Fatalf("decoding a frame of %d bytes allocated %d bytes, want at most 200 times its size plus 256 KiB", len(b), heap)
			}
		}
		_ = st.readLoop(context.Background(), &in)
		s.stopAndCheck(st)
	})
}

// TestMostFuzzSeedRequestsSucceed checks that most seed requests of the fuzz targets succeed, so that fuzzing gets past input
// validation.
func TestMostFuzzSeedRequestsSucceed(t *testing.T) {
	s := newCellHarness(t)
	s.applyEntry((&machine.Header{Level: machine.Newest}).Append(nil))
	st := s.newStream()
	list := []*api.Request{{Id: 1, Op: &api.Request_Hello{Hello: &api.Hello{}}}}
	for i, q := range seedRequests() {
		q.Id = uint64(i + 2)
		list = append(list, q)
	}
	first, _ := (&api.ClientFrames{Requests: list[:len(list)-2]}).MarshalVT()
	last, _ := (&api.ClientFrames{Requests: list[len(list)-2:]}).MarshalVT() // the requests that end the session
	if err := st.readLoop(context.Background(), &frameList{first, last}); err != io.EOF {
		t.Fatalf("the stream's read loop returned %v, want io.EOF", err)
	}
	fine := 0
	for _, r := range responsesOf(st) {
		if r.GetError() == nil {
			fine++
		} else {
			t.Logf("request %d: %v", r.GetId(), r.GetError())
		}
	}
	if fine < len(list)*3/4 {
		t.Errorf("%d of %d seed requests succeeded, want at least three quarters", fine, len(list))
	}
	s.stopAndCheck(st)
}

// textBody is added to the number of a method whose body has text instead of base64.
const textBody = 128

// checkText fails if a message changes in a round trip through the encoding with text fields.
func checkText(t *testing.T, msg proto.Message) {
	t.Helper()
	var plain, text bytes.Buffer
	if err := errors.Join(httpjson.Plain.Write(&plain, msg), WithText.Write(&text, msg)); err != nil {
		t.Fatal(err)
	}
	again, err := httpjson.TextToBase64(text.Bytes(), msg)
	if err != nil {
		t.Fatalf("TextToBase64 of %s failed: %v", text.Bytes(), err)
	}
	for _, body := range [][]byte{plain.Bytes(), again} {
		got := msg.ProtoReflect().New().Interface()
		if err := protojson.Unmarshal(body, got); err != nil || !proto.Equal(got, msg) {
			t.Fatalf("decoding the JSON %s returned {%v} and the error %v, want {%v} and no error (the text encoding is %s)",
				body, got, err, msg, text.Bytes())
		}
	}
}

// FuzzJSON checks that the body of an HTTP call to any method is either rejected, or decoded within the limits and then
// handled like a request on a stream.
func FuzzJSON(f *testing.F) {
	ops := (&api.Request{}).ProtoReflect().Descriptor().Oneofs().ByName("op").Fields()
	for _, q := range seedRequests() {
		fd := q.ProtoReflect().WhichOneof(ops.Get(0).ContainingOneof())
		text, err := protojson.Marshal(q.ProtoReflect().Get(fd).Message().Interface())
		if err != nil {
			f.Fatal(err)
		}
		msg := q.ProtoReflect().NewField(fd).Message().Interface()
		if err := decodeJSON(admission.NewDecoder(), bytes.NewReader(text), false, msg); err != nil {
			f.Fatalf("decoding the valid seed %s failed: %v", text, err)
		}
		f.Add(byte(fd.Index()), string(text))
	}
	for i := range ops.Len() {
		f.Add(byte(i), "")
	}
	f.Add(byte(textBody+ops.ByName("txn").Index()), `{"success":[{"put":{"key":"a","valueBase64":"/w=="}}],"compares":[{"key":"\ud800"}]}`)
	f.Add(byte(24), `{"success":[`+strings.Repeat(`{"txn":{"success":[`, 40))
	f.Fuzz(func(t *testing.T, which byte, body string) {
		if len(body) > 1<<16 {
			return
		}
		req := &api.Request{Id: 1}
		fd := ops.Get(int(which) % textBody % ops.Len())
		msg := req.ProtoReflect().NewField(fd).Message()
		req.ProtoReflect().Set(fd, protoreflect.ValueOfMessage(msg))
		var err error
		heap, _ := measureMemory(func() {
			err = decodeJSON(admission.NewDecoder(), strings.NewReader(body), which >= textBody, msg.Interface())
		})
		if heap > uint64(500*len(body)+256<<10) {
			t.Fatalf("decoding a body of %d bytes allocated %d bytes, want at most 500 times its size plus 256 KiB", len(body), heap)
		}
		if err != nil {
			return
		}
		checkText(t, msg.Interface())
		s := newCellHarness(t)
		k, q := kindOf(req)
		answers := 0
		c := s.server.newCall(k, Caller{}, s.server.callerFor(t.Context(), Caller{}), time.Now())
		c.respond = func(r *api.Response) {
			answers++
			if r.GetError().GetCode() == api.Code_INTERNAL {
				t.Errorf("the call got the response {%v}, want no INTERNAL error", r)
			}
			if _, err := json.Marshal(fmt.Sprint(r)); err != nil {
				t.Error(err)
			}
		}
		if slices.Contains([]string{"hello", "watch", "cancel_watch", "attach_session"}, k.Name) {
			return // these requests exist only on streams
		}
		if it, _, e := c.admit(t.Context(), nil, q, 0); e != nil {
			c.Reject(e)
		} else {
			s.server.loop.Submit(it)
		}
		c.ticket.DetachResponse().Free() // as a unary call does when it returns
		s.stopAndCheck()
		if answers > 1 {
			t.Fatalf("the call got %d responses, want at most 1", answers)
		}
	})
}

// FuzzPeerPayload sends arbitrary bytes from any node as a message between the servers of a cell. Such messages include
// forwarded commands.
func FuzzPeerPayload(f *testing.F) {
	// Seed the messages of package peers: a status report, a state hash, a hash request, a leadership transfer, and a
	// failed transfer.
	f.Add(byte(2), reportFrom("n2", "serving"))
	f.Add(byte(2), record.AppendString([]byte{0x81, 4, 3}, make([]byte, 32)))
	f.Add(byte(3), []byte{0x82, 4})
	f.Add(byte(2), []byte{0x83, 2})
	f.Add(byte(2), record.AppendString([]byte{0x84, 2}, "no"))
	command := machine.Command{Origin: 2, Request: 5, Op: &machine.OpenSession{Nonce: sessions.Nonce{3}, TTL: 1000}}
	f.Add(byte(2), command.Append([]byte{1}))
	f.Add(byte(2), []byte{2, 2, 1, 9, 2, 9})
	f.Add(byte(2), []byte{3, 1, 9})
	s := newCellHarness(f)
	s.advanceClock(time.Hour)
	_ = s.Do(func() { s.server.raftMachine().Receive(2, reportFrom("n2", "serving")) })
	if heard, other := s.server.peers.TimeSinceReport(2), s.server.peers.TimeSinceReport(3); heard > time.Minute || other < time.Minute {
		f.Fatalf("after a status report from node 2, TimeSinceReport is %v for node 2 and %v for node 3, want at most 1m and at least 1m",
			heard, other)
	}
	s.stopAndCheck()
	f.Fuzz(func(t *testing.T, from byte, payload []byte) {
		if len(payload) > 1<<16 {
			return
		}
		s := newCellHarness(t)
		st := s.newStream()
		var requests []*api.Request
		for _, q := range seedRequests() {
			switch q.GetOp().(type) {
			case *api.Request_Hash, *api.Request_TransferLeader, *api.Request_OpenSession, *api.Request_Acquire:
				q.Id = uint64(len(requests) + 2)
				requests = append(requests, q)
			}
		}
		b, _ := (&api.ClientFrames{
			Requests: append([]*api.Request{{Id: 1, Op: &api.Request_Hello{Hello: &api.Hello{}}}}, requests...),
		}).MarshalVT()
		_ = st.readLoop(context.Background(), &frameList{b})
		heap, _ := measureMemory(func() {
			for range 3 { // a message may arrive more than once
				_ = s.Do(func() { s.server.raftMachine().Receive(raftnode.NodeID(from), payload) })
			}
		})
		if heap > uint64(2000*len(payload)+4<<20) {
			t.Fatalf("a payload of %d bytes allocated %d bytes, want at most 2000 times its size plus 4 MiB", len(payload), heap)
		}
		s.stopAndCheck(st)
	})
}
