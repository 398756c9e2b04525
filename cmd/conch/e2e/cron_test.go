//go:build unix

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// cronReplica is a conch cron process for the file crontab in its directory.
type cronReplica struct {
	cmd     *exec.Cmd
	logFile string
	exited  chan struct{}
}

// startCron starts a replica, whose commands find its name in $REPLICA.
func startCron(t *testing.T, dir, name string, flags ...string) *cronReplica {
	t.Helper()
	return startCronOf(t, binary, dir, name, flags...)
}

// startCronOf is startCron for a given conch binary.
func startCronOf(t *testing.T, program, dir, name string, flags ...string) *cronReplica {
	t.Helper()
	r := &cronReplica{logFile: filepath.Join(dir, name+".log"), exited: make(chan struct{})}
	log, err := os.Create(r.logFile)
	must(t, err)
	defer log.Close()
	r.cmd = exec.Command(program, append([]string{"cron", "crontab"}, flags...)...)
	r.cmd.Dir, r.cmd.Stdout, r.cmd.Stderr, r.cmd.SysProcAttr = dir, log, log, cluster.ProcessAttributes()
	r.cmd.Env = append(os.Environ(), "REPLICA="+name, "TZ=UTC")
	must(t, r.cmd.Start())
	go func() {
		defer close(r.exited)
		_ = r.cmd.Wait() // The test checks the exit code.
	}()
	t.Cleanup(func() {
		r.killAll()
		t.Logf("the log of %s:\n%s", name, fileText(r.logFile))
	})
	if !slices.Contains(flags, "--quiet") {
		r.awaitLog(t, "scheduling")
	}
	return r
}

// fileText returns the content of a file, or "" if the file does not exist.
func fileText(path ...string) string {
	text, _ := os.ReadFile(filepath.Join(path...))
	return string(text)
}

func (r *cronReplica) awaitLog(t *testing.T, text string) {
	t.Helper()
	awaitOutput(t, r.logFile, text, r.hasExited)
}

func (r *cronReplica) hasExited() bool {
	select {
	case <-r.exited:
		return true
	default:
		return false
	}
}

func (r *cronReplica) awaitExit(t *testing.T, code int) {
	t.Helper()
	waitFor(t, "conch cron to exit", r.hasExited)
	if got := shellStatus(r.cmd.ProcessState); got != code {
		t.Errorf("conch cron exited with code %d, want %d", got, code)
	}
}

// stop asks the replica to stop, and waits until it has.
func (r *cronReplica) stop(t *testing.T) {
	t.Helper()
	must(t, r.cmd.Process.Signal(syscall.SIGTERM))
	r.awaitExit(t, 0)
}

// killAll kills the replica and its calls, as the end of a container does.
func (r *cronReplica) killAll() {
	if r.hasExited() {
		return
	}
	var calls []int
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", r.cmd.Process.Pid))
	for _, list := range lists {
		for word := range strings.FieldsSeq(fileText(list)) {
			var pid int
			if _, err := fmt.Sscan(word, &pid); err == nil {
				calls = append(calls, pid)
			}
		}
	}
	_ = r.cmd.Process.Kill()
	for _, pid := range calls {
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}
	<-r.exited
}

// declaredRecord returns the record of a job that was installed for its last due time, so that conch cron catches up on that time.
func declaredRecord(t *testing.T, expression, zoneName string) []byte {
	t.Helper()
	zone, err := time.LoadLocation(zoneName)
	must(t, err)
	s, err := once.ParseCron(expression, zone)
	must(t, err)
	var r once.Record
	jobrecord.Declare(&r, s, s.Period(time.Now()).Begin)
	value, err := r.Encode()
	must(t, err)
	return value
}

// declareLastDueTime stores a declaredRecord.
func declareLastDueTime(t *testing.T, client *sdk.Client, job, expression, zoneName string) {
	t.Helper()
	_, err := client.Put(timeoutContext(t, time.Minute), once.Key(job), declaredRecord(t, expression, zoneName))
	must(t, err)
}

// anHourAgo returns a schedule that was due an hour ago, and is not due again for a year.
func anHourAgo() string { return time.Now().UTC().Add(-time.Hour).Format("4 15 2 1 * ") }

