package coordinator

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/datadriven"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/internal/httpjson"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/internal/record"
	"github.com/conch-lock/conch/raftnode"
)

// TestClientStreamsMatchGoldenScripts replays client requests, and compares everything that node n1 sends to each client with the
// expected output, in order: responses, events, notices, rejections and stream closes. Each file in testdata/streams runs on its own
// node, in virtual time. The node is the first of three members, and every proposal is applied immediately.
//
//	begin [rights=off|trial|on] [queue=BYTES] [decode=locks|elections]
//	                            starts the node; queue limits each client's send queue. The identities root, me and other have
//	                            the roles admin, client and client. With decode, the values that reads and watches return
//	                            are shown as decoded records of locks or elections
//	hello A [as=IDENTITY]       a client opens the stream A
//	A                           the client A sends the requests of the input in one frame; they are numbered from 2 on
//	call A [as=IDENTITY]        a client makes a call without a stream
//	pass 5s                     time advances
//	leader n2                   another node leads; none: there is no leader
//	report n2 [state=serving]   another node reports its state
//	echo n2                     another node sends the last hash of n1 back, as its own
//	deaf A, listen A            the client A stops reading from its stream, or resumes reading
//	leave A                     the client A disconnects
//	restored                    the node's state is replaced by a snapshot
//	stop                        the node stops and ends all pending requests
func TestClientStreamsMatchGoldenScripts(t *testing.T) {
	datadriven.Walk(t, "testdata/streams", func(t *testing.T, path string) {
		inVirtualTime(t, func(t *testing.T) {
			var s *scriptRunner
			datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
				if d.Cmd == "begin" {
					mode, queue := "off", 0
					d.MaybeScanArgs(t, "rights", &mode)
					d.MaybeScanArgs(t, "queue", &queue)
					s = newScriptRunner(t, map[string]rbac.Mode{"off": rbac.Off, "trial": rbac.Trial, "on": rbac.On}[mode], queue)
					d.MaybeScanArgs(t, "decode", &s.decode)
				} else {
					s.runStep(t, d)
				}
				synctest.Wait()
				return s.takeOutput()
			})
			s.finishScript()
		})
	})
}

// scriptRunner is a node with its clients, and acts as the Raft group that runs the node's turns.
type scriptRunner struct {
	*cellHarness
	leader  raftnode.NodeID
	clients []*scriptClient
	decode  string // "locks" or "elections": the kind of the records that show decodes
	sent    []byte // the last hash that went to another node

	mu    sync.Mutex
	todo  []func()
	wake  chan struct{}
	ended chan struct{}
}

// scriptClient is a client in a script.
type scriptClient struct {
	name         string
	stream       *stream // nil for a client that makes one unary call
	number       uint64  // the number of the last request
	stopsReading bool
	got          strings.Builder // output that has not been printed yet
}

func newScriptRunner(t *testing.T, mode rbac.Mode, queue int) *scriptRunner {
	s := &scriptRunner{leader: 1, wake: make(chan struct{}, 1), ended: make(chan struct{})}
	s.cellHarness = newHarnessWithLimits(t, 1<<20, queue)
	s.applyEntry((&machine.Header{Level: machine.Newest, Millis: time.Now().UnixMilli()}).Append(nil))
	changes := slices.Concat(withIdentity("root", "admin"), withIdentity("me", "client"), withIdentity("other", "client"))
	s.mustApplyOp(&machine.ChangeRights{
		By:      rbac.Anonymous,
		IsLocal: true,
		Changes: append(changes, rbac.Change{Item: &rbac.Settings{Mode: mode}}),
	})
	ctx, cancel := context.WithCancel(context.Background())
	t.Cleanup(cancel)
	s.backgroundRunner = func(f func(context.Context)) { go f(ctx) }
	s.server.passwords.Go = s.backgroundRunner
	s.server.attachGroup(s)
	go func() {
		defer close(s.ended)
		for range s.wake {
			s.mu.Lock()
			todo := s.todo
			s.todo = nil
			s.mu.Unlock()
			for _, f := range todo {
				_ = s.cellHarness.Do(f)
			}
		}
	}()
	s.passTime(time.Second)
	return s
}

// passTime lets time pass.
func (s *scriptRunner) passTime(length time.Duration) {
	for range length / tickInterval {
		time.Sleep(tickInterval)
		s.runTurn(s.server.tick)
		for _, c := range s.clients {
			s.readResponses(c)
		}
	}
}

