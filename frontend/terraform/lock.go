package terraform

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend"
	"github.com/conch-lock/conch/internal/sleep"
)

const (
	// runLockTTL is how long a Terraform run holds its lock if it never unlocks. Terraform expects locks not to expire at all.
	runLockTTL = 30 * 24 * time.Hour
	// clientKind is the value of the label "client" on this frontend's claims.
	clientKind     = "terraform"
	maxLockIDBytes = 128
	// Each session makes only one claim, so its two requests have fixed sequence numbers.
	acquireSequence, releaseSequence = 1, 2
)

// lockInfo is Terraform's JSON description of a lock. A run sends it with LOCK, and receives it when another run holds the lock.
type lockInfo struct {
	ID        string
	Operation string
	Info      string
	Who       string
	Version   string
	Created   time.Time
	Path      string
}

// readLockInfo parses the body of a LOCK or UNLOCK request. Terraform's force-unlock sends an empty body.
func readLockInfo(body io.Reader, mayBeEmpty bool) (i lockInfo, e *api.Error) {
	text, err := io.ReadAll(io.LimitReader(body, maxLockInfoBytes+1))
	switch {
	case err != nil:
		return i, frontend.Errorf(api.Code_UNAVAILABLE, "failed to receive the request: %v", err)
	case len(text) > maxLockInfoBytes:
		return i, frontend.Invalid("lock info too large (limit %d bytes)", maxLockInfoBytes)
	case mayBeEmpty && len(bytes.TrimSpace(text)) == 0:
		return i, nil
	}
	if err := json.Unmarshal(text, &i); err != nil {
		return i, frontend.Invalid(`invalid lock info: it must be a JSON object such as {"ID": "…"}: %v`, err)
	}
	if i.ID == "" || frontend.TruncateLabel(i.ID, maxLockIDBytes) != i.ID {
		return i, frontend.Invalid("invalid lock ID %.140q: it must be 1 to %d bytes without control characters", i.ID, maxLockIDBytes)
	}
	return i, nil
}

// claimLabels returns the labels that record a run's lock info. Values are truncated to stay within the cell's limit on labels.
func (c *stateRequest) claimLabels(i lockInfo) map[string]string {
	labels := c.Labels(clientKind)
	user, host, _ := strings.Cut(i.Who, "@")
	for name, text := range map[string]string{
		"id":        i.ID,
		"operation": i.Operation,
		"user":      user,
		"host":      host,
		"version":   i.Version,
		"info":      i.Info,
	} {
		if text != "" {
			labels[name] = frontend.TruncateLabel(text, maxLockIDBytes)
		}
	}
	return labels
}

// lockHolder describes the current or stopping holder of a state's lock.
type lockHolder struct {
	session, token uint64 // both are 0 if the lock has no holder but is unavailable, as during its lock delay
	isTerraform    bool   // the lock was acquired through this frontend
	isStopping     bool   // the holder has lost the lock, and keeps its place until it has stopped
	forSingleWrite bool   // the lock is held only for one write by a run that does not use locking
	cached         bool   // a Go client has cached the lock, and may not be using it
	info           lockInfo
}

// currentHolder returns the holder of the state's lock, or nil if the lock is free. Other clients, such as conch lock, are
// described in the same form as Terraform runs.
func (c *stateRequest) currentHolder(ctx context.Context) (*lockHolder, *api.Error) {
	r, e := frontend.DoIdempotent[*api.ShowLockResponse](ctx, c.Client, &api.ShowLockRequest{Name: c.key})
	switch {
	case e.GetCode() == api.Code_LOCK_NOT_FOUND:
		return nil, nil
	case e != nil:
		return nil, e
	case len(r.GetLock().GetHolders()) == 0 && len(r.GetLock().GetStopping()) > 0:
		s := r.GetLock().GetStopping()[0]
		h := c.describeHolder(s.GetSession(), s.GetToken(), s.GetLabels())
		h.isStopping = true
		h.info.Info = fmt.Sprintf("this holder has lost the lock, which passes on when the holder has stopped, or in %v",
			(time.Duration(s.GetRemainingMs()) * time.Millisecond).Round(time.Second))
		return h, nil
	case len(r.GetLock().GetHolders()) == 0 && frontend.MayBeFree(r.GetLock()):
		return nil, nil
	case len(r.GetLock().GetHolders()) == 0:
		return &lockHolder{
			info: lockInfo{ID: "none", Path: c.key, Info: "the lock is in its lock delay after a lost holder, or reserved for a waiter"},
		}, nil
	}
	first := r.GetLock().GetHolders()[0]
	h := c.describeHolder(first.GetSession(), first.GetToken(), first.GetLabels())
	h.forSingleWrite = h.isTerraform && first.GetLabels()["id"] == ""
	h.cached = frontend.MayBeFree(r.GetLock())
	h.info.Created = time.UnixMilli(first.GetSinceUnixMs()).UTC()
	return h, nil
}

