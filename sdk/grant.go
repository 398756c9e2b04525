package sdk

import (
	"context"
	"math"
	"time"

	"github.com/conch-lock/conch/api"
)

// grant is a claim that was granted: locks, or the leadership of an election. [Lock]
// and [Leadership] have it in common.
type grant struct {
	session     *Session
	op          string // that claimed it
	seq         uint64
	names       []string
	token       Token
	term        uint64        // of a leadership
	delay       time.Duration // until others are granted it, if it is lost
	revision    uint64
	since       time.Time
	predecessor Predecessor
	done        chan struct{}
	ctx         context.Context
	cancel      context.CancelCauseFunc
	outer       *grant // that it was entered under, and ends with; nil: it is no Reentrant one
	turnOf      *grant // whose turnstile it has passed; nil: none
	within      *block // of which it is a tenure; nil: it is the cell's own grant
	tokens      int    // of the block that the cell has granted; 0: only token
	background  bool   // its user does not wait for its release

	// Guarded by core.mu.
	err            error         // why it has ended; nil while it stands
	release        *release      // begun by its user
	queue          *queue        // of those that wait for it; nil: its user has not asked
	block          *block        // that gives its tokens to tenures
	until          time.Duration // on the client's clock, when AtMost ends it; never: it has no end. Unused if it has an outer grant
	turn           *turnstile    // for its inner locks; nil: none was entered
	returned       bool          // the function of Do or Lead for which it was claimed has returned
	innerFunctions int           // functions of Do that have entered it with Reentrant and still run
	leaving        int           // hand-overs by its user that are under way
}

// Predecessor describes how the previous holder of a lock, or the previous leader of an election, ended. Its
// successor can use it to decide whether to clean up.
type Predecessor struct {
	Token   Token     `json:"token"`
	Session SessionID `json:"session"`
	Ended   EndReason `json:"ended"` // empty if no predecessor is known
	// Value is the last value that the predecessor set.
	Value Value `json:"value"`
	// LastToken is non-zero if the predecessor cached the lock ([KeepFor]). Its tokens were between Token and
	// LastToken.
	LastToken Token `json:"last_token,omitempty"`
	// Reason and By are the operator's reason and name, if an operator ended the tenure.
	Reason string `json:"reason,omitempty"`
	By     string `json:"by,omitempty"`
}

// outcome is the answer to a claim of either kind.
type outcome interface {
	GetState() api.ClaimState
	GetSequence() uint64
	GetToken() uint64
	GetRevision() uint64
	GetSinceUnixMs() int64
	GetPredecessor() *api.Predecessor
	heldFor
}

func newGrant(cl *claim, r outcome) *grant {
	g := &grant{
		session: cl.s, op: cl.op, seq: cl.seq, names: cl.names, token: Token(r.GetToken()), revision: r.GetRevision(),
		since: time.UnixMilli(r.GetSinceUnixMs()), done: make(chan struct{}), predecessor: predecessorOf(r.GetPredecessor()), until: never,
	}
	if l, ok := r.(*api.CampaignResponse); ok {
		g.term, g.delay = l.GetTerm(), millis(l.GetLockDelayMs())
	} else {
		asked, a := cl.req.GetAcquire(), r.(*api.AcquireResponse)
		if g.delay = millis(asked.GetLockDelayMs()); asked.GetAny() {
			g.names = a.GetNames()
		}
		if asked.GetKeep() {
			g.tokens = int(min(a.GetTokens(), math.MaxInt32))
		}
	}
	g.ctx, g.cancel = context.WithCancelCause(context.Background())
	s := cl.s
	s.claims.held++
	if s.progress > 0 {
		s.progressed = s.all.cfg.Now()
		s.wakeBy(s.stallsAt())
	}
	return g
}

func predecessorOf(p *api.Predecessor) Predecessor {
	return Predecessor{
		Token: Token(p.GetToken()), Session: SessionID(p.GetSession()),
		Ended: endReasonOf(p.GetEnded()), Value: p.GetValue(), Reason: p.GetReason(), By: p.GetBy(), LastToken: Token(p.GetLastToken()),
	}
}

