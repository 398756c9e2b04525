//go:build unix

package e2e

import (
	"io"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"storj.io/drpc/drpcmigrate"
	"storj.io/drpc/drpcwire"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/wire"
)

// streamRelay stands between one client and a node without TLS. It decodes the streams, records the requests, and injects faults.
// Each stream seems to reach a leader of its own, so that the client stays with the relay, and keeps its standby.
type streamRelay struct {
	address string

	mu       sync.Mutex
	fault    relayFault
	requests []string // the operations of the requests since the last call of takeRequests
	streams  []*relayedStream
}

// relayFault decides what a relay forwards. Its functions are optional, run under the relay's mutex, and may change a message.
type relayFault struct {
	request func(s *relayedStream, q *api.Request) (forward bool)
	// response gets a nil request for an event.
	response func(s *relayedStream, q *api.Request, r *api.Response) (forward bool)
}

// relayedStream is one connection of the client. The relay's mutex guards toClient and sent.
type relayedStream struct {
	client, node net.Conn
	toClient     *wire.Writer
	sent         map[uint64]*api.Request // by ID
}

// routineOperations keep a connection or a session alive, and come at any time.
var routineOperations = []string{"hello", "who_am_i", "keep_alive", "cancel_watch"}

func operationOf(q *api.Request) string {
	if q.GetOp() == nil {
		return ""
	}
	message := q.ProtoReflect()
	return string(message.WhichOneof(message.Descriptor().Oneofs().Get(0)).Name())
}

// startStreamRelay starts a relay that runs until the end of the test.
func startStreamRelay(t *testing.T, node string) *streamRelay {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	r := &streamRelay{address: listener.Addr().String()}
	var accepting, forwarding sync.WaitGroup
	accepting.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", node)
			if err != nil {
				_ = client.Close()
				continue
			}
			s := &relayedStream{client: client, node: server, toClient: wire.NewWriter(client), sent: map[uint64]*api.Request{}}
			s.toClient.SetCall(1)
			r.locked(func() { r.streams = append(r.streams, s) })
			forwarding.Go(func() { r.forwardRequests(s) })
			forwarding.Go(func() { r.forwardResponses(s) })
		}
	})
	t.Cleanup(func() {
		_ = listener.Close()
		accepting.Wait()
		r.closeStreams()
		forwarding.Wait()
	})
	return r
}

// locked runs f under the mutex, so that f can read what a fault has recorded.
func (r *streamRelay) locked(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

func (r *streamRelay) setFault(fault relayFault) { r.locked(func() { r.fault = fault }) }

func (r *streamRelay) closeStreams() {
	r.locked(func() {
		for _, s := range r.streams {
			s.close()
		}
	})
}

// waitFor waits for a condition, which it evaluates under the mutex.
func (r *streamRelay) waitFor(t *testing.T, what string, condition func() bool) {
	t.Helper()
	waitFor(t, what, func() (isMet bool) {
		r.locked(func() { isMet = condition() })
		return isMet
	})
}

// takeRequests returns the operations of the requests since its last call, without the routine operations and the ignored ones.
func (r *streamRelay) takeRequests(ignored ...string) string {
	var requests []string
	r.locked(func() { requests, r.requests = r.requests, nil })
	return strings.Join(slices.DeleteFunc(requests, func(operation string) bool {
		return slices.Contains(routineOperations, operation) || slices.Contains(ignored, operation)
	}), " ")
}

func (r *streamRelay) forwardRequests(s *relayedStream) {
	defer s.close()
	if _, err := io.CopyN(io.Discard, s.client, int64(len(drpcmigrate.DRPCHeader))); err != nil {
		return
	}
	in, out := wire.NewReader(s.client, 8<<20), wire.NewWriter(s.node)
	call, err := in.NextCall()
	if err != nil {
		return
	}
	out.AddHeader()
	out.OpenFirstCall(call.Method)
	for {
		var frames api.ClientFrames
		if b, err := in.NextMessage(); err != nil || frames.UnmarshalVT(b) != nil {
			return
		}
		r.locked(func() {
			frames.Requests = slices.DeleteFunc(frames.Requests, func(q *api.Request) bool {
				r.requests, s.sent[q.GetId()] = append(r.requests, operationOf(q)), q
				return r.fault.request != nil && !r.fault.request(s, q)
			})
		})
		if len(frames.Requests) > 0 {
			writeMessage(out, &frames)
		}
	}
}

func (r *streamRelay) forwardResponses(s *relayedStream) {
	defer s.close()
	in := wire.NewReader(s.node, 8<<20)
	in.ExpectResponses()
	for {
		var frames api.ServerFrames
		if b, err := in.NextMessage(); err != nil || frames.UnmarshalVT(b) != nil {
			return
		}
		r.locked(func() {
			for _, response := range frames.Responses {
				if hello := response.GetHello(); hello != nil {
					hello.Node = s.client.RemoteAddr().String()
					hello.Leader = &api.LeaderHint{Node: hello.GetNode(), Endpoint: r.address}
				}
				var q *api.Request
				if response.GetId() != 0 {
					q = s.sent[response.GetId()]
				}
				if response.GetLeader() == nil && (r.fault.response == nil || r.fault.response(s, q, response)) {
					s.respond(response)
				}
			}
		})
	}
}

func (s *relayedStream) respond(r *api.Response) {
	writeMessage(s.toClient, &api.ServerFrames{Responses: []*api.Response{r}})
}

func (s *relayedStream) close() {
	_ = s.client.Close()
	_ = s.node.Close()
}

// writeMessage ignores errors, because the reader of the connection notices them.
func writeMessage(out *wire.Writer, message interface{ MarshalVT() ([]byte, error) }) {
	b, _ := message.MarshalVT()
	out.Add(drpcwire.KindMessage, b)
	_ = out.Flush()
}

// pythonAndNodeDrivers returns the drivers of the two clients that share one design, and that can use a WebSocket.
func pythonAndNodeDrivers() []clientDriver {
	return slices.DeleteFunc(slices.Clone(drivers), func(d clientDriver) bool { return d.client == "go" || d.client == "java" })
}

// runBehindStreamRelays runs a subtest for each driver, with a relay of its own.
func runBehindStreamRelays(t *testing.T, node string, candidates []clientDriver, test func(*testing.T, *streamRelay, clientDriver)) {
	for _, d := range availableDrivers(t, candidates, filepath.Join(repository, "clients")) {
		t.Run(d.client, func(t *testing.T) {
			test(t, startStreamRelay(t, node), d)
		})
	}
}

// connect starts a driver that knows only the relay, and forgets the requests with which the driver has connected.
func (r *streamRelay) connect(t *testing.T, d clientDriver, env ...string) *driverProcess {
	p := startConnectedDrivers(t, []clientDriver{d}, filepath.Join(repository, "clients"), []string{r.address}, env)[0]
	r.takeRequests()
	return p
}
