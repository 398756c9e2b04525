package sdk

import (
	"context"
	"os"
	"slices"
	"strings"
)

// A lock and an election of one name do not exclude each other, although users expect that they do. The node therefore reports the
// holder of the other kind with each grant, and the client decides what follows.

// BesideLeader lets a lock request succeed, with a warning in the log, although another process leads an election of the lock's name.
// Without this option, the request fails with ErrInvalid. Use it for scheduled jobs and for [Lock.Detach].
func BesideLeader() LockOption { return lockOption(func(o *lockOptions) { o.besideLeader = true }) }

// ConflictToken returns the token of a leader that had the lock's name when the lock was granted. For a leadership, it returns the
// token of a lock's holder with the election's name. The result is 0 if there was none, if the caller held that token or ran under
// it, or if the client may not observe the other kind.
func (g *grant) ConflictToken() Token { return g.source.conflictToken }

// ignoreOwnConflict clears the conflict token of a new grant if the token is the caller's own. under lists the caller's other tokens.
func (g *cellGrant) ignoreOwnConflict(ctx context.Context, under []uint64) {
	token := g.conflictToken
	if token == 0 {
		return
	}
	l, isLeader := LeadershipOf(ctx)
	if (isLeader && l.token == token) || slices.Contains(under, uint64(token)) || runsUnder(token) || g.session.table.holds(token) {
		g.conflictToken = 0
	}
}

// runsUnder reports whether a conch command that holds the token has started this process.
func runsUnder(token Token) bool {
	under := strings.Fields(os.Getenv("CONCH_UNDER")) // a process ID, a checksum, and the tokens
	return os.Getenv("CONCH_TOKEN") == token.String() || slices.Contains(under[min(2, len(under)):], token.String())
}

// holds reports whether the cell has granted the token to one of the client's sessions, which has not given it back.
func (c *sessionTable) holds(token Token) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.byID {
		for _, cl := range s.claims.bySequence {
			if cl.grant != nil && cl.grant.token == token {
				return true
			}
		}
		for _, r := range s.claims.resignations {
			if r.claim.grant.token == token {
				return true
			}
		}
	}
	return false
}

// checkLeaderConflict cancels a new lock, and returns an error, if another process leads an election of the lock's name.
func (g *cellGrant) checkLeaderConflict(ctx context.Context, besideLeader bool) error {
	g.ignoreOwnConflict(ctx, g.claim.req.GetAcquire().GetUnder())
	if g.conflictToken == 0 {
		return nil
	}
	if besideLeader {
		g.session.table.loggerOrDefault().Warn("conch: an election of the lock's name has a leader, which the lock does not exclude",
			"name", g.Name(), "leader_token", uint64(g.conflictToken))
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, unlockTimeout)
	defer cancel()
	_ = g.Discard(ctx) // The request continues in the background.
	return invalidArgument(g.op, strings.Join(g.names, ", "),
		"an election of that name has a leader (token %d), and a lock does not exclude a leader: rename the lock", g.conflictToken)
}

// warnOfLockConflict logs a warning if another process holds a lock with the name of a new leadership.
func (g *cellGrant) warnOfLockConflict(ctx context.Context) {
	g.ignoreOwnConflict(ctx, nil)
	if g.conflictToken != 0 {
		g.session.table.loggerOrDefault().Warn("conch: a lock of the election's name is held, which does not exclude the leader",
			"election", g.Name(), "lock_token", uint64(g.conflictToken))
	}
}
