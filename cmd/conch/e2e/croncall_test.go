//go:build linux

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

// cronSite is a node, and the directory in which replicas and commands work.
type cronSite struct {
	t       *testing.T
	cluster *cluster.Cluster
	client  *sdk.Client
	dir     string
}

func newCronSite(t *testing.T) *cronSite {
	tier.Require(t, tier.CI, "starts a node and several processes")
	requireShell(t)
	t.Parallel()
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: t.TempDir(), Nodes: 1})
	must(t, err)
	closeAtCleanup(t, c)
	startAll(t, c)
	return &cronSite{t: t, cluster: c, client: dialCluster(t, c), dir: t.TempDir()}
}

func (s *cronSite) write(name, text string) {
	s.t.Helper()
	must(s.t, os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o600))
}

// conch runs a command against the node.
func (s *cronSite) conch(args ...string) commandResult {
	return runConch(timeoutContext(s.t, time.Minute), s.dir, []string{"TZ=UTC", "CONCH_TIMEOUT=1m"},
		append([]string{endpointsFlag(s.cluster)}, args...)...)
}

// holdLock acquires a lock, and returns a function that releases it.
func (s *cronSite) holdLock(name string) (release func()) {
	session, err := s.client.NewSession(timeoutContext(s.t, time.Minute), sdk.WithTTL(time.Minute))
	must(s.t, err)
	lock, err := session.Lock(timeoutContext(s.t, time.Minute), name)
	must(s.t, err)
	return func() { must(s.t, lock.Unlock(timeoutContext(s.t, time.Minute))) }
}

func (s *cronSite) awaitWaiters(name string, want int) {
	s.t.Helper()
	waitFor(s.t, fmt.Sprint(want, " waiters for ", name), func() bool {
		lock, err := s.client.ShowLock(s.t.Context(), name)
		return err == nil && len(lock.Waiters) == want
	})
}

// untilFinish is a command that runs until the file finish exists, or the test's directory is removed.
const untilFinish = `until [ -e finish ] || [ ! -d "$PWD" ]; do sleep 0.05; done`

func TestWaitingOnceCommandsExitWhenAnotherStartsTheJob(t *testing.T) {
	s := newCronSite(t)
	release := s.holdLock("job")
	results := make(chan commandResult, 3)
	for range cap(results) {
		go func() {
			results <- s.conch("once", "job", "--cron=@yearly", "-E", "9", "--", "sh", "-c", "echo run >>runs; "+untilFinish)
		}()
	}
	s.awaitWaiters("job", 3)
	release()
	for range 2 {
		if got := <-results; got.code != 9 || !strings.Contains(got.errors, "skipped, already started") {
			t.Errorf("a waiting conch once exited with code %d and printed %q, want 9 and \"skipped, already started\"",
				got.code, got.errors)
		}
	}
	s.awaitWaiters("job", 0)
	s.write("finish", "")
	must(t, (<-results).err())
	if runs := fileText(s.dir, "runs"); runs != "run\n" {
		t.Errorf("the commands wrote %q, want %q from a single run", runs, "run\n")
	}
}

// TestCronReloadWhileWaitingForLockRunsOnlyTheEditedJob has two replicas wait for a lock. An edit replaces their calls, and the loser
// stands by without a call.
func TestCronReloadWhileWaitingForLockRunsOnlyTheEditedJob(t *testing.T) {
	s, due := newCronSite(t), anHourAgo()
	declareLastDueTime(t, s.client, "job", due, "UTC")
	release := s.holdLock("job")
	const header = "CONCH_TTL=1m\nCONCH_TIMEOUT=1m\n# conch: job --grace 2h --retry\n"
	s.write("crontab", header+due+"echo old >>runs\n")
	replicas := []*cronReplica{startCron(t, s.dir, "a", endpointsFlag(s.cluster)), startCron(t, s.dir, "b", endpointsFlag(s.cluster))}
	s.awaitWaiters("job", 2)
	s.write("next", header+due+"echo new >>runs; "+untilFinish+"\n")
	must(t, os.Rename(filepath.Join(s.dir, "next"), filepath.Join(s.dir, "crontab")))
	for _, r := range replicas {
		must(t, r.cmd.Process.Signal(syscall.SIGHUP))
		r.awaitLog(t, "job: stopped waiting")
	}
	s.awaitWaiters("job", 2)
	release()
	s.awaitWaiters("job", 0)
	s.write("finish", "")
	for _, r := range replicas {
		r.stop(t)
	}
	if runs := fileText(s.dir, "runs"); runs != "new\n" {
		t.Errorf("the commands wrote %q, want %q from a single run of the edited crontab line", runs, "new\n")
	}
}

