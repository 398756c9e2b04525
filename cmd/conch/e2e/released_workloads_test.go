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

// TestDeclaredJobsZonesAndShardGroupsOfReleaseSurviveUpgrade has the nodes, conch cron and the shard workers of a release store their
// data. Today's binary must report the same data after a crash, and must then continue the work. The newest release is also rolled
// back, and upgraded node by node.
// A backup contains only the jobs, because zones belong to nodes and shards belong to sessions.
func TestDeclaredJobsZonesAndShardGroupsOfReleaseSurviveUpgrade(t *testing.T) {
	tier.Require(t, tier.CI, "upgrades a cluster of each release")
	t.Parallel()
	for _, r := range released.Since("1.3.0") {
		t.Run(r.Commit, func(t *testing.T) {
			requireShell(t)
			w := startReleasedWorkloads(t, r)
			n1, backup := w.Nodes()[0], filepath.Join(w.dir, "backup")
			mustRun(t, w.old, n1, "snapshot save --all-cells", backup)

			w.restartWithoutLastNode(binary)
			w.checkAll("after a crash and an upgrade", n1)
			if r == released.Newest() {
				w.checkRollbackAndRollingUpgrade()
				w.checkWorkersShareShards()
			}
			w.checkJobsContinue()

			must(t, w.KillAll())
			n1.Data = filepath.Join(t.TempDir(), "restored")
			mustRun(t, binary, n1, "snapshot restore --name n1 --peer "+n1.Peer+" --data-dir", n1.Data, backup)
			w.startNodes(n1)
			reports := jobReports
			if !slices.Contains(released.Since("1.4.0"), r) { // It records no end of the lost run, so the list blames the restore.
				reports = reports[1:]
			}
			w.checkReports("after a restore", n1, reports)
		})
	}
}

// These commands show the stored data.
var (
	jobReports   = []string{"once ls", "once status pending", "once status paused", "once status repeated", "once status overrun"}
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
	old      string // the released binary
	group    *shardGroup
	workers  [2]*exec.Cmd
	commands [4]shardCommand // by shard
	reports  map[string]any  // what the release has printed, by command line

	listsReplicas bool // the release's conch cron lists itself, so its jobs warn when it has gone
}

func startReleasedWorkloads(t *testing.T, r released.Release) *releasedWorkloads {
	old := r.NeedProgram(t)
	c := prepareCluster(t)
	w := &releasedWorkloads{old: old, group: newShardGroup(t, c), reports: map[string]any{}, listsReplicas: r.AtLeast("1.7.0")}
	w.zonedCluster = &zonedCluster{
		multiCellCluster: &multiCellCluster{Cluster: c, t: t, dir: t.TempDir(), env: append(w.group.env, "CONCH_TIMEOUT=2m")},
		zones:            map[string]string{"n1": "a", "n2": "b", "n3": "c"},
	}
	for _, n := range c.Nodes() {
		n.Binary, n.Env = old, []string{"CONCH_ZONE=" + w.zones[n.Name], "CONCH_LEADER_ZONE=b"}
	}
	startAll(t, c)
	waitForLevel(t, c, r.Level, "")
	w.waitForStoredZones()
	w.declareJobs()
	w.recordFailures()

	w.group.program = old
	w.workers[0] = w.group.startWorker("a", 4, "--value", "a:80")
	w.group.awaitOwners("a", "a", "a", "a")
	w.workers[1] = w.group.startWorker("b", 4, "--value", "b:80")
	w.group.awaitOwners("a", "a", "b", "b")
	for shard := range w.commands {
		w.commands[shard] = w.group.command(shard)
	}

	for _, words := range append(jobReports, shardReports...) {
		w.reports[words] = w.readReport(old, c.Nodes()[0], words)
	}
	wanted := []string{`"declared"`, `"Europe/Rome"`, `"pause"`, `"replaced"`, "broken", `"team/orders/3"`}
	if r.AtLeast("1.4.0") {
		wanted = append(wanted, `"cause":"signal"`, `"cause":"time_limit"`, `"duration_ms"`, `"reason":"failed: exit code 1"`)
	}
	if w.listsReplicas {
		wanted = append(wanted, "has no live replica")
	}
	for _, want := range wanted {
		if all := string(toJSON(w.reports)); !strings.Contains(all, want) {
			t.Fatalf("the reports of the release lack %s, want every kind of data in them: %s", want, all)
		}
	}
	return w
}

