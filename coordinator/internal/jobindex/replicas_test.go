package jobindex

import (
	"fmt"
	"testing"

	"github.com/conch-lock/conch/internal/jobrecord"
)

const listedJob = `{"every_ms":1000,"runs":[{"end":"2026-03-14T00:00:00Z","exit":0}],"listed":"2026-03-13T00:00:00Z"}`

func TestJobProblemFollowsKeysOfReplicas(t *testing.T) {
	node, x := newIndex(t)
	node.Put("once/db/backup", listedJob, 0)
	expect := func(situation, want string) *jobrecord.Summary {
		t.Helper()
		s := x.Read(t.Context(), everything)
		if got := s.Jobs[0].Problem(s.Now); got != want {
			t.Errorf("%s, the problem is %q, want %q", situation, got, want)
		}
		return s.Jobs[0].Summary
	}
	list := func(id, hash string, session uint64) {
		node.Put("db/conch-replicas/"+id, fmt.Sprintf(`{"jobs":{"backup":{"hash":%q}}}`, hash), session)
	}
	a, b := node.Session(nil), node.Session(nil)
	list("a", "1111", a)
	list("b", "2222", b)
	expect("with two lines", "has had different lines on its replicas for over an hour")
	list("b", "1111", b)
	expect("after an edit", "")
	node.End(a)
	expect("with one replica", "")
	node.End(b)
	list("c", "1111", 0)
	if first := expect("without a replica", "has no live replica"); first != expect("in the next read", "has no live replica") {
		t.Error("the unchanged job has a new summary, want the same pointer")
	}
	for i := range jobrecord.MaxListings {
		list(fmt.Sprint(i), "1111", 0)
	}
	expect("with too many keys to know", "")
}
