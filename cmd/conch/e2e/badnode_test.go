//go:build linux

package e2e

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

func TestClientsKeepWorkingWithFaultyLeader(t *testing.T) {
	tier.Require(t, tier.BadLeader, "starts a cluster and some 100 processes for each fault")
	testenv.RequireIdle(t, "the callers have default timeouts and TTLs")
	runBadNodeRows(t, "leader")
}

func TestClientsKeepWorkingWithFaultyFollower(t *testing.T) {
	tier.Require(t, tier.BadFollower, "starts a cluster and some 100 processes for each fault")
	testenv.RequireIdle(t, "the callers have default timeouts and TTLs")
	runBadNodeRows(t, "follower")
}

// runBadNodeRows checks that no call with default settings fails, and no holder loses its lock, because one node of three is bad. It
// combines every fault of a node in the given role with every form of endpoints and every caller. Some rows run again with TLS and
// authentication. The callers of one row share a cluster. A client that is added to drivers is tested here too.
func runBadNodeRows(t *testing.T, role string) {
	for _, fault := range nodeFaults {
		name, row := fault.name+" "+role, badNodeRow{fault: fault, leads: role == "leader"}
		t.Run(name, row.run)
		if slices.Contains(secureBadNodeRows, name) {
			row.secure = true
			t.Run(name+" secure", row.run)
		}
	}
}

// secureBadNodeRows are the rows that run again with TLS and authentication.
var secureBadNodeRows = []string{"hung leader", "cut-off leader", "emptied follower", "hung-beside-redirect follower", "slow-name follower"}

func (row badNodeRow) run(t *testing.T) {
	if row.fault.needsNameServer {
		withSilentNameServer(t, func() { runBadNodeRow(t, startFaultyCluster(t, row)) })
		return
	}
	runBadNodeRow(t, startFaultyCluster(t, row))
}

// runBadNodeRow makes calls just after the fault, while the bad node may still believe in its leader. It checks the holders and
// calls again after their TTL, when the node knows that it is stale.
func runBadNodeRow(t *testing.T, c *faultyCluster) {
	var holders []func()
	withJava := includesJava(t)
	for _, form := range c.forms() {
		for _, start := range holderKinds(withJava) {
			t.Run("start holder/"+form.name+"/"+start.name, func(starting *testing.T) {
				check := start.hold(t, c.newRoute(starting, t, form), "held/"+form.name+"/"+start.name)
				holders = append(holders, func() { t.Run("holder/"+form.name+"/"+start.name, check) })
			})
		}
	}
	c.faulty.Store(true)
	c.fault.inject(t, c)
	c.faultyAt = time.Now()
	runNewCallers(t, c, "early", withJava)
	<-time.After(time.Until(c.faultyAt.Add(sdk.DefaultTTL))) // A holder that has not renewed its session has lost it by now.
	for _, check := range holders {
		check()
	}
	runNewCallers(t, c, "late", withJava)
}

// These limits keep the start of the callers from using up the time that a call may take. A JVM needs a core for a second or two to
// start TLS. The Java client does not count that time towards its timeout, but expectResponse does.
const (
	maxConcurrentCallers    = 12
	maxConcurrentSecureJVMs = 2
)

func runNewCallers(t *testing.T, c *faultyCluster, wave string, withJava bool) {
	var running sync.WaitGroup
	defer running.Wait()
	sharedSlots, jvmSlots := make(chan struct{}, maxConcurrentCallers), make(chan struct{}, maxConcurrentSecureJVMs)
	for _, caller := range newCallers(withJava) {
		slots := sharedSlots
		if c.caFile != "" && strings.HasPrefix(caller.name, "java ") {
			slots = jvmSlots
		}
		for _, form := range c.forms() {
			name := wave + "/" + form.name + "/" + caller.name
			slots <- struct{}{}
			running.Go(func() {
				defer func() { <-slots }()
				t.Run(name, func(t *testing.T) { caller.call(t, c.newRoute(t, t, form), strings.ReplaceAll(name, " ", "-")) })
			})
		}
	}
}

// newCaller is a new process with default settings that makes one call. name is unique in the cluster.
type newCaller struct {
	name string
	call func(t *testing.T, r route, name string)
}

