package terraform

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/frontend"
	"github.com/conch-lock/conch/locks"
)

const (
	keyPrefix = "terraform/" // prefix of the keys and lock names in the cell

	maxStateBytes    = 128 << 20
	maxLockInfoBytes = 64 << 10 // size of the body of LOCK or UNLOCK
	requestTimeout   = 2 * time.Minute
	// maxLargeStates limits how many states of more than one chunk a node buffers at once. Further writes wait.
	maxLargeStates = 2
)

// server serves the Terraform state backend on one node.
type server struct {
	local           *coordinator.Local
	largeStateSlots chan struct{} // semaphore with one element for each large state in memory
}

// Frontend returns the frontend for [coordinator.Config.Frontends].
func Frontend() func(*coordinator.Local) coordinator.Frontend {
	return func(local *coordinator.Local) coordinator.Frontend {
		lifecycle := frontend.NewLifecycle()
		f := &server{local: local, largeStateSlots: make(chan struct{}, maxLargeStates)}
		routes := map[string]http.Handler{"/terraform/{name...}": lifecycle.Handler(f)}
		return lifecycle.Frontend(coordinator.Frontend{Routes: routes, OwnNames: true})
	}
}

// stateRequest is one HTTP request for a Terraform state.
type stateRequest struct {
	frontend.Client
	key     string // the state's key, which is also the name of its lock
	request *http.Request
}

// ServeHTTP implements [http.Handler].
func (f *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(requestTimeout)) // on a closed connection, a later read fails
	cell := r.URL.Query().Get("cell")
	client, e := frontend.HTTPClient(f.local.In(cell), cell, r, "")
	c := &stateRequest{Client: client, key: keyPrefix + r.PathValue("name"), request: r}
	if e == nil {
		e = cmp.Or(checkStateName(c.key), checkQuery(r.URL.RawQuery))
	}
	var other *lockHolder
	if e == nil {
		other, e = f.dispatch(ctx, c, w)
	}
	if other == nil && e == nil {
		return
	}
	// Drain the body, because a client that is still sending would miss the response.
	_, _ = io.CopyN(io.Discard, uncountedBodyReader{c}, maxStateBytes+1)
	if e != nil {
		c.writeError(ctx, w, e)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusLocked)
	_ = json.NewEncoder(w).Encode(other.info) // a write only fails if the client has disconnected
}

// dispatch serves a request according to its method. It returns the lock's holder if another run's lock blocks the request.
func (f *server) dispatch(ctx context.Context, c *stateRequest, w http.ResponseWriter) (*lockHolder, *api.Error) {
	r := c.request
	method, id := r.Method, r.URL.Query().Get("ID")
	if r.URL.Query().Has("lock") { // for proxies that only allow standard HTTP methods
		method = map[string]string{"POST": "LOCK", "PUT": "LOCK", "DELETE": "UNLOCK", "LOCK": "LOCK", "UNLOCK": "UNLOCK"}[method]
	}
	switch method {
	case "GET", "HEAD":
		return nil, f.serveGet(ctx, c, w)
	case "POST", "PUT":
		return f.servePut(ctx, c, id)
	case "DELETE":
		return c.withLock(ctx, id, "delete", func(token uint64) *api.Error { return c.deleteState(ctx, token) })
	case "LOCK", "UNLOCK":
		info, e := readLockInfo(r.Body, method == "UNLOCK")
		switch {
		case e != nil:
			return nil, e
		case method == "LOCK":
			return c.lock(ctx, info)
		}
		return c.unlock(ctx, info)
	}
	return nil, frontend.Invalid(
		"no route for %.16s %s: a state supports GET, POST, PUT, DELETE, LOCK and UNLOCK; with ?lock, POST locks and DELETE unlocks",
		r.Method, r.URL.EscapedPath())
}

// checkQuery rejects unknown query parameters. Otherwise a misspelt "cell" would select the default cell, where a run would find
// a free lock and no state.
func checkQuery(raw string) *api.Error {
	query, err := url.ParseQuery(raw)
	if err != nil {
		return frontend.Invalid("invalid query parameters: %.80v", err)
	}
	for name, values := range query {
		if name != "cell" && name != "ID" && name != "lock" {
			return frontend.Invalid("unknown parameter %.80q: valid parameters are cell, ID and lock", name)
		}
		if name == "cell" && len(values) > 1 {
			return frontend.Invalid("parameter cell is given %d times: it must be given at most once", len(values))
		}
	}
	return nil
}

// checkStateName validates a state's key. It forbids "//", so that one state's key cannot collide with the chunks of another.
func checkStateName(key string) *api.Error {
	if strings.Contains(key+"/", "//") {
		return frontend.Invalid("the state name is missing or has an empty segment: use an address such as /terraform/team-a/prod")
	}
	if err := locks.Name(key).Check(); err != nil {
		return frontend.Invalid("the state name must be a valid lock name: %v", err)
	}
	return nil
}

