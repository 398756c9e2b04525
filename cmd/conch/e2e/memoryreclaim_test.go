package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/admin"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// startWithSmallFollower starts three nodes, of which the last has a budget of 100 MiB and is not the leader.
func startWithSmallFollower(t *testing.T) (c *cluster.Cluster, small *cluster.Node) {
	c = prepareCluster(t)
	small = c.Nodes()[2]
	small.Env = []string{"GOMEMLIMIT=100MiB"}
	startAll(t, c)
	client := dialCluster(t, c)
	waitForSuccess(t, "n1 to lead", func() error {
		_, err := admin.New(client).TransferLeader(t.Context(), "n1")
		return err
	})
	return c, small
}

// checkGaveWay checks that a node has counted and logged how it freed memory, and that it never rejected a request.
func checkGaveWay(t *testing.T, n *cluster.Node, metric, message string) {
	t.Helper()
	waitFor(t, metric+" to be above 0", func() bool { return scrapeMetrics(t.Context(), n)[metric] > 0 })
	log, err := os.ReadFile(n.LogFile)
	must(t, err)
	if !strings.Contains(string(log), message) {
		t.Errorf("the log of %s does not contain %q", n.Name, message)
	}
	if strings.Contains(string(log), "rejecting writes") {
		t.Errorf("the log of %s says that it has rejected writes, want no rejection", n.Name)
	}
}

func TestHistoryGivesWayOnSmallFollowerAndRecentHistoryStays(t *testing.T) {
	tier.Require(t, tier.Memory, "writes 100 MB")
	testenv.RequireIdle(t, "saturates the CPU beside sessions that must stay alive")
	const writes = 1000
	c, small := startWithSmallFollower(t)
	client, ctx := dialCluster(t, c), timeoutContext(t, time.Minute)
	value := incompressibleBytes(t, 100_000)
	for i := range writes {
		must(t, cluster.Put(ctx, client, "state", value))
		must(t, client.Do(ctx, fmt.Sprint("lock/", i), func(context.Context, sdk.Token) error { return nil }))
		if i < 10 || i%10 != 0 {
			continue
		}
		// A watch that is some ten writes behind is within the floor.
		s, err := admin.New(client).Status(ctx)
		must(t, err)
		for _, err := range client.Watch(ctx, sdk.One("state"), sdk.FromRevision(s.Revision-30)) {
			must(t, err)
			break
		}
	}
	checkGaveWay(t, small, "conch_early_compactions_total", "history compacted early")
	checkSameState(t, c, client)
}

func TestLeakedEtcdClientsGiveWayOnSmallFollowerAndHoldersStay(t *testing.T) {
	tier.Require(t, tier.Memory, "opens 3,000 connections")
	testenv.RequireIdle(t, "saturates the CPU beside sessions that must stay alive")
	c, small := startWithSmallFollower(t)
	ctx := timeoutContext(t, time.Minute)
	dialEtcd := func() *grpc.ClientConn {
		conn, err := grpc.NewClient(small.Endpoint, grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithReadBufferSize(0), grpc.WithWriteBufferSize(0))
		must(t, err)
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	// The holders have the oldest connections, which would be the first to go if they counted as idle.
	leases := pb.NewLeaseClient(dialEtcd())
	lease, err := leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 300})
	must(t, err)
	keepAlives, err := leases.LeaseKeepAlive(ctx)
	must(t, err)
	client, err := c.Dial(ctx, sdk.Config{Endpoints: []string{small.Endpoint}})
	must(t, err)
	defer client.Close()
	session := cluster.MustOpenSession(t, client)
	held, err := session.Lock(ctx, "held")
	must(t, err)

	for i := range 3000 {
		_, err := pb.NewKVClient(dialEtcd()).Range(ctx, &pb.RangeRequest{Key: []byte("k")})
		must(t, err)
		if i%100 == 0 {
			_, err := session.TryLock(ctx, fmt.Sprint("lock/", i))
			must(t, err)
		}
	}

	checkGaveWay(t, small, "conch_idle_connections_evicted_total", "idle connections evicted")
	must(t, keepAlives.Send(&pb.LeaseKeepAliveRequest{ID: lease.GetID()}))
	if r, err := keepAlives.Recv(); r.GetTTL() <= 0 {
		t.Errorf("the keep-alive on the first connection got %v and the error %v, want the lease renewed", r, err)
	}
	if err := held.Err(); err != nil {
		t.Errorf("the lock ended with %v, want it still held", err)
	}
}

// TestRollingUpgradeAndRollbackWhileHistoryIsCompactedEarly replaces nodes that are short of memory. Writes and compactions must continue
// with every mix of the two versions.
func TestRollingUpgradeAndRollbackWhileHistoryIsCompactedEarly(t *testing.T) {
	tier.Require(t, tier.Upgrades, "writes hundreds of megabytes")
	testenv.RequireIdle(t, "saturates the CPU beside sessions that must stay alive")
	old := released.Newest().NeedProgram(t)
	c := prepareCluster(t)
	for _, n := range c.Nodes() {
		n.Binary, n.Env = old, []string{"GOMEMLIMIT=128MiB", fmt.Sprint("CONCH_MAX_LEVEL=", released.Newest().Level)}
	}
	startAll(t, c)
	client := dialCluster(t, c)
	held, err := cluster.MustOpenSession(t, client).Lock(t.Context(), "held")
	must(t, err)
	rewriteUntilCleanup(t, client)
	awaitCompactedRevisions(t, client, 100)

	for step, program := range []string{binary, binary, binary, old, old, old} {
		n := c.Nodes()[step%3]
		stopNode(t, n)
		n.Binary = program
		startAll(t, c)
		awaitCompactedRevisions(t, client, 100)
		checkSameState(t, c, client)
		if err := held.Err(); err != nil {
			t.Fatalf("after step %d, the lock has ended with %v, want it still held", step+1, err)
		}
	}
}

// rewriteUntilCleanup rewrites a value of 100 kB in the background, and repeats writes that find no space or no leader.
func rewriteUntilCleanup(t *testing.T, client *sdk.Client) {
	value := incompressibleBytes(t, 100_000)
	var writer sync.WaitGroup
	writer.Go(func() {
		for ctx := t.Context(); sleepContext(ctx, 20*time.Millisecond); {
			err := cluster.Put(ctx, client, "state", value)
			expected := errors.Is(err, sdk.ErrNoSpace) || errors.Is(err, sdk.ErrUnavailable)
			if err != nil && !expected && ctx.Err() == nil {
				t.Errorf("a write failed: %v", err)
				return
			}
		}
	})
	t.Cleanup(writer.Wait)
}

// awaitCompactedRevisions waits until so many further revisions have been written, and as many have been compacted.
func awaitCompactedRevisions(t *testing.T, client *sdk.Client, count uint64) {
	t.Helper()
	var first admin.Status
	waitForSuccess(t, "writes and compactions to continue", func() error {
		s, err := admin.New(client).Status(t.Context())
		if err != nil {
			return err
		}
		if first.Revision == 0 {
			first = s
		}
		if s.Revision < first.Revision+count || s.CompactedRevision < first.CompactedRevision+count {
			return fmt.Errorf("the history went from revisions %d to %d to revisions %d to %d, and %q is low on memory",
				first.CompactedRevision, first.Revision, s.CompactedRevision, s.Revision, s.ShortOfMemory)
		}
		t.Logf("the history has the revisions %d to %d", s.CompactedRevision, s.Revision)
		return nil
	})
}
