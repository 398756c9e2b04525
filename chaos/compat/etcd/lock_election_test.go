package etcd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"

	"github.com/conch-lock/conch/testkit/tier"
)

func newEtcdSession(t *testing.T, c *clientv3.Client) *concurrency.Session {
	t.Helper()
	s := must[*concurrency.Session](t)(concurrency.NewSession(c, concurrency.WithTTL(20)))
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// TestMutexAndLockServiceExcludeEachOther checks that etcd's concurrency library and etcd's lock service operate on the same lock.
func TestMutexAndLockServiceExcludeEachOther(t *testing.T) {
	c, endpoint := sharedClient(t)
	service := v3lockpb.NewLockClient(c.ActiveConnection())
	const name = "mutex"
	var holders, rounds atomic.Int64
	hold := func() {
		if n := holders.Add(1); n != 1 {
			t.Errorf("%d clients hold the lock at once, want 1", n)
		}
		time.Sleep(time.Millisecond)
		rounds.Add(1)
		holders.Add(-1)
	}
	var all sync.WaitGroup
	for i := range 6 {
		s := newEtcdSession(t, dialEtcd(t, endpoint))
		all.Go(func() {
			for range 10 {
				if i%2 == 0 {
					m := concurrency.NewMutex(s, name)
					if err := m.Lock(timeoutContext(t)); err != nil {
						t.Error(err)
						return
					}
					hold()
					if err := m.Unlock(timeoutContext(t)); err != nil {
						t.Error(err)
					}
					continue
				}
				r, err := service.Lock(timeoutContext(t), &v3lockpb.LockRequest{Name: []byte(name), Lease: int64(s.Lease())})
				if err != nil {
					t.Error(err)
					return
				}
				hold()
				if _, err := service.Unlock(timeoutContext(t), &v3lockpb.UnlockRequest{Key: r.Key}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	if rounds.Load() != 60 {
		t.Errorf("the lock was held %d times, want 60", rounds.Load())
	}
}

// TestCancelledLockRequestLeavesTheQueue checks that a caller that gives up leaves the queue, and that its key does not block other
// callers.
func TestCancelledLockRequestLeavesTheQueue(t *testing.T) {
	c, endpoint := sharedClient(t)
	service := v3lockpb.NewLockClient(c.ActiveConnection())
	lock := func(ctx context.Context, s *concurrency.Session) (*v3lockpb.LockResponse, error) {
		return service.Lock(ctx, &v3lockpb.LockRequest{Name: []byte("given-up"), Lease: int64(s.Lease())})
	}
	held := must[*v3lockpb.LockResponse](t)(lock(timeoutContext(t), newEtcdSession(t, c)))
	for ms := range 20 { // Some callers give up before they are queued, or at that very moment.
		short, cancel := context.WithTimeout(t.Context(), time.Duration(ms)*time.Millisecond)
		defer cancel()
		if _, err := lock(short, newEtcdSession(t, c)); err == nil {
			t.Fatal("Lock succeeded while another client held the lock, want it to time out")
		}
	}
	out, err := exec.CommandContext(timeoutContext(t), must[string](t)(binary()), "locks", "keys", "given",
		"--endpoints", endpoint).Output()
	if err != nil || !strings.Contains(string(out), "given-up") {
		t.Errorf("conch locks keys printed %q and returned the error %v, want output that lists the lock %q and no error",
			out, err, "given-up")
	}
	must[*v3lockpb.UnlockResponse](t)(service.Unlock(timeoutContext(t), &v3lockpb.UnlockRequest{Key: held.Key}))
	must[*v3lockpb.LockResponse](t)(lock(timeoutContext(t), newEtcdSession(t, c)))
}

func TestRepeatedCallOfLeaderWritesKeyOnlyToChangeValue(t *testing.T) {
	c, _ := sharedClient(t)
	name, lease := []byte("repeated"), int64(newEtcdSession(t, c).Lease())
	for _, step := range []struct {
		value   string
		version int64
	}{{"a", 1}, {"a", 1}, {"b", 2}, {"b", 2}, {"", 3}, {"", 3}} {
		must[*v3electionpb.CampaignResponse](t)(v3electionpb.NewElectionClient(c.ActiveConnection()).Campaign(
			timeoutContext(t), &v3electionpb.CampaignRequest{Name: name, Lease: lease, Value: []byte(step.value)}))
		held := must[*v3lockpb.LockResponse](t)(v3lockpb.NewLockClient(c.ActiveConnection()).Lock(
			timeoutContext(t), &v3lockpb.LockRequest{Name: name, Lease: lease}))
		kv := must[*clientv3.GetResponse](t)(c.Get(timeoutContext(t), string(held.Key))).Kvs[0]
		if string(kv.Value) != step.value || kv.Version != step.version {
			t.Fatalf("the key has the value %q and the version %d, want %q and %d", kv.Value, kv.Version, step.value, step.version)
		}
	}
}

func TestElectionObserverSeesCampaignProclaimAndNextLeader(t *testing.T) {
	c, _ := sharedClient(t)
	service := v3electionpb.NewElectionClient(c.ActiveConnection())
	name := []byte("election")
	if _, err := service.Leader(
		timeoutContext(t), &v3electionpb.LeaderRequest{Name: name},
	); !strings.Contains(fmt.Sprint(err), "no leader") {
		t.Errorf("Leader before the first campaign returned %v, want an error with %q", err, "no leader")
	}
	observed := must[v3electionpb.Election_ObserveClient](t)(service.Observe(timeoutContext(t), &v3electionpb.LeaderRequest{Name: name}))
	led := must[*v3electionpb.CampaignResponse](t)(service.Campaign(timeoutContext(t), &v3electionpb.CampaignRequest{
		Name: name, Value: []byte("first"), Lease: int64(newEtcdSession(t, c).Lease()),
	}))
	sees := func(want string) {
		t.Helper()
		if r := must[*v3electionpb.LeaderResponse](t)(observed.Recv()); string(r.Kv.Value) != want {
			t.Errorf("the observer received the leader value %q, want %q", r.Kv.Value, want)
		}
	}
	sees("first")
	must[*v3electionpb.ProclaimResponse](t)(service.Proclaim(timeoutContext(t), &v3electionpb.ProclaimRequest{
		Leader: led.Leader, Value: []byte("changed"),
	}))
	sees("changed")
	// The next candidate uses the concurrency library.
	e := concurrency.NewElection(newEtcdSession(t, c), string(name))
	leads := make(chan error, 1)
	go func() { leads <- e.Campaign(timeoutContext(t), "second") }()
	must[*v3electionpb.ResignResponse](t)(service.Resign(timeoutContext(t), &v3electionpb.ResignRequest{Leader: led.Leader}))
	if err := <-leads; err != nil {
		t.Fatal(err)
	}
	sees("second")
	_, err := service.Proclaim(timeoutContext(t), &v3electionpb.ProclaimRequest{Leader: led.Leader, Value: []byte("late")})
	if !strings.Contains(fmt.Sprint(err), "not leader") {
		t.Errorf("Proclaim after Resign returned %v, want an error with %q", err, "not leader")
	}
}

// TestSessionsAndWatchesSurviveFailover checks that clients notice only a pause when the leader node is killed.
func TestSessionsAndWatchesSurviveFailover(t *testing.T) {
	nodes := startOwnCluster(t, 3)
	c := dialEtcd(t, nodes.Endpoints()...)
	s := newEtcdSession(t, c)
	m := concurrency.NewMutex(s, "survives")
	if err := m.Lock(timeoutContext(t)); err != nil {
		t.Fatal(err)
	}
	w := c.Watch(clientv3.WithRequireLeader(timeoutContext(t)), "killed/", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	nextResponse(t, w)
	leader, err := nodes.Leader(timeoutContext(t))
	if err != nil {
		t.Fatal(err)
	}
	const n = 200
	done := make(chan error, 1)
	go func() {
		for i := range n {
			if i == n/2 {
				if err := leader.Kill(); err != nil {
					done <- err
					return
				}
			}
			for { // The outcome of a put may be unknown. The put is idempotent, so it is retried.
				_, err := c.Put(timeoutContext(t), fmt.Sprintf("killed/%03d", i), "v")
				if err == nil {
					break
				}
				if errors.Is(err, context.DeadlineExceeded) {
					done <- err
					return
				}
			}
		}
		done <- nil
	}()
	seen, last := map[string]bool{}, int64(0)
	for len(seen) < n {
		for _, e := range nextEvents(t, w, 1) {
			if e.Kv.ModRevision <= last {
				t.Fatalf("the watch delivered revision %d after %d, want increasing revisions", e.Kv.ModRevision, last)
			}
			last = e.Kv.ModRevision
			seen[string(e.Kv.Key)] = true
		}
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	select {
	case <-s.Done():
		t.Error("the session ended during the failover, want it to survive")
	default:
	}
	if r := must[*clientv3.TxnResponse](t)(c.Txn(timeoutContext(t)).If(m.IsOwner()).Commit()); !r.Succeeded {
		t.Error("the lock was lost during the failover, want it to stay held")
	}
}

func TestCampaignAcceptsValueOfOneMebibyte(t *testing.T) {
	c, _ := sharedClient(t)
	name, lease := []byte("large-value"), int64(newEtcdSession(t, c).Lease())
	for _, letter := range []string{"a", "b"} {
		value := bytes.Repeat([]byte(letter), 1<<20)
		won := must[*v3electionpb.CampaignResponse](t)(v3electionpb.NewElectionClient(c.ActiveConnection()).Campaign(
			timeoutContext(t), &v3electionpb.CampaignRequest{Name: name, Lease: lease, Value: value}))
		kv := must[*clientv3.GetResponse](t)(c.Get(timeoutContext(t), string(won.Leader.Key))).Kvs[0]
		if !bytes.Equal(kv.Value, value) {
			t.Fatalf("the value has %d bytes and begins with %.8q, want 1 MiB of %q", len(kv.Value), kv.Value, letter)
		}
	}
}

// Each waiter scans all keys of the lock for its predecessor, and the scans of one client share the memory for responses.
func TestThousandsOfWaitersOfOneMutexAreAllServed(t *testing.T) {
	tier.Require(t, tier.Compat, "it keeps a node busy for ten seconds")
	const waiters = 2000
	c := dialEtcd(t, startOwnCluster(t, 1).Endpoints()...)
	mutexes := make([]*concurrency.Mutex, waiters)
	for i := range mutexes {
		mutexes[i] = concurrency.NewMutex(must[*concurrency.Session](t)(concurrency.NewSession(c, concurrency.WithTTL(600))), "job")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	results := make(chan error, waiters)
	for _, m := range mutexes {
		go func() { results <- errors.Join(m.Lock(ctx), m.Unlock(ctx)) }()
	}
	for range waiters {
		if err := <-results; err != nil {
			t.Fatalf("a waiter failed with %v, want all %d waiters served", err, waiters)
		}
	}
}
