package coordinator

import (
	"context"
	"errors"
	"math"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/coordinator/issuers"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/refusal"
	"github.com/conch-lock/conch/coordinator/service"
	"github.com/conch-lock/conch/rights"
	"github.com/conch-lock/conch/rights/accesstoken"
)

// caller is who sends requests on a stream or in a unary call, by what it has shown. What that
// is worth depends on the rights of the cell, see Under.
type caller struct {
	shown atomic.Pointer[shown] // a stream can show another one, see Become
	cert  *certified            // of the connection; nil: there is none
	proof *proof                // that it can read the data directory
	gate  *gate                 // of the cell by whose issuers it was read; nil: it counts in all

	last   atomic.Pointer[standing]
	spends atomic.Pointer[spender]
}

// shown is a credential, which decides alone when there is a certificate, too. It never changes.
type shown struct {
	token string         // id of an access token; empty: it is none
	hash  [32]byte       // of the token's secret
	by    *issuers.Token // of a trusted issuer; nil: it is none
	bad   error          // why it could not be read
	door  string         // the identity of a front's own work; empty: it is a client
	keys  *rights.Held   // all that the door may do
}

// nothingShown is for clients without a credential.
var nothingShown = &shown{}

// standing is what a caller is by one table of rights, with what that depends on. It never changes.
type standing struct {
	service.Standing
	table *rights.Table
	shown *shown
	until int64 // cluster time at which the access token expires
}

// newCaller reads what a client shows: a credential, if it is not empty, and its connection. The keys
// of an issuer may have to be fetched for it. headers are those of its request; nil: there are none.
func (g *gate) newCaller(ctx context.Context, credential string, cert *certified, headers func() map[string][]string) *caller {
	c := &caller{cert: cert, proof: &proof{headers: headers, alone: g.cfg.AdminBySocket}, gate: g}
	if cert != nil && cert.conn != nil {
		c.proof.conn = cert.conn
	}
	c.shown.Store(g.read(ctx, credential))
	return c
}

func (g *gate) read(ctx context.Context, credential string) *shown {
	if credential == "" {
		return nothingShown
	}
	x := &shown{}
	if issuers.Is(credential) {
		t := g.table.Load()
		x.by, x.bad = g.verifier.Verify(ctx, t.Issuers(), credential)
		if x.bad != nil && t.Mode() == rights.On && g.catchUp(ctx) == nil && g.table.Load() != t { // the issuer may be new
			x.by, x.bad = g.verifier.Verify(ctx, g.table.Load().Issuers(), credential)
		}
		return x
	}
	token, err := accesstoken.Parse(credential)
	if x.bad = err; err == nil {
		x.token, x.hash = token.ID(), token.Hash()
	}
	return x
}

// is returns what a caller shows.
func (c *caller) is() *shown {
	if x := c.shown.Load(); x != nil {
		return x
	}
	return nothingShown
}

// nobody is the caller of a call that has none: it has the rights of anonymous.
var nobody = &caller{}

// Become implements [service.Caller].
func (c *caller) Become(next service.Caller) { c.shown.Store(next.(*caller).is()) }

// Under implements [service.Caller].
func (c *caller) Under(t *rights.Table, now int64) *service.Standing {
	if c == nil {
		c = nobody
	}
	x := c.is()
	if s := c.last.Load(); s != nil && s.table == t && s.shown == x && now < s.until && !c.cert.over() && !x.by.Expired() {
		return &s.Standing
	}
	s := &standing{table: t, shown: x, until: math.MaxInt64}
	s.Identity, s.Credential, s.Refusal = c.identify(x, t, now)
	if s.Held = x.keys; s.Held == nil {
		s.Held = t.AtNode(s.Identity)
	}
	s.Shows = x != nothingShown
	s.Certified = s.Refusal == nil && !s.Shows && s.Identity != rights.Anonymous
	if x.by != nil {
		s.Expires = x.by.Expires.UnixMilli()
	}
	if token := t.Credential(s.Credential); token != nil && token.Expires != 0 {
		s.until = token.Expires
		if token.Login {
			s.Login = token
		}
	}
	c.last.Store(s)
	return &s.Standing
}

// Host implements [service.Caller].
func (c *caller) Host() string {
	if c == nil || c.cert == nil || c.cert.conn == nil {
		return ""
	}
	host, _, err := net.SplitHostPort(c.cert.conn.RemoteAddr().String())
	if err != nil || len(host) > machine.MaxAddress {
		return ""
	}
	return host
}

