package zookeeper

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// checkTurns checks a log with the lines "enter CLIENT LOCK NUMBER" and "leave CLIENT LOCK". It returns how often each lock was
// acquired, and an error if two clients held a lock at once or a client jumped the queue.
func checkTurns(lines string) (turns map[string]int, err error) {
	turns = map[string]int{}
	holder, last := map[string]string{}, map[string]string{}
	for line := range strings.Lines(lines) {
		switch w := strings.Fields(line); {
		case len(w) == 4 && w[0] == "enter" && strings.HasSuffix(line, "\n"):
			if holder[w[2]] != "" {
				return turns, fmt.Errorf("%s acquired the %s while %s held it, want one holder at a time", w[1], w[2], holder[w[2]])
			}
			// Sequence numbers restart after an empty container has been deleted.
			if w[3] <= last[w[2]] && w[3] != "0000000000" {
				return turns, fmt.Errorf("%s acquired the %s with sequence number %s, want more than the previous holder's %s",
					w[1], w[2], w[3], last[w[2]])
			}
			holder[w[2]], last[w[2]] = w[1], w[3]
			turns[w[2]]++
		case len(w) == 3 && w[0] == "leave" && holder[w[2]] == w[1]:
			holder[w[2]] = ""
		}
	}
	return turns, nil
}

func TestLockCheckerDetectsOverlapAndQueueJumping(t *testing.T) {
	for lines, sound := range map[string]bool{
		"enter a lock 1\nenter b latch 1\nleave a lock\nenter b lock 2\n": true,
		"enter a lock 1\nenter b lock 2\n":                                false,
		"enter a lock 2\nleave a lock\nenter b lock 1\n":                  false,
	} {
		if _, err := checkTurns(lines); (err == nil) != sound {
			t.Errorf("checkTurns(%q) returned the error %v, want %s", lines, err, map[bool]string{true: "none", false: "an error"}[sound])
		}
	}
}

// killInTurn kills and restarts each node, starting with the leader. The locks must stay available meanwhile, and must never have two
// holders.
func killInTurn(t *testing.T, c *cluster.Cluster, lines func() string, locks ...string) {
	t.Helper()
	goOn := func() {
		t.Helper()
		before := must[map[string]int](t)(checkTurns(lines()))
		for _, lock := range locks {
			poll.Eventually(t, "30 more acquisitions of the "+lock, func() bool {
				return must[map[string]int](t)(checkTurns(lines()))[lock] >= before[lock]+30
			})
		}
	}
	goOn()
	assertContains(t, runProgram(t, must[string](t)(binary()), "locks", "keys", "--endpoints", joinEndpoints(c)), "zk/jobs/turns/")
	order := []*cluster.Node{must[*cluster.Node](t)(c.Leader(timeoutContext(t)))}
	for _, n := range c.Nodes() {
		if n != order[0] {
			order = append(order, n)
		}
	}
	for _, n := range order {
		check(t, n.Kill())
		goOn()
		check(t, n.Start())
		check(t, c.Healthy(timeoutContext(t)))
	}
	t.Logf("turns: %v", must[map[string]int](t)(checkTurns(lines())))
}

func TestKazooLockIsExclusiveWhileNodesAreKilled(t *testing.T) {
	tier.Require(t, tier.Compat, "runs kazoo while each node is killed")
	python := programs.Path(t, "python3-kazoo")
	c := startConch(t, 3)
	killInTurn(t, c, startBackground(t, exec.Command(python, "testdata/turns.py", joinEndpoints(c))).output, "lock")
}

func TestCuratorMutexAndLatchAreExclusiveWhileNodesAreKilled(t *testing.T) {
	tier.Require(t, tier.Compat, "runs Curator while each node is killed")
	programs.Require(t, "java", "javac", "zookeeper", "curator")
	c := startConch(t, 3)
	killInTurn(t, c, startBackground(t, exec.Command("java", javaArgs("Turns.java", joinEndpoints(c))...)).output, "mutex", "latch")
}

// TestGoZKLockIsExclusiveWhileNodesAreKilled uses the lock of the Go zk library while nodes are killed. That lock leaves its znode
// behind when a call fails, so the client continues with a new session, and the queue waits until the old session expires.
func TestGoZKLockIsExclusiveWhileNodesAreKilled(t *testing.T) {
	c := startConch(t, 3)
	var mu sync.Mutex
	var lines strings.Builder
	say := func(format string, args ...any) {
		mu.Lock()
		defer mu.Unlock()
		fmt.Fprintf(&lines, format, args...)
	}
	var clients sync.WaitGroup
	t.Cleanup(clients.Wait)
	for i := range 4 {
		clients.Go(func() {
			for t.Context().Err() == nil {
				takeTurns(t, c.Endpoints(), fmt.Sprint("go-", i), say)
			}
		})
	}
	killInTurn(t, c, func() string {
		mu.Lock()
		defer mu.Unlock()
		return lines.String()
	}, "lock")
}

// takeTurns acquires and releases a lock with one session until a call fails.
func takeTurns(t *testing.T, endpoints []string, name string, say func(string, ...any)) {
	c, _, err := zk.Connect(endpoints, 10*time.Second, zk.WithLogger(silentLogger{}))
	if err != nil {
		t.Error(err)
		return
	}
	defer c.Close()
	defer context.AfterFunc(t.Context(), c.Close)()
	for lock := zk.NewLock(c, "/jobs/turns", openACL); lock.LockWithData([]byte(name)) == nil; {
		first := "9999999999"
		names, _, err := c.Children("/jobs/turns")
		for _, name := range names {
			first = min(first, name[len(name)-10:])
		}
		if err == nil {
			say("enter %s lock %s\n", name, first)
			time.Sleep(time.Millisecond)
			say("leave %s lock\n", name)
		}
		for err := lock.Unlock(); err != nil; err = lock.Unlock() {
			if err == zk.ErrNoNode || t.Context().Err() != nil {
				return
			}
		}
	}
	_, _ = c.Sync("/") // Wait for a connection, so that the session can be closed.
}