// TestCronRunsMissedJobReloadsOnSIGHUPAndStopsOnSIGTERM follows two replicas through a catch-up, a reload and a stop. It waits for no due
// time.
func TestCronRunsMissedJobReloadsOnSIGHUPAndStopsOnSIGTERM(t *testing.T) {
	requireShell(t)
	t.Parallel()
	c, dir, due := startCluster(t), t.TempDir(), anHourAgo()
	client := dialCluster(t, c)
	for _, job := range []string{"slow", "expired", "added"} {
		declareLastDueTime(t, client, job, due, "UTC")
	}
	text := `CONCH_TTL=1m
CONCH_TIMEOUT=1m
WORD = "two words"
# conch: slow --grace 2h --attempts 2
` + due + `echo "$REPLICA|$WORD|100\%" >>runs; until [ -e finish ]; do sleep 0.05; done; exit 3
# conch: new --grace 2h
` + due + `echo new >>runs
# conch: expired
` + due + "echo expired >>runs\n"
	write := func(name, text string) { must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600)) }
	write("crontab", text)
	a := startCron(t, dir, "a", endpointsFlag(c))
	waitFor(t, "the first run", func() bool { return fileText(dir, "runs") != "" })
	a.awaitLog(t, "using the cluster at "+strings.TrimPrefix(endpointsFlag(c), "--endpoints="))
	a.awaitLog(t, "slow: started for ")
	waitFor(t, "the declaration of the new job", func() bool {
		_, err := client.Get(t.Context(), once.Key("new"))
		return err == nil
	})
	b := startCron(t, dir, "b", endpointsFlag(c))
	b.awaitLog(t, "slow: skipped, already started")

	write("crontab", text+"# conch: added --grace 2h\n"+due+"echo output of added\n")
	must(t, b.cmd.Process.Signal(syscall.SIGHUP))
	waitFor(t, "the added job", func() bool {
		logs := fileText(a.logFile) + fileText(b.logFile)
		return strings.Contains(logs, "output of added\n") && strings.Contains(logs, "added: succeeded")
	})

	b.stop(t)
	must(t, a.cmd.Process.Signal(syscall.SIGTERM))
	a.awaitLog(t, "stopping when the running jobs have ended")
	write("finish", "")
	a.awaitExit(t, 0)
	a.awaitLog(t, "exit code 3")
	if runs := fileText(dir, "runs"); runs != "a|two words|100%\n" {
		t.Errorf("the cron jobs wrote %q to the file runs, want %q", runs, "a|two words|100%\n")
	}

	// A new replica takes the second attempt, and its second signal stops the command.
	must(t, os.Remove(filepath.Join(dir, "finish")))
	restarted := startCron(t, dir, "c", endpointsFlag(c))
	waitFor(t, "the second attempt", func() bool { return strings.Contains(fileText(dir, "runs"), "c|") })
	waitFor(t, "a repeated SIGTERM to stop the command", func() bool {
		_ = restarted.cmd.Process.Signal(syscall.SIGTERM)
		return restarted.hasExited()
	})
	restarted.awaitExit(t, 128+int(syscall.SIGTERM))
}

// TestCronRunsDueJobAfterClusterOutageEnds starts two replicas during an outage. One is stopped, and the other runs the job late.
func TestCronRunsDueJobAfterClusterOutageEnds(t *testing.T) {
	tier.Require(t, tier.CI, "restarts a cluster")
	requireShell(t)
	t.Parallel()
	c, dir, due := startThreeNodes(t), t.TempDir(), anHourAgo()
	declareLastDueTime(t, dialCluster(t, c), "late", due, "UTC")
	must(t, c.KillAll())
	must(t, os.WriteFile(filepath.Join(dir, "crontab"), []byte("# conch: late --grace 2d\n"+due+"true\n"), 0o600))
	patient, stopped := startCron(t, dir, "a", endpointsFlag(c), "--timeout", "1s"), startCron(t, dir, "b", endpointsFlag(c))
	stopped.stop(t)
	patient.awaitLog(t, "warning: jobs such as late cannot run until this is resolved")
	startAll(t, c)
	patient.awaitLog(t, "late: succeeded")
}

// TestCronFinishesEachRunOnceDespiteReplicaAndLeaderCrashes has three replicas run a line every minute. The replica with the first run is
// killed during that run, together with the Raft leader. The next leader is killed just before a due time.
func TestCronFinishesEachRunOnceDespiteReplicaAndLeaderCrashes(t *testing.T) {
	tier.Require(t, tier.Jobs, "waits for three due times")
	testenv.RequireSpareCPU(t, "the killed run must expire and be repeated within its minute")
	requireShell(t)
	c, dir := startThreeNodes(t), t.TempDir()
	const text = `# conch: tick --attempts 2
* * * * * echo "$CONCH_PERIOD $REPLICA" >>started; mkdir first 2>/dev/null && sleep 600; echo "$CONCH_PERIOD" >>finished
`
	must(t, os.WriteFile(filepath.Join(dir, "crontab"), []byte(text), 0o600))
	replicas := map[string]*cronReplica{}
	for _, name := range []string{"a", "b", "c"} {
		replicas[name] = startCron(t, dir, name, endpointsFlag(c))
	}
	awaitFinished := func(n int) {
		waitFor(t, fmt.Sprint(n, " finished runs"), func() bool { return len(strings.Fields(fileText(dir, "finished"))) >= n })
	}
	killLeader := func() {
		leader, err := c.Leader(timeoutContext(t, time.Minute))
		must(t, err)
		must(t, leader.Kill())
	}
	waitFor(t, "the first run", func() bool {
		_, err := os.Stat(filepath.Join(dir, "first"))
		return err == nil
	})
	first := strings.Fields(fileText(dir, "started"))
	replicas[first[1]].killAll()
	delete(replicas, first[1])
	killLeader()
	awaitFinished(1)
	startAll(t, c)
	due, err := time.Parse(time.RFC3339, first[0])
	must(t, err)
	waitFor(t, "the next due time", func() bool { return time.Until(due.Add(time.Minute)) < 200*time.Millisecond })
	killLeader()
	awaitFinished(3)
	for _, r := range replicas {
		r.stop(t)
	}
	want := ""
	for i := range time.Duration(3) {
		want += due.Add(i*time.Minute).Format(time.RFC3339) + "\n"
	}
	if started, finished := fileText(dir, "started"), fileText(dir, "finished"); finished != want || strings.Count(started, "\n") != 4 {
		t.Errorf("the started runs are:\n%sthe finished runs are:\n%swant 4 started runs, and these finished:\n%s", started, finished, want)
	}
	status := runConch(timeoutContext(t, time.Minute), dir, nil, "jobs", "ls", "--check", "tick", endpointsFlag(c))
	must(t, status.err())
	t.Log(runConch(timeoutContext(t, time.Minute), dir, nil, "jobs", "status", "tick", endpointsFlag(c)).out)
}
