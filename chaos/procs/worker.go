//go:build linux

package procs

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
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
	"github.com/conch-lock/conch/internal/testing/cluster"
	"github.com/conch-lock/conch/sdk"
)

// instant is a moment on the clock that all processes of this machine share
// and that counts suspension: the one that the SDK goes by.
type instant = time.Duration

// now reads it.
func now() instant { return read(unix.CLOCK_BOOTTIME) }

func read(clock int32) instant {
	var ts unix.Timespec
	if err := unix.ClockGettime(clock, &ts); err != nil {
		panic(err) // every Linux since 2.6.39 has them
	}
	return time.Duration(ts.Nano())
}

// spec is a client, its job, and the nodes that it connects to.
type spec struct {
	Name      string
	Job       recorder.Job
	TTL       time.Duration
	Endpoints []string
	Pinned    string // the only node that it connects to; empty: it goes where the leader is
	Seed      uint64
	Suspended time.Duration // for how long the machine was so far, for clocks that do not count it
}

// worker is a client at work, in this process or in one of its own.
type worker struct {
	spec
	by   *recorder.Worker
	gate *gate
}

func newWorker(s spec, to recorder.Sink) *worker {
	return &worker{s, &recorder.Worker{
		Client: recorder.Client{Name: s.Name, Sink: to, Now: now}, Rand: rand.New(rand.NewPCG(s.Seed, 0)),
		TTL: s.TTL, Pace: 12 * time.Millisecond, Pinned: s.Pinned,
	}, newGate()}
}

// work goes on until the context ends.
func (w *worker) work(ctx context.Context) {
	for ctx.Err() == nil {
		c, err := sdk.Dial(ctx, sdk.Config{Endpoints: w.Endpoints, Name: w.Name, IgnoreLeader: w.Pinned != "", Dial: w.gate.dial})
		if err != nil {
			recorder.Rest(ctx, 100*time.Millisecond)
			continue
		}
		defer c.Close()
		w.by.SDK = c
		w.by.Work(ctx, w.Job)
	}
}

// asClient names the environment variable that makes this program a client
// process: a spec as JSON.
const asClient = "CONCH_CHAOS_CLIENT"

// message is one line of output of a client process.
type message struct {
	Begin   *check.Operation
	End     *check.Operation
	ID      int // of the operation, within this life of the process
	Until   check.Time
	Session *check.Session
	Notice  *check.Notice
	Lost    *recorder.Loss
	Count   string
	Write   string // the name of the lock, with
	Token   sdk.Token
}

// output records by writing to the process that started this one.
type output struct {
	mu  sync.Mutex
	out *json.Encoder
	ids int
}

func (o *output) write(m message) {
	o.mu.Lock()
	defer o.mu.Unlock()
	_ = o.out.Encode(m) // when it cannot be read, this process is about to be killed
}

func (o *output) Begin(x check.Operation) int {
	o.mu.Lock()
	o.ids++
	id := o.ids
	o.mu.Unlock()
	o.write(message{Begin: &x, ID: id})
	return id
}

func (o *output) End(id int, x check.Operation)  { o.write(message{End: &x, ID: id}) }
func (o *output) Until(id int, until check.Time) { o.write(message{Until: until, ID: id}) }
func (o *output) Session(s check.Session)        { o.write(message{Session: &s}) }
func (o *output) Notice(x check.Notice)          { o.write(message{Notice: &x}) }
func (o *output) Lost(l recorder.Loss)           { o.write(message{Lost: &l}) }
func (o *output) Count(s string)                 { o.write(message{Count: s}) }
func (o *output) Doomed(uint64, uint64) bool     { return false }
func (o *output) Write(name string, token sdk.Token) error {
	o.write(message{Write: name, Token: token})
	return nil // it does not wait to hear whether the token was refused
}

// clientProcess is the main function of a client process.
func clientProcess(text string) int {
	var s spec
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 2
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	newWorker(s, &output{out: json.NewEncoder(os.Stdout)}).work(ctx)
	return 0
}

// process is a client that runs as a process of its own.
type process struct {
	worker *worker // its sink takes the messages of the process
	// program writes them; empty: this one. It runs in dir, and nothing may be in the file of its complaints.
	program         []string
	dir, complaints string

	mu   sync.Mutex
	cmd  *exec.Cmd
	done chan struct{}
}

// foreignClient is a client in another language. Its program is below the root of the source.
type foreignClient struct {
	language recorder.Job // what it does is up to the program
	program  []string
}

// foreignClients need no build. The Java client joins them once it is built.
var foreignClients = []foreignClient{
	{"python", []string{"python3", "-B", "chaos/procs/client.py"}},
	{"node", []string{"node", "chaos/procs/client.mjs"}},
}

// start starts it; it must not run.
func (p *process) start() error {
	text, err := json.Marshal(p.worker.spec)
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
	cmd.Env = append(os.Environ(), asClient+"="+string(text), "CONCH_ENDPOINTS="+strings.Join(p.worker.Endpoints, ","))
	cmd.SysProcAttr, cmd.Dir = cluster.ProcessAttributes(), p.dir
	if p.complaints != "" {
		file, err := os.OpenFile(p.complaints, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
		if err != nil {
			return err
		}
		defer file.Close() // the process has its own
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
	go func() { // ends with the process
		defer close(done)
		p.listen(out)
		_ = cmd.Wait()
	}()
	return nil
}

// listen takes the messages of one life of the process.
func (p *process) listen(out io.Reader) {
	ids := map[int]int{} // of its operations in the history
	lines := bufio.NewScanner(out)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		var m message
		if json.Unmarshal(lines.Bytes(), &m) == nil {
			p.take(m, ids)
		}
	}
}

func (p *process) take(m message, ids map[int]int) {
	to := p.worker.by.Sink
	switch {
	case m.Begin != nil:
		ids[m.ID] = to.Begin(*m.Begin)
	case m.End != nil:
		to.End(ids[m.ID], *m.End)
		if k := m.End.Kind; m.End.Outcome == check.Done && (k == check.Acquire || k == check.Reuse || k == check.Campaign || k == check.Keys) {
			p.worker.by.Served.Add(1)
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

func (p *process) signal(sig os.Signal) error {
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

// kill ends it at once and waits until all its messages are taken.
func (p *process) kill() {
	p.mu.Lock()
	done := p.done
	p.mu.Unlock()
	if done == nil {
		return
	}
	_ = p.signal(os.Kill)
	<-done
}
