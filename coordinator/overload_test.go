package coordinator

import (
	"bufio"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"storj.io/drpc/drpcmigrate"
	"storj.io/drpc/drpcwire"

	"github.com/conch-lock/conch/api"
)

// overloadVariable names the environment variable with the duration of the load in TestThroughputRecoversAfterOverload. The test only runs
// if the variable is set.
const overloadVariable = "CONCH_OVERLOAD"

// The roles of the helper processes of TestThroughputRecoversAfterOverload.
const (
	roleControl = "control"
	roleHostile = "hostile"
)

// hostileClientsPerKind is the number of hostile clients of each kind.
const hostileClientsPerKind = 12

// The most state that the hostile clients can create. The clients reach these limits in a few seconds.
const (
	maxHostileSessions = 10_000
	maxHostileClaims   = 20_000 // in the single session that the clients use
)

// maxOverloadMemory is the memory that the three nodes and the 16 clients may use together in one process. The limit
// follows from docs/limits.md for each hostile client, and from docs/performance.md for sessions and locks. The sum is
// doubled to allow for uncollected garbage.
const maxOverloadMemory = 2 * (2*hostileClientsPerKind*(16<<20) + // unread responses of ranges and watches
	hostileClientsPerKind*(4<<20) + // incomplete messages
	hostileClientsPerKind*(8<<20) + // too deep or too many messages, until the rejection
	3*(maxHostileSessions*2000+maxHostileClaims*1300) + 32<<20)

// minCyclesPerCPUSecond is the fewest cycles that the 16 clients must complete together for each second of CPU time during
// the overload. The hostile clients use most of that time.
const minCyclesPerCPUSecond = 2.0

// TestThroughputRecoversAfterOverload measures recovery from overload. Sixteen clients acquire and release locks on three nodes, while
// hostile clients overload the nodes for a while and then disconnect. Memory must stay within the documented limit, the 16
// clients must be served throughout, and within ten seconds they must regain 90 % of their earlier throughput.
//
// The speed of a shared machine can change by half within ten seconds. Each second is therefore compared with a second of
// a control group: the same nodes and clients in another process, without hostile clients. The two groups take turns.
func TestThroughputRecoversAfterOverload(t *testing.T) {
	text := os.Getenv(overloadVariable)
	switch text {
	case "":
		t.Skipf("it measures, for a minute of real time, and takes the whole machine: go run ./chaos overload runs it (%s=15s)",
			overloadVariable)
	case roleHostile:
		runHostileClients(t)
		return
	}
	c := newTestCluster(t, 3, func(cfg *Config) {
		cfg.Limits.Sessions, cfg.Limits.ClaimsOfSession = maxHostileSessions, maxHostileClaims
	})
	w := newLockCyclers(t, c)
	if text == roleControl {
		w.serveTurns()
		return
	}
	length, err := time.ParseDuration(text)
	if err != nil {
		t.Fatal(err)
	}
	other := startHelper(t, roleControl)
	// both measures one second of throughput for the tested group and one for the control group, one after the other.
	both := func() (here, there float64) {
		here = w.runOneSecond()
		there, err := strconv.ParseFloat(other.sendLine(""), 64)
		if err != nil {
			t.Fatalf("parsing the control group's rate failed: %v", err)
		}
		return here, there
	}
	both() // opens the sessions
	before, beforeThere := 0.0, 0.0
	for range baselineSeconds {
		here, there := both()
		before, beforeThere = before+here/baselineSeconds, beforeThere+there/baselineSeconds
	}
	bad := startHelper(t, roleHostile)
	relieve := w.startOverload(bad)
	var memory uint64
	w.gate.Unlock()
	processor := cpuTime()
	during := w.measureRate(length, &memory)
	processor = cpuTime() - processor
	served := during * length.Seconds() / max(processor.Seconds(), 0.1)
	bad.closeAndWait()
	relieve()
	over := time.Now()
	w.gate.Lock()
	after, afterThere := both()
	recovered := func() bool { return after > 0 && after*beforeThere >= 0.9*before*afterThere }
	for time.Since(over) < 10*time.Second && !recovered() {
		after, afterThere = both()
	}
	took := time.Since(over)
	w.close()
	t.Logf("cycles a second (of the control): %.0f (%.0f) before, %.1f during %v of overload (%.2f for a second of processor time), %.0f (%.0f) %.1f s after it; heap at most %d of %d MiB",
		before, beforeThere, during, length, served, after, afterThere, took.Seconds(), memory>>20, maxOverloadMemory>>20)
	if served < minCyclesPerCPUSecond {
		t.Errorf("during the overload, the clients completed %.2f lock/unlock cycles per CPU second, want at least %.2f",
			served, minCyclesPerCPUSecond)
	}
	if !recovered() {
		t.Errorf("10 s after the overload, the rate is %.0f cycles/s and that of the control group %.0f; before it, they were "+
			"%.0f and %.0f; want the ratio of the two rates to regain at least 90 %% of its earlier value",
			after, afterThere, before, beforeThere)
	}
	if memory > maxOverloadMemory {
		t.Errorf("during the overload, the heap and the stacks grew to %d MiB, want at most %d MiB", memory>>20, maxOverloadMemory>>20)
	}
}

