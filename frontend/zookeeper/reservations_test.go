package zookeeper

import (
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend/frontendtest"
	"github.com/conch-lock/conch/frontend/zookeeper/tree"
	"github.com/conch-lock/conch/frontend/zookeeper/znode"
	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestContendedWriteIsNotStarved checks that a write that depends on a busy znode needs only a few attempts. The test counts how many
// writes of other clients, on all nodes, are committed for each such write.
func TestContendedWriteIsNotStarved(t *testing.T) {
	tier.Require(t, tier.CI, "it keeps three nodes under load for 93 rounds")
	t.Parallel()
	nodes := frontendtest.Cluster(t, 3, Frontend("default"))
	openSession(t, nodes[0]).mustSucceed(createOp("/hot", 0))
	// In some rounds the write's node lags behind the other two nodes, so the median needs many rounds.
	const writers, rounds, maxOvertakes = 6, 31, 12
	for name, test := range map[string]struct{ load, request []any }{
		"create and delete": {createOp("/hot/n", tree.Sequential), multiOp(opMulti, createOp("/hot/probe", 0), deleteOp("/hot/probe"))},
		"set twice":         {setDataOp("/hot", "", -1), multiOp(opMulti, setDataOp("/hot", "a", -1), setDataOp("/hot", "b", -1))},
		"set the ACL":       {setDataOp("/hot", "", -1), []any{opSetACL, "/hot", znode.Open(), -1}},
	} {
		t.Run(name, func(t *testing.T) {
			var load sync.WaitGroup
			t.Cleanup(load.Wait) // runs after the connections are closed
			for i := range writers {
				p := openSession(t, nodes[i%len(nodes)])
				p.mustSucceed(test.load)
				load.Go(func() {
					for response := make([]byte, 256); ; {
						_, _ = p.conn.Write(encodeMessage(1, test.load)) // the read fails, too
						if _, err := io.ReadAtLeast(p.conn, response, 1); err != nil {
							return
						}
					}
				})
			}
			p := openSession(t, nodes[1])
			var revisions []uint64
			for range rounds {
				p.mustSucceed([]any{opSync, "/"})
				before := p.zxid
				p.mustSucceed(test.request)
				revisions = append(revisions, p.zxid-before)
			}
			slices.Sort(revisions)
			if revisions[rounds/2] > writers*maxOvertakes {
				t.Errorf("the contended write took a median of %d revisions to commit, want at most %d; all rounds: %v",
					revisions[rounds/2], writers*maxOvertakes, revisions)
			}
		})
	}
}

func putRequest(key string) *api.TxnRequest {
	return &api.TxnRequest{Success: []*api.Op{{Op: &api.Op_Put{Put: &api.PutOp{Key: []byte(key)}}}}}
}

func skipNone(uint64) bool { return false }

func TestKeyReservedForOneWriterBlocksOthersUntilReleaseOrExpiry(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var rs reservationTable
		reserve := fmt.Sprintf("reserve %x", hashKey([]byte("a")))
		rs.apply(10, reserve)
		rs.apply(11, reserve)
		other := rs.blockingReservations(putRequest("b"), skipNone)
		later := rs.blockingReservations(putRequest("a"), func(at uint64) bool { return at >= 11 })
		if len(other) != 0 || len(later) != 1 {
			t.Errorf("%d reservations block a write of another key and %d block the second writer of the reserved key, want 0 and 1",
				len(other), len(later))
		}
		first, second, began := rs.byRevision[10], rs.byRevision[11], time.Now()
		rs.apply(12, "release a")
		if err := first.wait(t.Context()); err != nil || time.Since(began) != 0 {
			t.Errorf("waiting for a released reservation took %v, error %v, want no delay and no error", time.Since(began), err)
		}
		err := second.wait(t.Context())
		if err != nil || time.Since(began) != reservationTTL {
			t.Errorf("waiting for an abandoned reservation took %v, error %v, want %v and no error",
				time.Since(began), err, reservationTTL)
		}
		if n := len(rs.blockingReservations(putRequest("a"), skipNone)); n != 0 {
			t.Errorf("%d reservations block a write after they expired, want 0", n)
		}
		for i := range uint64(maxReservations + 1) {
			rs.apply(100+i, reserve)
		}
		if n := len(rs.byRevision); n != maxReservations {
			t.Errorf("after %d key reservations the table tracks %d, want its limit of %d", maxReservations+1, n, maxReservations)
		}
	})
}

// FuzzReservations checks that a value of the key can end only a reservation of the revision that the value names.
func FuzzReservations(f *testing.F) {
	for _, value := range []string{"", "reserve", "reserve 1 zz ffffffffffffffffff", "release 1", "release 2 2"} {
		f.Add(value)
	}
	f.Fuzz(func(t *testing.T, value string) {
		var rs reservationTable
		rs.apply(1, "reserve 5")
		kept := rs.byRevision[1]
		kept.expires = time.Now().Add(time.Hour)
		rs.apply(2, value)
		if value == "release 1" && rs.byRevision[1] != nil {
			t.Error(`reservation 1 still exists after "release 1"`)
		}
		if rs.byRevision[1] != kept && !slices.Contains([]byte(value), '1') {
			t.Errorf("the value %q ended reservation 1, although it does not name it", value)
		}
	})
}
