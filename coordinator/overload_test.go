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

// overload is how long TestOverloadIsOver loads the cluster; it is not run
// without.
const overload = "CONCH_OVERLOAD"

// What a process of TestOverloadIsOver is besides the servers and their clients.
const (
	asControl = "control"
	asHostile = "hostile"
)

// Of each bad kind there are badOfKind clients.
const badOfKind = 12

// What the hostile ones can make the state hold at most. They get there in a few
// seconds.
const (
	mostSessions = 10_000
	mostClaims   = 20_000 // of the one session that they use
)

// mostMemory is what the three nodes and the 16 clients may take together, all in
// one process: by what docs/limits.md allows for each hostile client and
// docs/performance.md says of sessions and locks, and as much again that is garbage
// and not collected yet.
const mostMemory = 2 * (2*badOfKind*(16<<20) + // answers that are not read, of ranges and of watches
	badOfKind*(4<<20) + // half messages
	badOfKind*(8<<20) + // messages that are too deep or too many, until they are refused
	3*(mostSessions*2000+mostClaims*1300) + 32<<20)

// leastServed is how many cycles the 16 do together at the least for each second of
// processor time of the overload, of which the hostile ones have most.
const leastServed = 2.0

// TestOverloadIsOver measures: 16 clients take and give back locks of three nodes,
// then hostile ones do what they can for a while, then they are gone. Memory
// stays within the bound that is stated, the 16 are served meanwhile, and within
// ten seconds they do 90 % of what they did before.
//
// What a shared machine does in a second changes by half within ten of them. So
// each second is held against one of a control: the same nodes and clients in
// another process, which nobody is hostile to and which have turns with these.
func TestOverloadIsOver(t *testing.T) {
	text := os.Getenv(overload)
	switch text {
	case "":
		t.Skipf("it measures, for a minute of real time, and takes the whole machine: go run ./chaos overload runs it (%s=15s)", overload)
	case asHostile:
		beHostile(t)
		return
	}
	c := newCluster(t, 3, func(cfg *Config) {
		cfg.Limits.Sessions, cfg.Limits.ClaimsOfSession = mostSessions, mostClaims
	})
	w := newCyclers(t, c)
	if text == asControl {
		w.serveTurns()
		return
	}
	length, err := time.ParseDuration(text)
	if err != nil {
		t.Fatal(err)
	}
	other := startAs(t, asControl)
	// both is what the two do in a second, one after the other.
	both := func() (here, there float64) {
		here = w.turn()
		there, err := strconv.ParseFloat(other.ask(""), 64)
		if err != nil {
			t.Fatalf("the control: %v", err)
		}
		return here, there
	}
	both() // begins the sessions
	before, beforeThere := 0.0, 0.0
	for range seconds {
		here, there := both()
		before, beforeThere = before+here/seconds, beforeThere+there/seconds
	}
	bad := startAs(t, asHostile)
	relieve := w.burden(bad)
	var memory uint64
	w.gate.Unlock()
	processor := cpuTime()
	during := w.rate(length, &memory)
	processor = cpuTime() - processor
	served := during * length.Seconds() / max(processor.Seconds(), 0.1)
	bad.end()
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
		before, beforeThere, during, length, served, after, afterThere, took.Seconds(), memory>>20, mostMemory>>20)
	if served < leastServed {
		t.Errorf("%.2f cycles for a second of processor time were done during the overload, %.2f are the least", served, leastServed)
	}
	if !recovered() {
		t.Errorf("%.0f cycles a second 10 s after the overload, and %.0f of the control: before it were %.0f and %.0f", after, afterThere, before, beforeThere)
	}
	if memory > mostMemory {
		t.Errorf("the heap grew to %d MiB, at most %d are allowed", memory>>20, mostMemory>>20)
	}
}

// seconds is for how many TestOverloadIsOver measures before the overload.
const seconds = 5

// returningClient reconnects when its node sends it away for being stale, which an overloaded follower must do once it is seconds
// behind the leader. The client returns to the same node, so that the rates before and after the overload are comparable.
type returningClient struct {
	*client
	address string
}

// call repeats the request on a new connection until it gets a response. Any other end of the stream fails the test.
func (c *returningClient) call(req *api.Request) (r *api.Response) {
	for {
		c.id++
		req.Id = c.id
		_ = c.stream.Send(&api.ClientFrames{Requests: []*api.Request{req}}) // The reader gets the reason for a failure.
		c.await("a response", func() bool {
			if responses := c.answers[req.Id]; len(responses) > 0 {
				r = responses[0]
				delete(c.answers, req.Id)
			}
			return r != nil || c.err != nil && strings.Contains(c.err.Error(), "out of sync with a leader")
		})
		if r != nil {
			return r
		}
		c.t.Logf("reconnecting to the stale node %s", c.address)
		_ = c.conn.Close()
		time.Sleep(250 * time.Millisecond)
		c.client = connect(c.t, c.address)
	}
}

