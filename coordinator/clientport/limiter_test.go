package clientport

import (
	"fmt"
	"net"
	"slices"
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
		h.Fatalf("the limiter rejected a connection from %s, want it to be added", host)
	}
	return c, victim
}

// requestSlot adds a connection for a client and asks for a slot.
func (h *testLimiter) requestSlot(d RequestKind, who Client, weight EvictionCost) (c, victim *Conn, err error) {
	h.Helper()
	c, _ = h.connect("10.0.0.9")
	c.BeginUse(&Use{Weight: func() EvictionCost { return weight }})
	c.RecordRequest(h.now)
	victim, err = h.assignSlot(c, d, who, h.now)
	return c, victim, err
}

// fill assigns all regular slots to one client.
func (h *testLimiter) fill(name string, weight EvictionCost) (all []*Conn) {
	h.Helper()
	for h.regularSlotsUsed < h.maxConns-h.reservedSlots {
		c, victim, err := h.requestSlot(LongLived, Client{Name: name}, weight)
		if victim != nil || err != nil {
			h.Fatalf("with %d of %d slots used, assignSlot evicted the connection %v and returned the error %v, want nil for both",
				h.regularSlotsUsed, h.maxConns-h.reservedSlots, victim, err)
		}
		if !c.admitted.Load() {
			h.Fatalf("with %d of %d slots used, the connection was not admitted, want it admitted",
				h.regularSlotsUsed, h.maxConns-h.reservedSlots)
		}
		all = append(all, c)
	}
	return all
}

// TestNewConnectionEvictsOnlyConnectionsAwaitingAdmission checks that a new connection evicts the oldest unadmitted connection of the
// address that has the most, and never an admitted connection.
func TestNewConnectionEvictsOnlyConnectionsAwaitingAdmission(t *testing.T) {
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
			t.Fatalf("new connection %d evicted the connection at index %d of its network (-1: none of them), want the oldest, %[1]d",
				i, slices.Index(many, victim))
		}
	}
	if len(h.conns) != 16 {
		t.Errorf("the limiter has %d connections, want 16", len(h.conns))
	}
	if client.slot.client != "ann" {
		t.Errorf("the admitted connection's slot belongs to %q, want ann", client.slot.client)
	}
	if lonely.slot.unadmittedEntry == nil {
		t.Error("the only connection from 10.0.0.1 is no longer listed as unadmitted, want it to be kept")
	}
}

