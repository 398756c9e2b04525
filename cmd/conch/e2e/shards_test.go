//go:build linux

package e2e

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// shardScript is the command of a shard. The file running.SHARD names its worker, itself, its guard and its child. The script exits
// after SIGTERM, unless the file stubborn exists.
const shardScript = `
	test -e stubborn && trap '' TERM || trap 'rm running.$CONCH_SHARD; exit' TERM
	sleep 600 &
	echo "$0 $$ $PPID $! $CONCH_ELECTION $CONCH_SHARDS" >new.$$ && mv new.$$ running.$CONCH_SHARD
	wait`

// shardGroup runs workers of conch elect --shards in one directory.
type shardGroup struct {
	t   *testing.T
	dir string
	env []string

	wrapper []string // the command line that starts conch, if any
	program string   // the conch binary of the next worker
	script  string

	workers map[string]*os.Process // by name
}

func newShardGroup(t *testing.T, c *cluster.Cluster) *shardGroup {
	env := []string{"CONCH_ENDPOINTS=" + strings.Join(c.Endpoints(), ",")}
	return &shardGroup{t: t, dir: t.TempDir(), env: env, program: binary, script: shardScript, workers: map[string]*os.Process{}}
}

// startWorker starts a worker of the group team/orders, which logs to the file NAME.log.
func (g *shardGroup) startWorker(name string, shards int, flags ...string) *exec.Cmd {
	g.t.Helper()
	log, err := os.Create(filepath.Join(g.dir, name+".log"))
	must(g.t, err)
	defer log.Close()
	args := slices.Concat(g.wrapper, []string{g.program, "elect", "team/orders", "--shards", strconv.Itoa(shards), "--ttl", "2m"}, flags,
		[]string{"--", "sh", "-c", g.script, name})
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir, cmd.Env, cmd.Stderr, cmd.SysProcAttr = g.dir, append(os.Environ(), g.env...), log, cluster.ProcessAttributes()
	must(g.t, cmd.Start())
	g.workers[name] = cmd.Process
	g.t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // The test may have waited already.
		if g.t.Failed() {
			g.t.Logf("%s:\n%s", name, g.read(name+".log"))
		}
	})
	return cmd
}

func (g *shardGroup) read(file string) string {
	text, _ := os.ReadFile(filepath.Join(g.dir, file))
	return string(text)
}

func (g *shardGroup) touch(file string) {
	must(g.t, os.WriteFile(filepath.Join(g.dir, file), nil, 0o644))
}

// shardCommand describes a shardScript.
type shardCommand struct {
	worker, election          string
	pid, guard, child, shards int
}

func (g *shardGroup) command(shard int) (c shardCommand) {
	_, _ = fmt.Sscan(g.read(fmt.Sprint("running.", shard)), &c.worker, &c.pid, &c.guard, &c.child, &c.election, &c.shards)
	return c
}

// isRunning reports whether a process exists and is no zombie.
func (g *shardGroup) isRunning(pid int) bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return err == nil && !strings.Contains(string(stat), ") Z ")
}

// awaitOwners waits until the running commands belong to the given workers, which are in alphabetical order.
func (g *shardGroup) awaitOwners(want ...string) {
	g.t.Helper()
	waitForSuccess(g.t, "the expected owners of the shards", func() error {
		var got []string
		for shard := range 4 {
			if c := g.command(shard); g.isRunning(c.pid) {
				got = append(got, c.worker)
			}
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			return fmt.Errorf("the owners are %q, want %q", got, want)
		}
		return nil
	})
}

func (g *shardGroup) awaitLog(worker, text string) {
	g.t.Helper()
	awaitOutput(g.t, filepath.Join(g.dir, worker+".log"), text, func() bool { return testenv.IsZombie(g.workers[worker]) })
}

// conch runs a command that must succeed, and returns its output.
func (g *shardGroup) conch(line string) string {
	g.t.Helper()
	got := runConch(timeoutContext(g.t, time.Minute), g.dir, g.env, strings.Fields(line)...)
	must(g.t, got.err())
	return got.out + got.errors
}

func (g *shardGroup) stop(worker *exec.Cmd) {
	g.t.Helper()
	must(g.t, worker.Process.Signal(syscall.SIGTERM))
	if err := worker.Wait(); err != nil {
		g.t.Errorf("after SIGTERM the worker ended with %v, want exit code 0", err)
	}
}

