package httpapi

import (
	"context"
	"net/http"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/frontend"
)

// server serves the HTTP routes on one node.
type server struct {
	local     *coordinator.Local
	lifecycle *frontend.Lifecycle
	// heartbeatInterval is the longest time that a stream or a long poll stays silent. The comment or space that is then sent
	// lets the node detect a disconnected client, and keeps proxies from closing the connection.
	heartbeatInterval time.Duration
}

// New returns the frontend that serves the HTTP routes on a node.
func New(local *coordinator.Local) coordinator.Frontend { return newFrontend(local, 10*time.Second) }

func newFrontend(local *coordinator.Local, beat time.Duration) coordinator.Frontend {
	f := &server{local: local, lifecycle: frontend.NewLifecycle(), heartbeatInterval: beat}
	handlers := map[string]http.Handler{"GET /openapi.json": http.HandlerFunc(serveOpenAPI)}
	for _, r := range routes {
		handlers[r.method+" "+r.path] = f.handler(r)
	}
	for _, kind := range []string{"locks", "elections", "sessions", "keys", "jobs"} {
		handlers["/"+kind+"/{rest...}"] = http.HandlerFunc(handleUnknownRoute)
	}
	return f.lifecycle.Frontend(coordinator.Frontend{Routes: handlers, OwnNames: true})
}

// handleUnknownRoute rejects a path that matches no route. The usual cause is an unescaped slash in a name.
func handleUnknownRoute(w http.ResponseWriter, q *http.Request) {
	e := invalidArgument("there is no route %s %s: a name must be one path segment, so write %%2F for a slash in it; GET /openapi.json describes the routes",
		q.Method, q.URL.EscapedPath())
	coordinator.WriteHTTPError(w, e)
}

// requestTimeout limits a request that is neither a stream nor a long poll.
const requestTimeout = 10 * time.Minute

// handler serves a route.
func (f *server) handler(r route) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		request, e := r.parseRequest(w, q)
		if e != nil {
			coordinator.WriteHTTPError(w, e)
			return
		}
		// The request has been read. Clear the read deadline, which would otherwise cancel a waiting call.
		_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // on a closed connection, a later write fails
		who, _ := coordinator.CallerOf(q.Context())
		if r.newHoldSpec != nil {
			query := q.URL.Query()
			spec := r.newHoldSpec(request, query.Has("lockDelayMs") || query.Has("lock_delay_ms"))
			f.runStream(w, q, func(ctx context.Context) { f.holdSession(ctx, w, who, spec) })
			return
		}
		g := &cellRequest{caller: who, request: request[0], missingIsOK: q.Header.Get(missingStatusHeader) == "200"}
		if r.watchSpace != nil && (acceptsEventStream(q) || q.URL.Query().Has(afterParameter)) {
			g.space = *r.watchSpace
			f.runStream(w, q, func(ctx context.Context) { f.serveWatch(ctx, w, q, g) })
			return
		}
		ctx, cancel := context.WithTimeout(q.Context(), requestTimeout)
		defer cancel()
		f.respond(ctx, w, g)
	})
}

// awaitLeaderPolicy retries a request while there is no leader, as on a node that starts, because most HTTP clients do not retry.
var awaitLeaderPolicy = frontend.RetryPolicy{Retry: func(e *api.Error, elapsed time.Duration) bool {
	return e.GetCode() == api.Code_NO_LEADER && e.GetDefinite() && elapsed < frontend.RetryTimeout
}}

// runStream calls stream with a context that also ends when the node shuts down. It rejects the request if shutdown has already
// begun.
func (f *server) runStream(w http.ResponseWriter, q *http.Request, stream func(ctx context.Context)) {
	f.lifecycle.Enter()
	defer f.lifecycle.Leave()
	if f.lifecycle.Stopping().Err() != nil {
		e := &api.Error{Code: api.Code_UNAVAILABLE, Message: "this node is shutting down: use another node", Definite: true}
		if acceptsEventStream(q) {
			f.newEventStream(w).endStream(e)
		} else {
			coordinator.WriteHTTPError(w, e)
		}
		return
	}
	ctx, cancel := f.lifecycle.UntilStopping(q.Context())
	defer cancel()
	stream(ctx)
}

// respond executes a request and writes the response. The response counts against the node's response memory budget until it is
// written.
func (f *server) respond(ctx context.Context, w http.ResponseWriter, g *cellRequest) {
	ctx, reading := f.local.Reading(ctx, g.caller)
	defer reading.End()
	switch resp, e := f.execute(ctx, g); {
	case e == nil:
		coordinator.WithText.Respond(w, resp)
	case g.missingIsOK && isNotFound(e):
		coordinator.WriteHTTPError(okWriter{w}, e)
	default:
		coordinator.WriteHTTPError(w, e)
	}
}

// missingStatusHeader asks for the status 200 in place of 404 if a lock, election or key does not exist. That is a normal result for a
// watcher, but tracing libraries report every 404 as an error.
const missingStatusHeader = "Conch-Missing-Status"

// okWriter writes a response with the status 200.
type okWriter struct{ http.ResponseWriter }

// WriteHeader implements http.ResponseWriter.
func (w okWriter) WriteHeader(int) { w.ResponseWriter.WriteHeader(http.StatusOK) }