func (f *server) serveGet(ctx context.Context, c *stateRequest, w http.ResponseWriter) *api.Error {
	ctx, reading := c.Local.Reading(ctx, c.Who)
	defer reading.End()
	state, size, e := c.readState(ctx, reading)
	if e != nil {
		return e
	}
	w.Header().Set("Cache-Control", "no-store")
	if state == nil {
		w.WriteHeader(http.StatusNotFound)
		return nil
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Content-Length", strconv.Itoa(size))
	// Hold back the last byte until the gzip checksum is verified, so that the client sees a corrupt state as a truncated
	// response.
	_, err := io.CopyN(w, state, int64(size-1))
	var last []byte
	if err == nil {
		last, err = io.ReadAll(io.LimitReader(state, 2))
	}
	if err != nil || len(last) != 1 {
		f.local.Log().Warn().Err(err).Str("state", c.key).Msg("failed to send the complete state")
		panic(http.ErrAbortHandler)
	}
	_, _ = w.Write(last) // a write only fails if the client has disconnected
	return nil
}

// servePut validates the state in the request body, and stores it.
func (f *server) servePut(ctx context.Context, c *stateRequest, id string) (*lockHolder, *api.Error) {
	tooLarge := frontend.Invalid("state too large (limit %d MiB): split the configuration", maxStateBytes>>20)
	if c.request.ContentLength > maxStateBytes {
		return nil, tooLarge
	}
	var state bytes.Buffer
	n, err := io.CopyN(&state, c.request.Body, chunkBytes+1)
	if n > chunkBytes {
		if _, _, e := c.readStateKey(ctx); e != nil { // check the client's permission before buffering a large state
			return nil, e
		}
		select {
		case f.largeStateSlots <- struct{}{}:
			defer func() { <-f.largeStateSlots }()
		case <-ctx.Done():
			return nil, frontend.Errorf(api.Code_OVERLOADED, "this node is busy with %d other large states: retry later", maxLargeStates)
		}
		state.Grow(int(max(0, c.request.ContentLength-n)) + bytes.MinRead)
		_, err = io.CopyN(&state, uncountedBodyReader{c}, maxStateBytes+1-n)
	}
	switch sum, got := c.request.Header.Get("Content-MD5"), md5.Sum(state.Bytes()); {
	case err == nil:
		return nil, tooLarge
	case err != io.EOF:
		return nil, frontend.Errorf(api.Code_UNAVAILABLE, "failed to receive the state; nothing was changed: %v", err)
	case sum != "" && sum != base64.StdEncoding.EncodeToString(got[:]):
		return nil, frontend.Invalid("the state does not match its Content-MD5 header: it was corrupted in transit; nothing was changed")
	case !json.Valid(state.Bytes()) || bytes.TrimSpace(state.Bytes())[0] != '{':
		return nil, frontend.Invalid("the body (%d bytes) is not a valid state: it must be a JSON object", state.Len())
	}
	return c.withLock(ctx, id, "write", func(token uint64) *api.Error { return c.writeState(ctx, token, state.Bytes()) })
}

// uncountedBodyReader reads a request body without counting it against the client listener's limit on unfinished messages. This
// package limits that memory itself.
type uncountedBodyReader struct{ *stateRequest }

func (u uncountedBodyReader) Read(p []byte) (int, error) {
	if conn, ok := u.Who.Conn.(*clientport.Conn); ok {
		defer conn.MessageDone()
	}
	return u.request.Body.Read(p)
}

// writeError writes an error response. The status is never 404, which Terraform treats as an empty state. Terraform shows only
// the status, so the reason for a rejected write is also logged.
func (c *stateRequest) writeError(ctx context.Context, w http.ResponseWriter, e *api.Error) {
	status := http.StatusServiceUnavailable // Terraform retries after this status
	switch e.GetCode() {
	case api.Code_INVALID_ARGUMENT, api.Code_CELL_NOT_FOUND:
		status = http.StatusBadRequest
	case api.Code_UNAUTHENTICATED:
		status = http.StatusUnauthorized
	case api.Code_PERMISSION_DENIED:
		status = http.StatusForbidden
		if c.Local.RejectedAnonymous(ctx, c.Who, e) {
			status = http.StatusUnauthorized
		}
	case api.Code_NOT_HOLDER:
		status = http.StatusConflict
	case api.Code_NO_SPACE, api.Code_LIMIT_REACHED:
		status = http.StatusInsufficientStorage
	case api.Code_INTERNAL:
		status = http.StatusInternalServerError
	}
	if status == http.StatusConflict || status == http.StatusInsufficientStorage {
		c.Local.Log().Warn().Str("state", c.key).Str("method", c.request.Method).Str("reason", e.GetMessage()).Msg("state request rejected")
	}
	if status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", `Basic realm="conch"`)
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(append(coordinator.ErrorJSON(e), '\n')) // a write only fails if the client has disconnected
}
