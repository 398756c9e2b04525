package coordinator

import (
	"fmt"
	"math/rand/v2"
	"slices"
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
		history := func(limit int) []*api.LockTenure {
			q := &api.LockHistoryRequest{Name: "x", Limit: uint32(limit)}
			return a.mustCall(&api.Request{Op: &api.Request_LockHistory{LockHistory: q}}).GetLockHistory().GetTenures()
		}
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
		}
	})
}
