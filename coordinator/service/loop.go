package service

import (
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/cell"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/refusal"
)

// MaxTurn is how many requests are handled in the order in which they came, between two turns of the consensus.
const MaxTurn = 4096

// maxStay is how long requests are handled, or reads answered, in the order in which they came. What is left then waits in
// the line. The consensus has a turn in between: heartbeats must not wait for large answers.
const maxStay = 5 * time.Millisecond

// loop does the work of a turn. All parts of the service share it.
type loop struct {
	cfg   Config
	cell  *cell.Cell
	line  line
	reads reads
	gate  gate

	staleness staleness
	waiting   waiting
	dirty     []*Stream // with new responses
}

func newLoop(cfg Config) *loop {
	l := &loop{cfg: cfg, cell: cfg.Cell}
	l.line = line{loop: l, of: map[string]*queue{}}
	l.reads = reads{loop: l, credit: cfg.Questions}
	l.gate = gate{loop: l, renewing: map[string]struct{}{}}
	l.staleness = staleness{log: cfg.Log, changed: cfg.StaleChanged}
	return l
}

func (l *loop) now() time.Duration        { return l.cfg.Now() }
func (l *loop) machine() *machine.Machine { return l.cell.Machine() }

// standing returns what a caller is by the state.
func (l *loop) standing(c Caller) *Standing {
	return c.Under(l.machine().Rights(), int64(l.machine().Now()))
}

// again has a call go on in a later turn, where it is judged again.
func (l *loop) again(c *Call, run func()) { l.cfg.Node.Submit(Item{Call: c, Run: run}) }

// later puts work into the line.
func (l *loop) later(it Item) {
	l.line.add(it)
	if e := l.cfg.Node.Wake(); e != nil { // also after the last turn
		l.line.refuse(e)
	}
}

// goOn has a long answer continued in another turn, unless its client has gone.
func (l *loop) goOn(c *Call, step func()) {
	if !c.Over() && !c.abandoned() {
		l.later(Item{Call: c, Run: step, Long: true})
	}
}

// room runs f, which makes an answer of at most so many bytes, once there is room for it.
func (l *loop) room(c *Call, bytes int, f func()) {
	if c.Room(bytes, f) {
		f()
	}
}

// handle runs one item.
func (l *loop) handle(it *Item) {
	defer l.survive(it.Call)
	if it.Call == nil || l.gate.admit(it.Call, it.Run) {
		it.Run()
	}
}

// guard runs the node's own work.
func (l *loop) guard(f func()) {
	defer l.survive(nil)
	f()
}

// survive lets a panic end only its call, as the state is not involved. It must be deferred.
func (l *loop) survive(c *Call) {
	if p := recover(); p != nil {
		l.cfg.Node.Panicked(p, c)
		if c != nil {
			c.Refuse(refusal.Internal(p))
		}
	}
}

// refuse and reply answer a call, and tell sends a stream a response. settle has them written.
func (l *loop) refuse(c *Call, e *api.Error) {
	if e.LeaderEndpoint != "" && l.gate.hides(c.Caller) {
		e.LeaderEndpoint = ""
	}
	l.reply(c, &api.Response{Error: e})
}

func (l *loop) reply(c *Call, r *api.Response) {
	c.Deliver(r)
	if c.Stream != nil {
		l.touch(c.Stream)
	}
}

func (l *loop) tell(st *Stream, r *api.Response) {
	st.Out.Push(r)
	l.touch(st)
}

func (l *loop) touch(st *Stream) {
	if !st.dirty {
		st.dirty = true
		l.dirty = append(l.dirty, st)
	}
}

// failure is the refusal for a command or read that got no reply. Without a leader it names the last one known.
func (l *loop) failure(err error) *api.Error {
	e := refusal.Of(err)
	if e.Code == api.Code_NO_LEADER || e.Code == api.Code_UNKNOWN_OUTCOME {
		e.LeaderEndpoint = l.cfg.Peers.Hint().GetEndpoint()
	}
	return e
}

// promptStreams is the largest number of streams that are written within the turn, which saves a wakeup.
const promptStreams = 4

// settle ends each piece of work.
func (l *loop) settle() {
	// 1. Calls that wait may have their answers.
	if len(l.waiting.list) > 0 {
		l.guard(func() { l.waiting.look(false) })
	}
	// 2. The leader confirms all reads that have gathered.
	l.reads.ask()
	// 3. New responses are written.
	few := len(l.dirty) <= promptStreams
	for i, st := range l.dirty {
		st.dirty = false
		st.Out.Holds(len(st.attached) > 0 || st.watches != nil && st.watches.Any())
		st.Out.Write(few)
		l.dirty[i] = nil
	}
	l.dirty = l.dirty[:0]
}
