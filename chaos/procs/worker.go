//go:build linux

package procs

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conch-lock/conch/chaos/check"
	"github.com/conch-lock/conch/chaos/recorder"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
)

// instant is a reading of CLOCK_BOOTTIME, which all processes on the host share and which counts suspended time. The SDK uses the same
// clock.
type instant = time.Duration

// now returns the current instant.
func now() instant { return readClock(unix.CLOCK_BOOTTIME) }

func readClock(clock int32) instant {
	var ts unix.Timespec
	if err := unix.ClockGettime(clock, &ts); err != nil {
		panic(err) // Linux has had both clocks since 2.6.39.
	}
	return time.Duration(ts.Nano())
}

// clientSpec describes a client: its job and the nodes that it connects to. Client processes receive the spec as JSON.
type clientSpec struct {
	Name      string
	Job       recorder.Job
	TTL       time.Duration
	Endpoints []string
	Pinned    string // The only node that the client connects to. If empty, the client follows the leader.
	Seed      uint64
	YieldFile string        // While this file exists, a Go client releases its grants early.
	Suspended time.Duration // How long the host has been suspended, for clients whose clock does not count that time.
}

// worker is a client that runs a workload, in this process or in a separate process.
type worker struct {
	clientSpec
	recorder *recorder.Worker
	gate     *clientGate
	site     int // The index of the node beside which the client runs, in a run with sites.
}

func newWorker(s clientSpec, to recorder.Sink) *worker {
	return &worker{clientSpec: s, gate: newClientGate(), recorder: &recorder.Worker{
		Name: s.Name, Sink: to, Now: now, Rand: rand.New(rand.NewPCG(s.Seed, 0)),
		TTL: s.TTL, Pace: 12 * time.Millisecond, Pinned: s.Pinned, MustYield: s.mustYield,
	}}
}

func (s clientSpec) mustYield() bool {
	_, err := os.Stat(s.YieldFile)
	return err == nil
}

// runWorkload connects to the cluster and repeats the worker's job until ctx ends.
func (w *worker) runWorkload(ctx context.Context) {
	for ctx.Err() == nil {
		c, err := sdk.Dial(ctx, sdk.Config{
			Endpoints: w.Endpoints, Name: w.Name, IgnoreLeader: w.Pinned != "", Dial: w.gate.dial,
			Slog: slog.New(slog.DiscardHandler), // The history has the losses.
		})
		if err != nil {
			recorder.Sleep(ctx, 100*time.Millisecond)
			continue
		}
		defer c.Close()
		w.recorder.SDK = c
		w.recorder.Run(ctx, w.Job)
	}
}

// clientSpecVariable names the environment variable that makes this program run as a client process. The value is a clientSpec as
// JSON.
const clientSpecVariable = "CONCH_CHAOS_CLIENT"

// clientMessage is one line of output of a client process.
type clientMessage struct {
	Begin   *check.Operation
	End     *check.Operation
	ID      int // Identifies the operation until the process restarts.
	Until   check.Time
	Session *check.Session
	Notice  *check.Notice
	Lost    *recorder.Loss
	Count   string
	Write   string // The name of the lock whose resource is written with Token.
	Token   sdk.Token
}

// pipeSink is a recorder.Sink that sends each record to the parent process.
type pipeSink struct {
	mu  sync.Mutex
	out *json.Encoder
	ids int
}

func (o *pipeSink) sendMessage(m clientMessage) {
	o.mu.Lock()
	defer o.mu.Unlock()
	_ = o.out.Encode(m) // If the parent has stopped reading, this process is about to be killed.
}

func (o *pipeSink) Begin(x check.Operation) int {
	o.mu.Lock()
	o.ids++
	id := o.ids
	o.mu.Unlock()
	o.sendMessage(clientMessage{Begin: &x, ID: id})
	return id
}

func (o *pipeSink) End(id int, x check.Operation) { o.sendMessage(clientMessage{End: &x, ID: id}) }
func (o *pipeSink) Until(id int, until check.Time) {
	o.sendMessage(clientMessage{Until: until, ID: id})
}
func (o *pipeSink) Session(s check.Session)          { o.sendMessage(clientMessage{Session: &s}) }
func (o *pipeSink) Notice(x check.Notice)            { o.sendMessage(clientMessage{Notice: &x}) }
func (o *pipeSink) Lost(l recorder.Loss)             { o.sendMessage(clientMessage{Lost: &l}) }
func (o *pipeSink) Count(s string)                   { o.sendMessage(clientMessage{Count: s}) }
func (o *pipeSink) MayBeRevoked(uint64, uint64) bool { return false }
func (o *pipeSink) Write(name string, token sdk.Token) error {
	o.sendMessage(clientMessage{Write: name, Token: token})
	return nil // The client does not wait to learn whether the token was rejected.
}

