package redis

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend"
)

// This file manages the sessions that give keys their TTL. Each session has one key.

// openTTLSessions opens a session for each change that sets a new TTL. Both results are indexed like changes.
func (c *connection) openTTLSessions(ctx context.Context, changes []*keyEntry, now int64) (opened []uint64, rejections []*api.Error) {
	opened, rejections = make([]uint64, len(changes)), make([]*api.Error, len(changes))
	var all sync.WaitGroup
	for i, x := range changes {
		if x.ttlMillis > 0 {
			all.Go(func() {
				opened[i], rejections[i] = c.client.OpenSession(ctx, c.newSessionRequest(x.ttlMillis, now))
				if rejections[i].GetCode() == api.Code_LIMIT_REACHED { // the quota may count sessions that are being closed
					c.closingSessions.Wait()
					opened[i], rejections[i] = c.client.OpenSession(ctx, c.newSessionRequest(x.ttlMillis, now))
				}
			})
		}
	}
	all.Wait()
	return opened, rejections
}

// fallBackToRenewals renews a key's current session for each change that got no new session because the cell or a quota is full.
// So a held lock can still be extended. It returns the first rejection that a renewal cannot work around.
func (c *connection) fallBackToRenewals(
	ctx context.Context, changes []*keyEntry, rejections []*api.Error, now int64,
) ([]*api.SessionRenewal, *api.Error) {
	renewals := make([]*api.SessionRenewal, len(changes))
	for i, e := range rejections {
		if code := e.GetCode(); code == api.Code_NO_SPACE || code == api.Code_LIMIT_REACHED {
			renewals[i] = c.newRenewal(ctx, changes[i].stored.session, changes[i].ttlMillis, now)
		}
		if e != nil && renewals[i] == nil {
			return nil, e
		}
	}
	return renewals, nil
}

// renewalForFullCell returns a renewal that keeps the remaining time of a changed key, or nil. A full cell accepts puts that
// add no data only together with a renewal, and releasing a semaphore with ZREM or DECR is such a put.
func (c *connection) renewalForFullCell(ctx context.Context, changes []*keyEntry, now int64) *api.SessionRenewal {
	i := slices.IndexFunc(changes, func(x *keyEntry) bool { return x.ttlMillis == keepTTL })
	if i < 0 || slices.ContainsFunc(changes, (*keyEntry).grows) {
		return nil
	}
	left, e := c.remainingTTLMillis(ctx, changes[i].stored.session, now)
	if e != nil {
		return nil
	}
	return c.newRenewal(ctx, changes[i].stored.session, left, now)
}

// newRenewal returns the request that gives a key's session a new TTL, or nil if the session cannot be renewed.
func (c *connection) newRenewal(ctx context.Context, session uint64, lifetime, now int64) *api.SessionRenewal {
	if session == 0 {
		return nil
	}
	r, _ := frontend.DoIdempotent[*api.ShowSessionResponse](ctx, c.client, &api.ShowSessionRequest{Session: session})
	if s := r.GetSession(); s.GetKeyCount() != 1 || !isKeySession(s) {
		return nil
	}
	q := c.newSessionRequest(lifetime, now)
	return &api.SessionRenewal{Session: session, TtlMs: q.GetTtlMs(), Labels: q.GetLabels()}
}

// isKeySession reports whether this frontend opened the session for a key's TTL. A client of another API may attach a Redis key
// to a session that it still needs.
func isKeySession(s *api.SessionInfo) bool {
	return s.GetLabels()["client"] == clientKind || s.GetTtlMs() > maxSessionTTLMillis
}

// Limits of the sessions that implement key TTLs.
const (
	minSessionTTLMillis = 500
	maxSessionTTLMillis = 86_400_000        // a longer TTL needs a lease, which has no labels
	maxLeaseTTLMillis   = 9_000_000_000_000 // 285 years
	// maxClockLagMillis is how far cluster time, which advances in ticks, can lag behind in an idle cell.
	maxClockLagMillis = 500
)

// Session labels. clientKind is the value of the label "client". The label labelUntil holds the expiry time by the cell's wall
// clock.
const (
	clientKind = "redis"
	labelUntil = "until"
)

func (c *connection) newSessionRequest(lifetime, now int64) *api.OpenSessionRequest {
	if lifetime > maxSessionTTLMillis {
		return &api.OpenSessionRequest{TtlMs: uint64(min(lifetime, maxLeaseTTLMillis)), Lease: true}
	}
	labels := c.client.Labels(clientKind)
	labels[labelUntil] = time.UnixMilli(now + lifetime).UTC().Format(time.RFC3339Nano)
	return &api.OpenSessionRequest{TtlMs: uint64(max(lifetime, minSessionTTLMillis)), Labels: labels}
}

// remainingTTLMillis returns a session's remaining TTL, at least 1. Expiry follows cluster time, which advances in ticks, so the
// wall clock is used to estimate how much of the current tick has passed.
func (c *connection) remainingTTLMillis(ctx context.Context, session uint64, now int64) (int64, *api.Error) {
	r, e := frontend.DoIdempotent[*api.ShowSessionResponse](ctx, c.client, &api.ShowSessionRequest{Session: session})
	left := int64(r.GetSession().GetRemainingMs())
	if until, err := time.Parse(time.RFC3339Nano, r.GetSession().GetLabels()[labelUntil]); err == nil {
		left = min(left, max(left-maxClockLagMillis, until.UnixMilli()-now))
	} else if left < maxSessionTTLMillis { // a lease has no expiry label, so assume the worst lag when its end is near
		left -= maxClockLagMillis
	}
	return max(left, 1), e
}

// closeUnusedSessions closes, in the background, each of the sessions that no longer has a key. If closing fails, the session
// expires by its TTL.
func (c *connection) closeUnusedSessions(sessions []uint64) {
	client := c.client.Detached()
	for _, id := range sessions {
		if id == 0 {
			continue
		}
		c.server.sessionCloseSlots <- struct{}{}
		c.closingSessions.Go(func() {
			defer func() { <-c.server.sessionCloseSlots }()
			ctx, cancel := context.WithTimeout(c.server.lifecycle.Aborted(), frontend.RetryTimeout)
			defer cancel()
			r, _ := frontend.Do[*api.ShowSessionResponse](ctx, client, &api.ShowSessionRequest{Session: id})
			if s := r.GetSession(); s.GetKeyCount() == 0 && isKeySession(s) {
				_, _ = frontend.Do[*api.CloseSessionResponse](ctx, client, &api.CloseSessionRequest{Session: id})
			}
		})
	}
}
