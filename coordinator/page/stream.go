package page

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
	// tickEvery is how often a tab gets changes at most.
	tickEvery = 250 * time.Millisecond
	// beatEvery is how often it gets an event at least. The browser takes a stream that is silent
	// for three of them for lost.
	beatEvery = time.Second
)

// sights are the lists that a tab may see.
type sights struct {
	view, sessions, keyLocks bool
	part                     uint64 // its version; 0: it sees all
}

// Challenge is the header WWW-Authenticate of answers with status 401.
const Challenge = `Bearer realm="conch"`

// stream serves a tab until the browser or the node ends it.
func (p *Page) stream(w http.ResponseWriter, r *http.Request) {
	q, err := readRequest(http.MaxBytesReader(w, r.Body, maxRequest))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	if e := p.cfg.See(r, q.sight()); e != nil {
		status := http.StatusForbidden
		if e.GetCode() == api.Code_UNAUTHENTICATED || r.Header.Get("Authorization") == "" {
			status = http.StatusUnauthorized // the page asks who it is
			w.Header().Set("WWW-Authenticate", Challenge)
		}
		http.Error(w, e.GetMessage(), status)
		return
	}
	q.part = p.cfg.Part(r)
	if q.part != nil && (q.View == "lock" && !q.part.Locks.Has(q.Name) || q.View == "election" && !q.part.Elections.Has(q.Name)) {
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
	if err := out.SetReadDeadline(time.Time{}); err != nil { // the server's is for requests
		http.Error(w, "cannot stream on this connection: "+err.Error(), http.StatusInternalServerError)
		return
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(p.cfg.Context, cancel)()

	sees := func() sights {
		may := func(view string) bool { return p.cfg.Shows(r, view) }
		s := sights{view: may(q.sight()), sessions: may("sessions"), keyLocks: may(KeyLocks)}
		if part := p.cfg.Part(r); part != nil {
			s.part = part.Version
		}
		return s
	}
	first := sees()
	t := &tab{
		request: q, who: p.cfg.Who(r), uses: q.uses(),
		may: func(a Action, name string) bool { return p.cfg.May(r, a, name) },
		sees: func(id sessions.ID) bool {
			return q.part == nil && first.sessions || q.part != nil && q.part.Sessions.Has(SessionName(id))
		},
		same: func() bool { return sees() == first }, blind: !first.sessions && q.part == nil,
	}
	if t.blind {
		t.uses = slices.DeleteFunc(t.uses, func(u use) bool { return u.kind == ofSessions && u.key.searches() })
	}
	if !first.keyLocks {
		t.uses = slices.DeleteFunc(t.uses, func(u use) bool { return u.kind == ofKeyLocks })
	}
	if !p.cfg.Do(ctx, func() { p.enter(t) }) {
		http.Error(w, "this node is shutting down: open the web UI on another node", http.StatusServiceUnavailable)
		return
	}
	defer p.cfg.Do(p.cfg.Context, func() { p.leave(t) })
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Accel-Buffering", "no") // of proxies
	p.follow(ctx, t, func(e *event) error {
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

// inTurn is Config.Do for one tab at a time, so that a turn of the loop has one step of the catalogue, however many tabs are open.
func (p *Page) inTurn(ctx context.Context, f func()) bool {
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
		return p.cfg.Do(ctx, f)
	case <-ctx.Done():
		return false
	}
}

// follow sends a tab its changes until ctx ends or sending fails.
func (p *Page) follow(ctx context.Context, t *tab, send func(*event) error) {
	ticker := time.NewTicker(tickEvery)
	defer ticker.Stop()
	var last time.Time
	began := time.Now() // to make the next picture
	for ctx.Err() == nil {
		var pic *picture
		whole, taken := false, false
		if !t.same() {
			return // the browser asks again, and gets what it may see then
		}
		if p.inTurn(ctx, func() { pic, whole = p.take(t, time.Since(began) >= tickEvery); taken = true }) {
			if !taken {
				return // it panicked, which the node has logged
			}
			if pic == nil {
				continue // the lists need another step; the loop did other things in between
			}
			e, changed, err := t.sent.changes(pic)
			if err != nil {
				return
			}
			if changed || time.Since(last) >= beatEvery {
				if last = time.Now(); send(&e) != nil {
					return
				}
			}
			if !whole {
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
