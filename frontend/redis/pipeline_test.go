package redis

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend/frontendtest"
	"github.com/conch-lock/conch/frontend/redis/script"
	"github.com/conch-lock/conch/internal/bounds"
	"github.com/conch-lock/conch/testkit/testnet"
)

// expectPipeline sends the commands of lines such as "GET a → $1 b" in one write, and compares the start of each reply.
func expectPipeline(t *testing.T, c *frontendtest.Redis, lines ...string) {
	t.Helper()
	var commands [][]string
	for _, line := range lines {
		command, _, _ := strings.Cut(line, " → ")
		commands = append(commands, strings.Split(command, " "))
	}
	if _, err := c.Write(encodeCommands(commands)); err != nil {
		t.Fatal(err)
	}
	for i, line := range lines {
		_, want, _ := strings.Cut(line, " → ")
		prefix, open := strings.CutSuffix(want, "…")
		got := c.Reply()
		if matches := got == want || (open && strings.HasPrefix(got, prefix)); !matches {
			t.Fatalf("the reply to command %d (%.100s) is %.200s, want %s", i+1, line, got, want)
		}
	}
}

func currentRevision(n *frontendtest.Node) uint64 {
	return frontendtest.Request[*api.RangeResponse](n, &api.RangeRequest{Key: []byte(keyPrefix)}).GetRevision()
}

func TestPipelinedCommandsAreBatchedIntoFewCommits(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n := startNode(t)
		c := dialRedis(t, n)
		const locks = 3 * maxKeysPerBatch
		for _, round := range [][]string{
			{"SET # me NX PX 600000 → +OK", "SET # other NX PX 600000 → $-1"},
			{"EVAL return(redis.call('pexpire',KEYS[1],redis.call('pttl',KEYS[1])+1)) 1 # → :1"},
			{"MULTI → +OK", "GET # → +QUEUED", "DEL # → +QUEUED", "EXEC → *2 $2 me :1"},
		} {
			var lines []string
			for i := range locks {
				for _, line := range round {
					lines = append(lines, strings.Replace(line, "#", "lock"+strconv.Itoa(i), 1))
				}
			}
			before := currentRevision(n)
			expectPipeline(t, c, lines...)
			if commits := currentRevision(n) - before; commits > locks/4 {
				t.Errorf("the pipeline of %s took %d commits for %d locks, want at most %d", round[0], commits, locks, locks/4)
			}
		}
		expectNoSessions(t, n)
	})
}

func TestPipelinedCommandsRunInOrder(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		c := dialRedis(t, startNode(t))
		expectPipeline(t, c,
			"INCR n → :1", "SELECT 1 → +OK", "INCR n → :1", "SELECT 0 → +OK", "INCR n → :2",
			"WATCH n → +OK", "INCR n → :3", "MULTI → +OK", "INCR n → +QUEUED", "EXEC → *-1",
			"EVAL return(1) 0 → :1", "EVALSHA "+script.Hash("return(1)")+" 0 → :1",
			"GET none → $-1", "HELLO 3 → %7…", "GET none → _", "GETDEL n → $1 3", "QUIT → +OK", "INCR n → closed")
	})
}

func TestFailingCommandDoesNotFailRestOfPipeline(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.EnableAuth()
	n.Grant("ann", "client", "under redis/a")
	n.Limit("ann", &api.RightsAmounts{Sessions: 2})
	expectPipeline(t, dialRedis(t, n),
		"GET a/n → -NOAUTH…", "AUTH ann "+n.Token("ann")+" → +OK",
		"INCR a/n → :1", "SET b 1 → -NOPERM…", "DEL b → -NOPERM…", "INCR a/n → :2",
		"EVAL redis.call('incr','a/n');redis.call('set','a/big',('x'):rep(70000)) 0 → -ERR value too large…", "INCR a/n → :3",
		"SET a/1 v EX 600 → +OK", "SET a/2 v EX 600 → +OK", "SET a/3 v EX 600 → -ERR…", "MGET a/1 a/2 a/3 → *3 $1 v $1 v $-1",
		"NONSENSE → -ERR unknown command…", "GET a/n → $1 3")
}

// TestConcurrentINCRPipelinesGetUniqueAscendingValues has the pipelines of three nodes increment one counter, so that their batches
// conflict.
func TestConcurrentINCRPipelinesGetUniqueAscendingValues(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		const each = 40
		nodes := frontendtest.Cluster(t, 3, Frontend("default"))
		counts := make([][]int, len(nodes))
		var all sync.WaitGroup
		for i, n := range nodes {
			c := dialRedis(t, n)
			all.Go(func() {
				if _, err := c.Write(encodeCommands(slices.Repeat([][]string{{"INCR", "n"}}, each))); err != nil {
					t.Error(err)
				}
				for range each {
					count, _ := strconv.Atoi(strings.TrimPrefix(c.Reply(), ":")) // an error counts as 0
					counts[i] = append(counts[i], count)
				}
			})
		}
		all.Wait()
		for i, count := range slices.Sorted(slices.Values(slices.Concat(counts...))) {
			if count != i+1 || !slices.IsSorted(counts[i%len(nodes)]) {
				t.Fatalf("the INCR replies by node are %v, want each number from 1 exactly once, ascending on each node", counts)
			}
		}
	})
}

// TestKeyWithTTLAcceptsMoreWritesThanItsSessionCanCacheReplies changes a key more often than its session can store responses.
func TestKeyWithTTLAcceptsMoreWritesThanItsSessionCanCacheReplies(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n := startNode(t)
		c := dialRedis(t, n)
		c.Expect("SET n 0 EX 3600 → +OK")
		for i := 1; i <= bounds.Replies+5 && !t.Failed(); i++ {
			c.Expect(fmt.Sprintf("INCR n → :%d", i))
		}
		dialRedis(t, n).Expect("SET n 1 KEEPTTL → +OK", "EXPIRE n 60 NX → :0")
		dialRedis(t, n).Expect("DEL n → :1")
		expectNoSessions(t, n)
	})
}