func newCallers(withJava bool) []newCaller {
	command := func(want string, args ...string) func(*testing.T, route, string) {
		return func(t *testing.T, r route, name string) {
			replacer, line := strings.NewReplacer("NAME", name, "DIR", t.TempDir()), []string{binary}
			for _, arg := range args {
				line = append(line, replacer.Replace(arg))
			}
			out, err := r.runCaller(timeoutContext(t, time.Minute), line)
			if err != nil && args[1] == "put" && strings.HasPrefix(name, "early/") && strings.Contains(out, "UNKNOWN_OUTCOME") {
				return // The write is unsafe to repeat, and may have reached the node before the node knew of its fault.
			}
			if err != nil || !strings.Contains(out, want) {
				t.Errorf("conch %v printed %q and ended with error %v, want output that contains %q and no error", args, out, err, want)
			}
		}
	}
	callers := []newCaller{
		{"conch lock", command("ran", "lock", "NAME", "--", "echo", "ran")},
		{"conch kv put", command("revision", "kv", "put", "NAME", "v", "-o", "json")},
		{"conch snapshot save", func(t *testing.T, r route, name string) {
			args := []string{"snapshot", "save", "DIR/backup", "-o", "json"}
			if r.cell != defaultCell && r.cluster.tokenFile(r.cell) != "" { // The token of another cell cannot save all cells.
				args = append(args, "--cell", r.cell)
			}
			command("revision", args...)(t, r, name)
		}},
		{"conch kv get", command(storedValue, "kv", "get", storedKey)},
		{"conch once", command("ran", "once", "NAME", "--every", "1d", "--", "echo", "ran")},
		{"conch elect", command("ran", "elect", "NAME", "--", "echo", "ran")},
		{"conch locks ls", command(storedKey, "locks", "ls")},
		{"conch ui", func(t *testing.T, r route, name string) { command(r.cluster.scheme(), "ui", "--print")(t, r, name) }},
		{"conch lock in a cell", func(t *testing.T, r route, name string) {
			r.cell = otherCell
			command("ran", "lock", "NAME", "--", "echo", "ran")(t, r, name)
		}},
	}
	for i, d := range drivers {
		if d.client == "java" && !withJava {
			continue
		}
		callers = append(callers, newCaller{d.client + " lock", func(t *testing.T, r route, name string) {
			requireCommand(t, d.command)
			p := r.startDriver(t, i)
			expectResponse(t, p, map[string]any{"do": "lock", "name": name}, "granted")
			expectResponse(t, p, map[string]any{"do": "release"}, "released")
		}})
		callers = append(callers, newCaller{d.client + " get", func(t *testing.T, r route, _ string) {
			requireCommand(t, d.command)
			expectResponse(t, r.startDriver(t, i), map[string]any{"do": "get", "key": storedKey}, storedValue)
		}})
	}
	return callers
}

// holderKind is a process that acquires a lock before the fault. hold returns a check that the process has kept the lock
// and can release the lock.
type holderKind struct {
	name string
	hold func(t *testing.T, r route, lock string) (check func(*testing.T))
}

func holderKinds(withJava bool) []holderKind {
	kinds := []holderKind{{"conch lock", func(t *testing.T, r route, lock string) func(*testing.T) {
		script := `echo "call granted $CONCH_TOKEN"; read line`
		p := r.startCaller(t, "conch", []string{"sh", "-c", `"$0" lock "$1" -- sh -c "$2"; echo "call exit $?"`, binary, lock, script}, "")
		t.Cleanup(func() { _, _ = fmt.Fprintln(p.in) }) // After a failure, the command would otherwise keep the output open for ever.
		answer, err := p.readResponse("call")
		if answer != "granted" {
			t.Fatalf("conch lock reported %q with error %v, want \"granted\"", answer, err)
		}
		return func(t *testing.T) { expectResponse(t, p, map[string]any{"do": "release"}, "exit 0") }
	}}}
	for i, d := range drivers {
		if d.client == "java" && !withJava {
			continue
		}
		if _, err := programs.Find(d.command[0]); errors.Is(err, programs.ErrMissing) {
			continue // The client's new callers report the skip.
		}
		kinds = append(kinds, holderKind{d.client, func(t *testing.T, r route, lock string) func(*testing.T) {
			p := r.startDriver(t, i)
			expectResponse(t, p, map[string]any{"do": "lock", "name": lock}, "granted")
			return func(t *testing.T) {
				expectResponse(t, p, map[string]any{"do": "put", "key": lock, "value": "v"}, "done") // The cluster checks the token.
				expectResponse(t, p, map[string]any{"do": "release"}, "released")
			}
		}})
	}
	return kinds
}

// expectResponse sends a request to a driver, which must respond within the default timeout.
func expectResponse(t *testing.T, p *driverProcess, q map[string]any, want string) {
	t.Helper()
	must(t, p.callWithinTimeout("call", q, want))
}
