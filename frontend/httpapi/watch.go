package httpapi

import (
	"context"
	"errors"
	"net/http"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/frontend"
)

// afterParameter is the query parameter that makes a GET wait for a change after a revision.
const afterParameter = "after"

const longPollTimeout = 5 * time.Minute // after this time, a long poll responds with the current state

// cellRequest is a request to the cell together with its caller. space and stream are set only for a GET that waits for changes.
type cellRequest struct {
	caller  coordinator.Caller
	space   api.Space
	request proto.Message
	stream  *coordinator.LocalStream

	missingIsOK bool // see missingStatusHeader
}

// startWatch opens g.stream and watches for changes after a revision, where 0 means from now on. The caller must close the
// stream.
func (f *server) startWatch(ctx context.Context, g *cellRequest, after uint64) *api.Error {
	g.stream = f.local.Stream(g.caller)
	if err := g.stream.Send(ctx, g.watchRequest(after)); err != nil {
		return unavailableError(err.Error())
	}
	return nil
}

// watchRequest returns the request that watches the lock, election or key that g reads.
func (g *cellRequest) watchRequest(after uint64) *api.Request {
	q := &api.WatchRequest{Space: g.space, ToCome: true}
	switch r := g.request.(type) {
	case *api.ShowLockRequest:
		q.Cell, q.Key = r.GetCell(), []byte(r.GetName())
	case *api.ShowElectionRequest:
		q.Cell, q.Key = r.GetCell(), []byte(r.GetName())
	case *api.RangeRequest:
		q.Cell, q.Key, q.RangeEnd = r.GetCell(), r.GetKey(), r.GetRangeEnd()
	}
	if after != 0 {
		q.FromRevision = after + 1
	}
	return &api.Request{Id: 1, Op: &api.Request_Watch{Watch: q}}
}

// acceptsEventStream reports whether the client wants an event for each change, as an EventSource does.
func acceptsEventStream(r *http.Request) bool {
	return r.Method == http.MethodGet && strings.Contains(r.Header.Get("Accept"), "text/event-stream")
}

// serveWatch serves a GET that waits for changes, either as a long poll or as server-sent events.
func (f *server) serveWatch(ctx context.Context, w http.ResponseWriter, r *http.Request, g *cellRequest) {
	after, e := parseAfterParameter(r)
	switch {
	case e != nil:
		coordinator.WriteHTTPError(w, e)
		return
	case acceptsEventStream(r):
		f.streamChanges(ctx, f.newEventStream(w), g, after)
		return
	}
	e = f.startWatch(ctx, g, after)
	defer g.stream.Close()
	out := &longPollWriter{ResponseWriter: w}
	for end := time.Now().Add(longPollTimeout); e == nil && time.Now().Before(end); {
		var changed bool
		changed, e = g.waitForChange(ctx, f.heartbeatInterval)
		if changed {
			break
		} else if e == nil {
			e = out.sendHeartbeat()
		}
	}
	if errors.Is(context.Cause(ctx), frontend.ErrStopping) {
		e = unavailableError(frontend.ErrStopping.Error())
	}
	if e != nil {
		coordinator.WriteHTTPError(out, e)
		return
	}
	f.respond(ctx, out, g)
}

