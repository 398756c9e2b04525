package coordinator

import (
	"context"
	"errors"
	"math"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/coordinator/issuers"
	"github.com/conch-lock/conch/rights"
	"github.com/conch-lock/conch/rights/accesstoken"
)

// caller is who sends requests on a stream or in a unary call, by what it has shown. What that
// is worth depends on the rights of the cell, see under.
type caller struct {
	shown atomic.Pointer[shown] // a stream can show another one, see replace
	cert  *certified            // of the connection; nil: there is none
	proof *proof                // that it can read the data directory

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

// standing is what a caller is by one table of rights. It never changes.
type standing struct {
	table      *rights.Table
	shown      *shown
	identity   string
	credential string     // id of the access token; empty: there is none
	certified  bool       // a certificate vouches for it
	refusal    *api.Error // what was shown is not valid; identity is that of a client without a credential
	held       *rights.Held
	until      int64              // cluster time at which the access token expires
	login      *rights.Credential // nil: the access token is not one that use renews
}

// newCaller reads what a client shows: a credential, if it is not empty, and its connection. The keys
// of an issuer may have to be fetched for it. headers are those of its request; nil: there are none.
func (s *cellServer) newCaller(ctx context.Context, credential string, cert *certified, headers func() map[string][]string) *caller {
	c := &caller{cert: cert, proof: &proof{headers: headers, alone: s.cfg.AdminBySocket}}
	if cert != nil && cert.conn != nil {
		c.proof.conn = cert.conn
	}
	c.shown.Store(s.read(ctx, credential))
	return c
}

func (s *cellServer) read(ctx context.Context, credential string) *shown {
	if credential == "" {
		return nothingShown
	}
	x := &shown{}
	if issuers.Is(credential) {
		t := s.gate.table.Load()
		x.by, x.bad = s.verifier.Verify(ctx, t.Issuers(), credential)
		if x.bad != nil && t.Mode() == rights.On && s.gate.recency.catchUp(ctx) == nil && s.gate.table.Load() != t { // the issuer may be new
			x.by, x.bad = s.verifier.Verify(ctx, s.gate.table.Load().Issuers(), credential)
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

// under returns what the caller is by a table, at a cluster time. Any goroutine may call it.
func (c *caller) under(t *rights.Table, now int64) *standing {
	if c == nil {
		c = nobody
	}
	x := c.is()
	if s := c.last.Load(); s != nil && s.table == t && s.shown == x && now < s.until && !c.cert.over() && !x.by.Expired() {
		return s
	}
	s := &standing{table: t, shown: x, until: math.MaxInt64}
	s.identity, s.credential, s.refusal = c.identify(x, t, now)
	if s.held = x.keys; s.held == nil {
		s.held = t.AtNode(s.identity)
	}
	s.certified = s.refusal == nil && x == nothingShown && s.identity != rights.Anonymous
	if x := t.Credential(s.credential); x != nil && x.Expires != 0 {
		s.until = x.Expires
		if x.Login {
			s.login = x
		}
	}
	c.last.Store(s)
	return s
}

// lacks returns why the caller may not do something; nil: it may.
func (s *standing) lacks(list ...rights.Need) *denial {
	if s.refusal != nil {
		return &denial{identity: s.identity, reason: s.refusal}
	}
	if n := s.held.Missing(list); n != nil {
		return &denial{identity: s.identity, rule: n.Around().String(), reason: denied(s.identity, *n)}
	}
	return nil
}

// identify finds the identity behind what was shown.
func (c *caller) identify(x *shown, t *rights.Table, now int64) (identity, credential string, refusal *api.Error) {
	if x.door != "" {
		return x.door, "", nil
	}
	if x.bad != nil {
		return rights.Anonymous, "", unauthenticated("%v", x.bad)
	}
	if x.token != "" {
		if identity, ok := t.Identify(x.token, x.hash, now); ok {
			return identity, x.token, nil
		}
		return rights.Anonymous, "", unauthenticated("the access token %s is wrong, expired or revoked: ask for a new one, or log in again", x.token)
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
		return rights.Anonymous, "", unauthenticated("%v", err)
	case identity == "":
		return rights.Anonymous, "", nil
	case t.Blocked(identity):
		return rights.Anonymous, "", unauthenticated("%s is blocked", identity)
	}
	return identity, "", nil
}

func unauthenticated(format string, args ...any) *api.Error {
	return refuse(api.Code_UNAUTHENTICATED, format, args...)
}

// login returns what the client on whose behalf a request comes has shown.
func (s *cellServer) login(ctx context.Context, who Caller) *caller {
	if who.login != nil {
		return who.login
	}
	conn, _ := who.Conn.(*clientport.Conn)
	return s.newCaller(ctx, who.Credential, &certified{conn: conn, trust: s.cfg.ClientTLS}, who.Headers)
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

// withCaller lets the handlers of all requests find out who sent them.
func (s *cellServer) withCaller(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		who := Caller{login: s.callerOverHTTP(r)}
		if who.login.cert != nil && who.login.cert.conn != nil {
			who.Conn, who.Address = who.login.cert.conn, who.login.cert.conn.RemoteAddr()
		}
		h.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), callerKey{}, who)))
	})
}

// senderOf returns who sent a request over HTTP.
func senderOf(r *http.Request) *caller {
	who, _ := CallerOf(r.Context())
	return who.login
}

// callerOverHTTP reads what a request shows. Only the header Authorization counts, and never a
// cookie, which a browser would also send for a page of another site. Clients of etcd send their
// token without the word Bearer. A page cannot set the header of a WebSocket: its token is the second protocol.
func (s *cellServer) callerOverHTTP(r *http.Request) *caller {
	cert, _ := r.Context().Value(connKey{}).(*certified)
	headers := func() map[string][]string { return r.Header }
	header := r.Header.Get("Authorization")
	if token, ok := strings.CutPrefix(r.Header.Get("Sec-WebSocket-Protocol"), "Bearer,"); ok && header == "" {
		header = "Bearer " + strings.TrimSpace(token)
	}
	credential, ok := strings.CutPrefix(header, "Bearer ")
	if header != "" && !ok && !strings.HasPrefix(r.URL.Path, "/v3/") && !strings.HasPrefix(r.URL.Path, "/v3beta/") {
		c := s.newCaller(r.Context(), "", cert, headers)
		c.shown.Store(&shown{bad: errors.New("the header Authorization is not understood: Bearer and an access token are needed")})
		return c
	}
	return s.newCaller(r.Context(), credential, cert, headers)
}
