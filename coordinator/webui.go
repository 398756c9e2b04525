package coordinator

import (
	"context"
	"net/http"
	"strconv"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/coordinator/internal/authn"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/page"
	"github.com/conch-lock/conch/coordinator/service"
	"github.com/conch-lock/conch/rights"
	"github.com/conch-lock/conch/sessions"
)

// newWebUI returns the web UI of a cell. Its streams end with ctx.
func newWebUI(ctx context.Context, c *cellServer) *page.Page {
	return page.New(page.Config{
		Cluster: c.cfg.Cluster, Jobs: c.jobs, FailedTerms: c.reportFailedTerms, Certificates: c.cfg.certificates,
		Do:          func(ctx context.Context, f func()) bool { return c.loop.Do(ctx, func() { c.loop.RunRecovering(f) }) },
		Machine:     func() *machine.Machine { return c.cell.Machine() },
		SpareMemory: func() int { return c.memoryUsage().Spare() },
		Status: func(part bool) *api.StatusResponse {
			s := c.peers.Overview()
			if c.stale.Load() && s.Leader != "" { // the web UI then warns that it may be out of date
				s.Leader, s.LeaderSinceUnixMs = "", 0
			}
			if part {
				s = service.RedactStatus(s)
			}
			return s
		},
		Problems: func(part bool, nodes []*api.Look) []*api.Look {
			if c.cfg.health == nil {
				return nil
			}
			if report := c.cfg.health.Recent(); report != nil {
				return report.Warnings(c.name, !part, nodes)
			}
			return nil
		},
		Part: func(r *http.Request) *page.Part { return c.visiblePart(c.senderOf(r)) },
		See:  c.authorizeView, Shows: func(r *http.Request, view string) bool {
			return c.auth.Allows(c.senderOf(r), permissionsForView(view)...)
		},
		May: c.mayPerformAction, Who: c.viewerIdentity, Context: ctx,
	})
}

// visiblePart returns the part of the web UI's data that a caller with limited permissions may see. It returns nil if the caller
// may see everything.
func (s *cellServer) visiblePart(c *authn.Caller) *page.Part {
	if s.auth.Allows(c, permissionsForView("overview")...) {
		return nil
	}
	t := s.auth.Table()
	held := c.Under(t, s.auth.Now()).Held
	observes := func(k rights.Kind) page.Among {
		return page.Among{Has: func(name string) bool {
			return held.May(rights.Need{Kind: k, Verb: rights.Observe, Names: rights.Exactly(name)})
		}}
	}
	owned := observes(rights.Sessions)
	return &page.Part{
		Version: t.Changes() + 1, Locks: observes(rights.Locks), Elections: observes(rights.Elections),
		MaySeeJob: func(name string) bool {
			return held.May(rights.Need{Kind: rights.Keys, Verb: rights.Read, Names: rights.Exactly(rights.Runs + name)})
		},
		Sessions: page.Among{Has: func(name string) bool {
			session := s.cell.Machine().Sessions().Get(page.SessionOf(name))
			return session != nil && session.Owner() != "" && owned.Has(session.Owner())
		}},
	}
}

// authorizeView returns an error if the sender of a request may not open a view of the web UI. A sender that may observe some
// locks or elections may open their views, and sees only those locks and elections. The key browser needs permission to read
// at least one key.
func (s *cellServer) authorizeView(r *http.Request, view string) *api.Error {
	limited := func() bool {
		held := s.auth.Resolve(s.senderOf(r)).Held
		switch {
		case view == page.KeysView:
			return held.Some(rights.ToAll(rights.Keys, rights.Read))
		case view == page.AuditView, strings.HasPrefix(view, page.KeyViewPrefix):
			return false
		}
		return s.visiblePart(s.senderOf(r)) != nil &&
			(held.Some(rights.ToAll(rights.Locks, rights.Observe)) || held.Some(rights.ToAll(rights.Elections, rights.Observe)))
	}
	if !limited() {
		e := s.auth.Check(r.Context(), s.senderOf(r), permissionsForView(view)...)
		if e != nil && !limited() { // Check may have caught up with the leader and learned of a new permission
			return e
		}
	}
	return s.admitHTTP(r, clientport.LongLived)
}

// permissionsForView lists the permissions that a view of the web UI requires. Sessions have a separate view, because a reader
// of locks may be unable to list sessions. The locks of etcd clients are keys, so their view requires permission to read keys.
func permissionsForView(view string) []rights.Need {
	switch key, isKeyView := strings.CutPrefix(view, page.KeyViewPrefix); {
	case isKeyView:
		return []rights.Need{{Kind: rights.Keys, Verb: rights.Read, Names: rights.Exactly(key)}}
	case view == page.KeyLocks, view == page.KeysView:
		return []rights.Need{rights.ToAll(rights.Keys, rights.Read)}
	case view == page.AuditView:
		return []rights.Need{rights.ToAll(rights.Identities, rights.Observe)}
	}
	list := []rights.Need{
		rights.ToAll(rights.Locks, rights.Observe), rights.ToAll(rights.Elections, rights.Observe),
		rights.ToAll(rights.Cluster, rights.Observe),
	}
	if view == "sessions" {
		list = append(list, rights.ToAll(rights.Sessions, rights.Observe))
	}
	return list
}

// viewerIdentity returns the identity of a request's sender, or "" while authentication is disabled.
func (s *cellServer) viewerIdentity(r *http.Request) string {
	if p := s.auth.Principal(s.senderOf(r)); p.Mode.Enabled() {
		return p.Identity
	}
	return ""
}

// mayPerformAction reports whether the sender of a request may break a lock, hand over an election, pause or run a job, or end a
// session. It runs on the loop.
func (s *cellServer) mayPerformAction(r *http.Request, a page.Action, name string) bool {
	m := s.cell.Machine()
	p := service.PrincipalOf(s.senderOf(r), m.Rights(), int64(m.Now()))
	if !p.Mode.Enforced() {
		return true
	}
	n := rights.Need{Kind: rights.Locks, Verb: rights.Break, Names: rights.Exactly(name)}
	switch a {
	case page.HandOver:
		n.Kind = rights.Elections
	case page.RunJob:
		n.Verb = rights.Acquire
	case page.PauseJob:
		n = rights.Need{Kind: rights.Keys, Verb: rights.Write, Names: rights.Exactly(rights.Runs + name)}
	case page.EndSession:
		id, err := strconv.ParseUint(name, 10, 64)
		session := m.Sessions().Get(sessions.ID(id))
		if err != nil || session == nil {
			return false
		}
		n.Kind, n.Names = rights.Sessions, rights.Exactly(session.Owner())
	}
	return p.May(n)
}
