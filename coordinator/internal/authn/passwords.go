package authn

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"net"
	"sync/atomic"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/service"
	"github.com/conch-lock/conch/internal/password"
)

const (
	// MaxConcurrentHashes is how many passwords a node hashes at a time, so that logins cannot take all its CPUs. MaxQueuedHashes
	// is how many more logins of a cell may wait.
	MaxConcurrentHashes = 2
	MaxQueuedHashes     = 64
)

// HashSlots limits how many passwords the cells of a node hash at the same time. Each running hash holds one element.
type HashSlots chan struct{}

// NewHashSlots returns the slots for one node.
func NewHashSlots() HashSlots { return make(HashSlots, MaxConcurrentHashes) }

// Passwords hashes passwords outside the loop, and delays the responses to addresses that guess them. It implements [service.Secrets].
type Passwords struct {
	// Go starts the goroutine that compares a password. The default is the Go function of the loop.
	Go func(func(ctx context.Context))

	auth     *Authenticator
	slots    HashSlots
	pending  atomic.Int64   // hashes that are running or waiting for a slot
	throttle *loginThrottle // owned by the loop
}

// NewPasswords returns the password checker of the cell that auth belongs to.
func NewPasswords(auth *Authenticator, slots HashSlots) *Passwords {
	return &Passwords{Go: auth.loop.Go, auth: auth, slots: slots, throttle: newLoginThrottle()}
}

// Random implements [service.Secrets].
func (*Passwords) Random(b []byte) { _, _ = rand.Read(b) } // rand.Read cannot fail

// WithCredential implements [service.Secrets].
func (p *Passwords) WithCredential(old service.Caller, credential string) service.Caller {
	next := &Caller{conn: old.(*Caller).conn, local: old.(*Caller).local}
	next.credential.Store(p.auth.parse(context.Background(), credential))
	return next
}

// Compare implements [service.Secrets].
func (p *Passwords) Compare(c *service.Call, known *rbac.Password, text string, then func(matches bool)) {
	if p.pending.Add(1) > MaxConcurrentHashes+MaxQueuedHashes {
		p.pending.Add(-1)
		c.Reject(tooManyLogins())
		return
	}
	p.Go(func(ctx context.Context) {
		if matches, done := p.compare(ctx, known, text); done {
			p.auth.loop.Submit(service.Item{Call: c, Run: func() { then(matches) }})
		} else {
			c.Reject(apierror.Stopping())
		}
	})
}

// RespondToLogin implements [service.Secrets].
func (p *Passwords) RespondToLogin(c *service.Call, r *api.Response, wrong bool) {
	from, _ := c.Address.(net.Addr)
	if wrong {
		p.throttle.noteFailure(from)
	}
	if wait := p.throttle.delay(from); wait > 0 {
		time.AfterFunc(wait, func() { c.Respond(r) })
		return
	}
	c.Respond(r)
}

// compare reports whether a password matches; done is false if ctx ended first. It takes just as long without a known password,
// so that the response time does not reveal which identities exist.
func (p *Passwords) compare(ctx context.Context, known *rbac.Password, text string) (matches, done bool) {
	defer p.pending.Add(-1)
	if ctx.Err() != nil {
		return false, false
	}
	select {
	case p.slots <- struct{}{}:
		defer func() { <-p.slots }()
	case <-ctx.Done():
		return false, false
	}
	cost, want := password.Usual(), &rbac.Password{}
	if known != nil {
		cost, want = password.Cost{KiB: known.KiB, Passes: known.Passes, Threads: known.Threads}, known
	}
	hash := password.Hash(text, want.Salt, cost)
	return subtle.ConstantTimeCompare(hash[:], want.Hash[:]) == 1 && known != nil, true
}

// Hash returns the record for a new password. It shares the limits of the hashes for logins.
func (p *Passwords) Hash(ctx context.Context, identity, text string) (*api.RightsPassword, *api.Error) {
	if n := len(text); n > password.MaxSize {
		return nil, apierror.Invalid("password too long: %d bytes (limit %d)", n, password.MaxSize)
	}
	defer p.pending.Add(-1)
	if p.pending.Add(1) > MaxConcurrentHashes+MaxQueuedHashes {
		return nil, tooManyLogins()
	}
	select {
	case p.slots <- struct{}{}:
		defer func() { <-p.slots }()
		return password.New(identity, text), nil
	case <-ctx.Done():
		return nil, apierror.New(api.Code_UNAVAILABLE,
			"the request was canceled or timed out while the password was being hashed; it was not applied")
	}
}

func tooManyLogins() *api.Error {
	return apierror.Overloaded("too many pending logins on this node (limit %d)", MaxQueuedHashes)
}