// runClientProcess is the main function of a client process.
func runClientProcess(text string) int {
	var s clientSpec
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 2
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	newWorker(s, &pipeSink{out: json.NewEncoder(os.Stdout)}).runWorkload(ctx)
	return 0
}

// clientProcess is a client that runs as a separate process.
type clientProcess struct {
	worker *worker // The worker's sink receives the messages of the process.
	// program is the command line. If program is empty, the client runs this executable. The process runs in dir, and any output in
	// stderrFile is a violation.
	program         []string
	dir, stderrFile string

	mu   sync.Mutex
	cmd  *exec.Cmd
	done chan struct{}
}

// foreignClient is a client in another language. The paths in its command line are relative to the repository root.
type foreignClient struct {
	language recorder.Job // The program itself determines the workload.
	program  []string
}

// foreignClients lists the clients that need no build. installedForeignClients adds the Java client if it has been built.
var foreignClients = []foreignClient{
	{"python", []string{"python3", "-B", "chaos/procs/client.py"}},
	{"node", []string{"node", "chaos/procs/client.mjs"}},
}

// start starts the process, which must not be running.
func (p *clientProcess) start() error {
	text, err := json.Marshal(p.worker.clientSpec)
	if err != nil {
		return err
	}
	program := p.program
	if len(program) == 0 {
		self, err := os.Executable()
		if err != nil {
			return err
		}
		program = []string{self, "procs"}
	}
	cmd := exec.Command(program[0], program[1:]...)
	cmd.Env = append(os.Environ(), clientSpecVariable+"="+string(text), "CONCH_ENDPOINTS="+strings.Join(p.worker.Endpoints, ","))
	cmd.SysProcAttr, cmd.Dir = cluster.ProcessAttributes(), p.dir
	if p.stderrFile != "" {
		file, err := os.OpenFile(p.stderrFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
		if err != nil {
			return err
		}
		defer file.Close() // The child process has its own descriptor.
		cmd.Stderr = file
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start client %s: %w", p.worker.Name, err)
	}
	done := make(chan struct{})
	p.mu.Lock()
	p.cmd, p.done = cmd, done
	p.mu.Unlock()
	go func() { // The goroutine ends when the process exits.
		defer close(done)
		p.readMessages(out)
		_ = cmd.Wait()
	}()
	return nil
}

// readMessages records the messages of the process until the process exits.
func (p *clientProcess) readMessages(out io.Reader) {
	ids := map[int]int{} // Maps the operation IDs of the process to IDs in the history.
	lines := bufio.NewScanner(out)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		var m clientMessage
		if json.Unmarshal(lines.Bytes(), &m) == nil {
			p.recordMessage(m, ids)
		}
	}
}

func (p *clientProcess) recordMessage(m clientMessage, ids map[int]int) {
	to := p.worker.recorder.Sink
	switch {
	case m.Begin != nil:
		ids[m.ID] = to.Begin(*m.Begin)
	case m.End != nil:
		to.End(ids[m.ID], *m.End)
		k := m.End.Kind
		if m.End.Outcome == check.Done && (k == check.Acquire || k == check.Reuse || k == check.Campaign || k == check.Keys) {
			p.worker.recorder.Served.Add(1)
		}
	case m.Until != 0:
		to.Until(ids[m.ID], m.Until)
	case m.Session != nil:
		to.Session(*m.Session)
	case m.Notice != nil:
		to.Notice(*m.Notice)
	case m.Lost != nil:
		to.Lost(*m.Lost)
	case m.Count != "":
		to.Count(m.Count)
	case m.Write != "":
		_ = to.Write(m.Write, m.Token)
	}
}

func (p *clientProcess) signal(sig os.Signal) error {
	p.mu.Lock()
	cmd := p.cmd
	p.mu.Unlock()
	if cmd == nil {
		return errors.New("it was never started")
	}
	if err := cmd.Process.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("client %s: send %v: %w", p.worker.Name, sig, err)
	}
	return nil
}

// kill kills the process and waits until all of its messages are recorded.
func (p *clientProcess) kill() {
	p.mu.Lock()
	done := p.done
	p.mu.Unlock()
	if done == nil {
		return
	}
	_ = p.signal(os.Kill)
	<-done
}
