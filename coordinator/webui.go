package coordinator

import (
	"context"
	"net/http"
	"strconv"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/coordinator/denials"
	"github.com/conch-lock/conch/coordinator/internal/authn"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/coordinator/service"
	"github.com/conch-lock/conch/coordinator/webui"
	"github.com/conch-lock/conch/sessions"
)

// newWebUI returns the web UI of a cell. Its streams end with ctx.
func newWebUI(ctx context.Context, c *cellServer) *webui.UI {
	return webui.New(webui.Config{
		Cluster: c.cfg.Cluster, Jobs: c.jobs, FailedTerms: c.reportFailedTerms, Certificates: c.cfg.certificates,
		Do:          func(ctx context.Context, f func()) bool { return c.loop.Do(ctx, func() { c.loop.RunRecovering(f) }) },
		Machine:     func() *machine.Machine { return c.cell.Machine() },
		Denials:     func() []denials.Denial { return c.peers.Denials() },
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
		Part: func(r *http.Request) *webui.Part { return c.visiblePart(c.senderOf(r)) },
		See:  c.authorizeView, MayView: func(r *http.Request, view string) bool {
			return c.auth.Allows(c.senderOf(r), permissionsForView(view)...)
		},
		Offers: func(r *http.Request, view string) bool {
			return c.auth.Allows(c.senderOf(r), permissionsForView(view)...) || c.seesPartOf(r, view)
		},
		May: c.mayPerformAction, Identity: c.viewerIdentity, Context: ctx,
	})
}

// visiblePart returns the part of the web UI's data that a caller with limited permissions may see. It returns nil if the caller
// may see everything.
func (s *cellServer) visiblePart(c *authn.Caller) *webui.Part {
	if s.auth.Allows(c, permissionsForView("overview")...) {
		return nil
	}
	t := s.auth.Table()
	held := c.Authenticate(t, s.auth.Now()).Permissions
	observes := func(k rbac.Kind) webui.Among {
		return webui.Among{Has: func(name string) bool {
			return held.May(rbac.Need{Kind: k, Verb: rbac.Observe, Names: rbac.Exactly(name)})
		}}
	}
	owned := observes(rbac.Sessions)
	return &webui.Part{
		Version: t.Changes() + 1, Locks: observes(rbac.Locks), Elections: observes(rbac.Elections),
		MaySeeJob: func(name string) bool {
			return held.May(rbac.Need{Kind: rbac.Keys, Verb: rbac.Read, Names: rbac.Exactly(rbac.Runs + name)})
		},
		IsOwnTeam: func(identity string) bool { return rbac.IsInTeamOf(held, identity) },
		Sessions: webui.Among{Has: func(name string) bool {
			session := s.cell.Machine().Sessions().Get(webui.SessionOf(name))
			return session != nil && session.Owner() != "" && owned.Has(session.Owner())
		}},
	}
}

// authorizeView returns an error if the sender of a request may not open a view of the web UI. A sender that may observe some
// locks or elections may open their views, and sees only those locks and elections. The key browser needs permission to read
// at least one key.
func (s *cellServer) authorizeView(r *http.Request, view string) *api.Error {
	if !s.seesPartOf(r, view) {
		e := s.auth.Check(r.Context(), s.senderOf(r), permissionsForView(view)...)
		if e != nil && !s.seesPartOf(r, view) { // Check may have caught up with the leader and learned of a new permission
			return e
		}
	}
	return s.admitHTTP(r, clientport.LongLived)
}

// seesPartOf reports whether the sender of a request may open a view that shows only what the sender may see.
func (s *cellServer) seesPartOf(r *http.Request, view string) bool {
	held := s.auth.Resolve(s.senderOf(r)).Permissions
	switch {
	case view == webui.KeysView:
		return held.Some(rbac.ToAll(rbac.Keys, rbac.Read))
	case view == webui.AuditView, strings.HasPrefix(view, webui.KeyViewPrefix):
		return false
	}
	return s.visiblePart(s.senderOf(r)) != nil &&
		(held.Some(rbac.ToAll(rbac.Locks, rbac.Observe)) || held.Some(rbac.ToAll(rbac.Elections, rbac.Observe)))
}

// permissionsForView lists the permissions that a view of the web UI requires. Sessions have a separate view, because a reader
// of locks may be unable to list sessions. The locks of etcd clients are keys, so their view requires permission to read keys.
func permissionsForView(view string) []rbac.Need {
	switch key, isKeyView := strings.CutPrefix(view, webui.KeyViewPrefix); {
	case isKeyView:
		return []rbac.Need{{Kind: rbac.Keys, Verb: rbac.Read, Names: rbac.Exactly(key)}}
	case view == webui.KeyLocks, view == webui.KeysView:
		return []rbac.Need{rbac.ToAll(rbac.Keys, rbac.Read)}
	case view == webui.AuditView:
		return []rbac.Need{rbac.ToAll(rbac.Identities, rbac.Observe)}
	}
	list := []rbac.Need{
		rbac.ToAll(rbac.Locks, rbac.Observe), rbac.ToAll(rbac.Elections, rbac.Observe),
		rbac.ToAll(rbac.Cluster, rbac.Observe),
	}
	if view == "sessions" {
		list = append(list, rbac.ToAll(rbac.Sessions, rbac.Observe))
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

// mayPerformAction reports whether the sender of a request may perform an action. It runs on the loop.
func (s *cellServer) mayPerformAction(r *http.Request, a webui.Action, name string) bool {
	m := s.cell.Machine()
	p := service.PrincipalOf(s.senderOf(r), m.PermissionTable(), int64(m.Now()))
	if !p.Mode.Enforced() {
		return true
	}
	n := rbac.Need{Kind: rbac.Locks, Verb: rbac.Break, Names: rbac.Exactly(name)}
	switch a {
	case webui.HandOver:
		n.Kind = rbac.Elections
	case webui.AcquireLock:
		n.Verb = rbac.Acquire
	case webui.SaveBackup:
		n = rbac.ToAll(rbac.Snapshots, rbac.Read)
	case webui.WriteKey:
		n.Kind, n.Verb = rbac.Keys, rbac.Write
	case webui.PauseJob:
		n = rbac.Need{Kind: rbac.Keys, Verb: rbac.Write, Names: rbac.Exactly(rbac.Runs + name)}
	case webui.EndSession:
		id, err := strconv.ParseUint(name, 10, 64)
		session := m.Sessions().Get(sessions.ID(id))
		if err != nil || session == nil {
			return false
		}
		n.Kind, n.Names = rbac.Sessions, rbac.Exactly(session.Owner())
	}
	return p.May(n)
}