// TestFullLimiterEvictsOnlyIdleClientsOrThoseWithMostSlots checks which clients get a slot when all slots are taken, and which
// connection is evicted.
func TestFullLimiterEvictsOnlyIdleClientsOrThoseWithMostSlots(t *testing.T) {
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
		"an idle connection is evicted for a client with fewer": {
			has: "bob", weight: Idle, demand: LongLived, who: ann, yields: true, placed: true,
		},
		"an idle connection is not evicted for a handshake": {has: "bob", weight: Idle, demand: Handshake, who: ann},
		"a client's own briefly idle connection stays": {
			has: "ann", weight: Idle, demand: LongLived, who: ann, refused: true,
		},
		"a client's own long idle connection is evicted": {
			has:    "ann",
			weight: Idle,
			demand: LongLived,
			who:    ann,
			later:  minIdleForEviction,
			yields: true,
			placed: true,
		},
		"a lock holder is not evicted for a handshake": {has: "bob", weight: HasState, demand: Handshake, who: ann},
		"a lock holder is not evicted for its own client": {
			has:     "bob",
			weight:  HasState,
			demand:  LongLived,
			who:     Client{Name: "bob"},
			later:   time.Hour,
			refused: true,
		},
		"a client with nearly all slots loses one to a client with few": {
			has: "bob", weight: InUse, demand: LongLived, who: ann, yields: true, placed: true,
		},
		"a short call is served without a slot":    {has: "ann", weight: InUse, demand: ShortCall, who: ann},
		"an administrator gets a reserved slot":    {has: "root", weight: InUse, demand: LongLived, who: root, placed: true},
		"an administrator's handshake is accepted": {has: "root", weight: InUse, demand: Handshake, who: root},
		"another client's handshake is rejected":   {has: "ann", weight: InUse, demand: Handshake, who: ann, refused: true},
	} {
		t.Run(name, func(t *testing.T) {
			h := newTestLimiter(t, 64)
			all := h.fill(x.has, x.weight)
			h.now = h.now.Add(x.later)
			c, victim, err := h.requestSlot(x.demand, x.who, Idle)
			if (victim != nil) != x.yields {
				t.Fatalf("assignSlot evicted the connection %v, want %s",
					victim, map[bool]string{true: "an eviction", false: "no eviction"}[x.yields])
			}
			if got := c.admitted.Load(); got != x.placed {
				t.Fatalf("the connection has admitted = %v, want %v", got, x.placed)
			}
			if (err != nil) != x.refused {
				t.Fatalf("assignSlot returned the error %v, want %s", err, map[bool]string{true: "an error", false: "no error"}[x.refused])
			}
			if x.refused && !strings.Contains(err.Error(), fmt.Sprintf("%s has %d of them", x.who.Name, len(all))) {
				t.Errorf("the rejection is %q, want it to say that %s has %d connections", err, x.who.Name, len(all))
			}
			if x.yields && (victim.admitted.Load() || victim.slot.unadmittedEntry == nil) {
				t.Errorf("the evicted connection has admitted = %t and unadmittedEntry = %v, want false and an entry",
					victim.admitted.Load(), victim.slot.unadmittedEntry)
			}
			if h.regularSlotsUsed != 56 || len(h.conns) > 64 {
				t.Errorf("%d regular slots are used with %d connections, want 56 slots and at most 64 connections",
					h.regularSlotsUsed, len(h.conns))
			}
			h.remove(c)
			for _, c := range all {
				h.remove(c)
			}
			if h.regularSlotsUsed != 0 || h.reservedSlotsUsed != 0 {
				t.Errorf("after all connections were removed, %d regular and %d reserved slots are used, want 0",
					h.regularSlotsUsed, h.reservedSlotsUsed)
			}
			if len(h.admittedByClient) != 0 || len(h.withoutSlot) != 0 {
				t.Errorf("after all connections were removed, admittedByClient is %v and withoutSlot is %v, want both empty",
					h.admittedByClient, h.withoutSlot)
			}
		})
	}
}

// TestAdministratorsCannotTakeAllReservedSlots checks that administrators cannot take all reserved slots, which every new connection needs.
func TestAdministratorsCannotTakeAllReservedSlots(t *testing.T) {
	h := newTestLimiter(t, 64)
	h.fill("root", HasState)
	refused := 0
	for range 10 {
		if _, _, err := h.requestSlot(LongLived, Client{Name: "root", Administers: true}, HasState); err != nil {
			refused++
		}
	}
	if refused != 6 || h.reservedSlotsUsed != 4 {
		t.Errorf("%d of 10 connections were rejected and %d have reserved slots, want 6 and 4", refused, h.reservedSlotsUsed)
	}
}

// TestClientsWithFewConnectionsAreNotEvicted checks that no connection in use is evicted when every client has only a few connections.
func TestClientsWithFewConnectionsAreNotEvicted(t *testing.T) {
	h := newTestLimiter(t, 64)
	for i := range 56 {
		if _, _, err := h.requestSlot(LongLived, Client{Name: fmt.Sprint("team-", i/3)}, HasState); err != nil {
			t.Fatal(err)
		}
	}
	_, victim, err := h.requestSlot(LongLived, Client{Name: "ann"}, HasState)
	if !strings.Contains(fmt.Sprint(err), "too many connections") || victim != nil {
		t.Errorf("assignSlot evicted the connection %v and returned the error %v, want no eviction and \"too many connections\"",
			victim, err)
	}
}
