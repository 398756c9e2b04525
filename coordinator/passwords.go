package coordinator

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/coordinator/refusal"
	"github.com/conch-lock/conch/coordinator/service"
	"github.com/conch-lock/conch/rights"
	"github.com/conch-lock/conch/rights/password"
)

const (
	// hashesAtOnce is how many passwords a node hashes at a time, so that logins do not take its processors, and hashesWaiting
	// how many wait for that.
	hashesAtOnce  = 2
	hashesWaiting = 64
)

// passwords hashes passwords beside the loop, and slows down addresses that guess them.
type passwords struct {
	loop       *loop
	background func(func(ctx context.Context))
	turns      chan struct{} // has an element for each hash that is being computed
	hashing    atomic.Int64  // with those that wait
	attempts   *attempts     // of the loop
}

func newPasswords(l *loop, turns chan struct{}) *passwords {
	return &passwords{loop: l, background: l.background, turns: turns, attempts: newAttempts()}
}

// secrets is what package service needs to know who its clients are.
type secrets struct {
	*passwords
	gate *gate
}

// Random implements [service.Secrets].
func (secrets) Random(b []byte) { _, _ = rand.Read(b) } // it cannot fail

// Showing implements [service.Secrets].
func (s secrets) Showing(was service.Caller, credential string) service.Caller {
	next := &caller{cert: was.(*caller).cert, proof: was.(*caller).proof}
	next.shown.Store(s.gate.read(context.Background(), credential))
	return next
}

// Compare implements [service.Secrets].
func (ls *passwords) Compare(c *service.Call, known *rights.Password, text string, then func(right bool)) {
	if ls.hashing.Add(1) > hashesAtOnce+hashesWaiting {
		ls.hashing.Add(-1)
		c.Refuse(tooManyLogins())
		return
	}
	ls.background(func(ctx context.Context) {
		if right, done := ls.compare(ctx, known, text); done {
			ls.loop.submit(service.Item{Call: c, Run: func() { then(right) }})
		} else {
			c.Refuse(refusal.Stopping())
		}
	})
}

// Answer implements [service.Secrets].
func (ls *passwords) Answer(c *service.Call, r *api.Response, wrong bool) {
	from, _ := c.Address.(net.Addr)
	if wrong {
		ls.attempts.failed(from)
	}
	if wait := ls.attempts.delay(from); wait > 0 {
		time.AfterFunc(wait, func() { c.Respond(r) })
		return
	}
	c.Respond(r)
}

// compare reports whether a password is right. It takes as long if there is none to compare with,
// so that nobody learns which identities exist.
func (ls *passwords) compare(ctx context.Context, known *rights.Password, text string) (right, done bool) {
	defer ls.hashing.Add(-1)
	if ctx.Err() != nil {
		return false, false
	}
	select {
	case ls.turns <- struct{}{}:
		defer func() { <-ls.turns }()
	case <-ctx.Done():
		return false, false
	}
	cost, want := password.Usual(), &rights.Password{}
	if known != nil {
		cost, want = password.Cost{KiB: known.KiB, Passes: known.Passes, Threads: known.Threads}, known
	}
	hash := password.Hash(text, want.Salt, cost)
	return subtle.ConstantTimeCompare(hash[:], want.Hash[:]) == 1 && known != nil, true
}

// hash makes the record of a new password, in turn with the others.
func (ls *passwords) hash(ctx context.Context, identity, text string) (*api.RightsPassword, *api.Error) {
	if n := len(text); n > password.MaxSize {
		return nil, refusal.Invalid("password too long: %d bytes (limit %d)", n, password.MaxSize)
	}
	defer ls.hashing.Add(-1)
	if ls.hashing.Add(1) > hashesAtOnce+hashesWaiting {
		return nil, tooManyLogins()
	}
	select {
	case ls.turns <- struct{}{}:
		defer func() { <-ls.turns }()
		return password.New(identity, text), nil
	case <-ctx.Done():
		return nil, refusal.New(api.Code_UNAVAILABLE, "the request ended before the password was hashed; it was not applied")
	}
}

func tooManyLogins() *api.Error {
	return refusal.Overloaded("too many pending logins on this node (limit %d)", hashesWaiting)
}

const (
	// freeAttempts is how many wrong passwords a minute cost an address nothing.
	freeAttempts = 10
	// mostDelay is how long an address waits for an answer after more. No account is ever locked:
	// an attacker could lock out its owner.
	mostDelay = 2 * time.Second
	// maxAddresses is how many addresses have a count of their own.
	maxAddresses = 10_000
)

// attempts counts wrong passwords by the address that they come from.
type attempts struct {
	by     map[netip.Prefix]*rate.Limiter
	others *rate.Limiter // once there is no more room
}

func newAttempts() *attempts {
	return &attempts{by: map[netip.Prefix]*rate.Limiter{}, others: newAttemptLimit()}
}

func newAttemptLimit() *rate.Limiter {
	return rate.NewLimiter(rate.Every(time.Minute/freeAttempts), freeAttempts)
}

// failed notes a wrong password.
func (a *attempts) failed(from net.Addr) {
	source := clientport.Source(from)
	limit := a.by[source]
	if limit == nil {
		if len(a.by) >= maxAddresses {
			for s, l := range a.by {
				if l.Tokens() >= freeAttempts {
					delete(a.by, s)
				}
			}
		}
		if limit = a.others; len(a.by) < maxAddresses {
			limit = newAttemptLimit()
			a.by[source] = limit
		}
	}
	limit.Allow()
}

// delay is how long an address waits for its next answer.
func (a *attempts) delay(from net.Addr) time.Duration {
	limit := a.by[clientport.Source(from)]
	if limit == nil {
		limit = a.others
	}
	missing := 1 - limit.Tokens()
	if missing <= 0 {
		return 0
	}
	return min(mostDelay, time.Duration(missing*float64(time.Minute/freeAttempts)))
}
