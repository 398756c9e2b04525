//go:build linux

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

// recordWorkloads stores what the nodes, conch cron and the shard workers of a release have written, and a backup.
func recordWorkloads(r *recording) any {
	w := newReleasedWorkloads(r.t, r.newCluster(3))
	w.start(r.program)
	mustRun(r.t, r.program, w.Nodes()[0], "snapshot save --all-cells", r.path("backup"))
	must(r.t, w.KillAll())
	return w.reports
}

// TestDeclaredJobsZonesAndShardGroupsOfReleaseSurviveUpgrade checks that today's binary reports the data of recordWorkloads, and then
// continues the work. A backup contains only the jobs, because zones belong to nodes and shards belong to sessions.
func TestDeclaredJobsZonesAndShardGroupsOfReleaseSurviveUpgrade(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster on the data of each release")
	t.Parallel()
	requireShell(t)
	forEachStoredRelease(t, "workloads", func(s *storedData, reports storedReports) {
		t := s.t
		restored := s.newCluster(1)
		s.restore(restored.Nodes()[0], "backup")
		n, _ := startSingleNode(t, restored)
		for _, words := range jobReports[1:] {
			reports.checkRestoredJob(t, n, "", words)
		}
		restored.Close()

		w := newReleasedWorkloads(t, s.newCluster(3))
		w.reports = reports
		w.startWithoutLastNode(binary)
		w.reports.moveJobsToPresent(t, w.dialCell("default"))
		w.checkAll("after a crash and an upgrade", w.Nodes()[0])
		w.checkJobsContinue()
	})
}

// TestShardWorkersOfNewestReleaseSurviveUpgradeAndRollback upgrades a crashed cluster, rolls it back, and upgrades it node by node. The
// commands of the released workers must keep running, and workers of both versions must share the shards.
func TestShardWorkersOfNewestReleaseSurviveUpgradeAndRollback(t *testing.T) {
	tier.Require(t, tier.CI, "restarts the nodes of a cluster")
	t.Parallel()
	requireShell(t)
	w := newReleasedWorkloads(t, prepareCluster(t))
	w.start(released.Newest().NeedProgram(t))
	must(t, w.KillAll())
	w.startWithoutLastNode(binary)
	w.checkAll("after a crash and an upgrade", w.Nodes()[0])
	w.checkRollbackAndRollingUpgrade()
	w.checkWorkersShareShards()
}

// These commands show the stored data.
var (
	jobReports   = []string{"jobs ls", "jobs status pending", "jobs status paused", "jobs status repeated", "jobs status overrun"}
	shardReports = []string{"elections ls team/orders/", "locks show team/orders/workers", "elections history failing"}
)

const declaringCrontab = `CRON_TZ=Europe/Rome
CONCH_TIMEOUT=1m
# conch: pending --grace 2h
@yearly echo STARTED
# conch: paused
@yearly echo STARTED
# conch: repeated --keep-stderr
@yearly test -e "$REPAIRED" || { echo broken >&2; exit 3; }
`

// releasedWorkloads is a cluster in three zones, whose jobs and shard group were created by the processes of a release.
type releasedWorkloads struct {
	*zonedCluster
	reports storedReports

	// These fields are set by start.
	old      string // the released binary
	group    *shardGroup
	workers  [2]*exec.Cmd
	commands []shardCommand // by shard

}

// noReplicaAlert is in the reports of the releases whose conch cron lists itself.
const noReplicaAlert = "has no live replica"

func newReleasedWorkloads(t *testing.T, c *cluster.Cluster) *releasedWorkloads {
	env := []string{"CONCH_ENDPOINTS=" + strings.Join(c.Endpoints(), ","), "CONCH_TIMEOUT=2m", "CONCH_TTL=5m"}
	w := &releasedWorkloads{zonedCluster: &zonedCluster{
		multiCellCluster: &multiCellCluster{Cluster: c, t: t, dir: t.TempDir(), env: env},
		zones:            map[string]string{"n1": "a", "n2": "b", "n3": "c"},
	}}
	for _, n := range c.Nodes() {
		n.Env = []string{"CONCH_ZONE=" + w.zones[n.Name], "CONCH_LEADER_ZONE=b"}
	}
	return w
}

// start runs the nodes, the jobs and the shard workers with the binary of the newest release, and keeps its reports.
func (w *releasedWorkloads) start(old string) {
	t, c := w.t, w.Cluster
	w.old, w.group = old, newShardGroup(t, c)
	for _, n := range c.Nodes() {
		n.Binary = old
	}
	startAll(t, c)
	waitForLevel(t, c, released.Newest().Level, "")
	w.waitForStoredZones()
	w.declareJobs()
	w.recordFailures()

	w.group.program = old
	w.workers[0] = w.group.startWorker("a", 4, "--value", "a:80", "--ttl", storedTTL.String())
	w.group.awaitOwners("a", "a", "a", "a")
	w.workers[1] = w.group.startWorker("b", 4, "--value", "b:80", "--ttl", storedTTL.String())
	w.group.awaitOwners("a", "a", "b", "b")
	for shard := range 4 {
		w.commands = append(w.commands, w.group.command(shard))
	}

	w.reports = recordReports(t, c.Nodes()[0], "", slices.Concat(jobReports, shardReports)...)
	w.reports.requireTexts(t, `"declared"`, `"Europe/Rome"`, `"pause"`, `"replaced"`, "broken", `"team/orders/3"`, `"cause":"signal"`,
		`"cause":"time_limit"`, `"duration_ms"`, `"reason":"failed: exit code 1"`, noReplicaAlert)
}