// baselineSeconds is how long TestThroughputRecoversAfterOverload measures before the overload.
const baselineSeconds = 5

// returningClient reconnects when its node closes the stream for being stale, which an overloaded follower must do when
// seconds behind the leader. The client returns to the same node, so that the rates before and after the overload are
// comparable.
type returningClient struct {
	*testClient
	address string
}

// callWithReconnect repeats the request on a new connection until a response arrives. Any other end of the stream fails
// the test.
func (c *returningClient) callWithReconnect(req *api.Request) (r *api.Response) {
	for {
		c.id++
		req.Id = c.id
		_ = c.stream.Send(&api.ClientFrames{Requests: []*api.Request{req}}) // The reader gets the reason for a failure.
		c.waitUntil("a response", func() bool {
			if responses := c.responses[req.Id]; len(responses) > 0 {
				r = responses[0]
				delete(c.responses, req.Id)
			}
			return r != nil || (c.err != nil && strings.Contains(c.err.Error(), "out of sync with a leader"))
		})
		if r != nil {
			return r
		}
		c.t.Logf("reconnecting to the stale node %s", c.address)
		_ = c.conn.Close()
		time.Sleep(250 * time.Millisecond)
		c.testClient = connectClient(c.t, c.address)
	}
}

// lockCyclers are 16 clients that each acquire and release a lock in a loop, while the gate is open.
type lockCyclers struct {
	t    *testing.T
	c    *testCluster
	gate sync.RWMutex // read-locked during a cycle; write-locked to pause the clients
	stop chan struct{}
	done atomic.Int64
	all  sync.WaitGroup
}

func newLockCyclers(t *testing.T, c *testCluster) *lockCyclers {
	w := &lockCyclers{t: t, c: c, stop: make(chan struct{})}
	w.gate.Lock()
	for i := range 16 {
		a := &returningClient{connectClient(t, c.addressOf(i%3)), c.addressOf(i % 3)}
		session := a.openSession(10 * time.Minute)
		w.all.Go(func() {
			for n := uint64(1); w.runCycle(a, session, n, fmt.Sprint("lock", i)); n += 2 {
				w.done.Add(1)
			}
		})
	}
	return w
}