// describeHolder converts the labels l of a grant to Terraform's form.
func (c *stateRequest) describeHolder(session, token uint64, l map[string]string) *lockHolder {
	return &lockHolder{
		session:     session,
		token:       token,
		isTerraform: l["client"] == clientKind,
		info: lockInfo{
			ID:        cmp.Or(l["id"], fmt.Sprintf("token-%d", token)),
			Operation: l["operation"],
			Info:      l["info"],
			Version:   l["version"],
			Who:       strings.Trim(l["user"]+"@"+l["host"], "@"),
			Path:      c.key,
		},
	}
}

// isHeldByRun reports whether h is the Terraform run with the given lock ID, and still holds the lock. h may be nil.
func (h *lockHolder) isHeldByRun(id string) bool {
	return h != nil && h.isTerraform && !h.isStopping && h.info.ID == id
}

// acquireOrGetHolder tries to acquire the lock with a new session, and returns the lock's holder. taken reports whether the
// holder is the caller. It waits while the lock is held for a single write.
func (c *stateRequest) acquireOrGetHolder(ctx context.Context, i lockInfo, ttl time.Duration) (h *lockHolder, taken bool, e *api.Error) {
	for end, claimed := time.Now().Add(frontend.RetryTimeout), false; ; {
		h, e = c.currentHolder(ctx)
		if e != nil {
			return nil, false, e
		}
		if h == nil || (h.cached && !claimed) {
			h, e = c.tryAcquire(ctx, i, ttl)
			if e.GetCode() != api.Code_HELD {
				return h, e == nil, e
			}
			claimed = true
		} else if !h.forSingleWrite {
			return h, false, nil
		}
		if time.Now().After(end) || !sleep.For(ctx, 20*time.Millisecond) {
			return h, false, e
		}
	}
}

func (c *stateRequest) tryAcquire(ctx context.Context, i lockInfo, ttl time.Duration) (*lockHolder, *api.Error) {
	session, e := c.OpenSession(ctx, &api.OpenSessionRequest{TtlMs: uint64(ttl.Milliseconds()), Lease: true})
	if e != nil {
		return nil, e
	}
	r, e := frontend.DoIdempotent[*api.AcquireResponse](ctx, c.Client, &api.AcquireRequest{
		Session: session, Sequence: acquireSequence, Items: []*api.ClaimItem{{Name: c.key}}, Try: true, Labels: c.claimLabels(i),
	})
	if e != nil {
		_ = c.CloseSession(ctx, session) // if this fails and the lock was granted, the run's retry finds its own ID on the lock
		return nil, e
	}
	return &lockHolder{session: session, token: r.GetToken(), isTerraform: true, info: i}, nil
}

// lock acquires the lock for a run, or returns the other holder. It succeeds if the run already holds the lock, as after a lost
// response.
func (c *stateRequest) lock(ctx context.Context, i lockInfo) (*lockHolder, *api.Error) {
	h, _, e := c.acquireOrGetHolder(ctx, i, runLockTTL)
	if e != nil || h.isHeldByRun(i.ID) {
		return nil, e
	}
	return h, nil
}

// releaseLock releases a lock that the caller's identity holds, or confirms the stop of its holder, and closes the session.
func (c *stateRequest) releaseLock(ctx context.Context, h *lockHolder) *api.Error {
	_, e := frontend.DoIdempotent[*api.ReleaseResponse](ctx, c.Client, &api.ReleaseRequest{
		Session: h.session, Sequence: releaseSequence, Name: c.key, Token: h.token, Ended: true,
	})
	if e == nil || e.GetCode() == api.Code_NOT_HOLDER {
		_ = c.CloseSession(ctx, h.session) // the session held only this lock
		return nil
	}
	return e
}

// withLock calls change with the fencing token of the state's lock. With an id, the run with that ID must hold the lock. Without
// an id, the lock is acquired for this change alone, and withLock returns the holder if the lock is taken.
func (c *stateRequest) withLock(ctx context.Context, id, operation string, change func(token uint64) *api.Error) (*lockHolder, *api.Error) {
	if id == "" {
		h, taken, e := c.acquireOrGetHolder(ctx, lockInfo{Operation: operation}, requestTimeout)
		if !taken {
			return h, e
		}
		defer func() {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), frontend.RetryTimeout)
			defer cancel()
			_ = c.releaseLock(ctx, h) // if this fails, the lock expires by its TTL
		}()
		return nil, change(h.token)
	}
	switch h, e := c.currentHolder(ctx); {
	case e != nil:
		return nil, e
	case !h.isHeldByRun(id):
		return nil, c.lockLostError()
	default:
		return nil, change(h.token)
	}
}

func (c *stateRequest) lockLostError() *api.Error {
	return frontend.Errorf(api.Code_NOT_HOLDER, "this run no longer holds lock %s, and the state was not changed: "+
		"see conch locks history, and push errored.tfstate if no other run has written since", c.key)
}
