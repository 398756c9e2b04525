package coordinator

import (
	"context"
	"fmt"
	"io"
	stdlog "log"
	"net/http"
	"time"

	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/coordinator/internal/httperror"
	"github.com/conch-lock/conch/coordinator/rbac"
)

// maxMetricsConnections limits the connections to the metrics port.
const maxMetricsConnections = 64

// serveMetricsPort serves only metrics and health checks at [Config.ListenMetrics], without authentication.
func (s *Server) serveMetricsPort(cfg clientport.Config) {
	if s.cfg.MetricsListener == nil {
		return
	}
	cfg.TLS, cfg.MaxConnections, cfg.HTTP2, cfg.Other = nil, maxMetricsConnections, false, nil
	cfg.Serve = func(context.Context, *clientport.Conn) {} // a DRPC connection is closed at once
	l := clientport.Listen(s.cfg.MetricsListener, cfg)
	s.ports = append(s.ports, l)
	mux := http.NewServeMux()
	s.registerProbes(mux)
	mux.Handle("GET /metrics", s.metrics.Handler())
	server := &http.Server{
		Handler: mux, ReadTimeout: 10 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 64 << 10,
		ErrorLog: stdlog.New(io.Discard, "", 0),
	}
	s.tasks.Go(func(context.Context) {
		_ = server.Serve(l) // ends with the listener
		_ = server.Close()
	})
}

// registerProbes adds the routes of the health checks. HAProxy checks with OPTIONS by default.
func (s *Server) registerProbes(mux *http.ServeMux) {
	for _, method := range []string{http.MethodGet, http.MethodOptions} {
		mux.Handle(method+" /healthz", s.probeHandler(s.CheckAlive)) // checks that the default cell's event loop makes progress
		mux.HandleFunc(method+" /readyz", s.serveReadiness)
		mux.HandleFunc(method+" /cells/{cell}/readyz", s.serveReadiness)
	}
}

// clientPortMetricsHandler serves metrics on the client port to clients that may observe the cluster. Prometheus would report a
// node that rejects its scrape as down, so Prometheus instead gets a single metric that explains the rejection.
func (s *Server) clientPortMetricsHandler() http.Handler {
	all := s.metrics.Handler()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		e := s.defaultCell.auth.Check(r.Context(), s.defaultCell.senderOf(r), rbac.ToAll(rbac.Cluster, rbac.Observe))
		switch {
		case e == nil:
			all.ServeHTTP(w, r)
		case r.Header.Get("X-Prometheus-Scrape-Timeout-Seconds") != "":
			w.Header().Set("Content-Type", "text/plain; version=0.0.4; charset=utf-8")
			_, _ = fmt.Fprint(w,
				"# HELP conch_scrape_refused 1 if the scrape was rejected: use an access token, or scrape the --listen-metrics address.\n"+
					"# TYPE conch_scrape_refused gauge\nconch_scrape_refused 1\n") // a failure means that the client is gone
		default:
			httperror.WriteHTTP(w, e)
		}
	})
}
