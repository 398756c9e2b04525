package admission

import (
	"testing"

	"github.com/conch-lock/conch/api"
)

// TestOverloadedNodeRejectsOnlyStreamsAboveTheirFairShare checks that an overloaded node rejects a flooding stream, but neither a
// release nor a stream within its fair share.
func TestOverloadedNodeRejectsOnlyStreamsAboveTheirFairShare(t *testing.T) {
	l := &Load{maxInFlight: 8192}
	for range 98 {
		l.OpenStream()
	}
	busy, calm := l.OpenStream(), l.OpenStream()
	ask := func(st *Stream, kind string) *api.Error {
		return l.add(&Ticket{size: 100, stream: st}, kind == "release")
	}
	for i := range l.maxInFlight {
		if e := ask(busy, "acquire"); e != nil {
			t.Fatalf("request %d below the in-flight limit got %v, want no error", i, e)
		}
	}
	e := ask(busy, "acquire")
	if e.GetCode() != api.Code_OVERLOADED {
		t.Errorf("the flooding stream's request above the limit got %v, want OVERLOADED", e)
	}
	if !e.GetDefinite() || e.GetRetryAfterMs() == 0 {
		t.Errorf("the flooding stream's rejection has Definite = %t and RetryAfterMs = %d, want true and more than 0",
			e.GetDefinite(), e.GetRetryAfterMs())
	}
	if e := ask(busy, "release"); e != nil {
		t.Errorf("the flooding stream's release got %v, want no error", e)
	}
	for i := range l.maxInFlight / 100 {
		if e := ask(calm, "acquire"); e != nil {
			t.Errorf("request %d of the second stream, within its fair share, got %v, want no error", i, e)
		}
	}
	if e := ask(calm, "acquire"); e.GetCode() != api.Code_OVERLOADED {
		t.Errorf("the second stream's request above its fair share got %v, want OVERLOADED", e)
	}
}

// TestInFlightLimitIsDividedAmongTenantsThenAmongTheirStreams checks that the capacity of an overloaded node is divided among tenants
// first, and then among the streams of each tenant.
func TestInFlightLimitIsDividedAmongTenantsThenAmongTheirStreams(t *testing.T) {
	l := &Load{maxInFlight: 1000}
	whole := &tenant{name: "team-a/"}
	ask := func(st *Stream, of *tenant) *api.Error {
		return l.add(&Ticket{size: 100, stream: st, tenant: of}, false)
	}
	streams := make([]*Stream, 100)
	for i := range streams {
		streams[i] = l.OpenStream()
		if e := ask(streams[i], whole); e != nil {
			t.Fatalf("the first request of stream %d got %v, want no error", i, e)
		}
	}
	calm := []*Stream{l.OpenStream(), l.OpenStream(), l.OpenStream()}
	if got := l.fairShare(); got != 250 {
		t.Fatalf("the fair share of one tenant and three other streams is %d, want 250", got)
	}
	refused := 0
	for i := range 5000 {
		if ask(streams[i%10], whole) != nil {
			refused++
		}
	}
	if under := whole.requests.Load(); refused == 0 {
		t.Errorf("the flooding tenant has %d requests in flight and no rejections, want some rejections", under)
	} else if ask(streams[0], whole) == nil {
		t.Errorf("with %d requests in flight, the flooding tenant's next request was admitted, want a rejection", under)
	}
	for i, st := range calm {
		for n := range 250 {
			if e := ask(st, nil); e != nil {
				t.Fatalf("request %d of stream %d outside the tenant got %v, want no error", n, i, e)
			}
		}
	}
	if e := ask(streams[50], whole); e != nil {
		t.Errorf("a lightly used stream of the flooding tenant got %v, want no error", e)
	}
	if e := ask(nil, whole); e == nil {
		t.Error("the flooding tenant's call without a stream was admitted, want a rejection")
	}
}