// streamChanges sends an event for each change, until the client disconnects or a permanent error occurs. Without a leader it
// retries until the node is stale, and then ends the stream so that the client can use another node.
func (f *server) streamChanges(ctx context.Context, out *eventStream, g *cellRequest, after uint64) {
	for {
		e := f.streamUntilError(ctx, out, g, after)
		if errors.Is(context.Cause(ctx), frontend.ErrStopping) {
			e = unavailableError(frontend.ErrStopping.Error())
		}
		if ctx.Err() != nil || !isTemporary(e) || f.local.In(g.caller.Cell).NodeStatus().Stale {
			out.endStream(e)
			return
		}
		if out.sendComment("waiting: "+e.GetCode().String()) != nil {
			return
		}
		select {
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
		after = 0 // resend the current state, because a change may have been missed
	}
}

// streamUntilError starts a watch and sends an event for each change. It returns the error that ended the watch.
func (f *server) streamUntilError(ctx context.Context, out *eventStream, g *cellRequest, after uint64) *api.Error {
	e := f.startWatch(ctx, g, after)
	defer g.stream.Close()
	for changed := after == 0; e == nil; {
		e = f.sendStateOrHeartbeat(ctx, out, g, changed)
		if e == nil {
			changed, e = g.waitForChange(ctx, f.heartbeatInterval)
		}
	}
	return e
}

// sendStateOrHeartbeat sends the current state as an event if changed is set, and otherwise a heartbeat comment.
func (f *server) sendStateOrHeartbeat(ctx context.Context, out *eventStream, g *cellRequest, changed bool) *api.Error {
	if !changed {
		return out.sendComment("alive")
	}
	ctx, reading := f.local.Reading(ctx, g.caller)
	defer reading.End()
	resp, e := f.execute(ctx, g)
	switch {
	case e == nil:
		return out.sendEvent("changed", resp)
	case isNotFound(e):
		return out.write("event: gone\ndata: " + string(coordinator.ErrorJSON(e)) + "\n\n")
	}
	return e
}

// isTemporary reports whether a request that failed with e may succeed a little later.
func isTemporary(e *api.Error) bool {
	return frontend.IsTransient(e) || e.GetCode() == api.Code_UNAVAILABLE
}

// parseAfterParameter returns the revision in the "after" parameter, or 0 if it is absent. A reconnecting browser sends no
// revision, and gets the current state.
func parseAfterParameter(r *http.Request) (uint64, *api.Error) {
	text := r.URL.Query().Get(afterParameter)
	if text == "" && !r.URL.Query().Has(afterParameter) {
		return 0, nil
	}
	after, err := strconv.ParseUint(text, 10, 63)
	if err != nil || after == 0 {
		return 0, invalidArgument("after: %q is not a revision: use the revision from an earlier response", text)
	}
	return after, nil
}

// waitForChange waits up to timeout for a watch event, and reports whether one arrived.
func (g *cellRequest) waitForChange(ctx context.Context, timeout time.Duration) (bool, *api.Error) {
	wait, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		list, e := g.stream.Receive(wait)
		if e != nil {
			if ctx.Err() == nil && wait.Err() != nil {
				return false, nil
			}
			return false, e
		}
		changed := false
		for _, r := range list {
			if e := r.GetError(); e != nil && e.GetCode() != api.Code_COMPACTED {
				return false, e
			} else if e != nil { // the history is compacted, so assume a change and watch from the current revision
				if err := g.stream.Send(ctx, g.watchRequest(0)); err != nil {
					return false, unavailableError(err.Error())
				}
				changed = true
			}
			changed = changed || len(r.GetWatch().GetEvents()) > 0
		}
		if changed {
			return true, nil
		}
	}
}

// execute sends the request to the cell. A "not found" error includes the revision of the read, so that the client can wait for
// a change after it.
func (f *server) execute(ctx context.Context, g *cellRequest) (proto.Message, *api.Error) {
	revision := f.local.In(g.caller.Cell).NodeStatus().Revision
	resp, e := frontend.DoWith[proto.Message](ctx, frontend.Client{Local: f.local, Who: g.caller}, g.request, awaitLeaderPolicy)
	if r, ok := resp.(*api.RangeResponse); ok && len(r.GetKvs()) == 0 && len(g.request.(*api.RangeRequest).GetRangeEnd()) == 0 {
		return nil, &api.Error{Code: api.Code_NOT_FOUND, Message: "there is no such key", Definite: true, Revision: r.GetRevision()}
	}
	if e != nil {
		if e.GetRevision() == 0 && isNotFound(e) {
			e = &api.Error{Code: e.GetCode(), Message: e.GetMessage(), Definite: e.GetDefinite(), Revision: revision}
		}
		return nil, e
	}
	return resp, nil
}

// isNotFound reports whether an error says that the lock, election or key does not exist.
func isNotFound(e *api.Error) bool {
	return e.GetCode() == api.Code_LOCK_NOT_FOUND || e.GetCode() == api.Code_NOT_FOUND
}
