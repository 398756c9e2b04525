package admission

import (
	"testing"

	"github.com/conch-lock/conch/api"
)

// TestShareOfACrowdedNode checks that an overloaded node rejects a flooding stream, but neither a calm stream nor a release.
func TestShareOfACrowdedNode(t *testing.T) {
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
			t.Fatalf("request %d: %v", i, e)
		}
	}
	e := ask(busy, "acquire")
	if e.GetCode() != api.Code_OVERLOADED || !e.GetDefinite() || e.GetRetryAfterMs() == 0 {
		t.Errorf("the flood: %v", e)
	}
	if e := ask(busy, "release"); e != nil {
		t.Errorf("a release of the flood: %v", e)
	}
	for i := range l.maxInFlight / 100 {
		if e := ask(calm, "acquire"); e != nil {
			t.Errorf("request %d of another: %v", i, e)
		}
	}
	if e := ask(calm, "acquire"); e.GetCode() != api.Code_OVERLOADED {
		t.Errorf("more than its share: %v", e)
	}
}

// TestShareOfTenant checks that the capacity of an overloaded node is divided among tenants first, and then among the
// streams of each tenant.
func TestShareOfTenant(t *testing.T) {
	l := &Load{maxInFlight: 1000}
	whole := &tenant{name: "team-a/"}
	ask := func(st *Stream, of *tenant) *api.Error {
		return l.add(&Ticket{size: 100, stream: st, tenant: of}, false)
	}
	streams := make([]*Stream, 100)
	for i := range streams {
		streams[i] = l.OpenStream()
		if e := ask(streams[i], whole); e != nil {
			t.Fatal(e)
		}
	}
	calm := []*Stream{l.OpenStream(), l.OpenStream(), l.OpenStream()}
	if got := l.fairShare(); got != 250 {
		t.Fatalf("a share of %d: there are one tenant and three streams", got)
	}
	refused := 0
	for i := range 5000 {
		if ask(streams[i%10], whole) != nil {
			refused++
		}
	}
	if under := whole.requests.Load(); refused == 0 || ask(streams[0], whole) == nil {
		t.Errorf("%d requests of the tenant under way, %d refused", under, refused)
	}
	for i, st := range calm {
		for n := range 250 {
			if e := ask(st, nil); e != nil {
				t.Fatalf("request %d of stream %d beside the tenant: %v", n, i, e)
			}
		}
	}
	if e := ask(streams[50], whole); e != nil {
		t.Errorf("a calm stream of the greedy tenant: %v", e)
	}
	if e := ask(nil, whole); e == nil {
		t.Error("a call without a stream has no share of its own")
	}
}
