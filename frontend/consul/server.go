package consul

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/frontend"
)

// requestTimeout limits a request, not counting the wait of a blocking query.
const requestTimeout = 30 * time.Second

// server serves the Consul clients of one node.
type server struct {
	local           *coordinator.Local
	config          Config
	lifecycle       *frontend.Lifecycle
	leaderWatcher   *frontend.LeaderWatcher
	keepAliveSeq    frontend.KeepAliveNumbers
	sequenceCounter atomic.Uint64  // source of sequence numbers
	warnNoTTL       rate.Sometimes // limits the warnings about sessions without a TTL
}

// Config has the settings of the frontend.
type Config struct {
	// Cell is the cell that the clients see.
	Cell string
	// AllowNoTTL accepts sessions without a TTL. Such a session lasts for 24 hours, whether or not its client lives.
	AllowNoTTL bool
}

// Frontend is [NewFrontend] for a cell, with the default settings.
func Frontend(cell string) func(*coordinator.Local) coordinator.Frontend {
	return NewFrontend(Config{Cell: cell})
}

// NewFrontend returns the frontend for [coordinator.Config.Frontends].
func NewFrontend(config Config) func(*coordinator.Local) coordinator.Frontend {
	return func(local *coordinator.Local) coordinator.Frontend {
		local = local.In(config.Cell)
		lifecycle := frontend.NewLifecycle()
		f := &server{
			local: local, config: config, lifecycle: lifecycle, leaderWatcher: frontend.WatchLeader(lifecycle, local),
			warnNoTTL: rate.Sometimes{Interval: time.Minute},
		}
		routes := map[string]http.Handler{"/v1/": http.HandlerFunc(handleUnsupported)}
		for pattern, serve := range map[string]func(*httpCall, context.Context) (any, *api.Error){
			"GET /v1/kv/{key...}":          (*httpCall).handleKVGet,
			"PUT /v1/kv/{key...}":          (*httpCall).handleKVPut,
			"DELETE /v1/kv/{key...}":       (*httpCall).handleKVDelete,
			"PUT /v1/session/create":       (*httpCall).handleSessionCreate,
			"PUT /v1/session/renew/{id}":   (*httpCall).handleSessionRenew,
			"PUT /v1/session/destroy/{id}": (*httpCall).handleSessionDestroy,
			"GET /v1/session/info/{id}":    (*httpCall).handleSessionInfo,
			"GET /v1/session/list":         (*httpCall).handleSessionList,
			"GET /v1/session/node/{node}":  (*httpCall).handleSessionList,
			"PUT /v1/txn":                  (*httpCall).handleTxn,
			"PUT /v1/catalog/register":     (*httpCall).handleCatalogRegister,
			"GET /v1/agent/self":           (*httpCall).handleAgentSelf,
			"GET /v1/status/leader":        (*httpCall).handleStatusLeader,
		} {
			routes[pattern] = lifecycle.Handler(f.handler(serve))
		}
		return lifecycle.Frontend(coordinator.Frontend{Routes: routes, OwnNames: true})
	}
}

func handleUnsupported(w http.ResponseWriter, r *http.Request) {
	http.Error(w, string(unsupportedf("%.16s %.256s", r.Method, r.URL.EscapedPath())), http.StatusNotImplemented)
}

// unsupportedf is the response to a request for a feature that Conch does not have.
func unsupportedf(format string, args ...any) unsupportedResponse {
	return unsupportedResponse(fmt.Sprintf(format, args...) +
		" is not supported: Conch implements Consul's key-value and session APIs, but not service discovery")
}

// httpCall is the state of one Consul API request.
type httpCall struct {
	frontend.Client
	server        *server
	request       *http.Request
	query         url.Values
	responseIndex uint64 // the value for X-Consul-Index; 0 omits the header
}

// Response types that are not encoded as JSON.
type (
	rawResponse         []byte
	notFoundResponse    string // the body of a 404 response
	unsupportedResponse string // the body of a 501 response
)