// runCycle acquires and releases a lock, with two sequence numbers of the session. The result is false if the client must
// stop.
func (w *lockCyclers) runCycle(a *returningClient, session, n uint64, name string) bool {
	w.gate.RLock()
	defer w.gate.RUnlock()
	q := acquireRequest(session, n, name)
	q.Acked = n - 1
	r := w.retryUntilDone(func() *api.Response { return a.callWithReconnect(&api.Request{Op: &api.Request_Acquire{Acquire: q}}) })
	token := r.GetAcquire().GetToken()
	if token == 0 {
		return false
	}
	if n%64 == 1 { // If the stream has ended, the release reports the reason.
		_ = a.stream.Send(&api.ClientFrames{Requests: []*api.Request{{Op: &api.Request_KeepAlive{KeepAlive: &api.KeepAliveRequest{
			Sessions: []*api.KeepAlive{{Session: session, Number: n}},
		}}}}})
	}
	return w.retryUntilDone(func() *api.Response {
		r := a.callWithReconnect(&api.Request{
			Op: &api.Request_Release{Release: &api.ReleaseRequest{Session: session, Sequence: n + 1, Name: name, Token: token}},
		})
		if code := r.GetError().GetCode(); code == api.Code_OVERLOADED || code == api.Code_NO_SPACE {
			w.t.Errorf("a release got {%v}, want it never to be rejected with OVERLOADED or NO_SPACE", r)
		}
		return r
	}) != nil
}

// retryUntilDone repeats a request unchanged until the response is final. The result is nil after a wrong response, or
// when the test is over.
func (w *lockCyclers) retryUntilDone(ask func() *api.Response) *api.Response {
	for {
		select {
		case <-w.stop:
			return nil
		default:
		}
		r := ask()
		e := r.GetError()
		switch e.GetCode() {
		case api.Code_OK:
			return r
		case api.Code_OVERLOADED, api.Code_NO_LEADER, api.Code_UNKNOWN_OUTCOME:
		default:
			w.t.Errorf("a well-behaved client got %v, want no error, OVERLOADED, NO_LEADER or UNKNOWN_OUTCOME", e)
			return nil
		}
		select {
		case <-w.stop:
		case <-time.After(time.Duration(max(10, e.GetRetryAfterMs())) * time.Millisecond):
		}
	}
}

// runOneSecond lets the clients run for a second, and returns the number of cycles.
func (w *lockCyclers) runOneSecond() float64 {
	w.gate.Unlock()
	defer w.gate.Lock()
	return w.measureRate(time.Second, new(uint64))
}

// measureRate returns the running clients' cycles per second over the duration d, and stores the peak heap size in memory.
func (w *lockCyclers) measureRate(d time.Duration, memory *uint64) float64 {
	begin, at := w.done.Load(), time.Now()
	for time.Since(at) < d {
		time.Sleep(min(50*time.Millisecond, d-time.Since(at)))
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		*memory = max(*memory, m.HeapInuse+m.StackInuse)
	}
	return float64(w.done.Load()-begin) / time.Since(at).Seconds()
}

func (w *lockCyclers) close() {
	close(w.stop)
	w.gate.Unlock()
	w.all.Wait()
}

// serveTurns runs the control process. For each input line, the clients run for a second, and the rate is printed.
func (w *lockCyclers) serveTurns() {
	defer w.close()
	printResponse("")
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		printResponse(fmt.Sprint(w.runOneSecond()))
	}
}

// startOverload prepares the cluster for the hostile clients, and sends the addresses to the hostile process. The returned
// function undoes what the hostile clients did in their session.
func (w *lockCyclers) startOverload(bad *helperProcess) (relieve func()) {
	seed := &returningClient{connectClient(w.t, w.c.addressOf(0)), w.c.addressOf(0)}
	for i := range 3 {
		seed.mustPut(fmt.Sprint("big", i), strings.Repeat("v", 1<<20))
	}
	claimant := seed.openSession(time.Minute)
	line := fmt.Sprint(claimant)
	for i := range w.c.nodes {
		line += " " + w.c.addressOf(i) + " " + w.c.nodes[i].PeerAddress()
	}
	bad.sendLine(line)
	return func() { seed.closeAfterOverload(claimant) }
}