// declareJobs leaves a job that has never run, a paused job, and a job whose run has replaced a failure.
func (w *releasedWorkloads) declareJobs() {
	t, n := w.t, w.Nodes()[0]
	crontab, repaired := filepath.Join(w.dir, "crontab"), filepath.Join(w.dir, "repaired")
	must(t, os.WriteFile(crontab, []byte("REPAIRED="+repaired+"\n"+declaringCrontab), 0o600))
	w.loadCrontab(w.old, 3)
	mustRun(t, w.old, n, "jobs pause paused")
	u := &scriptUser{t: t, program: w.old, endpoint: n.Endpoint}
	u.runCommand("cron --run repeated", crontab)
	must(t, os.WriteFile(repaired, nil, 0o600))
	u.expectCode(0, "cron --run repeated", crontab)
	w.loadCrontab(w.old, 3) // A run without a replica has removed the note that the job has had a listed replica.
}

// recordFailures leaves a job whose run was killed and then exceeded its time limit, and an election whose leader has failed.
func (w *releasedWorkloads) recordFailures() {
	u := &scriptUser{t: w.t, program: w.old, endpoint: w.Nodes()[0].Endpoint}
	u.runCommand("once overrun --cron @yearly -- sh -c", "kill -KILL $$")
	u.runCommand("once run overrun --at-most 1s -- sleep 600")
	u.runCommand("elect failing --once -- false")
}

// loadCrontab runs conch cron until the given number of jobs is declared. It removes the replica's listings, whose expiry would change
// the reports, and returns them.
func (w *releasedWorkloads) loadCrontab(program string, jobs int) (listings map[string]string) {
	replica := startCronOf(w.t, program, w.dir, fmt.Sprint("cron-", jobs), endpointsFlag(w.Cluster))
	defer replica.killAll()
	client := w.dialCell("default")
	w.waitUntil(fmt.Sprint(jobs, " declared jobs"), func() bool {
		return strings.Count(mustRun(w.t, program, w.Nodes()[0], "jobs ls -o json"), `"declared":`) == jobs
	})
	w.waitUntil("the note of a listed replica in each job", func() bool {
		listings = readKeys(w.t, client, "conch-replicas/")
		return len(listings) > 0 && strings.Count(fmt.Sprint(readKeys(w.t, client, "once/")), `"listed":`) == jobs
	})
	replica.killAll()
	mustRun(w.t, program, w.Nodes()[0], "kv del --prefix conch-replicas/")
	return listings
}

// startWithoutLastNode starts n1 and n2 with a binary. They can know the zone of n3 only from their disks.
func (w *releasedWorkloads) startWithoutLastNode(program string) {
	for _, n := range w.Nodes()[:2] {
		n.Binary = program
	}
	w.startNodes(w.Nodes()[:2]...)
}

// checkAll checks the jobs, shards and zones that a node reports, and that no shard's command was interrupted.
func (w *releasedWorkloads) checkAll(when string, n *cluster.Node) {
	w.t.Helper()
	w.reports.check(w.t, when, n, w.reports.commands()...)
	members := w.statusFrom(n)
	for name, want := range w.zones {
		if got := members[name].Zone; got != want {
			w.t.Errorf("%s, %s reports the zone %q for %s, want %q", when, n.Name, got, name, want)
		}
	}
	for shard, c := range w.commands {
		if !w.group.isRunning(c.pid) {
			w.t.Errorf("%s, the command of shard %d has ended, want it still running", when, shard)
		}
	}
}

// checkRollbackAndRollingUpgrade returns all nodes to the release, and upgrades them one by one.
func (w *releasedWorkloads) checkRollbackAndRollingUpgrade() {
	must(w.t, w.KillAll())
	w.startWithoutLastNode(w.old)
	w.checkAll("after a rollback", w.Nodes()[0])
	startAll(w.t, w.Cluster)
	for _, n := range w.Nodes() {
		replaceBinary(w.t, n, binary, n.Env...)
		w.waitUntil("the leader to be in zone b", func() bool { return w.listCells()["default"].Leader == "n2" })
		w.checkAll("after the upgrade of "+n.Name, n)
		checkSameState(w.t, w.Cluster, w.dialCell("default"))
	}
}

// checkWorkersShareShards replaces the released workers with a current one, and then lets a released worker join again.
func (w *releasedWorkloads) checkWorkersShareShards() {
	g := w.group
	g.stop(w.workers[1])
	g.awaitOwners("a", "a", "a", "a")
	g.program = binary
	g.startWorker("c", 4)
	g.awaitOwners("a", "a", "c", "c")
	g.stop(w.workers[0])
	g.awaitOwners("c", "c", "c", "c")
	g.program = w.old
	g.startWorker("d", 4)
	g.awaitOwners("c", "c", "d", "d")
}

// checkJobsContinue checks that today's conch cron keeps the declarations, and that only the job without a pause or a run is started.
func (w *releasedWorkloads) checkJobsContinue() {
	must(w.t, os.WriteFile(filepath.Join(w.dir, "crontab"), []byte(declaringCrontab+"# conch: added\n@yearly true\n"), 0o600))
	listings := w.loadCrontab(binary, 4)
	if !w.reports.contains(noReplicaAlert) { // The release knew no listings, so its jobs look the same only with a replica.
		keepListings(w.t, w.dialCell("default"), listings)
	}
	w.mustRun("jobs rm added")
	w.reports.check(w.t, "after the upgrade of conch cron", w.Nodes()[0], jobReports...)
	for job, want := range map[string]string{"pending": "STARTED\n", "paused": "", "repeated": ""} {
		if got := w.mustRun("once %s --cron @yearly --tz Europe/Rome -- echo STARTED", job); got != want {
			w.t.Errorf("a call of the job %s printed %q, want %q", job, got, want)
		}
	}
}
