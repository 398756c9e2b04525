package coordinator

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/service"
)

// TestShareOfACrowdedNode: on a node that has much to do, a stream that asks for
// much is refused, one that asks for little is not, and neither is relief.
func TestShareOfACrowdedNode(t *testing.T) {
	l := &load{maxInFlight: 8192}
	l.streams.Store(100)
	busy, calm := &stream{}, &stream{}
	ask := func(st *stream, kind string) *api.Error {
		return l.admit(&call{Call: service.Call{Kind: kindNamed(kind)}, size: 100, stream: st, load: l})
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

// kindNamed is a kind of request.
func kindNamed(name string) *service.Kind {
	for _, k := range allKinds {
		if k.Name == name {
			return k
		}
	}
	panic(name + " is no kind of request")
}

// TestTable: every request of the contract has one row, under its name there, and
// every unary method one that answers it.
func TestTable(t *testing.T) {
	ops := (&api.Request{}).ProtoReflect().Descriptor().Oneofs().ByName("op").Fields()
	for i := range ops.Len() {
		req := requestWith(ops.Get(i))
		if k, q := kindOf(req); k == nil || q == nil || k.Name != string(ops.Get(i).Name()) {
			t.Errorf("%s has no row of its own", ops.Get(i).Name())
		}
	}
	if len(allKinds) != ops.Len() {
		t.Errorf("%d rows for %d requests", len(allKinds), ops.Len())
	}
	for method, k := range unaryMethods {
		if k == nil {
			t.Errorf("%s: its message has no row", method)
		}
	}
	if n := (api.DRPCConchDescription{}).NumMethods() - 1; len(unaryMethods) != n {
		t.Errorf("%d unary methods of %d", len(unaryMethods), n)
	}
	if k, q := kindOf(&api.Request{}); k != nil || q != nil {
		t.Error("an empty request has a row")
	}
	if k, q := kindOf(&api.Request{Op: &api.Request_Acquire{}}); q != nil {
		t.Errorf("a request without its message is %s", k.Name)
	}
}

// unary is a call without a stream whose answer goes to a function.
func (s *cellServer) unary(kind string, answer func(*api.Response)) *call {
	c := s.newCall(kindNamed(kind), Caller{}, nil, 0, time.Now())
	c.answer = answer
	return c
}