// closeAfterOverload closes a session. The node may still be catching up, but must never reject the request for load.
func (c *returningClient) closeAfterOverload(session uint64) {
	request := &api.Request{Op: &api.Request_CloseSession{CloseSession: &api.CloseSessionRequest{Session: session}}}
	deadline, firstConnection := time.Now().Add(10*time.Second), c.testClient
	for attempt := 0; ; attempt++ {
		e := c.callWithReconnect(request).GetError()
		code, repeated := e.GetCode(), attempt > 0 || c.testClient != firstConnection
		if code == api.Code_OK || (code == api.Code_SESSION_NOT_FOUND && repeated) { // The first response may have been lost.
			return
		}
		if (code != api.Code_NO_LEADER && code != api.Code_UNKNOWN_OUTCOME) || time.Now().After(deadline) {
			c.t.Errorf("closing session %d after the overload got %v, want success within 10 s and no rejection for load", session, e)
			return
		}
		time.Sleep(time.Duration(max(10, e.GetRetryAfterMs())) * time.Millisecond)
	}
}

// helperProcess is TestThroughputRecoversAfterOverload in another process, with another role. The process reads requests and writes
// responses as lines, and exits at the end of the input.
type helperProcess struct {
	t      *testing.T
	role   string
	cmd    *exec.Cmd
	in     io.WriteCloser
	output *bufio.Scanner
}

// responsePrefix marks a helper process's response lines, to distinguish those lines from test output.
const responsePrefix = "answer:"

func printResponse(text string) { fmt.Println(responsePrefix, text) }

// startHelper starts a helper process with a role. The process is ready after its first response.
func startHelper(t *testing.T, as string) *helperProcess {
	p := &helperProcess{t: t, role: as, cmd: exec.Command(os.Args[0], "-test.run=^TestThroughputRecoversAfterOverload$")}
	p.cmd.Env = append(os.Environ(), overloadVariable+"="+as)
	p.cmd.Stderr = os.Stderr
	var err error
	p.in, err = p.cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	said, err := p.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	p.output = bufio.NewScanner(said)
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.closeAndWait)
	p.readResponse()
	return p
}

// closeAndWait closes the process's input, and waits until the process exits.
func (p *helperProcess) closeAndWait() {
	if p.cmd == nil {
		return
	}
	_ = p.in.Close()
	for p.output.Scan() {
		p.t.Logf("%s: %s", p.role, p.output.Text())
	}
	if err := p.cmd.Wait(); err != nil {
		p.t.Errorf("the %s process failed: %v", p.role, err)
	}
	p.cmd = nil
}

// sendLine sends a line and returns the response.
func (p *helperProcess) sendLine(line string) string {
	p.t.Helper()
	if _, err := fmt.Fprintln(p.in, line); err != nil {
		p.t.Fatalf("writing to the %s process failed: %v", p.role, err)
	}
	return p.readResponse()
}

func (p *helperProcess) readResponse() string {
	p.t.Helper()
	for p.output.Scan() {
		if text, ok := strings.CutPrefix(p.output.Text(), responsePrefix); ok {
			return strings.TrimSpace(text)
		}
		p.t.Logf("%s: %s", p.role, p.output.Text())
	}
	p.t.Fatalf("the output of the %s process ended with the read error %v, want a response line first", p.role, p.output.Err())
	return ""
}

