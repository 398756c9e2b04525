// Package origins protects the HTTP API against cross-origin requests and DNS rebinding, and implements CORS for the allowed
// origins.
package origins

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"path"
	"slices"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/apierror"
	"github.com/conch-lock/conch/coordinator/internal/httperror"
	"github.com/conch-lock/conch/internal/shellcmd"
)

// Guard rejects HTTP requests that a browser sends for a web page of another site.
//
// The browser sends the origin of the page, and foreign origins are rejected unless they are allowed. A site can also point its
// own host name at this node's address (DNS rebinding), which gives its pages the node's origin. So a browser must also use an
// IP address or a known host name of the node.
//
// Other programs send no origin and may use any host name. The content type is not checked, because curl and other tools label
// JSON as form data.
type Guard struct {
	crossOrigin *http.CrossOriginProtection
	anyHost     bool            // with TLS, the browser has checked the host name against the certificate
	hosts       []string        // the node's host names as returned by labelPath; a * matches any one label
	allowed     map[string]bool // origins of other sites that may call all methods and read the responses, in lower case
}

// NewGuard returns a guard for a node with these host names or addresses, which allows the pages of these origins.
func NewGuard(hosts, origins []string, usesTLS bool) *Guard {
	g := &Guard{crossOrigin: http.NewCrossOriginProtection(), anyHost: usesTLS, allowed: map[string]bool{}}
	for _, origin := range origins {
		g.allowed[strings.ToLower(origin)] = true
	}
	for _, name := range hosts {
		g.hosts = append(g.hosts, labelPath(hostName(name)))
	}
	return g
}

// anyOrigin is the entry in the list of allowed origins that matches all sites.
const anyOrigin = "*"

// allowOrigin reports whether a request comes from a page of an allowed origin, and if so sets the same CORS headers as etcd.
func (g *Guard) allowOrigin(w http.ResponseWriter, r *http.Request) bool {
	origin, h := r.Header.Get("Origin"), w.Header()
	switch {
	case len(g.allowed) == 0:
		return false
	case g.allowed[anyOrigin]:
		h.Set("Access-Control-Allow-Origin", anyOrigin)
	default:
		h.Set("Vary", "Origin")
		if !g.allowed[strings.ToLower(origin)] {
			return false
		}
		h.Set("Access-Control-Allow-Origin", origin)
	}
	h.Set("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE")
	h.Set("Access-Control-Allow-Headers", "accept, content-type, authorization")
	return true
}

// check returns the reason for rejecting a request, or nil. A GET request changes nothing and is accepted, unless it opens a
// WebSocket.
func (g *Guard) check(r *http.Request) error {
	if r.Header.Get("Upgrade") != "" {
		r = r.WithContext(r.Context()) // copies the request, so that the method can be changed
		r.Method = http.MethodPost
	}
	if err := g.crossOrigin.Check(r); err != nil {
		return fmt.Errorf("browser request rejected: %w: start the node with --allow-origin to allow the site", err)
	}
	browser := r.Header.Get("Origin") != "" || r.Header.Get("Sec-Fetch-Site") != ""
	if name := hostName(r.Host); browser && r.Method != http.MethodGet && r.Method != http.MethodHead && !g.isKnownHost(name) {
		return fmt.Errorf("browser request rejected: %q is not a known host name of this node: "+
			"use the node's address, or start the node with --allow-host %s", name, shellcmd.Quote(name))
	}
	return nil
}

// isKnownHost reports whether a host name cannot belong to another site: it is an IP address, a localhost name, or a configured
// name of the node.
func (g *Guard) isKnownHost(name string) bool {
	_, err := netip.ParseAddr(name)
	return g.anyHost || err == nil || name == "localhost" || strings.HasSuffix(name, ".localhost") ||
		slices.ContainsFunc(g.hosts, func(known string) bool {
			same, _ := path.Match(known, labelPath(name))
			return same
		})
}

// labelPath replaces the dots of a host name with slashes, so that a * in path.Match matches one label.
func labelPath(name string) string { return strings.ReplaceAll(name, ".", "/") }

// RequireKnownHost passes a GET request to h only if the request uses a known host name or carries a token. A browser sends no
// origin with GET, so the request of a foreign page looks like the request of any other program.
func (g *Guard) RequireKnownHost(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		read := r.Method == http.MethodGet || r.Method == http.MethodHead
		hasToken := r.Header.Get("Authorization") != "" || r.Header.Get("X-Consul-Token") != ""
		if name := hostName(r.Host); read && !g.isKnownHost(name) && !hasToken {
			httperror.WriteHTTP(w, apierror.New(api.Code_PERMISSION_DENIED,
				"%q is not a known host name of this node, and is rejected to prevent DNS rebinding: "+
					"use the node's address, or start the node with --allow-host %s", name, shellcmd.Quote(name)))
			return
		}
		h.ServeHTTP(w, r)
	})
}

// Protect answers CORS preflight requests, rejects requests from foreign web pages, and passes all other requests to h.
func (g *Guard) Protect(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		allowed := g.allowOrigin(w, r)
		if allowed && r.Method == http.MethodOptions && !isHealthCheck(r) { // a CORS preflight request
			return
		}
		if err := g.check(r); err != nil && !allowed {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// isHealthCheck reports whether an OPTIONS request is a load balancer's health check, which must not succeed as a CORS preflight.
func isHealthCheck(r *http.Request) bool {
	name := path.Base(r.URL.Path)
	return (name == "readyz" || name == "healthz") && r.Header.Get("Access-Control-Request-Method") == ""
}

// hostName returns the host of "host" or "host:port" in lower case and without a trailing dot.
func hostName(address string) string {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		host = strings.Trim(address, "[]")
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}