func TestCronRunFlagRunsOneJobImmediately(t *testing.T) {
	s := newCronSite(t)
	s.write("crontab", `WORD=word
# conch: job --attempts 3
@yearly echo "$WORD $CONCH_LOCK"; (`+untilFinish+`; echo done >>background) >/dev/null 2>&1 & exit 7
# conch: other
@yearly echo other
`)
	for _, when := range []string{"without a record", "while the job is paused"} {
		if got := s.conch("cron", "crontab", "--run", "job"); got.code != 7 || got.out != "word job\n" {
			t.Errorf("%s, conch cron --run exited with code %d and printed %q, want 7 and %q; stderr: %s",
				when, got.code, got.out, "word job\n", got.errors)
		}
		must(t, s.conch("jobs", "pause", "job").err())
	}
	s.write("finish", "")
	waitFor(t, "the background work of both runs to finish", func() bool { return fileText(s.dir, "background") == "done\ndone\n" })
}

// TestCronPicksUpChangedConfigAndCredentialFiles starts a replica whose local node and access token are wrong, and corrects both while
// it runs. The job is in a second cell, and its role is limited to a prefix.
func TestCronPicksUpChangedConfigAndCredentialFiles(t *testing.T) {
	s, due := newCronSite(t), anHourAgo()
	must(t, s.conch("cells", "create", "team").err())
	must(t, s.conch("--cell=team", "kv", "put", once.Key("a/job"), string(declaredRecord(t, due, "UTC"))).err())
	for _, command := range []string{
		"auth enable --out admin.token",
		"--credential-file=admin.token auth credential create a/cron --out valid.token",
		"--credential-file=admin.token auth grant add client a/cron --under a",
		"--credential-file=admin.token auth credential create b/cron --out cron.token",
		"--credential-file=admin.token auth grant add client b/cron --under b", // A replica without any allowed job would exit.
	} {
		must(t, s.conch(strings.Fields("--cell=team "+command)...).err())
	}
	s.write("node.toml", `listen-client = "127.0.0.1:1"`)
	s.write("crontab", "CONCH_CONFIG=node.toml\n# conch: a/job --grace 2h\n"+due+"true\n# conch: b/job\n@yearly true\n")
	r := startCron(t, s.dir, "a", "--cell=team", "--credential-file=cron.token", "--timeout=2s")
	r.awaitLog(t, "using cell team of the cluster of this machine's node at 127.0.0.1:1;")
	s.write("node.toml", fmt.Sprintf("listen-client = %q", s.cluster.Endpoints()[0]))
	r.awaitLog(t, "warning: a/job cannot run until this is resolved")
	must(t, os.Rename(filepath.Join(s.dir, "valid.token"), filepath.Join(s.dir, "cron.token")))
	r.awaitLog(t, "a/job: succeeded")
}