// checkJoinAndStop lets a second worker join and the first one stop.
func (g *shardGroup) checkJoinAndStop(flags ...string) {
	a := g.startWorker("a", 4, flags...)
	g.awaitOwners("a", "a", "a", "a")
	if c := g.command(3); c.election != "team/orders/3" || c.shards != 4 {
		g.t.Errorf("shard 3 has CONCH_ELECTION=%s and CONCH_SHARDS=%d, want team/orders/3 and 4", c.election, c.shards)
	}
	g.startWorker("b", 4, flags...)
	g.awaitOwners("a", "a", "b", "b")
	g.awaitLog("a", "gave up: it moves to worker")
	g.stop(a)
	g.awaitOwners("b", "b", "b", "b")
}

func TestShardWorkersRunOnlyWithPermissionWhenAuthIsEnabled(t *testing.T) {
	tier.Require(t, tier.CI, "it starts a node and several workers")
	t.Parallel()
	g := newShardGroup(t, startCluster(t))
	g.conch("cells create billing")
	g.env = append(g.env, "CONCH_CELL=billing")
	g.conch("auth enable --out admin.token")
	g.env = append(g.env, "CONCH_CREDENTIAL_FILE=admin.token")
	g.conch("auth credential create team/worker --out worker.token")
	g.conch("auth grant add client team/worker --under team/orders")
	g.checkJoinAndStop("--credential-file", "worker.token")

	denied := runConch(t.Context(), g.dir, g.env, strings.Fields("elect other --shards 2 --credential-file worker.token -- true")...)
	if denied.code == 0 || !strings.Contains(denied.errors, "other/workers") {
		t.Errorf("a worker without permission exited with code %d and printed %q, want a failure that names other/workers",
			denied.code, denied.errors)
	}
}

func TestShardsMoveBetweenWorkersOnReleasedServer(t *testing.T) {
	tier.Require(t, tier.Upgrades, "it builds a release")
	t.Parallel()
	c, err := cluster.New(cluster.Config{Binary: released.Newest().NeedProgram(t), Dir: t.TempDir()})
	must(t, err)
	closeAtCleanup(t, c)
	startAll(t, c)
	newShardGroup(t, c).checkJoinAndStop()
}

func TestStatusWarnsOfShardsLeftUnownedByLockQuota(t *testing.T) {
	tier.Require(t, tier.Jobs, "it waits for a warning and a backoff")
	t.Parallel()
	g := newShardGroup(t, startCluster(t))
	g.conch("auth enable --out admin.token")
	g.env = append(g.env, "CONCH_CREDENTIAL_FILE=admin.token")
	for _, identity := range []string{"small", "large"} {
		g.conch("auth credential create " + identity + "/worker --out " + identity + ".token")
		g.conch("auth grant add client " + identity + "/worker --under team")
	}
	g.conch("auth quota set small/ --locks 2") // the permit and one shard
	g.startWorker("a", 4, "--credential-file", "small.token")
	g.awaitLog("a", "cannot campaign")
	const warning = "3 of 4 shards have no owner"
	waitFor(t, "conch status to report "+warning, func() bool { return strings.Contains(g.conch("status"), warning) })

	g.startWorker("b", 4, "--credential-file", "large.token")
	g.awaitOwners("a", "b", "b", "b")
	if status := g.conch("status"); strings.Contains(status, "team/orders") {
		t.Errorf("conch status mentions team/orders although all its shards have an owner, want no warning:\n%s", status)
	}
}

func TestShardCommandThatIgnoresSIGTERMIsKilledWhenShardMoves(t *testing.T) {
	tier.Require(t, tier.CI, "it starts a node and several workers")
	t.Parallel()
	g := newShardGroup(t, startCluster(t))
	g.touch("stubborn")
	g.startWorker("a", 2, "--kill-after", "200ms", "--lock-delay", "1h")
	g.awaitOwners("a", "a")
	before := []shardCommand{g.command(0), g.command(1)}
	g.startWorker("b", 2)
	g.awaitOwners("a", "b")
	g.awaitLog("a", "killed sh after --kill-after 200ms")
	for shard, old := range before {
		if got, want := g.isRunning(old.child), g.command(shard).worker == "a"; got != want {
			t.Errorf("shard %d: the child process of the first command is %s, want it %s",
				shard, choose(got, "running", "gone"), choose(want, "running", "gone"))
		}
	}
}

