package coordinator

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/service"
)

// kindNamed returns the request kind with the given name.
func kindNamed(name string) *service.Kind {
	for _, k := range allKinds {
		if k.Name == name {
			return k
		}
	}
	panic(name + " is no kind of request")
}

// TestTable checks that every API request has exactly one row in the table of request kinds, under its protocol name, and
// that every unary method has a row that handles it.
func TestTable(t *testing.T) {
	ops := (&api.Request{}).ProtoReflect().Descriptor().Oneofs().ByName("op").Fields()
	for i := range ops.Len() {
		req := emptyRequestFor(ops.Get(i))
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
	n := (api.DRPCConchDescription{}).NumMethods() - 1 + (api.DRPCLocksDescription{}).NumMethods() +
		(api.DRPCJobsDescription{}).NumMethods()
	if len(unaryMethods) != n {
		t.Errorf("%d unary methods of %d", len(unaryMethods), n)
	}
	if k, q := kindOf(&api.Request{}); k != nil || q != nil {
		t.Error("an empty request has a row")
	}
	if k, q := kindOf(&api.Request{Op: &api.Request_Acquire{}}); q != nil {
		t.Errorf("a request without its message is %s", k.Name)
	}
}

// admittedCall returns a unary call that has passed admission, and whose response goes to respond.
func (s *cellServer) admittedCall(t *testing.T, respond func(*api.Response)) *call {
	t.Helper()
	c := s.newCall(kindNamed("status"), Caller{}, s.callerFor(t.Context(), Caller{}), time.Now())
	c.respond = respond
	if _, _, e := c.admit(t.Context(), nil, &api.StatusRequest{}, 0); e != nil {
		t.Fatal(e)
	}
	return c
}
