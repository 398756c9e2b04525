package fence

import (
	"fmt"
	"sync"

	"github.com/conch-lock/conch/sdk"
)

// DefaultResources is the default limit on the number of resources in a Guard.
const DefaultResources = 1 << 16

// Guard remembers the highest token of each resource in memory. It is safe for concurrent use. The zero value is
// ready to use, and tracks up to DefaultResources resources.
type Guard struct {
	maxResources int

	mu   sync.Mutex
	seen map[string]sdk.Token
}

// NewGuard returns a Guard that tracks up to max resources, or DefaultResources if max is 0. A full Guard rejects
// new resources with ErrFull. It never evicts a resource, because a stale token would then be accepted.
func NewGuard(max int) *Guard { return &Guard{maxResources: max} }

// Check records a token for a resource. It returns ErrStale if a higher token was recorded before. A new holder calls Check
// before it reads, so that earlier holders can no longer write. For writes use Do, because a higher token can arrive after Check.
func (g *Guard) Check(resource string, token sdk.Token) error {
	return g.Do(resource, token, func() error { return nil })
}

// Do checks a token like Check, and then calls write while it blocks all other checks. It returns the error from
// write, which must not call the Guard.
func (g *Guard) Do(resource string, token sdk.Token, write func() error) error {
	if err := checkArguments(resource, token); err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	seen, known := g.seen[resource]
	switch {
	case token < seen:
		return &StaleError{Resource: resource, Token: token, Seen: seen}
	case !known && len(g.seen) >= g.limit():
		return fmt.Errorf("fence: %q: %w (%d resources): call Forget for resources that no longer exist", resource, ErrFull, len(g.seen))
	}
	if g.seen == nil {
		g.seen = make(map[string]sdk.Token)
	}
	g.seen[resource] = token
	return write()
}

// Seen returns the highest token recorded for a resource, or 0 if there is none.
func (g *Guard) Seen(resource string) sdk.Token {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.seen[resource]
}

// Forget removes a resource from the Guard. Call it only if the resource is permanently gone.
func (g *Guard) Forget(resource string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.seen, resource)
}

func (g *Guard) limit() int {
	if g.maxResources <= 0 {
		return DefaultResources
	}
	return g.maxResources
}
