package coordinator

import (
	"cmp"
	"context"
	"net"
	"net/http"

	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/coordinator/internal/authn"
)

// Caller identifies the client on whose behalf a frontend sends a request.
type Caller struct {
	Address    net.Addr // the client's address; nil if unknown
	Credential string   // the client's access token or JWT; empty if it presented none
	Conn       net.Conn // the client's connection, whose TLS certificate applies if Credential is empty; nil if unknown
	// Headers returns the headers of the client's request, which show whether a proxy forwarded the request. It may be nil.
	Headers func() map[string][]string

	// Cell is the cell that the client's HTTP request names, or empty.
	Cell string
	// Detached keeps the client's writes from being dropped when Conn closes while the node is stalled.
	Detached bool

	parsed     *authn.Caller     // the parsed credential; nil if it has not been parsed yet
	httpSender *authn.HTTPSender // the source of the credential for an HTTP request; otherwise nil
	// origin is the connection of a client that has no Conn. It says where the client is, but its certificate does not apply.
	origin *clientport.Conn
}

// WithOnlyCredential returns a caller in the same place that presents only this credential, and no certificate.
func (who Caller) WithOnlyCredential(credential string) Caller {
	conn, _ := who.Conn.(*clientport.Conn)
	return Caller{Address: who.Address, Credential: credential, Headers: who.Headers, origin: cmp.Or(conn, who.origin)}
}

// parsedCaller returns the client's parsed credential if it was parsed for this cell or can be taken from an HTTP request, and
// otherwise nil.
func (s *cellServer) parsedCaller(who Caller) *authn.Caller {
	if c := who.parsed; c != nil && c.ValidFor(s.auth) {
		return c
	}
	if who.httpSender != nil {
		return who.httpSender.In(s.auth)
	}
	return nil
}

// callerFor returns the client's parsed credential, and parses the credential if necessary.
func (s *cellServer) callerFor(ctx context.Context, who Caller) *authn.Caller {
	if c := s.parsedCaller(who); c != nil {
		return c
	}
	if who.origin != nil {
		return s.auth.NewCaller(ctx, who.Credential, nil, who.Headers).ArrivedOn(who.origin)
	}
	conn, _ := who.Conn.(*clientport.Conn)
	return s.auth.NewCaller(ctx, who.Credential, authn.NewConn(conn, s.cfg.ClientTLS, s.cfg.certificates.CheckClient), who.Headers)
}

// senderOf returns the sender of an HTTP request.
func (s *cellServer) senderOf(r *http.Request) *authn.Caller {
	who, _ := CallerOf(r.Context())
	return s.parsedCaller(who)
}

// callerKey is the context key of the [Caller] of an HTTP request.
type callerKey struct{}

// CallerOf returns the sender of the HTTP request that ctx belongs to.
func CallerOf(ctx context.Context) (who Caller, ok bool) {
	who, ok = ctx.Value(callerKey{}).(Caller)
	return who, ok
}

// attachCaller adds the sender and the requested cell to the context of each request, for [CallerOf].
func attachCaller(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		who := Caller{Cell: r.URL.Query().Get("cell"), httpSender: authn.NewHTTPSender(r)}
		who.Headers = func() map[string][]string { return r.Header }
		if conn := authn.ConnFrom(r.Context()); conn != nil {
			who.Conn, who.Address = conn, conn.RemoteAddr()
		}
		h.ServeHTTP(w, requestWithCaller(r, who))
	})
}

// requestWithCaller returns a copy of r whose sender is who.
func requestWithCaller(r *http.Request, who Caller) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), callerKey{}, who))
}