func TestKillingShardSupervisorProcessStopsOnlyThatShard(t *testing.T) {
	tier.Require(t, tier.CI, "it starts a node and several workers")
	t.Parallel()
	g := newShardGroup(t, startCluster(t))
	a := g.startWorker("a", 2)
	g.awaitOwners("a", "a")
	victim, other := g.command(0), g.command(1)
	must(t, syscall.Kill(victim.guard, syscall.SIGKILL))
	g.awaitLog("a", "team/orders/0: gave up")
	if g.isRunning(victim.child) {
		t.Error("the child process of shard 0 still runs after its supervisor process was killed, want it killed too")
	}
	if !g.isRunning(other.child) {
		t.Error("the child process of shard 1 ended after the supervisor process of shard 0 was killed, want it running")
	}

	must(t, a.Process.Kill())
	waitFor(t, "the end of the killed worker's processes", func() bool { return !g.isRunning(other.child) })
}

func TestShardDoesNotMoveWhileUnkillableProcessRuns(t *testing.T) {
	tier.Require(t, tier.CI, "it starts a node and several workers")
	testenv.RequireRoot(t, "it starts a process of another user")
	t.Parallel()
	g := newShardGroup(t, startCluster(t))
	// Without CAP_KILL, the worker may not signal the process that each command leaves behind. That process exits at the end of a pipe.
	must(t, syscall.Mkfifo(filepath.Join(g.dir, "pipe"), 0o600))
	pipe, err := os.OpenFile(filepath.Join(g.dir, "pipe"), os.O_RDWR, 0)
	must(t, err)
	defer pipe.Close()
	g.wrapper = []string{"setpriv", "--bounding-set", "-kill", "--inh-caps", "-kill"}
	// The commands exit only when both processes run, so that all warnings about a process have the same text.
	g.script = `setpriv --reuid 65534 cat /proc/self/comm - <pipe >>started &
		until [ "$(grep -cs cat started)" = 2 ]; do sleep 0.01; done`
	g.startWorker("a", 2, "--kill-after", "200ms")
	// Each attempt to stop a shard warns about both processes. The first attempt may warn twice about the process that it finds first.
	attempts := func(shard string) int {
		warnings := map[string]int{}
		for line := range strings.Lines(g.read("a.log")) {
			if strings.HasSuffix(line, "/"+shard+" until the process exits\n") {
				warnings[line]++
			}
		}
		if len(warnings) < 2 {
			return 0
		}
		return slices.Min(slices.Collect(maps.Values(warnings)))
	}
	waitFor(t, "each shard's warnings about both processes", func() bool { return attempts("0") > 0 && attempts("1") > 0 })

	g.wrapper, g.script = nil, shardScript
	g.startWorker("b", 2)
	hasMoved := func() bool { return strings.Contains(g.read("a.log"), "gave up: it moves") }
	waitFor(t, "the attempt to move a shard", func() bool { return hasMoved() || attempts("0") > 1 || attempts("1") > 1 })
	if hasMoved() {
		t.Fatal("a shard has moved while its process was running, want it to stay")
	}
	must(t, pipe.Close())
	g.awaitLog("a", "gave up: it moves")
	g.awaitLog("b", "gained with token")
}

func TestUnhealthyWorkerGivesUpItsShards(t *testing.T) {
	tier.Require(t, tier.CI, "it starts a node and several workers")
	t.Parallel()
	g := newShardGroup(t, startCluster(t))
	for _, name := range []string{"a", "b"} {
		g.startWorker(name, 2, "--health-cmd", "! test -e sick."+name, "--health-interval", "50ms", "--health-timeout", "1m")
	}
	g.awaitOwners("a", "b")
	g.touch("sick.a")
	g.awaitOwners("b", "b")
	g.awaitLog("a", "left the group: the health check failed: exit code 1")

	g.touch("sick.b")
	g.awaitOwners()
	const warning = "election team/orders/0 has no leader: its last leader failed its health check"
	waitFor(t, "conch status to report "+warning, func() bool { return strings.Contains(g.conch("status"), warning) })

	must(t, os.Remove(filepath.Join(g.dir, "sick.a")))
	g.awaitOwners("a", "a")
}
