package frontends

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/conch-lock/conch/frontend/frontendtest"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestRedisLockLibrariesExcludeSecondClientWithAuthEnabled has two clients of each library share a lock, with authentication enabled.
func TestRedisLockLibrariesExcludeSecondClientWithAuthEnabled(t *testing.T) {
	c, _ := startWithAuth(t, "default", "redis")
	for name, open := range libraries {
		t.Run(name, func(t *testing.T) {
			s := lockSettings{Addresses: c.Endpoints(), User: "default", Password: password, Name: name, Seconds: 600}
			clients := []locker{open(t, s), open(t, s)}
			for _, x := range []struct {
				client     int
				step, want string
			}{
				{0, "take", "yes"}, {1, "take", "no"}, {0, "extend", "yes"}, {1, "take", "no"},
				{0, "give", "yes"}, {1, "take", "yes"}, {0, "take", "no"}, {1, "give", "yes"},
			} {
				if got := clients[x.client](x.step); got != x.want {
					t.Fatalf("the lock operation %q of client %d returned %q, want %q", x.step, x.client, got, x.want)
				}
			}
		})
	}
}

// TestRedisLockIsExclusiveWhileNodesAreKilled has clients of several libraries compete for one lock, with the nodes as their Redis
// Sentinels. The leader is killed while the lock is held. In the suite compat, each node is killed twice.
func TestRedisLockIsExclusiveWhileNodesAreKilled(t *testing.T) {
	t.Parallel() // The test mostly waits.
	c := startCluster(t, 3)
	s := lockSettings{Addresses: c.Endpoints(), Name: "shared", Seconds: 3}
	contest := newContest(s.ttl(), 5*time.Millisecond)
	ctx, end := context.WithCancel(t.Context())
	defer contest.checkExclusion(t, 1)
	defer end()
	leader, err := c.Leader(timeoutContext(t))
	must(t, err)
	var clients []string
	for _, name := range []string{"redis-py", "redlock", "redsync", "redislock"} {
		if !t.Run(name, func(t *testing.T) {
			libraries[name](t, s)
			clients = append(clients, name)
		}) { // The subtest reports what is missing.
			return
		}
	}
	var all []string
	for _, name := range clients {
		for i, first := range []string{leader.Endpoint, s.Addresses[(slices.Index(s.Addresses, leader.Endpoint)+1)%3]} {
			own := s
			own.Addresses = append([]string{first},
				slices.DeleteFunc(slices.Clone(s.Addresses), func(a string) bool { return a == first })...)
			all = append(all, name+" "+strconv.Itoa(i))
			contest.addClient(ctx, all[len(all)-1], libraries[name](t, own))
		}
	}
	victims := append(c.Nodes()[:0:0], leader)
	if tier.Includes(tier.Compat) {
		victims = slices.Concat(victims, c.Nodes(), c.Nodes())
	}
	contest.awaitTurns(t, all)
	for _, n := range victims {
		must(t, c.Launch(timeoutContext(t)))
		must(t, c.Healthy(timeoutContext(t)))
		contest.whileHeld(t, func() { err = n.Kill() })
		must(t, err)
		contest.awaitTurns(t, all)
	}
}

// TestRedisFrontendTestCasesPassOnRealRedis sends the commands of the Redis frontend's own test to a real Redis.
func TestRedisFrontendTestCasesPassOnRealRedis(t *testing.T) {
	tier.Require(t, tier.Compat, "tests Redis and not Conch")
	programs.Require(t, "redis-server")
	dir, err := os.MkdirTemp("", "redis") // The path of a Unix socket must be short.
	must(t, err)
	defer os.RemoveAll(dir)
	socket := filepath.Join(dir, "socket")
	server := isolatedCommand(t, nil, "redis-server", "--port", "0", "--unixsocket", socket, "--dir", dir, "--save", "")
	must(t, server.Start())
	t.Cleanup(func() { _ = server.Wait() })
	poll.Eventually(t, "the socket of Redis", func() bool {
		conn, err := net.Dial("unix", socket) // The socket file exists before Redis listens.
		return err == nil && conn.Close() == nil
	})
	frontendtest.DialRedis(t, "unix", socket).ExpectFile("../../../frontend/redis/testdata/commands.txt", false)
}