// Do implements group.
func (s *scriptRunner) Do(f func()) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.todo = append(s.todo, f)
	select {
	case s.wake <- struct{}{}:
	default:
	}
	return nil
}

// ReadIndex implements group.
func (s *scriptRunner) ReadIndex(done func(error)) error {
	return s.Do(func() {
		if s.leader == 0 {
			done(raftnode.ErrReadTimeout)
			return
		}
		done(nil)
	})
}

// Send implements group.
func (s *scriptRunner) Send(_ raftnode.NodeID, payload []byte) bool {
	if payload[0] == 0x81 {
		s.sent = payload
	}
	return true
}

// Status implements group.
func (s *scriptRunner) Status() raftnode.Status {
	st := raftnode.Status{Role: raftnode.Follower, Leader: s.leader}
	for i := range 3 {
		st.Members = append(st.Members, raftnode.Member{
			ID: raftnode.NodeID(i + 1), Name: fmt.Sprint("n", i+1), Address: fmt.Sprintf("h%d:7", i+1),
		})
	}
	return st
}

func (s *scriptRunner) runTurn(f func()) {
	_ = s.Do(f)
	synctest.Wait()
}

// runStep runs one command of a script.
func (s *scriptRunner) runStep(t *testing.T, d *datadriven.TestData) {
	identity := ""
	d.MaybeScanArgs(t, "as", &identity)
	if identity != "" {
		identity = tokenOf(identity).Reveal()
	}
	arg := func() string {
		if len(d.CmdArgs) == 0 {
			d.Fatalf(t, "%s needs an argument", d.Cmd)
		}
		return d.CmdArgs[0].Key
	}
	switch d.Cmd {
	case "hello":
		c := &scriptClient{name: arg(), stream: s.newStream()}
		s.clients = append(s.clients, c)
		s.sendFrame(t, c, &api.Request{Op: &api.Request_Hello{Hello: &api.Hello{Credential: identity}}})
	case "call":
		c, q := &scriptClient{name: arg()}, requestsOf(t, d.Input)[0]
		s.clients = append(s.clients, c)
		go func() {
			answer, e := s.server.serveUnary(context.Background(), Caller{Credential: identity}, unwrapOneof(q.GetOp()))
			if e != nil {
				answer = e
			}
			s.showMessage(c, "", answer.(proto.Message))
		}()
	case "pass":
		length, err := time.ParseDuration(arg())
		if err != nil {
			d.Fatalf(t, "invalid duration: %v", err)
		}
		s.passTime(length)
	case "leader":
		s.leader = nodeOf(arg())
		s.runTurn(func() {
			if s.leader == 1 {
				s.server.cell.Lead(2)
			} else {
				s.server.cell.StepDown(s.leader)
			}
		})
	case "report":
		state := "serving"
		d.MaybeScanArgs(t, "state", &state)
		s.runTurn(func() { s.server.raftMachine().Receive(nodeOf(arg()), reportFrom(arg(), state)) })
	case "echo":
		s.runTurn(func() { s.server.raftMachine().Receive(nodeOf(arg()), s.sent) })
	case "deaf":
		s.clientNamed(arg()).stopsReading = true
	case "listen":
		s.clientNamed(arg()).stopsReading = false
	case "leave":
		c := s.clientNamed(arg())
		s.runTurn(func() {
			c.stream.ClosedByClient = true
			s.server.service.Leave(&c.stream.Stream)
		})
	case "restored":
		s.runTurn(s.server.onSnapshotRestored)
	case "stop":
		s.runTurn(func() {
			s.server.endCalls()
			s.server.service.EndStreams(errStoppingNode)
		})
	default:
		s.sendFrame(t, s.clientNamed(d.Cmd), requestsOf(t, d.Input)...)
	}
}

// nodeOf returns the ID of the named node, or 0.
func nodeOf(name string) raftnode.NodeID {
	return raftnode.NodeID(strings.IndexByte("123", name[1]) + 1)
}

// reportFrom returns the status report that a node of this version sends, byte for byte.
func reportFrom(node, state string) []byte {
	b := record.AppendString([]byte{0x80}, node+":1")
	b = record.AppendString(b, "test")
	b = append(b, byte(raftnode.Follower))
	for range 2 { // the term and the last entry
		b = record.AppendUint(b, uint64(1))
	}
	b = record.AppendBool(b, false)     // the node is a voter
	b = record.AppendString(b, "")      // no known addresses
	b = record.AppendUint(b, uint64(0)) // no certificate expires
	b = record.AppendBool(b, state == "serving")
	b = record.AppendString(b, state)
	b = record.AppendUint(b, uint64(time.Now().UnixMilli()))
	return append(b, make([]byte, 6)...) // no figures for memory, disk and leadership
}

