package etcd

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/conch-lock/conch/testkit/poll"
)

func grantLease(t *testing.T, c *clientv3.Client, id, ttl int64) (*etcdserverpb.LeaseGrantResponse, error) {
	t.Helper()
	return etcdserverpb.NewLeaseClient(c.ActiveConnection()).
		LeaseGrant(timeoutContext(t), &etcdserverpb.LeaseGrantRequest{ID: id, TTL: ttl})
}

// TestClientCanChooseAndReuseLeaseID checks that a client can choose a lease ID, and can reuse the ID after the lease was revoked.
func TestClientCanChooseAndReuseLeaseID(t *testing.T) {
	c, _ := sharedClient(t)
	for _, id := range []int64{4000, 3000, -7, 1 << 62} {
		l := must[*etcdserverpb.LeaseGrantResponse](t)(grantLease(t, c, id, 100))
		if l.ID != id || l.TTL != 100 {
			t.Errorf("granting lease %d returned the ID %d and the TTL %d, want the same ID and 100", id, l.ID, l.TTL)
		}
		if _, err := grantLease(t, c, id, 100); !errors.Is(rpctypes.Error(err), rpctypes.ErrLeaseExist) {
			t.Errorf("granting lease %d again returned %v, want %v", id, err, rpctypes.ErrLeaseExist)
		}
		must[*clientv3.LeaseRevokeResponse](t)(c.Revoke(timeoutContext(t), clientv3.LeaseID(id)))
		must[*etcdserverpb.LeaseGrantResponse](t)(grantLease(t, c, id, 100))
		must[*clientv3.LeaseRevokeResponse](t)(c.Revoke(timeoutContext(t), clientv3.LeaseID(id)))
	}
	if _, err := grantLease(t, c, 0, 9_000_000_001); !errors.Is(rpctypes.Error(err), rpctypes.ErrLeaseTTLTooLarge) {
		t.Errorf("a grant with a TTL above the maximum returned %v, want %v", err, rpctypes.ErrLeaseTTLTooLarge)
	}
	if l := must[*etcdserverpb.LeaseGrantResponse](t)(grantLease(t, c, 0, 9_000_000_000)); l.ID>>53 != 0 || uint32(l.ID) < 1<<30 {
		t.Errorf("the generated lease ID is %#x, want an ID below 2^53 (exact in JSON) whose low 32 bits are at least 2^30", l.ID)
	}
}

func TestLeaseListsAttachedKeysAndRevocationDeletesThem(t *testing.T) {
	c, _ := sharedClient(t)
	l := must[*clientv3.LeaseGrantResponse](t)(c.Grant(timeoutContext(t), 900))
	const n = 2500
	var want []string
	for i := 0; i < n; i += 125 {
		var ops []clientv3.Op
		for j := range 125 {
			key := fmt.Sprintf("leased/%05d", i+j)
			want = append(want, key)
			ops = append(ops, clientv3.OpPut(key, "v", clientv3.WithLease(l.ID)))
		}
		must[*clientv3.TxnResponse](t)(c.Txn(timeoutContext(t)).Then(ops...).Commit())
	}
	r := must[*clientv3.LeaseTimeToLiveResponse](t)(c.TimeToLive(timeoutContext(t), l.ID, clientv3.WithAttachedKeys()))
	var got []string
	for _, k := range r.Keys {
		got = append(got, string(k))
	}
	if !slices.Equal(got, want) {
		t.Errorf("TimeToLive lists %d keys, want the %d attached keys in order: %s", len(got), len(want), firstDifference(got, want))
	}
	if r.GrantedTTL != 900 {
		t.Errorf("TimeToLive reports a granted TTL of %d s, want 900 s", r.GrantedTTL)
	}
	if r.TTL >= 900 || r.TTL < 700 {
		t.Errorf("TimeToLive reports a remaining TTL of %d s, want 700 to 899 s", r.TTL)
	}
	before := must[*clientv3.GetResponse](t)(c.Get(timeoutContext(t), "leased/", clientv3.WithPrefix(), clientv3.WithCountOnly()))
	over := must[*clientv3.LeaseRevokeResponse](t)(c.Revoke(timeoutContext(t), l.ID))
	after := must[*clientv3.GetResponse](t)(c.Get(timeoutContext(t), "leased/", clientv3.WithPrefix(), clientv3.WithCountOnly()))
	if before.Count != n || after.Count != 0 {
		t.Errorf("there are %d keys before the revocation and %d after it, want %d and 0", before.Count, after.Count, n)
	}
	if over.Header.Revision != before.Header.Revision+1 {
		t.Errorf("the revocation has revision %d, want %d", over.Header.Revision, before.Header.Revision+1)
	}
	if r := must[*clientv3.LeaseTimeToLiveResponse](t)(c.TimeToLive(timeoutContext(t), l.ID)); r.TTL != -1 {
		t.Errorf("the TTL of a revoked lease is %d, want -1", r.TTL)
	}
	if _, err := c.Revoke(timeoutContext(t), l.ID); !errors.Is(err, rpctypes.ErrLeaseNotFound) {
		t.Errorf("Revoke of a revoked lease returned %v, want %v", err, rpctypes.ErrLeaseNotFound)
	}
	if _, err := c.KeepAliveOnce(timeoutContext(t), l.ID); !errors.Is(err, rpctypes.ErrLeaseNotFound) {
		t.Errorf("KeepAliveOnce of a revoked lease returned %v, want %v", err, rpctypes.ErrLeaseNotFound)
	}
}