// Name returns the name of the lock or election. With [And] it is the first name, and with [Or] the lock that was
// granted.
func (g *grant) Name() string { return g.names[0] }

// Token returns the fencing token. Pass it to the protected resource with every write. The resource must reject a
// token that is lower than the highest it has seen.
func (g *grant) Token() Token { return g.token }

// Session returns the session that holds the lock or leadership.
func (g *grant) Session() *Session { return g.session }

// Revision returns the revision at which the lock or leadership was acquired.
func (g *grant) Revision() uint64 { return g.revision }

// Since returns when the lock or leadership was acquired, on the Raft leader's clock. For a cached lock ([KeepFor])
// that was acquired locally, it is on this machine's clock.
func (g *grant) Since() time.Time { return g.since }

// Predecessor describes how the previous holder or leader ended. With several locks, it refers to the lock that
// Name returns.
func (g *grant) Predecessor() Predecessor { return g.predecessor }

// Done returns a channel that is closed when the lock or leadership is released or lost. Err then returns the
// reason.
func (g *grant) Done() <-chan struct{} { return g.done }

// Err returns nil while the lock or leadership is held, and checks the clock on every call. After that it returns
// the reason; test it with errors.Is. A lock can end with ErrReleased, and a leadership with ErrResigned or
// ErrTransferred. Both can end with ErrBroken, ErrHoldExpired, ErrSessionExpired, ErrSessionEnded or
// ErrSessionClosed.
func (g *grant) Err() error {
	c := g.session.all
	c.mu.Lock()
	defer c.mu.Unlock()
	return g.check()
}

// check is Err for callers that hold mu.
func (g *grant) check() error {
	switch {
	case g.err != nil:
	case g.outer != nil:
		if err := g.outer.check(); err != nil {
			g.end(err)
		}
	case g.session.check() == nil && g.until != never:
		g.expireBy(g.session.all.cfg.Now())
	}
	return g.err
}

// Context returns a context that is canceled when the lock or leadership ends. Its cause is the error that Err
// returns. It is not derived from the context that was passed to Lock or Campaign.
func (g *grant) Context() context.Context { return g.ctx }

// Deadline returns the time until which the lock or leadership is valid without another acknowledged keep-alive;
// see [Session.Deadline]. With [AtMost], it is never later than the end of the maximum hold time.
func (g *grant) Deadline() time.Time {
	s := g.session
	s.all.mu.Lock()
	defer s.all.mu.Unlock()
	return time.Now().Add(min(s.beats.acked+s.safe, g.root().until) - s.all.cfg.Now())
}

// end ends the grant for its user.
func (g *grant) end(err error) {
	if g.err != nil {
		return
	}
	g.err = err
	if g.outer == nil && g.block == nil {
		g.session.claims.held--
	}
	delete(g.session.claims.limited, g)
	delete(g.session.claims.bySequence, g.seq) // only grants of the cell have one
	close(g.done)
	g.cancel(err)
	g.passTurn()
	if g.block != nil {
		g.block.over(err)
	}
}

// ended ends a grant for the reason that the cell gives. CodeClaimCancelled: ResignAs
// gave it back in the leader's name.
func (g *grant) ended(err *Error) {
	if err.Code == CodeClaimCancelled {
		err.cause = ErrResigned
	}
	g.end(err)
}

// endedUnheard ends a grant that ended while the client was not connected. why is the
// reason, if the cell still knows it.
func (g *grant) endedUnheard(op string, why *api.Error) {
	if why != nil {
		g.ended(fromWire(op, g.Name(), why))
		return
	}
	err := &Error{Op: op, Name: g.Name(), Code: CodeClaimBroken, Definite: true, Token: g.token,
		Message: "it was taken away while the client was disconnected"}
	if g.leaving > 0 {
		err.Code, err.Message = CodeClaimTransferred, "it was handed over"
	}
	g.end(err)
}