// cyclers are 16 clients that take a lock each and give it back, over and over, as
// long as they are let.
type cyclers struct {
	t    *testing.T
	c    *cluster
	gate sync.RWMutex // read by a cycle; written by who does not let them
	stop chan struct{}
	done atomic.Int64
	all  sync.WaitGroup
}

func newCyclers(t *testing.T, c *cluster) *cyclers {
	w := &cyclers{t: t, c: c, stop: make(chan struct{})}
	w.gate.Lock()
	for i := range 16 {
		a := &returningClient{connect(t, c.address(i%3)), c.address(i % 3)}
		session := a.open(10 * time.Minute)
		w.all.Go(func() {
			for n := uint64(1); w.cycle(a, session, n, fmt.Sprint("lock", i)); n += 2 {
				w.done.Add(1)
			}
		})
	}
	return w
}

// cycle is one of them, with two numbers of the session. False is returned when
// there shall be no other.
func (w *cyclers) cycle(a *returningClient, session, n uint64, name string) bool {
	w.gate.RLock()
	defer w.gate.RUnlock()
	q := acquire(session, n, name)
	q.Acked = n - 1
	r := w.until(func() *api.Response { return a.call(&api.Request{Op: &api.Request_Acquire{Acquire: q}}) })
	token := r.GetAcquire().GetToken()
	if token == 0 {
		return false
	}
	if n%64 == 1 { // If the stream has ended, the release finds out why.
		_ = a.stream.Send(&api.ClientFrames{Requests: []*api.Request{{Op: &api.Request_KeepAlive{KeepAlive: &api.KeepAliveRequest{
			Sessions: []*api.KeepAlive{{Session: session, Number: n}},
		}}}}})
	}
	return w.until(func() *api.Response {
		r := a.call(&api.Request{Op: &api.Request_Release{Release: &api.ReleaseRequest{Session: session, Sequence: n + 1, Name: name, Token: token}}})
		if code := r.GetError().GetCode(); code == api.Code_OVERLOADED || code == api.Code_NO_SPACE {
			w.t.Errorf("a release was refused for load: %v", r)
		}
		return r
	}) != nil
}

// until asks again, unchanged, until the answer is one. Nil is none: it was wrong,
// or all is over.
func (w *cyclers) until(ask func() *api.Response) *api.Response {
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
			w.t.Errorf("a client that does nothing wrong: %v", e)
			return nil
		}
		select {
		case <-w.stop:
		case <-time.After(time.Duration(max(10, e.GetRetryAfterMs())) * time.Millisecond):
		}
	}
}

// turn lets them for a second and says how many cycles they did in it.
func (w *cyclers) turn() float64 {
	w.gate.Unlock()
	defer w.gate.Lock()
	return w.rate(time.Second, new(uint64))
}

// rate watches those that are let for a while and says how many cycles they did in
// a second, and the largest heap meanwhile.
func (w *cyclers) rate(d time.Duration, memory *uint64) float64 {
	begin, at := w.done.Load(), time.Now()
	for time.Since(at) < d {
		time.Sleep(min(50*time.Millisecond, d-time.Since(at)))
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		*memory = max(*memory, m.HeapInuse+m.StackInuse)
	}
	return float64(w.done.Load()-begin) / time.Since(at).Seconds()
}

func (w *cyclers) close() {
	close(w.stop)
	w.gate.Unlock()
	w.all.Wait()
}

// serveTurns is the control: a line that comes is a turn, and one with the rate is
// the answer.
func (w *cyclers) serveTurns() {
	defer w.close()
	answer("")
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		answer(fmt.Sprint(w.turn()))
	}
}

// burden prepares the cluster for the hostile ones and tells them where it is. The
// function it returns takes back what they did in the name of the session they
// were told.
func (w *cyclers) burden(bad *part) (relieve func()) {
	seed := connect(w.t, w.c.address(0))
	for i := range 3 {
		seed.put(fmt.Sprint("big", i), strings.Repeat("v", 1<<20))
	}
	claimant := seed.open(time.Minute)
	line := fmt.Sprint(claimant)
	for i := range w.c.nodes {
		line += " " + w.c.address(i) + " " + w.c.nodes[i].PeerAddress()
	}
	bad.ask(line)
	return func() {
		if r := seed.call(&api.Request{Op: &api.Request_CloseSession{CloseSession: &api.CloseSessionRequest{Session: claimant}}}); r.GetError() != nil {
			w.t.Errorf("the end of the session with all the claims: %v", r)
		}
	}
}

// A part is TestOverloadIsOver in another process, as something else than itself.
// It is asked by lines and answers with lines; without more of them it ends.
type part struct {
	t    *testing.T
	as   string
	cmd  *exec.Cmd
	in   io.WriteCloser
	said *bufio.Scanner
}

// answers begins the lines of a part that are not of the test's own output.
const answers = "answer:"

func answer(text string) { fmt.Println(answers, text) }

// startAs starts one; it is ready when it has answered for the first time.
func startAs(t *testing.T, as string) *part {
	p := &part{t: t, as: as, cmd: exec.Command(os.Args[0], "-test.run=^TestOverloadIsOver$")}
	p.cmd.Env = append(os.Environ(), overload+"="+as)
	p.cmd.Stderr = os.Stderr
	var err error
	if p.in, err = p.cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	said, err := p.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	p.said = bufio.NewScanner(said)
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.end)
	p.hear()
	return p
}