func (f *server) handler(serve func(*httpCall, context.Context) (any, *api.Error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c := &httpCall{server: f, request: r, query: r.URL.Query()}
		limit := requestTimeout
		if r.Method == http.MethodGet && c.query.Has("index") {
			limit += maxWait
			_ = http.NewResponseController(w).SetReadDeadline(time.Time{}) // the HTTP server's read timeout would end the blocking query
		}
		ctx, cancel := context.WithTimeout(r.Context(), limit)
		defer cancel()
		token := c.query.Get("token")
		if token == "" {
			token = r.Header.Get("X-Consul-Token")
		}
		var resp any
		var e *api.Error
		c.Client, e = frontend.HTTPClient(f.local, f.config.Cell, r, token)
		if e == nil {
			ctx, reading := f.local.Reading(ctx, c.Who)
			defer reading.End()
			resp, e = serve(c, ctx)
		}
		if e != nil {
			writeError(w, e)
			return
		}
		c.writeResponse(w, resp)
	})
}

// writeResponse writes a handler's result. Write errors are ignored, because they mean that the client has disconnected.
func (c *httpCall) writeResponse(w http.ResponseWriter, resp any) {
	h := w.Header()
	if c.responseIndex != 0 {
		h.Set("X-Consul-Index", strconv.FormatUint(c.responseIndex, 10))
	}
	h.Set("X-Consul-KnownLeader", "true") // every read is linearizable
	h.Set("X-Consul-LastContact", "0")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Content-Type", "text/plain")
	switch resp := resp.(type) {
	case notFoundResponse:
		w.WriteHeader(http.StatusNotFound)
		_, _ = io.WriteString(w, string(resp))
	case unsupportedResponse:
		http.Error(w, string(resp), http.StatusNotImplemented)
	case rawResponse:
		h.Set("Content-Security-Policy", "sandbox")
		_, _ = w.Write(resp)
	default:
		h.Set("Content-Type", "application/json")
		if r, ok := resp.(txnResponse); ok && r.Errors != nil {
			w.WriteHeader(http.StatusConflict)
		}
		text, _ := json.Marshal(resp) // cannot fail, because responses contain only strings and numbers
		if c.query.Has("pretty") {
			text, _ = json.MarshalIndent(resp, "", "    ")
			text = append(text, '\n')
		}
		_, _ = w.Write(text)
	}
}

// writeError writes an error response. It never uses status 404, which Consul clients take to mean that a key or session is
// gone. They retry after status 500.
func writeError(w http.ResponseWriter, e *api.Error) {
	status, text := http.StatusInternalServerError, e.GetMessage()
	switch e.GetCode() {
	case api.Code_INVALID_ARGUMENT:
		status = http.StatusBadRequest
		if e.GetCause() == api.Cause_OUT_OF_BOUNDS {
			status = http.StatusRequestEntityTooLarge
		}
	case api.Code_UNAUTHENTICATED:
		status, text = http.StatusForbidden, "ACL not found: "+text
	case api.Code_PERMISSION_DENIED:
		status, text = http.StatusForbidden, "Permission denied: "+text
	case api.Code_OVERLOADED, api.Code_LIMIT_REACHED:
		status = http.StatusTooManyRequests
	case api.Code_NO_LEADER:
		text = "No cluster leader: " + text
	}
	http.Error(w, text, status)
}

// readBody reads the request body, and rejects a body of more than limit bytes.
func (c *httpCall) readBody(limit int) ([]byte, *api.Error) {
	b, err := io.ReadAll(io.LimitReader(c.request.Body, int64(limit)+1))
	if err != nil {
		return nil, frontend.Invalid("cannot read the request body: %v", err)
	}
	if len(b) > limit {
		e := frontend.Invalid("the request body is too large: must be at most %d bytes", limit)
		e.Cause = api.Cause_OUT_OF_BOUNDS
		return nil, e
	}
	return b, nil
}

// uintParam parses a query parameter as an unsigned integer. It returns 0 if the parameter is absent.
func (c *httpCall) uintParam(name string) (uint64, *api.Error) {
	if !c.query.Has(name) {
		return 0, nil
	}
	n, err := strconv.ParseUint(c.query.Get(name), 10, 64)
	if err != nil {
		return 0, frontend.Invalid("invalid parameter %s=%.32q: must be an integer between 0 and 2^64-1", name, c.query.Get(name))
	}
	return n, nil
}

// checkExclusiveParams returns an error if more than one of the named query parameters is present.
func (c *httpCall) checkExclusiveParams(names ...string) *api.Error {
	var given []string
	for _, name := range names {
		if c.query.Has(name) {
			given = append(given, name)
		}
	}
	if len(given) > 1 {
		return frontend.Invalid("Conflicting flags: %s and %s cannot be combined", given[0], given[1])
	}
	return nil
}
