package memory

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/conch-lock/conch/bench/system"
)

// lock is the state of one lock.
type lock struct {
	held  bool
	queue []chan struct{} // a waiter's channel is closed when the waiter gets the lock
}

// client is a client of the in-memory service.
type client struct {
	s     *System
	queue bool
	held  *heldLocks
}

// heldLocks tracks the locks that the clients of a fleet hold.
type heldLocks struct {
	mu     sync.Mutex
	unlock []func()
}

// releaseAll releases all tracked locks.
func (h *heldLocks) releaseAll() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, unlock := range h.unlock {
		unlock()
	}
	h.unlock = nil
}

// trackGrant records that the client holds a lock, and returns the function that releases the lock.
func (c *client) trackGrant(name string) func(context.Context) error {
	unlock := sync.OnceFunc(func() { c.s.releaseLock(name) })
	c.held.mu.Lock()
	defer c.held.mu.Unlock()
	c.held.unlock = append(c.held.unlock, unlock)
	return func(context.Context) error {
		unlock()
		return nil
	}
}

// Share acquires a shared lock, which always succeeds immediately.
func (c *client) Share(context.Context, string) (func(context.Context) error, error) {
	return func(context.Context) error { return nil }, c.s.cluster.checkServing()
}

func (c *client) Lock(ctx context.Context, name string) (func(context.Context) error, error) {
	if err := c.s.cluster.checkServing(); err != nil {
		return nil, err
	}
	c.s.mu.Lock()
	l, ok := c.s.locks[name]
	if !ok {
		l = &lock{}
		c.s.locks[name] = l
	}
	if !l.held {
		l.held = true
		c.s.mu.Unlock()
		return c.trackGrant(name), nil
	}
	if !c.queue {
		c.s.mu.Unlock()
		return nil, system.ErrHeld
	}
	turn := make(chan struct{})
	l.queue = append(l.queue, turn)
	c.s.mu.Unlock()
	select {
	case <-turn:
		return c.trackGrant(name), nil
	case <-ctx.Done():
	}
	c.s.mu.Lock()
	i := slices.Index(l.queue, turn)
	if i >= 0 {
		l.queue = slices.Delete(l.queue, i, i+1)
	}
	c.s.mu.Unlock()
	if i < 0 { // The lock was granted in the meantime, and must be released.
		c.s.releaseLock(name)
	}
	return nil, ctx.Err()
}

// releaseLock passes a lock to the next waiter, or frees the lock.
func (s *System) releaseLock(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.locks[name]
	if len(l.queue) == 0 {
		l.held = false
		return
	}
	close(l.queue[0])
	l.queue = l.queue[1:]
}

func (c *client) Get(_ context.Context, key string) ([]byte, error) {
	if err := c.s.cluster.checkServing(); err != nil {
		return nil, err
	}
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	v, ok := c.s.keys[key]
	if !ok {
		return nil, fmt.Errorf("memory: no key %q", key)
	}
	return v, nil
}

func (c *client) Put(_ context.Context, key string, value []byte) error {
	if err := c.s.cluster.checkServing(); err != nil {
		return err
	}
	c.s.mu.Lock()
	defer c.s.mu.Unlock()
	c.s.keys[key] = value
	return nil
}

// Campaign waits for the election's lock, and notifies the observers.
func (c *client) Campaign(ctx context.Context, election, value string) (func(context.Context) error, error) {
	waiting := &client{c.s, true, c.held}
	resign, err := waiting.Lock(ctx, "election "+election)
	if err != nil {
		return nil, err
	}
	c.s.mu.Lock()
	c.s.leaders[election] = value
	observers := slices.Clone(c.s.observers[election])
	c.s.mu.Unlock()
	for _, seen := range observers {
		seen(value)
	}
	return resign, nil
}

func (c *client) Observe(ctx context.Context, election string, seen func(value string)) error {
	c.s.mu.Lock()
	c.s.observers[election] = append(c.s.observers[election], seen)
	now, ok := c.s.leaders[election]
	c.s.mu.Unlock()
	if ok {
		seen(now)
	}
	<-ctx.Done()
	return nil
}
