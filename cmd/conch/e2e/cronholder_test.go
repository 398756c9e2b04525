//go:build linux

package e2e

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
	"github.com/conch-lock/conch/testkit/tier"
)

const namedCrontab = "--crontab-name=shop/web"

// awaitOutputOf repeats a conch command until its output contains all parts.
func (s *cronSite) awaitOutputOf(command string, parts ...string) {
	s.t.Helper()
	for _, part := range parts {
		waitFor(s.t, fmt.Sprintf("%q in the output of conch %s", part, command), func() bool {
			result := s.conch(strings.Fields(command)...)
			return strings.Contains(result.out+result.errors, part)
		})
	}
}

func TestNamedCrontabShowsItsLinesAndKeepsConnectionVariablesForCommands(t *testing.T) {
	s := newCronSite(t)
	const otherCluster = "127.0.0.1:1"
	s.write("crontab", "CONCH_ALLOW_RUN=true\nCONCH_ENDPOINTS="+otherCluster+"\n"+
		anHourAgo()+"echo $REPLICA $CONCH_ENDPOINTS $CONCH_CRON_VARIABLES >>runs; exit 3\n")
	var checked struct{ Jobs []struct{ Name string } }
	must(t, json.Unmarshal([]byte(s.conch("cron", "--check", namedCrontab, "crontab", "-o", "json").out), &checked))
	job := checked.Jobs[0].Name
	first := startCron(t, s.dir, "first", endpointsFlag(s.cluster), namedCrontab)
	first.awaitLog(t, "now runs the crontab")
	second := startCron(t, s.dir, "second", endpointsFlag(s.cluster), namedCrontab)
	s.awaitOutputOf("jobs status "+job, job+" (crontab:3)", "holder", "standby")
	s.conch("jobs", "run", job)
	first.stop(t)
	second.awaitLog(t, "now runs the crontab")
	s.conch("jobs", "run", job)
	s.conch("cron", namedCrontab, "crontab", "--run", filepath.Base(job))
	if got, want := fileText(s.dir, "runs"), fmt.Sprintf("first %[1]s\nsecond %[1]s\n%[1]s\n", otherCluster); got != want {
		t.Errorf("the commands wrote %q, want %q", got, want)
	}
	alert := "job " + job + " (crontab:3) failed with exit code 3"
	for _, command := range []string{"jobs ls --check", "status", "jobs notify -- cat"} {
		s.awaitOutputOf(command, alert)
	}
}

// TestCallOfFormerHolderStartsNoRun breaks the crontab's lock while a call waits for the job's lock. The scheduler is frozen, so only the
// cluster can stop the call.
func TestCallOfFormerHolderStartsNoRun(t *testing.T) {
	s, due := newCronSite(t), anHourAgo()
	declareLastDueTime(t, s.client, "shop/web/dump", due, "UTC")
	release := s.holdLock("shop/web/dump")
	s.write("crontab", "# conch: dump --grace 2h\n"+due+"echo ran >>runs\n")
	r := startCron(t, s.dir, "replica", endpointsFlag(s.cluster), namedCrontab)
	s.awaitWaiters("shop/web/dump", 1)
	must(t, r.cmd.Process.Signal(syscall.SIGSTOP))
	lock, err := s.client.ShowLock(t.Context(), "shop/web")
	must(t, err)
	must(t, s.conch("locks", "break", "shop/web", "--token", lock.Holders[0].Token.String(), "--reason", "test").err())
	release()
	r.awaitLog(t, "no longer holds the crontab's lock")
	if got := fileText(s.dir, "runs"); got != "" {
		t.Errorf("the former holder's call wrote %q, want no run", got)
	}
	must(t, r.cmd.Process.Signal(syscall.SIGCONT))
	r.awaitLog(t, "shop/web/dump: succeeded")
}

// TestHolderRetiresRecordOfManualRunAfterReleaseHasRewrittenIt also shows that the holder leaves a nested crontab's records alone.
func TestHolderRetiresRecordOfManualRunAfterReleaseHasRewrittenIt(t *testing.T) {
	s := newCronSite(t)
	old := released.Newest().NeedProgram(t)
	s.write("other", "# conch: gone\n"+anHourAgo()+"true\n")
	must(t, s.conch("cron", namedCrontab, "other", "--run", "gone").err())
	must(t, s.conch("cron", namedCrontab+"/nested", "other", "--run", "gone").err())
	for _, command := range []string{"jobs pause JOB", "jobs resume JOB", "once run JOB -- true", "jobs ls --check"} {
		args := strings.Fields(endpointsFlag(s.cluster) + " " + strings.ReplaceAll(command, "JOB", "shop/web/gone"))
		if out, err := exec.Command(old, args...).CombinedOutput(); err != nil {
			t.Fatalf("the released conch %s failed: %v: %s", command, err, out)
		}
	}
	s.write("crontab", anHourAgo()+"true\n")
	startCron(t, s.dir, "replica", endpointsFlag(s.cluster), namedCrontab).awaitLog(t, "shop/web/gone: removed")
	found, err := s.client.Range(t.Context(), sdk.One(once.Key("shop/web/nested/gone")))
	must(t, err)
	if len(found.KVs) != 1 {
		t.Error("the record of the nested crontab is gone, want it kept")
	}
}

func TestDeniedCrontabNameEndsReplicaWithSuggestion(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster")
	s := newReplicaScene(t)
	s.expectOutput(`export CONCH_INSECURE=true
conch auth enable --out admin.token
export CONCH_CREDENTIAL_FILE=admin.token
conch auth grant add client shop/cron --under shop
conch auth credential create shop/cron --out cron.token
echo '@daily true' >crontab
conch cron --credential-file cron.token --crontab-name web crontab || echo "exit code $?"`, "use --crontab-name shop/web", "exit code 1")
}
