package sdk

import (
	"context"
	"math"
	"time"

	"github.com/conch-lock/conch/api"
)

// grant is a granted claim: one or more locks, or the leadership of an election. [Lock] and [Leadership] embed it.
type grant struct {
	session           *Session
	claim             *claim // nil for a re-entered lock, and for a local tenure of a cached lock
	op                string // name of the operation that made the claim, for errors
	seq               uint64
	names             []string
	token             Token
	term              uint64        // the election's term; 0 for a lock
	lockDelay         time.Duration // how long others must wait if the grant is lost
	revision          uint64
	since             time.Time
	predecessor       Predecessor
	done              chan struct{}
	ctx               context.Context
	cancel            context.CancelCauseFunc
	outer             *grant      // the grant that this one re-entered with Reentrant, and ends with; otherwise nil
	turnOwner         *grant      // the grant whose turnstile this re-entered grant has passed, or nil
	sourceBlock       *tokenBlock // the cached lock that granted this tenure locally; nil if the cell granted it
	tokenCount        int         // number of tokens that the cell granted for caching; 0 if the lock is not cached
	backgroundRelease bool        // Unlock and Resign do not wait for the acknowledgement
	drains            bool        // a load balancer needs the whole lock delay to notice the end; see WithLeaderHandler

	// Guarded by core.mu.
	err              error            // why the grant has ended; nil while it is held
	release          *pendingRelease  // set once the holder has called Unlock or Resign
	contention       *contentionState // nil until the holder calls Contended
	ownBlock         *tokenBlock      // hands out this grant's tokens if the lock is cached; otherwise nil
	expiresAt        time.Duration    // end of AtMost on the client's clock, or never; unused if outer is set
	reentryGate      *reentryGate     // serializes the callers that re-enter this grant; nil until the first one does
	functionDone     bool             // the Do or Lead function that ran under this grant has returned
	innerFunctions   int              // number of running Do functions that have re-entered this grant
	pendingTransfers int              // number of Transfer calls in flight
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
	// ByIdentity is the operator's authenticated identity, whereas By is whatever name the operator's client gave. It is empty if
	// authentication was disabled.
	ByIdentity string `json:"by_identity,omitempty"`
	// Unhealthy means that the predecessor was a leader that resigned because it failed its [HealthCheck].
	Unhealthy bool `json:"unhealthy,omitempty"`
}

// claimResponse has the methods that AcquireResponse and CampaignResponse have in common.
type claimResponse interface {
	GetState() api.ClaimState
	GetSequence() uint64
	GetToken() uint64
	GetRevision() uint64
	GetSinceUnixMs() int64
	GetPredecessor() *api.Predecessor
	holdTimeFields
}

func newGrantLocked(cl *claim, r claimResponse) *grant {
	g := &grant{
		session: cl.session, claim: cl, op: cl.op, seq: cl.seq, names: cl.names, token: Token(r.GetToken()), revision: r.GetRevision(),
		since: time.UnixMilli(r.GetSinceUnixMs()), done: make(chan struct{}), predecessor: predecessorOf(r.GetPredecessor()), expiresAt: never,
	}
	if l, ok := r.(*api.CampaignResponse); ok {
		g.term, g.lockDelay = l.GetTerm(), durationFromMillis(l.GetLockDelayMs())
	} else {
		requested, a := cl.req.GetAcquire(), r.(*api.AcquireResponse)
		if g.lockDelay = durationFromMillis(requested.GetLockDelayMs()); requested.GetAny() {
			g.names = a.GetNames()
		}
		if requested.GetKeep() {
			g.tokenCount = int(min(a.GetTokens(), math.MaxInt32))
		}
	}
	g.ctx, g.cancel = context.WithCancelCause(context.Background())
	s := cl.session
	s.claims.heldCount++
	if s.stallTimeout > 0 {
		s.lastProgressAt = s.table.cfg.Now()
		s.wakeByLocked(s.stallDeadlineLocked())
	}
	return g
}

func predecessorOf(p *api.Predecessor) Predecessor {
	return Predecessor{
		Token: Token(p.GetToken()), Session: SessionID(p.GetSession()),
		Ended: endReasonOf(p.GetEnded()), Value: p.GetValue(), Reason: p.GetReason(), By: p.GetBy(), ByIdentity: p.GetByIdentity(),
		Unhealthy: p.GetUnhealthy(),
		LastToken: Token(p.GetLastToken()),
	}
}

// Name returns the name of the lock or election. With [And] it is the first name, and with [Or] the lock that was
// granted.
func (g *grant) Name() string { return g.names[0] }

// Token returns the fencing token. Send it to the protected resource before the first read, and with every write.
// The resource must reject a token that is lower than the highest it has seen. See package sdk/fence.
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
	c := g.session.table
	c.mu.Lock()
	defer c.mu.Unlock()
	return g.checkLocked()
}

// checkLocked is Err for callers that hold mu.
func (g *grant) checkLocked() error {
	switch {
	case g.err != nil:
	case g.outer != nil:
		if err := g.outer.checkLocked(); err != nil {
			g.endLocked(err)
		}
	case g.session.checkLocked() == nil && g.expiresAt != never:
		g.expireIfDueLocked(g.session.table.cfg.Now())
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
	s.table.mu.Lock()
	defer s.table.mu.Unlock()
	return time.Now().Add(min(s.keepAlives.leaseStart+s.safeTTL, g.root().expiresAt) - s.table.cfg.Now())
}

// endLocked marks the grant as ended in the client, and notifies its holder.
func (g *grant) endLocked(err error) {
	if g.err != nil {
		return
	}
	g.err = err
	if g.outer == nil && g.ownBlock == nil {
		g.session.claims.heldCount--
	}
	delete(g.session.claims.expiring, g)
	delete(g.session.claims.bySequence, g.seq) // Local tenures and re-entered grants have sequence number 0, so this does nothing for them.
	close(g.done)
	g.cancel(err)
	g.passTurnLocked()
	if g.ownBlock != nil {
		g.ownBlock.handleGrantEndedLocked(err)
	}
}

// endWithServerErrorLocked ends the grant with the reason that the cell reported. CodeClaimCancelled means that ResignAs resigned on
// the leader's behalf.
func (g *grant) endWithServerErrorLocked(err *Error) {
	if err.Code == CodeClaimCancelled {
		err.cause = ErrResigned
	}
	g.endLocked(err)
}

// endAfterReconnectLocked ends a grant that the cell ended while the client was disconnected. why is the cell's reason, or nil if the
// cell has forgotten it.
func (g *grant) endAfterReconnectLocked(op string, why *api.Error) {
	if why != nil {
		g.endWithServerErrorLocked(errorFromWire(op, g.Name(), why))
		return
	}
	err := &Error{Op: op, Name: g.Name(), Code: CodeClaimBroken, Definite: true, Token: g.token,
		Message: "it was taken away while the client was disconnected"}
	if g.pendingTransfers > 0 {
		err.Code, err.Message = CodeClaimTransferred, "it was handed over"
	}
	g.endLocked(err)
}
