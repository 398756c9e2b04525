package frontends

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	consul "github.com/hashicorp/consul/api"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

func consulClient(t *testing.T, address, token string) *consul.Client {
	c, err := consul.NewClient(&consul.Config{Address: address, Token: token})
	must(t, err)
	return c
}

// consulLocker returns a locker that uses the Lock of Consul's Go client, or its Semaphore if limit is above 1. Each attempt waits
// briefly.
func consulLocker(t *testing.T, c *consul.Client, limit int) locker {
	const wait = 200 * time.Millisecond
	var give func() error
	return func(step string) string {
		if step == "give" {
			return stepResult(give(), false)
		}
		var take func(<-chan struct{}) (<-chan struct{}, error)
		if limit == 1 {
			l, err := c.LockOpts(&consul.LockOptions{
				Key:          "jobs/lock",
				SessionTTL:   "10s",
				LockDelay:    time.Second,
				LockTryOnce:  true,
				LockWaitTime: wait,
			})
			if err != nil {
				return stepResult(err, false)
			}
			take, give = l.Lock, l.Unlock
		} else {
			s, err := c.SemaphoreOpts(&consul.SemaphoreOptions{
				Prefix:            "jobs/some",
				Limit:             limit,
				SessionTTL:        "10s",
				SemaphoreTryOnce:  true,
				SemaphoreWaitTime: wait,
			})
			if err != nil {
				return stepResult(err, false)
			}
			take, give = s.Acquire, s.Release
		}
		lost, err := take(t.Context().Done())
		return stepResult(err, err == nil && lost == nil)
	}
}

// TestConsulGoLockAndSemaphoreNeverExceedTheirHolderLimit has clients of all nodes compete for a lock and a semaphore. In the suite
// each node is killed.
func TestConsulGoLockAndSemaphoreNeverExceedTheirHolderLimit(t *testing.T) {
	t.Parallel() // The test mostly waits.
	c := startCluster(t, 3)
	for _, limit := range []int{1, 2} {
		t.Run(fmt.Sprint(limit, " at once"), func(t *testing.T) {
			// A client that fails to acquire the lock and sees no holder sleeps for 5 s.
			contest := newContest(10*time.Second, 80*time.Millisecond)
			ctx, end := context.WithCancel(t.Context())
			defer contest.checkExclusion(t, limit)
			defer end()
			var all []string
			for i := range 6 {
				all = append(all, strconv.Itoa(i))
				contest.addClient(ctx, all[i], consulLocker(t, consulClient(t, c.Endpoints()[i%3], ""), limit))
			}
			contest.awaitTurns(t, all)
			contest.mu.Lock()
			if len(contest.failures) > 0 {
				t.Errorf("the clients had the failures %v before any fault, want none", contest.failures)
			}
			contest.mu.Unlock()
			for i := 0; i < 3 && tier.Includes(tier.Compat); i++ {
				var err error
				contest.whileHeld(t, func() { err = c.Nodes()[i].Kill() })
				must(t, err)
				contest.awaitTurns(t, []string{all[(i+1)%3], all[(i+2)%3]})
				must(t, c.Launch(timeoutContext(t)))
				must(t, c.Healthy(timeoutContext(t)))
				contest.awaitTurns(t, all)
			}
		})
	}
}

func TestConsulHolderIsNotifiedWhenOperatorBreaksLock(t *testing.T) {
	c, token := startWithAuth(t, "ann", "consul/jobs")
	l, err := consulClient(t, c.Endpoints()[0], token).LockKey("jobs/leader")
	must(t, err)
	lost, err := l.Lock(nil)
	must(t, err)
	defer l.Unlock()
	pair, _, err := consulClient(t, c.Endpoints()[0], token).KV().Get("jobs/leader", nil)
	must(t, err)
	c.runConch("", "locks", "break", "consul/jobs/leader", "--token", fmt.Sprint(pair.LockIndex), "--reason", "a test")
	select {
	case <-lost:
	case <-timeoutContext(t).Done():
		t.Error("the holder's lock-lost channel is still open after conch locks break, want it closed")
	}
}

// runConsulScript runs a shell script whose consul commands use the given address, and returns the output.
func runConsulScript(t *testing.T, address, token, dir, lines string) string {
	cmd := isolatedCommand(t, []string{"CONSUL_HTTP_ADDR=" + address, "CONSUL_HTTP_TOKEN=" + token}, "sh", "-c", lines)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Errorf("the script %q failed: %v: %s", lines, err, out)
	}
	return string(out)
}