// identify finds the identity behind what was shown.
func (c *caller) identify(x *shown, t *rights.Table, now int64) (identity, credential string, e *api.Error) {
	if x.door != "" {
		return x.door, "", nil
	}
	if x.bad != nil {
		return rights.Anonymous, "", refusal.Unauthenticated("%v", x.bad)
	}
	if x.token != "" {
		if identity, ok := t.Identify(x.token, x.hash, now); ok {
			return identity, x.token, nil
		}
		return rights.Anonymous, "", refusal.Unauthenticated("access token %s is invalid, expired or revoked: get a new token, or log in again", x.token)
	}
	var err error
	if x.by != nil {
		identity = x.by.Identity
		if err = x.by.Over(t.Issuers()); err == nil {
			err = x.by.Revoked(t.RevokedBefore(identity))
		}
	} else if identity, err = c.cert.name(); err == nil {
		identity = t.OfCertificate(identity)
	}
	switch {
	case err != nil:
		return rights.Anonymous, "", refusal.Unauthenticated("%v", err)
	case identity == "":
		return rights.Anonymous, "", nil
	case t.Blocked(identity):
		return rights.Anonymous, "", refusal.Unauthenticated("%s is blocked", identity)
	}
	return identity, "", nil
}

// known returns what a client has shown if that was read for this cell, or is in its request over HTTP; otherwise nil.
func (g *gate) known(who Caller) *caller {
	if c := who.login; c != nil && (c.gate == nil || c.gate == g) {
		return c
	}
	if who.http != nil {
		return who.http.at(g)
	}
	return nil
}

// login returns what the client on whose behalf a request comes has shown.
func (s *cellServer) login(ctx context.Context, who Caller) *caller {
	if c := s.gate.known(who); c != nil {
		return c
	}
	conn, _ := who.Conn.(*clientport.Conn)
	return s.gate.newCaller(ctx, who.Credential, &certified{conn: conn, trust: s.cfg.ClientTLS}, who.Headers)
}

// callerKey finds the [Caller] in the context of a request over HTTP, and connKey what its
// connection shows.
type (
	callerKey struct{}
	connKey   struct{}
)

// CallerOf returns who sent the request over HTTP that a context belongs to.
func CallerOf(ctx context.Context) (who Caller, ok bool) {
	who, ok = ctx.Value(callerKey{}).(Caller)
	return who, ok
}

// withCaller lets the handlers of all requests find out who sent them, and for which cell.
func withCaller(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		who := Caller{Cell: r.URL.Query().Get("cell"), http: &overHTTP{request: r}}
		if cert, _ := r.Context().Value(connKey{}).(*certified); cert != nil && cert.conn != nil {
			who.Conn, who.Address = cert.conn, cert.conn.RemoteAddr()
		}
		h.ServeHTTP(w, from(r, who))
	})
}

// from returns a request with another sender.
func from(r *http.Request, who Caller) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), callerKey{}, who))
}

// overHTTP is the sender of a request over HTTP. What it shows is read once it is known for which cell.
type overHTTP struct {
	request *http.Request

	mu   sync.Mutex
	read *caller
}

func (o *overHTTP) at(g *gate) *caller {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.read == nil || o.read.gate != g {
		o.read = g.callerOverHTTP(o.request)
	}
	return o.read
}

// senderOf returns who sent a request over HTTP.
func (g *gate) senderOf(r *http.Request) *caller {
	who, _ := CallerOf(r.Context())
	return g.known(who)
}

// callerOverHTTP reads what a request shows. Only the header Authorization counts, and never a
// cookie, which a browser would also send for a page of another site. Clients of etcd send their
// token without the word Bearer. A page cannot set the header of a WebSocket: its token is the second protocol.
func (g *gate) callerOverHTTP(r *http.Request) *caller {
	cert, _ := r.Context().Value(connKey{}).(*certified)
	headers := func() map[string][]string { return r.Header }
	header := r.Header.Get("Authorization")
	if token, ok := strings.CutPrefix(r.Header.Get("Sec-WebSocket-Protocol"), "Bearer,"); ok && header == "" {
		header = "Bearer " + strings.TrimSpace(token)
	}
	credential, ok := strings.CutPrefix(header, "Bearer ")
	if header != "" && !ok && !strings.HasPrefix(r.URL.Path, "/v3/") && !strings.HasPrefix(r.URL.Path, "/v3beta/") {
		c := g.newCaller(r.Context(), "", cert, headers)
		c.shown.Store(&shown{bad: errors.New("invalid Authorization header: it must be Bearer followed by an access token")})
		return c
	}
	return g.newCaller(r.Context(), credential, cert, headers)
}