// declareJobs leaves a job that has never run, a paused job, and a job whose run has replaced a failure.
func (w *releasedWorkloads) declareJobs() {
	t, n := w.t, w.Nodes()[0]
	crontab, repaired := filepath.Join(w.dir, "crontab"), filepath.Join(w.dir, "repaired")
	must(t, os.WriteFile(crontab, []byte("REPAIRED="+repaired+"\n"+declaringCrontab), 0o600))
	w.loadCrontab(w.old, 3)
	mustRun(t, w.old, n, "once pause paused")
	u := &scriptUser{t: t, program: w.old, endpoint: n.Endpoint}
	u.runCommand("cron --run repeated", crontab)
	must(t, os.WriteFile(repaired, nil, 0o600))
	mustRun(t, w.old, n, "cron --run repeated", crontab)
	w.loadCrontab(w.old, 3) // A run without a replica has removed the note that the job has had a listed replica.
}

// recordFailures leaves a job whose run was killed and then exceeded its time limit, and an election whose leader has failed.
func (w *releasedWorkloads) recordFailures() {
	u := &scriptUser{t: w.t, program: w.old, endpoint: w.Nodes()[0].Endpoint}
	u.runCommand("once overrun --cron @yearly -- sh -c", "kill -KILL $$")
	u.runCommand("once run overrun --at-most 1s -- sleep 600")
	u.runCommand("elect failing --once -- false")
}

// loadCrontab runs conch cron until the given number of jobs is declared. It leaves no listing, whose expiry would change the reports.
func (w *releasedWorkloads) loadCrontab(program string, jobs int) {
	replica := startCronOf(w.t, program, w.dir, fmt.Sprint("cron-", jobs), endpointsFlag(w.Cluster))
	defer replica.killAll()
	w.waitUntil(fmt.Sprint(jobs, " declared jobs"), func() bool {
		return strings.Count(mustRun(w.t, program, w.Nodes()[0], "once ls -o json"), `"declared":`) == jobs
	})
	if !w.listsReplicas {
		return
	}
	client := dialCluster(w.t, w.Cluster)
	w.waitUntil("the note of a listed replica in each job", func() bool {
		return strings.Count(fmt.Sprint(readKeys(w.t, client, "once/")), `"listed":`) == jobs
	})
	replica.killAll()
	mustRun(w.t, program, w.Nodes()[0], "kv del --prefix conch-replicas/")
}

// restartWithoutLastNode kills all nodes, and starts n1 and n2 with a binary. They can know the zone of n3 only from their disks.
func (w *releasedWorkloads) restartWithoutLastNode(program string) {
	must(w.t, w.KillAll())
	for _, n := range w.Nodes()[:2] {
		n.Binary = program
	}
	w.startNodes(w.Nodes()[:2]...)
}

func (w *releasedWorkloads) readReport(program string, n *cluster.Node, words string) []any {
	w.t.Helper()
	return parseJSONLines([]byte(mustRun(w.t, program, n, "-o json "+words)))
}

// checkReports compares what a node and the command line of its version report with what the release has reported.
func (w *releasedWorkloads) checkReports(when string, n *cluster.Node, reports []string) {
	w.t.Helper()
	for _, words := range reports {
		for _, d := range findDifferencesExcept(readPosition, "", w.reports[words], w.readReport(n.Binary, n, words)) {
			w.t.Errorf("%s, the output of conch %s differs from the release: %s", when, words, d)
		}
	}
}

// checkAll checks the jobs, shards and zones that a node reports, and that no shard's command was interrupted.
func (w *releasedWorkloads) checkAll(when string, n *cluster.Node) {
	w.t.Helper()
	w.checkReports(when, n, append(jobReports, shardReports...))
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
	w.restartWithoutLastNode(w.old)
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
	crontab := filepath.Join(w.dir, "crontab")
	must(w.t, os.WriteFile(crontab, []byte(fileText(crontab)+"# conch: added\n@yearly true\n"), 0o600))
	w.loadCrontab(binary, 4)
	w.mustRun("once rm added")
	w.checkReports("after the upgrade of conch cron", w.Nodes()[0], jobReports)
	for job, want := range map[string]string{"pending": "STARTED\n", "paused": "", "repeated": ""} {
		if got := w.mustRun("once %s --cron @yearly --tz Europe/Rome -- echo STARTED", job); got != want {
			w.t.Errorf("a call of the job %s printed %q, want %q", job, got, want)
		}
	}
}