func TestConsulLockCommandLimitsHolders(t *testing.T) {
	tier.Require(t, tier.Compat, "runs the consul command")
	programs.Require(t, "consul")
	c, token := startWithAuth(t, "ann", "consul/jobs")
	for _, limit := range []int{1, 2} {
		dir := t.TempDir()
		var all sync.WaitGroup
		for range 3 {
			all.Go(func() {
				runConsulScript(t, c.Endpoints()[0], token, dir,
					fmt.Sprintf(`consul lock -n %d jobs/%[1]d 'echo in >>log; until test $(grep -c in log) -ge %[1]d; do sleep 0.05; done; sleep 0.2; echo out >>log'`,
						limit))
			})
		}
		all.Wait()
		log, err := os.ReadFile(filepath.Join(dir, "log"))
		must(t, err)
		inside, most := 0, 0
		for line := range strings.FieldsSeq(string(log)) {
			inside += map[string]int{"in": 1, "out": -1}[line]
			most = max(most, inside)
		}
		if most != limit || strings.Count(string(log), "out") != 3 {
			t.Errorf("consul lock -n %d had a peak of %d concurrent holders and %d completed runs, want %d and 3; log: %q",
				limit, most, strings.Count(string(log), "out"), limit, log)
		}
	}
}

// consulScript is run against both Consul and Conch.
const consulScript = `exec 2>&1
consul kv put a/b one; consul kv put -flags=7 a/c/d two; consul kv put a/empty; consul kv put "a/with space" three
consul kv get a/b; consul kv get none; consul kv get -recurse a/; consul kv get -keys a/; consul kv get -keys -separator= ""
consul kv get -detailed a/c/d
index=$(consul kv get -detailed a/b | awk '/ModifyIndex/ {print $2}')
consul kv put -cas -modify-index=$index a/b again; consul kv put -cas -modify-index=$index a/b late
consul kv delete -cas -modify-index=$index a/b; consul kv get -base64 a/b
consul kv export a/ | tee copy; consul kv delete -recurse a/; consul kv get -recurse a/; consul kv import @copy; consul kv get -recurse a/
consul lock -verbose job consul kv get -keys job/; consul kv get -keys job/
consul lock -verbose -n 2 some true; consul kv get -recurse some/
consul lock job consul lock -timeout 100ms job true; consul lock -child-exit-code job false; echo $?
`

// startConsul starts a real Consul, and returns its HTTP address.
func startConsul(t *testing.T) string {
	t.Helper()
	tier.Require(t, tier.Compat, "runs Consul")
	programs.Require(t, "consul")
	ports, err := cluster.FreePorts(3)
	must(t, err)
	agent := isolatedCommand(t, nil, "consul", "agent", "-dev", "-node", "one", "-bind", "127.0.0.1",
		"-client", "127.0.0.1", "-hcl", fmt.Sprintf(
			"disable_update_check = true\nports { http = %d, server = %d, serf_lan = %d, serf_wan = -1, dns = -1, grpc = -1 }",
			ports[0], ports[1], ports[2]))
	must(t, agent.Start())
	t.Cleanup(func() { _ = agent.Wait() })
	address := net.JoinHostPort("127.0.0.1", strconv.Itoa(ports[0]))
	poll.Eventually(t, "Consul to create a session", func() bool {
		_, _, err := consulClient(t, address, "").Session().Create(nil, nil)
		return err == nil
	})
	return address
}

// TestConsulCommandOutputMatchesConsul compares the output of the consul command against Consul and against Conch, ignoring the indexes.
func TestConsulCommandOutputMatchesConsul(t *testing.T) {
	tier.Require(t, tier.Compat, "runs a Consul server")
	address := startConsul(t)
	index := regexp.MustCompile(`(Create|Modify)Index +\d+`)
	want := index.ReplaceAllString(runConsulScript(t, address, "", t.TempDir(), consulScript), "index")
	got := index.ReplaceAllString(runConsulScript(t, startCluster(t, 1).Endpoints()[0], "", t.TempDir(), consulScript), "index")
	if got != want || !strings.Contains(got, "Imported: a/with space") {
		t.Errorf("the script printed these outputs, want them equal and containing %q\nConch:\n%s\nConsul:\n%s",
			"Imported: a/with space", got, want)
	}
}
