package sdk

import (
	"cmp"
	"container/heap"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
)

// SessionOption configures a new session.
type SessionOption func(*sessionOptions)

type sessionOptions struct {
	ttl      time.Duration
	labels   map[string]string
	progress time.Duration
}

// WithTTL sets the session's time to live, from 500 ms to 24 h in whole milliseconds. The cluster ends the session
// after that long without a keep-alive. The client gives the session up after 90% of the TTL.
func WithTTL(ttl time.Duration) SessionOption { return func(o *sessionOptions) { o.ttl = ttl } }

// WithLabels attaches labels to the session and its locks, where operators can see them. A session can have 16
// labels, with keys of up to 64 bytes and values of up to 256 bytes. The labels host, pid, cmd (the binary) and
// client ([Config.Name]) are set automatically.
func WithLabels(labels map[string]string) SessionOption {
	return func(o *sessionOptions) { o.labels = labels }
}

func sessionOptionsOf(opts []SessionOption) (sessionOptions, error) {
	o := sessionOptions{ttl: DefaultTTL}
	for _, opt := range opts {
		opt(&o)
	}
	return o, o.check()
}

func (o *sessionOptions) check() error {
	if o.ttl < MinTTL || o.ttl > MaxTTL {
		return invalid("open session", "", "invalid TTL %v: must be between %v and %v", o.ttl, MinTTL, MaxTTL)
	}
	if o.ttl%time.Millisecond != 0 {
		return invalid("open session", "", "invalid TTL %v: must be a whole number of milliseconds", o.ttl)
	}
	if o.progress < 0 {
		return invalid("open session", "", "invalid stall timeout %v: must not be negative", o.progress)
	}
	return checkLabels("open session", o.labels)
}

// NewSession opens a session. A retry after a lost response never opens a second one. ctx limits only this call:
// the session lasts until it is closed or lost, or the client is closed.
func (c *Client) NewSession(ctx context.Context, opts ...SessionOption) (*Session, error) {
	return c.sessions.openNew(ctx, opts)
}

// sessions are the client's live sessions. It opens them and keeps them alive.
type sessions struct {
	*core
	conns *connector
	calls *calls

	labels map[string]string // of each session, and with it of its claims
	byID   map[SessionID]*Session
	agenda agenda              // the same ones
	blocks map[string][]*block // of all sessions, by lock, until the cell has ended them
	opened uint64              // sessions so far
	since  time.Duration       // when the client began: slots of keep-alives are counted from then
}

// newSession is a session that is being opened.
type newSession struct {
	all       *sessions
	ca        *call
	ttl       time.Duration
	answers   chan opened // has room for one
	abandoned bool        // guarded by core.mu
}

type opened struct {
	s   *Session
	err error
}

// openNew is NewSession. Locks mu.
func (c *sessions) openNew(ctx context.Context, opts []SessionOption) (*Session, error) {
	o, err := sessionOptionsOf(opts)
	if err != nil {
		return nil, err
	}
	op, err := c.request(ctx, o)
	if err != nil {
		return nil, err
	}
	return op.wait(ctx)
}

// request sends the request for a new session. Locks mu.
func (c *sessions) request(ctx context.Context, o sessionOptions) (*newSession, error) {
	nonce := make([]byte, 16)
	if _, err := rand.Read(nonce); err != nil {
		return nil, fmt.Errorf("open session: cannot generate a random nonce: %w", err)
	}
	op := &newSession{all: c, ttl: o.ttl, answers: make(chan opened, 1)}
	op.ca = &call{op: "open session", kind: repeatable, req: &api.Request{Op: &api.Request_OpenSession{OpenSession: &api.OpenSessionRequest{
		Cell: c.cfg.Cell, Nonce: nonce, TtlMs: uint64(o.ttl / time.Millisecond), Labels: withLabels(o.labels, c.labels),
	}}}}
	op.ca.finish = func(resp *api.Response, err error) {
		if err == nil {
			err = c.checkOpened(resp.GetOpenSession())
		}
		if err != nil {
			op.answers <- opened{nil, err}
			return
		}
		s := c.add(op.ca, resp.GetOpenSession())
		s.progress = o.progress
		if op.abandoned {
			s.shut()
		}
		op.answers <- opened{s, nil}
	}
	return op, c.calls.submit(ctx, op.ca)
}

// wait returns the session when it is open, or closes it when the context ends before. Locks mu.
func (op *newSession) wait(ctx context.Context) (*Session, error) {
	c := op.all
	var s *Session
	select {
	case a := <-op.answers:
		if a.err != nil {
			return nil, a.err
		}
		s = a.s
	case <-ctx.Done():
		c.mu.Lock()
		defer c.mu.Unlock()
		err := c.calls.waitError(ctx, op.ca)
		select {
		case a := <-op.answers: // at the same moment
			if a.s != nil {
				a.s.shut()
			}
		default:
			// If the request was sent, the session may be open: close it when the
			// answer comes, or give up when it has expired by itself.
			op.abandoned = true
			if !op.ca.sent {
				c.calls.remove(op.ca)
				break
			}
			c.calls.giveUpAt(op.ca, c.cfg.Now()+op.ttl)
		}
		return nil, err
	}
	select {
	case <-s.beats.proof:
		return s, nil
	case <-s.done:
		return nil, s.Err()
	case <-ctx.Done():
		c.mu.Lock()
		defer c.mu.Unlock()
		s.shut()
		return nil, &waitError{op: "open session", ctx: causeOf(ctx), note: "the cluster opened the session too late, so it is being closed"}
	}
}

