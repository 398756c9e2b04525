package clientport

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"
)

// addressedConn is a fake connection that has only a remote address.
type addressedConn struct {
	net.Conn
	address string
}

func (f addressedConn) RemoteAddr() net.Addr {
	a, _ := net.ResolveTCPAddr("tcp", f.address)
	return a
}

// testLimiter is a connLimiter with a fake clock.
type testLimiter struct {
	*testing.T
	connLimiter
	now time.Time
}

func newTestLimiter(t *testing.T, maxConns int) *testLimiter {
	return &testLimiter{T: t, connLimiter: newConnLimiter(maxConns), now: time.Unix(1000, 0)}
}

// connect adds a connection from host, and returns it with the connection that was evicted for it.
func (h *testLimiter) connect(host string) (c, victim *Conn) {
	h.Helper()
	c = &Conn{raw: addressedConn{address: host + ":1"}}
	victim, ok := h.add(c)
	if !ok {
		h.Fatalf("there is no room for a connection from %s", host)
	}
	return c, victim
}

// requestSlot adds a connection for a client and asks for a slot.
func (h *testLimiter) requestSlot(d RequestKind, who Client, weight EvictionCost) (c, victim *Conn, err error) {
	h.Helper()
	c, _ = h.connect("10.0.0.9")
	c.BeginUse(&Use{Weight: func() EvictionCost { return weight }})
	c.Asked(h.now)
	victim, err = h.assignSlot(c, d, who, h.now)
	return c, victim, err
}

// fill assigns all regular slots to one client.
func (h *testLimiter) fill(name string, weight EvictionCost) (all []*Conn) {
	h.Helper()
	for h.regularSlotsUsed < h.maxConns-h.reservedSlots {
		c, victim, err := h.requestSlot(LongLived, Client{Name: name}, weight)
		if victim != nil || err != nil || !c.admitted.Load() {
			h.Fatalf("place %d of %d: %v, %v", h.regularSlotsUsed, h.maxConns-h.reservedSlots, victim, err)
		}
		all = append(all, c)
	}
	return all
}

// TestStrangersMakeRoomFirst checks that a new connection evicts the oldest unadmitted connection of the address that has the
// most, and never an admitted connection.
func TestStrangersMakeRoomFirst(t *testing.T) {
	h := newTestLimiter(t, 16)
	client, _, _ := h.requestSlot(LongLived, Client{Name: "ann"}, Idle)
	lonely, _ := h.connect("10.0.0.1")
	var many []*Conn
	for i := range 14 {
		c, _ := h.connect(fmt.Sprintf("[2001:db8::%x]", i+1)) // an IPv6 /64 counts as one address
		many = append(many, c)
	}
	for i := range 20 {
		c, victim := h.connect("[2001:db8::ff]")
		many = append(many, c)
		if victim != many[i] {
			t.Fatalf("stranger %d: %v made room", i, victim.raw.RemoteAddr())
		}
	}
	if len(h.conns) != 16 || client.slot.client != "ann" || lonely.slot.unadmittedEntry == nil {
		t.Errorf("%d connections, of ann: %q", len(h.conns), client.slot.client)
	}
}

// TestPlaces checks which clients get a slot when all slots are taken, and which connection is evicted.
func TestPlaces(t *testing.T) {
	ann, root := Client{Name: "ann"}, Client{Name: "root", Administers: true}
	for name, x := range map[string]struct {
		has     string       // the client that holds all slots
		weight  EvictionCost // the eviction cost of that client's connections
		demand  RequestKind
		who     Client
		later   time.Duration
		yields  bool
		placed  bool
		refused bool
	}{
		"an idle one makes room for a client with fewer": {
			has: "bob", weight: Idle, demand: LongLived, who: ann, yields: true, placed: true,
		},
		"it does so for a request, and not for a greeting": {has: "bob", weight: Idle, demand: Handshake, who: ann},
		"the client's own have to be idle for a while": {
			has: "ann", weight: Idle, demand: LongLived, who: ann, refused: true,
		},
		"and then make room": {
			has:    "ann",
			weight: Idle,
			demand: LongLived,
			who:    ann,
			later:  minIdleForEviction,
			yields: true,
			placed: true,
		},
		"one with a lock does not make room for a greeting": {has: "bob", weight: Holds, demand: Handshake, who: ann},
		"nor for another of its client": {
			has:     "bob",
			weight:  Holds,
			demand:  LongLived,
			who:     Client{Name: "bob"},
			later:   time.Hour,
			refused: true,
		},
		"a client with nearly all places makes room for one with few": {
			has: "bob", weight: InUse, demand: LongLived, who: ann, yields: true, placed: true,
		},
		"a short call is served without a place":      {has: "ann", weight: InUse, demand: ShortCall, who: ann},
		"an administrator gets a place that was kept": {has: "root", weight: InUse, demand: LongLived, who: root, placed: true},
		"and is let in for that":                      {has: "root", weight: InUse, demand: Handshake, who: root},
		"others are refused when they greet":          {has: "ann", weight: InUse, demand: Handshake, who: ann, refused: true},
	} {
		t.Run(name, func(t *testing.T) {
			h := newTestLimiter(t, 64)
			all := h.fill(x.has, x.weight)
			h.now = h.now.Add(x.later)
			c, victim, err := h.requestSlot(x.demand, x.who, Idle)
			if (victim != nil) != x.yields || c.admitted.Load() != x.placed || (err != nil) != x.refused {
				t.Fatalf("victim %v, placed %v, refusal %v", victim, c.admitted.Load(), err)
			}
			if x.refused && !strings.Contains(err.Error(), fmt.Sprintf("%s has %d of them", x.who.Name, len(all))) {
				t.Errorf("the reason is %q", err)
			}
			if x.yields && (victim.admitted.Load() || victim.slot.unadmittedEntry == nil) {
				t.Error("the victim keeps its place")
			}
			if h.regularSlotsUsed != 56 || len(h.conns) > 64 {
				t.Errorf("%d places are given, of %d connections", h.regularSlotsUsed, len(h.conns))
			}
			h.remove(c)
			for _, c := range all {
				h.remove(c)
			}
			if h.regularSlotsUsed != 0 || h.reservedSlotsUsed != 0 || len(h.admittedByClient) != 0 || len(h.withoutSlot) != 0 {
				t.Errorf("afterwards: %+v", h.connLimiter)
			}
		})
	}
}

// TestAdministratorsLeaveRoom checks that administrators cannot take all reserved slots, which every new connection needs.
func TestAdministratorsLeaveRoom(t *testing.T) {
	h := newTestLimiter(t, 64)
	h.fill("root", Holds)
	refused := 0
	for range 10 {
		if _, _, err := h.requestSlot(LongLived, Client{Name: "root", Administers: true}, Holds); err != nil {
			refused++
		}
	}
	if refused != 6 || h.reservedSlotsUsed != 4 {
		t.Errorf("%d are refused, and %d have places that were kept", refused, h.reservedSlotsUsed)
	}
}

// TestModestClientsKeepTheirs checks that no connection in use is evicted when every client has only a few connections.
func TestModestClientsKeepTheirs(t *testing.T) {
	h := newTestLimiter(t, 64)
	for i := range 56 {
		if _, _, err := h.requestSlot(LongLived, Client{Name: fmt.Sprint("team-", i/3)}, Holds); err != nil {
			t.Fatal(err)
		}
	}
	_, victim, err := h.requestSlot(LongLived, Client{Name: "ann"}, Holds)
	if !strings.Contains(fmt.Sprint(err), "too many connections") || victim != nil {
		t.Errorf("%v made room, %v", victim, err)
	}
}