func (s *scriptRunner) clientNamed(name string) *scriptClient {
	for _, c := range slices.Backward(s.clients) {
		if c.name == name {
			return c
		}
	}
	s.tb.Fatalf("%s is neither a command nor the name of a client", name)
	return nil
}

// requestsOf reads a request from each line.
func requestsOf(t *testing.T, input string) (list []*api.Request) {
	for line := range strings.Lines(input) {
		q := &api.Request{}
		b, err := httpjson.TextToBase64([]byte(line), q)
		if err == nil {
			err = protojson.Unmarshal(b, q)
		}
		if err != nil {
			t.Fatalf("parsing the request %s failed: %v", line, err)
		}
		list = append(list, q)
	}
	return list
}

// sendFrame has a client send requests in one frame. A request that needs a number gets the next number.
func (s *scriptRunner) sendFrame(t *testing.T, c *scriptClient, list ...*api.Request) {
	for _, q := range list {
		if k, _ := kindOf(q); q.Id == 0 && (k == nil || !k.Unnumbered) {
			c.number++
			q.Id = c.number
		}
	}
	frame, err := (&api.ClientFrames{Requests: list}).MarshalVT()
	if err != nil {
		t.Fatal(err)
	}
	if e := apierror.Find(c.stream.readLoop(context.Background(), &frameList{frame})); e != nil {
		c.stream.out.End(e)
	}
	synctest.Wait()
}

// takeOutput returns what all clients have received since the previous call.
func (s *scriptRunner) takeOutput() (all string) {
	for _, c := range s.clients {
		s.readResponses(c)
		all += c.got.String()
		c.got.Reset()
	}
	return all
}

// readResponses has a client read its responses. The end of the stream is shown once.
func (s *scriptRunner) readResponses(c *scriptClient) {
	for c.stream != nil && !c.stopsReading {
		list, ended := c.stream.out.Take(nil)
		for _, r := range list {
			s.showMessage(c, "", r)
		}
		if ended != nil {
			s.showMessage(c, " ends", ended)
			c.stopsReading = true
		}
		if len(list) == 0 {
			return
		}
		if c.stream.out.Written() {
			s.runTurn(c.stream.CatchUp)
		}
	}
}

// showMessage adds a message to a client's output.
func (s *scriptRunner) showMessage(c *scriptClient, what string, m proto.Message) {
	if r, ok := m.(*api.Response); ok && s.decode != "" {
		r = proto.CloneOf(r)
		records := s.takeRecords(r)
		s.printMessage(c, what, r)
		for _, record := range records {
			s.printMessage(c, " record", record)
		}
		return
	}
	s.printMessage(c, what, m)
}

// takeRecords removes the values from a response, and returns the decoded values.
func (s *scriptRunner) takeRecords(r *api.Response) (records []proto.Message) {
	kvs := slices.Clone(r.GetRange().GetKvs())
	for _, e := range r.GetWatch().GetEvents() {
		kvs = append(kvs, e.GetKv())
	}
	for _, result := range r.GetTxn().GetResults() {
		kvs = append(kvs, result.GetRange().GetKvs()...)
	}
	for _, kv := range kvs {
		info := map[string]proto.Message{"locks": &api.LockInfo{}, "elections": &api.ElectionInfo{}}[s.decode]
		if err := proto.Unmarshal(kv.GetValue(), info); err != nil {
			s.tb.Errorf("decoding the value of %q failed: %v", kv.GetKey(), err)
		}
		kv.Value, records = nil, append(records, info)
	}
	return records
}

func (s *scriptRunner) printMessage(c *scriptClient, what string, m proto.Message) {
	var b bytes.Buffer
	if err := WithText.Write(&b, m); err != nil {
		s.tb.Error(err)
	}
	fmt.Fprintf(&c.got, "%s%s: %s\n", c.name, what, strings.TrimSpace(b.String()))
}

// finishScript checks that every request got a response.
func (s *scriptRunner) finishScript() {
	close(s.wake)
	<-s.ended
	var open []*stream
	for _, c := range s.clients {
		if c.stream != nil {
			open = append(open, c.stream)
		}
	}
	s.server.loop.Group = s.cellHarness
	s.server.peers.Join(s.cellHarness)
	s.cellHarness.stopAndCheck(open...)
}
