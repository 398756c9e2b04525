package coordinator

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/service"
)

// A history stops reading when it has enough tenures, which is hard for a shared lock, whose tenures end in any order.
func TestHistoryWithALimitIsTheEndOfTheWholeHistory(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		a, random := newMemNode(t, nil).connectClient(), rand.New(rand.NewPCG(1, 1))
		type grant struct{ session, token uint64 }
		var held []grant
		var tokens []uint64
		for step := range 700 {
			a.mustPut("other", fmt.Sprint(step))
			if len(held) > 0 && random.IntN(len(held)+8) >= 8 {
				i := random.IntN(len(held))
				a.callRelease(held[i].session, 2, "x", held[i].token)
				held = slices.Delete(held, i, i+1)
				continue
			}
			q := acquireRequest(a.openSession(time.Hour), 1, "x")
			q.Items[0].Mode = api.Mode_SHARED
			token := a.callAcquire(q).GetAcquire().GetToken()
			held, tokens = append(held, grant{q.Session, token}), append(tokens, token)
		}
		historyPage := func(limit int, page string) *api.LockHistoryResponse {
			q := &api.LockHistoryRequest{Name: "x", Limit: uint32(limit), Page: page}
			return a.mustCall(&api.Request{Op: &api.Request_LockHistory{LockHistory: q}}).GetLockHistory()
		}
		history := func(limit int) []*api.LockTenure { return historyPage(limit, "").GetTenures() }
		whole := history(service.MaxPage)
		if len(whole) != len(tokens) {
			t.Fatalf("the whole history has %d tenures, want %d", len(whole), len(tokens))
		}
		for i, x := range whole {
			isHeld := slices.Contains(held, grant{x.GetSession(), x.GetToken()})
			if x.GetToken() != tokens[i] || (x.GetToRevision() == 0) != isHeld {
				t.Fatalf("tenure %d is {%v}, want the token %d, and held=%t", i, x, tokens[i], isHeld)
			}
		}
		for limit := 1; limit < len(whole); limit += 1 + limit/8 {
			got, want := history(limit), whole[len(whole)-limit:]
			if !slices.EqualFunc(got, want, func(a, b *api.LockTenure) bool { return proto.Equal(a, b) }) {
				t.Fatalf("the history with the limit %d is\n%v\nwant\n%v", limit, got, want)
			}
			got = nil
			for r := (&api.LockHistoryResponse{}); !r.GetComplete() && len(got) <= len(whole); {
				r = historyPage(limit, r.GetNextPage())
				got = append(r.GetTenures(), got...)
			}
			if !slices.EqualFunc(got, whole, func(a, b *api.LockTenure) bool { return proto.Equal(a, b) }) {
				t.Fatalf("the pages with the limit %d are\n%v\nwant\n%v", limit, got, whole)
			}
		}
	})
}

func TestPagesOfAnElectionHistoryHaveEveryTermOnce(t *testing.T) {
	for _, x := range []struct{ terms, limit, valueBytes int }{{20, 1, 0}, {20, 7, 0}, {20, 20, 0}, {150, 0, 60 << 10}} {
		inVirtualTime(t, func(t *testing.T) {
			a := newMemNode(t, nil).connectClient()
			for range x.terms {
				session := a.openSession(time.Hour)
				token := a.mustLead(session, 1, "x", strings.Repeat("v", x.valueBytes)).GetToken()
				a.mustCall(resignRequest(session, 2, "x", token))
			}
			var got []*api.LeaderTenure
			for r := (&api.ElectionHistoryResponse{}); !r.GetComplete() && len(got) <= x.terms; {
				q := &api.ElectionHistoryRequest{Name: "x", Limit: uint32(x.limit), Page: r.GetNextPage()}
				r = a.mustCall(&api.Request{Op: &api.Request_ElectionHistory{ElectionHistory: q}}).GetElectionHistory()
				got = append(r.GetTenures(), got...)
			}
			if len(got) != x.terms {
				t.Fatalf("%+v: the pages have %d terms", x, len(got))
			}
			for i, tenure := range got {
				if tenure.GetTerm() != uint64(i+1) || tenure.GetToRevision() <= tenure.GetFromRevision() {
					t.Fatalf("%+v: tenure %d is the term %d from revision %d to %d, want the next term, ended",
						x, i, tenure.GetTerm(), tenure.GetFromRevision(), tenure.GetToRevision())
				}
			}
		})
	}
}

func TestHistoryRejectsAnInvalidPage(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		a := newMemNode(t, nil).connectClient()
		for page, want := range map[string]api.Code{"5-7": 0, "5": api.Code_INVALID_ARGUMENT, "0-7": api.Code_INVALID_ARGUMENT} {
			r := a.callAndWait(&api.Request{Op: &api.Request_LockHistory{LockHistory: &api.LockHistoryRequest{Name: "x", Page: page}}})
			if got := r.GetError().GetCode(); got != want {
				t.Errorf("the page %q got the code %v, want %v", page, got, want)
			}
		}
	})
}
