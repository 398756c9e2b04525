package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"

	"github.com/conch-lock/conch/sdk"
)

// lastKey is the key that stores the last issued number.
const lastKey = "campaign/last"

// errNotPrimary means that the member is not the leader, and that no number was issued.
var errNotPrimary = errors.New("not the primary")

// primary issues numbers during one leadership term.
type primary struct {
	client     *sdk.Client
	leadership *sdk.Leadership

	mu          sync.Mutex
	loaded      bool // whether last and modRevision are believed to match the stored key
	last        uint64
	modRevision uint64 // the revision that wrote last; 0 if no number has been issued
	handedOver  bool   // whether this primary has handed over
}

// newPrimary takes over from the previous primary.
func newPrimary(ctx context.Context, client *sdk.Client, lead *sdk.Leadership) (*primary, error) {
	p := &primary{client: client, leadership: lead}
	return p, p.loadLastNumber(ctx)
}

// loadLastNumber loads the last issued number from Conch.
func (p *primary) loadLastNumber(ctx context.Context) error {
	kv, err := p.client.Get(ctx, lastKey)
	switch {
	case errors.Is(err, sdk.ErrNotFound):
		p.last, p.modRevision = 0, 0
	case err != nil:
		return err
	default:
		p.last, err = strconv.ParseUint(string(kv.Value), 10, 64)
		if err != nil {
			return fmt.Errorf("key %q should hold the last number: %w", lastKey, err)
		}
		p.modRevision = kv.ModRevision
	}
	p.loaded = true
	return nil
}

// issueNumber issues a number. Conch accepts the write only while this leadership is current, so it is safe even if this process
// wrongly believes that it is still the leader.
func (p *primary) issueNumber(ctx context.Context) (uint64, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for range 2 {
		if p.handedOver {
			return 0, fmt.Errorf("%w: the leadership was handed over", errNotPrimary)
		}
		if !p.loaded {
			if err := p.loadLastNumber(ctx); err != nil {
				return 0, err
			}
		}
		n := p.last + 1
		res, err := p.leadership.Session().Txn(ctx, sdk.Txn{
			If:   []sdk.Compare{sdk.LockHeld(electionName, p.leadership.Token()), sdk.ModRevisionIs(lastKey, sdk.Equal, p.modRevision)},
			Then: []sdk.Op{sdk.PutOp(lastKey, strconv.AppendUint(nil, n, 10))},
		})
		if err == nil && res.Succeeded {
			p.last, p.modRevision = n, res.Revision
			return n, nil
		}
		// There are two cases. If the response was lost, the write may have succeeded or may still succeed, so the key must be
		// read again and the number is skipped. If this leadership has ended, the next write will be rejected too.
		p.loaded = false
		if err != nil {
			return 0, err
		}
	}
	return 0, fmt.Errorf("%w: the leadership with token %d has ended", errNotPrimary, p.leadership.Token())
}

// transferLeadership transfers the leadership to a waiting candidate's session. This primary issues no numbers during or after the
// transfer. If the session is not a candidate, this primary remains the leader.
func (p *primary) transferLeadership(ctx context.Context, to sdk.SessionID) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.handedOver {
		return fmt.Errorf("%w: the leadership was handed over", errNotPrimary)
	}
	err := p.leadership.Transfer(ctx, to)
	p.handedOver = err == nil
	return err
}
