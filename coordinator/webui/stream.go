package webui

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/sessions"
)

const (
	// updateInterval is the minimum time between two updates of a tab.
	updateInterval = 250 * time.Millisecond
	// heartbeatInterval is the maximum time between two events. The browser reconnects after three intervals of silence.
	heartbeatInterval = time.Second
)

// viewPermissions records what a viewer may see.
type viewPermissions struct {
	view, sessions, keyLocks bool
	visiblePartVersion       uint64 // the version of the viewer's Part; 0 if the viewer may see everything
}

// navigationViews are the views that have a tab in the navigation.
var navigationViews = []string{"overview", "locks", "elections", "sessions", "cluster", jobsView, KeysView, AuditView}

// Challenge is the WWW-Authenticate header of responses with status 401.
const Challenge = `Bearer realm="conch"`

// serveStream sends updates to a tab until the browser disconnects or the node stops.
func (p *UI) serveStream(w http.ResponseWriter, r *http.Request) {
	q, err := readRequest(http.MaxBytesReader(w, r.Body, maxRequestBytes))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	if e := p.cfg.See(r, q.authorizedView()); e != nil {
		status := http.StatusForbidden
		if e.GetCode() == api.Code_UNAUTHENTICATED || r.Header.Get("Authorization") == "" {
			status = http.StatusUnauthorized // the web UI then shows its login form
			w.Header().Set("WWW-Authenticate", Challenge)
		}
		http.Error(w, e.GetMessage(), status)
		return
	}
	q.visiblePart = p.cfg.Part(r)
	if q.visiblePart != nil &&
		((q.View == "lock" && !q.visiblePart.Locks.Has(q.Name)) || (q.View == "election" && !q.visiblePart.Elections.Has(q.Name))) {
		http.Error(w, "you do not have permission to view this "+q.View, http.StatusForbidden)
		return
	}
	defer p.tabs.Add(-1)
	if p.tabs.Add(1) > maxTabs {
		http.Error(w, fmt.Sprintf("too many web UI tabs on this node (limit %d): close some, or use another node", maxTabs),
			http.StatusServiceUnavailable)
		return
	}
	out := http.NewResponseController(w)
	if err := out.SetReadDeadline(time.Time{}); err != nil { // the server's read deadline would end the stream
		http.Error(w, "cannot stream on this connection: "+err.Error(), http.StatusInternalServerError)
		return
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(p.cfg.Context, cancel)()

	sees := func() viewPermissions {
		may := func(view string) bool { return p.cfg.MayView(r, view) }
		s := viewPermissions{view: may(q.authorizedView()), sessions: may("sessions"), keyLocks: may(KeyLocks)}
		if part := p.cfg.Part(r); part != nil {
			s.visiblePartVersion = part.Version
		}
		return s
	}
	first := sees()
	t := &tab{
		request: q, identity: p.cfg.Identity(r), lists: q.neededLists(),
		mayPerform: func(a Action, name string) bool { return p.cfg.May(r, a, name) },
		maySeeSession: func(id sessions.ID) bool {
			return (q.visiblePart == nil && first.sessions) || (q.visiblePart != nil && q.visiblePart.Sessions.Has(SessionName(id)))
		},
		permissionsUnchanged: func() bool { return sees() == first }, sessionsHidden: !first.sessions && q.visiblePart == nil,
	}
	for _, view := range navigationViews {
		if !p.cfg.Offers(r, view) {
			t.hiddenViews = append(t.hiddenViews, view)
		}
	}
	if t.sessionsHidden {
		t.lists = slices.DeleteFunc(t.lists, func(u listRef) bool { return u.kind == kindSessions && u.key.hasFilter() })
	}
	if !first.keyLocks {
		t.lists = slices.DeleteFunc(t.lists, func(u listRef) bool { return u.kind == kindKeyLocks })
	}
	if !p.cfg.Do(ctx, func() { p.retainLists(t.lists) }) {
		http.Error(w, "this node is shutting down: open the web UI on another node", http.StatusServiceUnavailable)
		return
	}
	defer p.cfg.Do(p.cfg.Context, func() { p.releaseLists(t.lists) })
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Accel-Buffering", "no") // disable buffering in proxies
	p.sendUpdates(ctx, t, func(e *event) error {
		b, err := json.Marshal(e)
		if err == nil {
			_, err = fmt.Fprintf(w, "id: %d\ndata: %s\n\n", e.Revision, b)
		}
		if err == nil {
			err = out.Flush()
		}
		return err
	})
}

// runOnLoop calls Config.Do for one tab at a time, so that a turn of the event loop runs at most one catalog step, however many
// tabs are open.
func (p *UI) runOnLoop(ctx context.Context, f func()) bool {
	select {
	case p.loopSlot <- struct{}{}:
		defer func() { <-p.loopSlot }()
		return p.cfg.Do(ctx, f)
	case <-ctx.Done():
		return false
	}
}

// sendUpdates sends a tab its updates until ctx ends or sending fails.
func (p *UI) sendUpdates(ctx context.Context, t *tab, send func(*event) error) {
	ticker := time.NewTicker(updateInterval)
	defer ticker.Stop()
	var last time.Time
	began := time.Now() // when work on the next frame started
	for ctx.Err() == nil {
		var pic *frame
		complete, taken := false, false
		if !t.permissionsUnchanged() {
			return // the browser reconnects, and gets what the new permissions allow
		}
		p.updateJobs(ctx, t)
		if p.runOnLoop(ctx, func() {
			pic, complete = p.renderFrame(t, time.Since(began) >= updateInterval)
			taken = true
		}) {
			if !taken {
				return // rendering panicked, which the node has logged
			}
			if pic == nil {
				continue // the lists need another step; the event loop serves other work in between
			}
			e, changed, err := t.clientState.diff(pic)
			if err != nil {
				return
			}
			if changed || time.Since(last) >= heartbeatInterval {
				last = time.Now()
				if send(&e) != nil {
					return
				}
			}
			if !complete {
				began = time.Now()
				continue
			}
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
		}
		began = time.Now()
	}
}