// end lets it end and waits for that.
func (p *part) end() {
	if p.cmd == nil {
		return
	}
	_ = p.in.Close()
	for p.said.Scan() {
		p.t.Logf("%s: %s", p.as, p.said.Text())
	}
	if err := p.cmd.Wait(); err != nil {
		p.t.Errorf("%s: %v", p.as, err)
	}
	p.cmd = nil
}

// ask sends a line and returns the answer.
func (p *part) ask(line string) string {
	p.t.Helper()
	if _, err := fmt.Fprintln(p.in, line); err != nil {
		p.t.Fatalf("%s: %v", p.as, err)
	}
	return p.hear()
}

func (p *part) hear() string {
	p.t.Helper()
	for p.said.Scan() {
		if text, ok := strings.CutPrefix(p.said.Text(), answers); ok {
			return strings.TrimSpace(text)
		}
		p.t.Logf("%s: %s", p.as, p.said.Text())
	}
	p.t.Fatalf("%s has ended: %v", p.as, p.said.Err())
	return ""
}

// beHostile is clients of all bad kinds, against the nodes that a line names, until
// there are no more lines.
func beHostile(t *testing.T) {
	lines := bufio.NewScanner(os.Stdin)
	answer("")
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
		return drpcwire.AppendFrame(nil, drpcwire.Frame{ID: drpcwire.ID{Stream: 1, Message: n}, Kind: drpcwire.KindMessage, Data: b, Done: true})
	}
	opening := drpcwire.AppendFrame([]byte(drpcmigrate.DRPCHeader), drpcwire.Frame{
		ID: drpcwire.ID{Stream: 1, Message: 1}, Kind: drpcwire.KindInvoke, Data: []byte(streamMethod), Done: true,
	})
	opening = append(opening, message(2, &api.Request{Id: 1, Op: &api.Request_Hello{Hello: &api.Hello{}}})...)
	kinds := []func(raw net.Conn, rng *rand.Rand, n uint64) error{
		func(raw net.Conn, rng *rand.Rand, n uint64) error { // silence
			time.Sleep(100 * time.Millisecond)
			return nil
		},
		func(raw net.Conn, rng *rand.Rand, n uint64) error { // junk
			_, err := raw.Write(junkOf(rng))
			return err
		},
		func(raw net.Conn, rng *rand.Rand, n uint64) error { // asks for much and reads nothing
			_, err := raw.Write(message(n, &api.Request{Id: n, Op: &api.Request_Range{Range: &api.RangeRequest{Key: []byte("big0"), RangeEnd: []byte("big9")}}}))
			return err
		},
		func(raw net.Conn, rng *rand.Rand, n uint64) error { // half a message
			whole := message(n, putRequest("k", strings.Repeat("v", 1<<20)))
			_, err := raw.Write(whole[:len(whole)-1])
			time.Sleep(time.Second)
			return err
		},
		func(raw net.Conn, rng *rand.Rand, n uint64) error { // sessions without end
			var list []*api.Request
			for i := range uint64(200) {
				list = append(list, &api.Request{Id: n*1000 + i, Op: &api.Request_OpenSession{OpenSession: &api.OpenSessionRequest{Nonce: newNonce(), TtlMs: 500}}})
			}
			_, err := raw.Write(message(n, list...))
			return err
		},
		func(raw net.Conn, rng *rand.Rand, n uint64) error { // claims without end, of locks that others hold and of new ones
			var list []*api.Request
			for i := range uint64(200) {
				q := acquire(claimant, claims.Add(1), fmt.Sprint("flooded", rng.IntN(1000)))
				list = append(list, &api.Request{Id: n*1000 + i, Op: &api.Request_Acquire{Acquire: q}})
			}
			_, err := raw.Write(message(n, list...))
			return err
		},
		func(raw net.Conn, rng *rand.Rand, n uint64) error { // too deep, and too many
			b := deepTxn(1 << 20)
			if rng.IntN(2) == 0 {
				b = flat(4 << 20)
			}
			_, err := raw.Write(drpcwire.AppendFrame(nil, drpcwire.Frame{ID: drpcwire.ID{Stream: 1, Message: n}, Kind: drpcwire.KindMessage, Data: b, Done: true}))
			return err
		},
		func(raw net.Conn, rng *rand.Rand, n uint64) error { // watches without end
			var list []*api.Request
			for i := range uint64(200) {
				list = append(list, &api.Request{Id: n*1000 + i, Op: &api.Request_Watch{Watch: watchKeys("a", "z", 1)}})
			}
			_, err := raw.Write(message(n, list...))
			return err
		},
	}
	for k, kind := range kinds {
		for i := range badOfKind {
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
	answer("")
	for lines.Scan() {
	}
	close(end)
	wg.Wait()
	t.Logf("%d claims", claims.Load())
}