// runHostileClients runs hostile clients of all kinds against the nodes that an input line names, until the input ends.
func runHostileClients(t *testing.T) {
	lines := bufio.NewScanner(os.Stdin)
	printResponse("")
	lines.Scan()
	words := strings.Fields(lines.Text())
	claimant, err := strconv.ParseUint(words[0], 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	addresses, claims := words[1:], atomic.Uint64{}
	end := make(chan struct{})
	var wg sync.WaitGroup
	over := func() bool {
		select {
		case <-end:
			return true
		default:
			return false
		}
	}
	message := func(n uint64, req ...*api.Request) []byte {
		b, _ := (&api.ClientFrames{Requests: req}).MarshalVT()
		return drpcwire.AppendFrame(nil, drpcwire.Frame{
			ID: drpcwire.ID{Stream: 1, Message: n}, Kind: drpcwire.KindMessage, Data: b, Done: true,
		})
	}
	opening := drpcwire.AppendFrame([]byte(drpcmigrate.DRPCHeader), drpcwire.Frame{
		ID: drpcwire.ID{Stream: 1, Message: 1}, Kind: drpcwire.KindInvoke, Data: []byte(streamMethod), Done: true,
	})
	opening = append(opening, message(2, &api.Request{Id: 1, Op: &api.Request_Hello{Hello: &api.Hello{}}})...)
	kinds := []func(raw net.Conn, rng *rand.Rand, n uint64) error{
		func(raw net.Conn, rng *rand.Rand, n uint64) error { // sends nothing
			time.Sleep(100 * time.Millisecond)
			return nil
		},
		func(raw net.Conn, rng *rand.Rand, n uint64) error { // sends junk
			_, err := raw.Write(randomJunk(rng))
			return err
		},
		func(raw net.Conn, rng *rand.Rand, n uint64) error { // requests much data and reads nothing
			_, err := raw.Write(message(n, &api.Request{
				Id: n,
				Op: &api.Request_Range{Range: &api.RangeRequest{Key: []byte("big0"), RangeEnd: []byte("big9")}},
			}))
			return err
		},
		func(raw net.Conn, rng *rand.Rand, n uint64) error { // sends half a message
			whole := message(n, putRequest("k", strings.Repeat("v", 1<<20)))
			_, err := raw.Write(whole[:len(whole)-1])
			time.Sleep(time.Second)
			return err
		},
		func(raw net.Conn, rng *rand.Rand, n uint64) error { // opens sessions endlessly
			var list []*api.Request
			for i := range uint64(200) {
				list = append(list, &api.Request{
					Id: n*1000 + i,
					Op: &api.Request_OpenSession{OpenSession: &api.OpenSessionRequest{Nonce: newNonce(), TtlMs: 500}},
				})
			}
			_, err := raw.Write(message(n, list...))
			return err
		},
		func(raw net.Conn, rng *rand.Rand, n uint64) error { // claims held and new locks endlessly
			var list []*api.Request
			for i := range uint64(200) {
				q := acquireRequest(claimant, claims.Add(1), fmt.Sprint("flooded", rng.IntN(1000)))
				list = append(list, &api.Request{Id: n*1000 + i, Op: &api.Request_Acquire{Acquire: q}})
			}
			_, err := raw.Write(message(n, list...))
			return err
		},
		func(raw net.Conn, rng *rand.Rand, n uint64) error { // sends too deep and too many messages
			b := deepTxn(1 << 20)
			if rng.IntN(2) == 0 {
				b = frameOfEmptyRequests(4 << 20)
			}
			_, err := raw.Write(drpcwire.AppendFrame(nil, drpcwire.Frame{
				ID: drpcwire.ID{Stream: 1, Message: n}, Kind: drpcwire.KindMessage, Data: b, Done: true,
			}))
			return err
		},
		func(raw net.Conn, rng *rand.Rand, n uint64) error { // opens watches endlessly
			var list []*api.Request
			for i := range uint64(200) {
				list = append(list, &api.Request{Id: n*1000 + i, Op: &api.Request_Watch{Watch: watchKeys("a", "z", 1)}})
			}
			_, err := raw.Write(message(n, list...))
			return err
		},
	}
	for k, kind := range kinds {
		for i := range hostileClientsPerKind {
			wg.Go(func() {
				rng := rand.New(rand.NewPCG(uint64(k), uint64(i)))
				for !over() {
					raw, err := net.DialTimeout("tcp", addresses[rng.IntN(len(addresses))], time.Second)
					if err != nil {
						continue
					}
					_ = raw.SetDeadline(time.Now().Add(3 * time.Second))
					_, err = raw.Write(opening)
					for n := uint64(3); err == nil && n < 40 && !over(); n++ {
						err = kind(raw, rng, n)
					}
					_ = raw.Close()
				}
			})
		}
	}
	printResponse("")
	for lines.Scan() {
	}
	close(end)
	wg.Wait()
	t.Logf("%d claims", claims.Load())
}
