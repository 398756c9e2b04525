package invariants

import (
	"fmt"

	"github.com/conch-lock/conch/locks"
)

// TokenChecker checks that a claim always has the same fencing token, and that each new grant has a higher token than all
// earlier grants.
type TokenChecker struct {
	newest  locks.Token
	byClaim map[locks.ClaimID]locks.Token
	used    map[locks.Name]newestTokens
}

// newestTokens holds the highest tokens with which clients have used a lock: exclusively, and in any mode.
type newestTokens struct{ writer, any locks.Token }

// NewTokenChecker returns a checker for an empty log.
func NewTokenChecker() *TokenChecker {
	return &TokenChecker{byClaim: map[locks.ClaimID]locks.Token{}, used: map[locks.Name]newestTokens{}}
}

// StartAbove makes the checker reject tokens that an earlier cluster may have granted.
func (c *TokenChecker) StartAbove(t locks.Token) { c.newest = t }

// Check implements [Checker].
func (c *TokenChecker) Check(e *AppliedEntry) error {
	for _, g := range e.Grants {
		if err := c.checkGrant(g.ID, g.Token); err != nil {
			return err
		}
		if g.Cached {
			c.reserveBlock(g.Token)
		}
	}
	return nil
}

func (c *TokenChecker) checkGrant(id locks.ClaimID, t locks.Token) error {
	if old, ok := c.byClaim[id]; ok {
		if old != t {
			return fmt.Errorf("claim %v was granted with token %d and with token %d", id, old, t)
		}
		return nil
	}
	if t <= c.newest {
		return fmt.Errorf("claim %v was granted with token %d after token %d", id, t, c.newest)
	}
	c.byClaim[id], c.newest = t, t
	return nil
}

// reserveBlock records that the grant of a cached lock owns a block of tokens, which no later grant may use.
func (c *TokenChecker) reserveBlock(first locks.Token) {
	c.newest = max(c.newest, first+locks.TokenBlockSize-1)
}

// TokenOf returns the token with which a claim was granted, or 0.
func (c *TokenChecker) TokenOf(id locks.ClaimID) locks.Token { return c.byClaim[id] }

// CheckTenure checks the token t with which a client starts to use locks. A writer's token must exceed the tokens of all earlier
// tenures of each lock, and a reader's token must exceed the tokens of all earlier writers.
func (c *TokenChecker) CheckTenure(items []locks.Item, t locks.Token) error {
	for _, it := range items {
		was := c.used[it.Name]
		if t <= was.writer || (it.Mode == locks.Exclusive && t <= was.any) {
			return fmt.Errorf("a tenure of lock %q has token %d after those with %d and %d", it.Name, t, was.writer, was.any)
		}
		was.any = max(was.any, t)
		if it.Mode == locks.Exclusive {
			was.writer = t
		}
		c.used[it.Name] = was
	}
	return nil
}
