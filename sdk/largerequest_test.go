package sdk

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
)

// TestSlowLargeWriteIsNotResent lets a follower need four seconds for a large write. The client must neither suspect that node nor move
// to the leader meanwhile, because a second copy would delay the keep-alives of the whole cell again.
func TestSlowLargeWriteIsNotResent(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		s := mustOpenSession(t, c, WithTTL(time.Minute))
		var copies atomic.Int64
		setHookOnAllNodes(f, func(r *api.Request) fault {
			if r.SizeVT() > 1<<20 {
				copies.Add(1)
				return fault{delay: 4 * time.Second}
			}
			if r.GetCancelWatch() != nil { // A node responds to a ping without its leader.
				return fault{}
			}
			return fault{delay: time.Second}
		})
		f.withLock(func() {
			for stream := range f.nodes["n1:1"].streams {
				stream.sendResponse(&api.Response{Result: &api.Response_Leader{Leader: &api.LeaderHint{Node: "n2:1", Endpoint: "n2:1"}}})
			}
		})
		if _, err := s.Txn(t.Context(), Txn{Then: []Op{PutOp("large", make([]byte, 1400<<10))}}); err != nil {
			t.Fatal(err)
		}
		if got := copies.Load(); got != 1 {
			t.Errorf("the nodes received %d copies of the write, want 1", got)
		}
	})
}