// checkOpened refuses an answer that no correct server gives. A session with a time to live
// of 0, for example, would need keep-alives without a pause.
func (c *sessions) checkOpened(r *api.OpenSessionResponse) error {
	id, ttl := SessionID(r.GetSession()), millis(r.GetTtlMs())
	known := c.byID[id]
	if id != 0 && ttl >= MinTTL && ttl <= MaxTTL && (known == nil || known.on != c.conns.current) {
		return nil
	}
	return &Error{Op: "open session", Code: CodeInternal,
		Message: fmt.Sprintf("invalid response from the server: session %v with a TTL of %d ms", id, r.GetTtlMs())}
}

// add makes the session of a reply. Its time counts from when the request was first
// sent, because the cell may have opened it at once. If that leaves too little time,
// a keep-alive must be acknowledged before the user gets the session.
func (c *sessions) add(ca *call, r *api.OpenSessionResponse) *Session {
	ttl := millis(r.GetTtlMs())
	if other := c.byID[SessionID(r.GetSession())]; other != nil {
		other.lose(sessionLost(other, CodeSessionNotFound)) // a cell uses an id once, so this one belongs to another cell
	}
	s := &Session{
		all: c, id: SessionID(r.GetSession()), ttl: ttl, safe: ttl / safeDen * safeNum,
		nonce: ca.req.GetOpenSession().GetNonce(), labels: ca.req.GetOpenSession().GetLabels(), on: c.conns.current,
		done: make(chan struct{}), changed: make(chan struct{}), calls: make(map[uint64]*call),
	}
	s.claims = claims{s: s, bySequence: make(map[uint64]*claim)}
	s.beats = beats{s: s, turn: c.opened, acked: ca.firstSent, proof: make(chan struct{})}
	s.keeps.s = s
	c.opened++
	c.byID[s.id] = s
	s.dueAt = s.beats.begin(c.cfg.Now())
	heap.Push(&c.agenda, s)
	c.wakeBy(s.dueAt)
	return s
}

// agenda is a heap of the sessions by when they are due, so that a client with a
// hundred thousand sessions need not look at all of them to find the next keep-alive.
type agenda []appointment

// appointment has copies of the fields that the order depends on, because reading them in each of
// many sessions is slow.
type appointment struct {
	at time.Duration // dueAt of the session
	id SessionID
	s  *Session
}

func (a agenda) Len() int { return len(a) }
func (a agenda) Less(i, j int) bool {
	return a[i].at < a[j].at || a[i].at == a[j].at && a[i].id < a[j].id
}
func (a agenda) Swap(i, j int) {
	a[i], a[j] = a[j], a[i]
	a[i].s.place, a[j].s.place = i, j
}
func (a *agenda) Push(x any) {
	s := x.(*Session)
	s.place = len(*a)
	*a = append(*a, appointment{s.dueAt, s.id, s})
}
func (a *agenda) Pop() any {
	old := *a
	last := old[len(old)-1].s
	old[len(old)-1] = appointment{}
	*a = old[:len(old)-1]
	return last
}

// move makes a session due at another time.
func (a *agenda) move(s *Session, at time.Duration) {
	s.dueAt = at
	(*a)[s.place].at = at
	heap.Fix(a, s.place)
}

// tend handles all sessions that are due, and returns when to look again.
func (c *sessions) tend(now time.Duration) time.Duration {
	for len(c.agenda) > 0 && c.agenda[0].at <= now {
		s := c.agenda[0].s
		if next := s.tend(now); s.err == nil {
			c.agenda.move(s, max(next, now+1))
		}
	}
	if len(c.agenda) == 0 {
		return never
	}
	return min(c.agenda[0].at, now+look)
}

// wakeBy makes sure that the keeper handles the session at that time, if not before.
func (s *Session) wakeBy(at time.Duration) {
	if s.err == nil && at < s.dueAt {
		s.all.agenda.move(s, at)
	}
	s.all.wakeBy(at)
}

// remove forgets a session that is over.
func (c *sessions) remove(s *Session) {
	delete(c.byID, s.id)
	heap.Remove(&c.agenda, s.place)
}

// attach attaches all sessions to a new connection.
func (c *sessions) attach(l *conn, now time.Duration) {
	for _, s := range c.inOrder() {
		s.attach(l)
		s.judge(now)
		s.wakeBy(now)
	}
}

// judge brings the state of all sessions up to date.
func (c *sessions) judge(now time.Duration) {
	for _, s := range c.inOrder() {
		s.judge(now)
	}
}

// unacknowledged reports whether any session has waited too long for the
// acknowledgement of a keep-alive on the connection.
func (c *sessions) unacknowledged(l *conn) bool {
	now := c.cfg.Now()
	for _, s := range c.byID {
		s.judge(now)
		if from, ok := s.unacknowledged(l); ok && now >= from {
			return true
		}
	}
	return false
}

// shortestTTL is the shortest time to live among the sessions; never: there are none.
func (c *sessions) shortestTTL() time.Duration {
	least := never
	for _, s := range c.byID {
		least = min(least, s.ttl)
	}
	return least
}

// inOrder returns the live sessions in the order of their ids.
func (c *sessions) inOrder() []*Session {
	out := make([]*Session, 0, len(c.byID))
	for _, s := range c.byID {
		out = append(out, s)
	}
	slices.SortFunc(out, func(a, b *Session) int { return cmp.Compare(a.id, b.id) })
	return out
}
