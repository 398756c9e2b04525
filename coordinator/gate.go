package coordinator

import (
	"context"
	"sync/atomic"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/issuers"
	"github.com/conch-lock/conch/coordinator/refusal"
	"github.com/conch-lock/conch/rights"
)

// gate has the rights for the goroutines that read requests: the newest table that this node has applied. By it they find
// out who a client is, what it may spend, and whether it may have what a node serves without a call, such as a backup. The
// rules are those of package service.
type gate struct {
	*loop
	table atomic.Pointer[rights.Table]
	clock atomic.Int64 // cluster time, in microseconds

	verifier *issuers.Verifier
	denials  *denials
	quotas   quotas
	uses     uses
	// whole is the tenant of the clients that no quota gives one: another cell than `default` has one share of a crowded node.
	whole *budget
}

func newGate(l *loop) *gate {
	var whole *budget
	if l.name != DefaultCell {
		whole = &budget{of: "cell " + l.name}
	}
	return &gate{
		whole: whole,
		loop:  l, denials: newDenials(&l.log), uses: uses{loop: l, gathered: map[string]string{}},
		verifier: issuers.New(func(issuer string, err error) {
			l.log.Warn().Str("issuer", issuer).Err(err).Msg("failed to fetch the issuer's signing keys")
		}),
	}
}

// follow takes over a new table, on the loop.
func (g *gate) follow(t *rights.Table) {
	was := g.table.Swap(t)
	g.quotas.follow(t)
	if t.Mode() != was.Mode() {
		g.denials.begin(t.Mode() != rights.Off)
		g.log.Info().Stringer("mode", t.Mode()).Msg("authentication mode changed")
	}
}

// check refuses a caller that lacks a right, once this node is up to date. It is not for the loop.
func (g *gate) check(ctx context.Context, c *caller, list ...rights.Need) *api.Error {
	if !g.shows(c, list...) {
		_ = g.catchUp(ctx) // without a leader the refusal stands
	}
	return g.service.Check(c, g.table.Load(), g.clock.Load(), list...)
}

// forbids returns why a caller may not do something, by what this node knows. It neither waits nor counts a refusal.
func (g *gate) forbids(c *caller, list ...rights.Need) *api.Error {
	return g.service.Forbids(c, g.table.Load(), g.clock.Load(), list...)
}

// shows reports whether a caller may see something that the node offers without being asked for it.
func (g *gate) shows(c *caller, list ...rights.Need) bool { return g.forbids(c, list...) == nil }

// greet checks the credential of a new stream or a unary call. Before it refuses one, it waits until this node is up
// to date.
func (g *gate) greet(ctx context.Context, c *caller) *api.Error {
	t := g.table.Load()
	if t.Mode() != rights.On && c.is().token == "" {
		return nil
	}
	s := c.Under(t, g.clock.Load())
	if t.Mode() == rights.On && s.Refusal != nil {
		if e := g.catchUp(ctx); e != nil {
			return e
		}
		t = g.table.Load()
		s = c.Under(t, g.clock.Load())
	}
	g.uses.gather(c, s) // also while rights are off, which shows whose clients are prepared
	if t.Mode() != rights.On {
		return nil
	}
	return s.Refusal
}

// catchUp waits until this node has applied all that was committed when it was called. It is not for the loop.
func (g *gate) catchUp(ctx context.Context) *api.Error {
	ctx, cancel := context.WithTimeout(ctx, g.cfg.Patience)
	defer cancel()
	confirmed := make(chan error, 1)
	g.soon(func() { g.service.Doubt(func(err error) { confirmed <- err }) })
	select {
	case err := <-confirmed:
		if err != nil {
			return refusal.Of(err)
		}
		return nil
	case <-g.group.Done():
		return refusal.Stopping()
	case <-ctx.Done():
		return refusal.New(api.Code_UNAVAILABLE, "this node did not catch up with the leader in time; the request was not applied: try another node")
	}
}
