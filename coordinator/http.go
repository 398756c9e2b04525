package coordinator

import (
	"context"
	"errors"
	"fmt"
	"io"
	stdlog "log"
	"net"
	"net/http"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/coordinator/internal/authn"
	"github.com/conch-lock/conch/coordinator/internal/httperror"
	"github.com/conch-lock/conch/coordinator/internal/origins"
	"github.com/conch-lock/conch/coordinator/rbac"
)

// newHTTPServer returns the HTTP server of the client port. It serves the web UI, health checks, metrics, backups, and every
// unary method as JSON under POST /conch.v1.Conch/METHOD. With the path prefix /text, bytes fields are text instead of base64.
// Each cell's web UI and methods are also available under /cells/NAME/. GET /stream serves DRPC inside a WebSocket.
func (s *Server) newHTTPServer() *http.Server {
	mux := http.NewServeMux()
	hosts := append([]string{s.cfg.ListenClient, s.cfg.AdvertiseClient}, s.cfg.AllowHosts...)
	guard := origins.NewGuard(hosts, s.cfg.AllowOrigins, s.cfg.requiresClientTLS())
	s.registerProbes(mux)
	mux.HandleFunc("GET /stream", s.cells.serveWebSocket)
	mux.Handle("GET /metrics", s.clientPortMetricsHandler())
	mux.Handle("PUT /snapshot", s.defaultCell.requirePermission(rbac.Cluster, rbac.Admin, &uploadHandler{
		uploads: s.cellManager.uploads, onStored: s.cellManager.wake,
	}))
	mux.HandleFunc("POST /snapshot", s.cells.serveBackup)
	cellRoutes := http.HandlerFunc(s.cells.routeToCell)
	for _, pattern := range []string{"GET /{$}", "GET /page/", "POST /page/stream", "POST /page/pause-plan", "POST /page/account"} {
		mux.Handle(pattern, cellRoutes)
	}
	s.cells.registerMethods(mux)
	mux.Handle("/cells/{cell}/", s.cells.cellPrefixHandler())
	for _, f := range s.frontends {
		for pattern, handler := range f.Routes {
			if f.OwnNames {
				handler = guard.RequireKnownHost(handler)
			}
			mux.Handle(pattern, handler)
		}
	}
	return &http.Server{
		Handler: markConnInUse(guard.Protect(attachCaller(mux))),
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			conn, _ := c.(*clientport.Conn)
			return authn.WithConn(ctx, authn.NewConn(conn, s.cfg.ClientTLS, s.certificates.CheckClient))
		},
		ConnState: func(c net.Conn, state http.ConnState) {
			if c, ok := c.(*clientport.Conn); ok && state == http.StateIdle {
				c.RequestDone()
			}
		},
		ReadHeaderTimeout: 10 * time.Second,
		ReadTimeout:       30 * time.Second,
		IdleTimeout:       2 * time.Minute,
		MaxHeaderBytes:    64 << 10,
		// There is no WriteTimeout, because an acquire may wait for a long time. Each single write has its own deadline.
		ErrorLog: stdlog.New(io.Discard, "", 0),
	}
}

// probeHandler returns a handler that reports within two seconds whether check succeeds. Only senders who may observe the
// cluster get the reason for a failure, unless it is a [gateError].
func (s *Server) probeHandler(check func(context.Context) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), 2*time.Second)
		defer cancel()
		err := check(ctx)
		_, public := errors.AsType[gateError](err)
		if err != nil && !public && !s.defaultCell.auth.Allows(s.defaultCell.senderOf(r), rbac.ToAll(rbac.Cluster, rbac.Observe)) {
			err = errors.New("not ok")
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		if err != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
			_, _ = fmt.Fprintln(w, err) // a failure means that the client is gone
			return
		}
		_, _ = fmt.Fprintln(w, "ok") // a failure means that the client is gone
	})
}

// WriteHTTPError responds to an HTTP request with the JSON form of an API error and the matching status.
func WriteHTTPError(w http.ResponseWriter, e *api.Error) { httperror.WriteHTTP(w, e) }

// ErrorJSON returns the JSON form of an error, which all HTTP responses use.
func ErrorJSON(e *api.Error) []byte { return httperror.JSON(e) }

// markConnInUse tells the client port that a connection is in use while h serves a request on it.
func markConnInUse(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if conn := authn.ConnFrom(r.Context()); conn != nil {
			// After an eviction, a waiting call reports the error to the client itself.
			defer conn.BeginUse(&clientport.Use{End: func(error) {}})()
		}
		h.ServeHTTP(w, r)
	})
}
