package clientport

import (
	"net"
	"slices"
	"testing"
	"time"
)

func TestEvictIdleClosesLongestIdleConnectionsAndSparesHolders(t *testing.T) {
	l := &Listener{limiter: newConnLimiter(100), inbound: newInboundBudget(1<<20, time.Second)}
	conns := map[string]*Conn{}
	open := func(name string, age time.Duration) *Conn {
		raw, client := net.Pipe()
		t.Cleanup(func() { _ = client.Close() })
		c := &Conn{Conn: raw, raw: raw, listener: l, inbound: l.inbound, openedAt: time.Now().Add(-age).UnixNano()}
		l.limiter.add(c)
		conns[name] = c
		return c
	}
	open("with a call", 9*time.Hour).BeginUse(&Use{})
	open("with a held lock", 9*time.Hour).BeginUse(&Use{Weight: func() EvictionCost { return HasState }})
	twoLeases := open("with a long and a short lease", 9*time.Hour)
	twoLeases.MarkInUseFor(time.Hour)
	twoLeases.MarkInUseFor(0)
	open("with a recent request", 9*time.Hour).RecordRequest(time.Now())
	open("new", 0)
	attaching := open("with a new stream", time.Second)
	attaching.BeginUse(&Use{Weight: func() EvictionCost { return Idle }})
	attaching.RecordRequest(time.Now())
	open("new, with a finished call", time.Second).RecordRequest(time.Now())
	open("leaked", 2*time.Hour).RecordRequest(time.Now().Add(-time.Hour))
	open("silent", time.Hour)

	if got := l.IdleConnections(); got != 4 {
		t.Errorf("%d connections are idle, want 4", got)
	}
	standby := open("standby", time.Minute)
	standby.RecordRequest(time.Now())
	if err := l.admitStandby(standby); err != nil {
		t.Fatal(err)
	}
	l.EvictIdle(4)
	if !standby.closed.Load() {
		t.Error("the standby is open after an eviction, want it closed before older idle connections")
	}
	delete(conns, "standby")
	if got := l.EvictIdle(2); got != 2 {
		t.Errorf("EvictIdle(2) closed %d connections, want 2", got)
	}
	for name, c := range conns {
		if got, want := c.closed.Load(), name == "leaked" || name == "silent"; got != want {
			t.Errorf("the connection %q has closed = %t, want %t", name, got, want)
		}
	}
	l.EvictIdle(0)
	for name, c := range conns {
		idle := []string{"leaked", "silent", "with a recent request", "new, with a finished call"}
		if got, want := c.closed.Load(), slices.Contains(idle, name); got != want {
			t.Errorf("after EvictIdle(0), the connection %q has closed = %t, want %t", name, got, want)
		}
	}
}