// TestOnlyLeasesWithoutKeepAlivesExpire keeps many leases alive over a client's single keep-alive stream, and lets one lease expire.
func TestOnlyLeasesWithoutKeepAlivesExpire(t *testing.T) {
	t.Parallel() // The test mostly waits.
	c, _ := sharedClient(t)
	var kept []clientv3.LeaseID
	for range 200 {
		l := must[*clientv3.LeaseGrantResponse](t)(c.Grant(timeoutContext(t), 5))
		answers := must[<-chan *clientv3.LeaseKeepAliveResponse](t)(c.KeepAlive(t.Context(), l.ID))
		go func() { // This goroutine ends when the client closes.
			for range answers {
			}
		}()
		kept = append(kept, l.ID)
	}
	left := must[*clientv3.LeaseGrantResponse](t)(c.Grant(timeoutContext(t), 5))
	poll.Eventually(t, "a lease without keep-alives to expire", func() bool {
		return must[*clientv3.LeaseTimeToLiveResponse](t)(c.TimeToLive(timeoutContext(t), left.ID)).TTL == -1
	})
	for _, id := range kept {
		if r := must[*clientv3.LeaseTimeToLiveResponse](t)(c.TimeToLive(timeoutContext(t), id)); r.TTL < 0 {
			t.Errorf("lease %d has the TTL %d although it was kept alive, want at least 0", id, r.TTL)
		}
	}
}

// TestLeasesAreListedInOrderOfExpiry checks that the leases that expire soonest are listed first.
func TestLeasesAreListedInOrderOfExpiry(t *testing.T) {
	c, _ := sharedClient(t)
	var want []clientv3.LeaseID
	for _, ttl := range []int64{3000, 2000, 4000} {
		want = append(want, must[*clientv3.LeaseGrantResponse](t)(c.Grant(timeoutContext(t), ttl)).ID)
	}
	want[0], want[1] = want[1], want[0]
	var got []clientv3.LeaseID
	for _, l := range must[*clientv3.LeaseLeasesResponse](t)(c.Leases(timeoutContext(t))).Leases {
		if slices.Contains(want, l.ID) {
			got = append(got, l.ID)
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("the leases are listed in the order %v, want %v", got, want)
	}
}

// TestBackToBackKeepAlivesReturnCorrectTTL checks that back-to-back keep-alives get correct responses, also after the lease was revoked.
func TestBackToBackKeepAlivesReturnCorrectTTL(t *testing.T) {
	c, _ := sharedClient(t)
	l := must[*clientv3.LeaseGrantResponse](t)(c.Grant(timeoutContext(t), 60))
	s := must[etcdserverpb.Lease_LeaseKeepAliveClient](t)(etcdserverpb.NewLeaseClient(c.ActiveConnection()).
		LeaseKeepAlive(timeoutContext(t)))
	told := func() int64 {
		t.Helper()
		if err := s.Send(&etcdserverpb.LeaseKeepAliveRequest{ID: int64(l.ID)}); err != nil {
			t.Fatal(err)
		}
		return must[*etcdserverpb.LeaseKeepAliveResponse](t)(s.Recv()).TTL
	}
	for range 100 {
		if ttl := told(); ttl != 60 {
			t.Fatalf("a keep-alive returned the TTL %d, want 60", ttl)
		}
	}
	must[*clientv3.LeaseRevokeResponse](t)(c.Revoke(timeoutContext(t), l.ID))
	if ttl := told(); ttl != 0 {
		t.Errorf("a keep-alive of a revoked lease returned the TTL %d, want 0", ttl)
	}
}

// TestKeepAliveResponsesArriveInRequestOrder checks that a repeated keep-alive, which the node answers locally, does not overtake a
// keep-alive that has to reach the cell.
func TestKeepAliveResponsesArriveInRequestOrder(t *testing.T) {
	c, _ := sharedClient(t)
	grant := func() int64 { return int64(must[*clientv3.LeaseGrantResponse](t)(c.Grant(timeoutContext(t), 600)).ID) }
	s := must[etcdserverpb.Lease_LeaseKeepAliveClient](t)(etcdserverpb.NewLeaseClient(c.ActiveConnection()).
		LeaseKeepAlive(timeoutContext(t)))
	repeated := grant()
	for range 20 {
		for _, ids := range [][]int64{{repeated}, {grant(), repeated, repeated}} {
			for _, id := range ids {
				if err := s.Send(&etcdserverpb.LeaseKeepAliveRequest{ID: id}); err != nil {
					t.Fatal(err)
				}
			}
			for _, id := range ids {
				if r := must[*etcdserverpb.LeaseKeepAliveResponse](t)(s.Recv()); r.ID != id || r.TTL != 600 {
					t.Fatalf("the keep-alives for %v got a response for lease %d with TTL %d, want lease %d and 600", ids, r.ID, r.TTL, id)
				}
			}
		}
	}
}