// TestReleasedAndCurrentCronVersionsShareJobsWithoutDuplicateRuns runs a released conch cron beside today's. Each version takes over a
// failed run of the other, and then both race for the same jobs.
func TestReleasedAndCurrentCronVersionsShareJobsWithoutDuplicateRuns(t *testing.T) {
	tier.Require(t, tier.Upgrades, "runs released replicas of conch cron")
	s, due := newCronSite(t), anHourAgo()
	programs := map[string]string{"old": released.Newest().NeedProgram(t), "new": binary}
	const header = "CONCH_TTL=1m\nCONCH_TIMEOUT=1m\n"
	runsOf := func(job string) []string { return strings.Fields(fileText(s.dir, job)) }
	for first, second := range map[string]string{"old": "new", "new": "old"} {
		job := "handover-" + first
		recordRunOfLastYear(t, s.client, job, due)
		s.write("crontab", fmt.Sprintf("%s# conch: %s --grace 2h --attempts 2\n%secho $REPLICA >>%[2]s; %[4]s; [ $REPLICA = %s ]\n",
			header, job, due, untilFinish, second))
		leaving := startCronOf(t, programs[first], s.dir, first, endpointsFlag(s.cluster))
		waitFor(t, "the first attempt", func() bool { return len(runsOf(job)) == 1 })
		staying := startCronOf(t, programs[second], s.dir, second, endpointsFlag(s.cluster))
		must(t, leaving.cmd.Process.Signal(syscall.SIGTERM))
		leaving.awaitLog(t, "stopping when the running jobs have ended")
		s.write("finish", "")
		staying.awaitLog(t, job+": succeeded")
		if got := runsOf(job); !slices.Equal(got, []string{first, second}) {
			t.Errorf("the attempts of job %s ran on the replicas %q, want %q and then %q", job, got, first, second)
		}
		leaving.killAll()
		staying.killAll()
		must(t, os.Remove(filepath.Join(s.dir, "finish")))
	}

	jobs, text := []string{"a", "b", "c", "d"}, header
	var releases []func()
	for _, job := range jobs {
		recordRunOfLastYear(t, s.client, job, due)
		releases = append(releases, s.holdLock(job))
		text += fmt.Sprintf("# conch: %s --grace 2h\n%secho $REPLICA >>%[1]s\n", job, due)
	}
	s.write("crontab", text)
	var replicas []*cronReplica
	for name, program := range programs {
		replicas = append(replicas, startCronOf(t, program, s.dir, name, endpointsFlag(s.cluster)))
	}
	for i, job := range jobs {
		s.awaitWaiters(job, 2)
		releases[i]()
	}
	for _, r := range replicas {
		waitFor(t, "the result of each job", func() bool {
			log := fileText(r.logFile)
			return strings.Count(log, ": succeeded")+strings.Count(log, ": skipped") == len(jobs)
		})
	}
	for _, job := range jobs {
		if got := runsOf(job); len(got) != 1 {
			t.Errorf("job %s ran on the replicas %q, want exactly one run", job, got)
		}
	}
	must(t, s.conch("jobs", "ls", "--check").err())
}

// recordRunOfLastYear gives a job a successful run for its previous due time, so that every version catches up on the last due time.
func recordRunOfLastYear(t *testing.T, client *sdk.Client, job, expression string) {
	t.Helper()
	s, err := once.ParseCron(expression, time.UTC)
	must(t, err)
	previous, exit := s.Period(s.Period(time.Now()).Begin.Add(-time.Minute)), 0
	var r once.Record
	r.Put(s, once.Run{Period: previous, Attempt: 1, Token: 1, Started: previous.Begin, Ended: &previous.Begin, Exit: &exit})
	value, err := r.Encode()
	must(t, err)
	_, err = client.Put(timeoutContext(t, time.Minute), once.Key(job), value)
	must(t, err)
}

func TestScriptFindsItsNameOnlyInItsOwnProcess(t *testing.T) {
	s := newCronSite(t)
	name := fmt.Sprint("sync-orders-", os.Getpid())
	s.write("crontab", fmt.Sprintf("#Ansible: %[1]s\n* * * * * grep -ls %[1]s /proc/[0-9]*/cmdline >found; env >env; echo $$ >pid\n", name))
	must(t, s.conch("cron", namedCrontab, "crontab", "--run", name).err())
	if got, want := fileText(s.dir, "found"), "/proc/"+strings.TrimSpace(fileText(s.dir, "pid"))+"/cmdline\n"; got != want {
		t.Errorf("the script found its name in %q, want only %q", got, want)
	}
	if got := fileText(s.dir, "env"); strings.Contains(got, "cmdline") {
		t.Errorf("the script has the environment %q, want it without the command", got)
	}
}
