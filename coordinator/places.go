package coordinator

import (
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/clientport"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/coordinator/refusal"
	"github.com/conch-lock/conch/rights"
)

// noPlace is the refusal for a client whose connection gets no place on a crowded node.
func noPlace(why error) *api.Error {
	e := refusal.New(api.Code_UNAVAILABLE, "%v: connect to another node, or retry later", why)
	e.RetryAfterMs = refusal.RetryOverload
	return e
}

// place gives the connection of a call a place if its sender may make the request. The call has been judged.
// What gives something back or keeps it is served without a place, too.
func (g *gate) place(c *call, q any) *api.Error {
	conn, _ := c.conn.(*clientport.Conn)
	if conn == nil || conn.Placed() {
		return nil
	}
	d := clientport.Staying
	if w, ok := q.(interface{ GetTry() bool }); c.Kind.Greets {
		d = clientport.Greeting
	} else if c.stream == nil && (!ok || w.GetTry()) {
		d = clientport.Passing
	}
	t, needs := g.table.Load(), c.Needs()
	if t.Mode() == rights.On {
		anybody := len(needs.Rights) == 0 && len(needs.Sessions) == 0 && !needs.Takes && g.identity(c.caller()) == rights.Anonymous
		if anybody || c.Denied() {
			return nil // a request that strangers may make, or that is refused
		}
	}
	err := conn.Place(d, g.accountOf(c.caller(), conn), func() bool { return g.governs(c.caller(), d == clientport.Greeting || administrative(needs)) })
	if err == nil || c.Kind.Frees {
		return nil
	}
	return noPlace(err)
}

// identity is that of a caller by what this node knows; anonymous while rights are off.
func (g *gate) identity(c *caller) string {
	t := g.table.Load()
	if t.Mode() == rights.Off {
		return rights.Anonymous
	}
	return c.Under(t, g.clock.Load()).Identity
}

// accountOf names the client on whose account a connection is: by its identity, or else its address.
func (g *gate) accountOf(c *caller, conn *clientport.Conn) string {
	if name := g.identity(c); name != rights.Anonymous {
		return name
	}
	return clientport.Source(conn.RemoteAddr()).String()
}

// governs reports whether a caller may have a place that is kept. Until rights are on, that is for those who can
// read the data directory and ask for what administrators do.
func (g *gate) governs(c *caller, asks bool) bool {
	t := g.table.Load()
	if t.Mode() == rights.On {
		return c.Under(t, g.clock.Load()).Held.May(rights.ToAll(rights.Cluster, rights.Admin))
	}
	return asks && c.Unproven() == nil
}

// administrative reports whether a request is about the cluster, its identities or what others have, and takes nothing.
func administrative(n machine.Access) bool {
	return !n.Takes && !slices.ContainsFunc(n.Sessions, func(s machine.UsedSession) bool { return s.Others == 0 }) &&
		!slices.ContainsFunc(n.Rights, func(r rights.Need) bool {
			return r.Verb != rights.Break && (r.Kind == rights.Locks || r.Kind == rights.Elections || r.Kind == rights.Keys)
		})
}

// stay gives the connection of a request over HTTP a place, for as long as the answer takes. Its sender may make it.
func (g *gate) stay(r *http.Request, d clientport.Demand) *api.Error {
	who := g.senderOf(r)
	if who == nil || who.cert == nil || who.cert.conn == nil {
		return nil
	}
	if err := who.cert.conn.Place(d, g.accountOf(who, who.cert.conn), func() bool { return g.governs(who, true) }); err != nil {
		return noPlace(err)
	}
	return nil
}

// weight is how much a client loses with the connection of its stream.
func (st *stream) weight() clientport.Weight {
	holds := st.holds.Load()
	st.mu.Lock()
	defer st.mu.Unlock()
	switch {
	case st.conn == nil && holds: // the session lives as long as the connection
		return clientport.Holds
	case st.conn == nil || holds || st.calls > 0:
		return clientport.InUse
	}
	return clientport.Idle
}

// occupy notes that a stream uses a connection, until over is called.
func (st *stream) occupy(conn *clientport.Conn) (over func()) {
	if conn == nil {
		return func() {}
	}
	return conn.Begin(&clientport.Use{Weight: st.weight, End: func(why error) { st.out.end(noPlace(why)) }})
}

// occupying lets the port know which connections are in use by requests over HTTP.
func occupying(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if cert, _ := r.Context().Value(connKey{}).(*certified); cert != nil && cert.conn != nil {
			defer cert.conn.Begin(&clientport.Use{End: func(error) {}})() // what waits for the cell tells the client itself
		}
		h.ServeHTTP(w, r)
	})
}

// keeps notes that a client keeps sessions alive, for which it needs a connection again.
func (s *cellServer) keeps(conn *clientport.Conn, alive ...*api.KeepAlive) {
	var longest uint64
	for _, k := range alive {
		longest = max(longest, k.GetTtlMs())
	}
	if conn != nil && longest > 0 {
		conn.Keep(time.Duration(longest) * time.Millisecond)
	}
}

// interrupted answers a call that was under way when its connection had to make room.
func interrupted(why error) *api.Error {
	return &api.Error{Code: api.Code_UNKNOWN_OUTCOME, Message: fmt.Sprintf("%v: the outcome is unknown; repeat the request unchanged", why)}
}
