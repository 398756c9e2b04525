//go:build linux

package e2e

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk/once"
)

// TestRestoreNamesDueJobsAndDocumentedStepPreventsSecondRun follows "Jobs after a restore" in docs/backup.md. The job "control" shows
// what happens without that step.
func TestRestoreNamesDueJobsAndDocumentedStepPreventsSecondRun(t *testing.T) {
	const step = "conch once run invoices -- true"
	s, due, crontab := newCronSite(t), anHourAgo(), ""
	if !strings.Contains(fileText("../../../docs/backup.md"), step) {
		t.Fatalf("docs/backup.md lacks the command %q", step)
	}
	for _, job := range []string{"invoices", "control"} {
		declareLastDueTime(t, s.client, job, due, "UTC")
		crontab += "# conch: " + job + " --grace 12h --attempts 2\n" + due + "echo run >>" + job + "\n"
	}
	s.write("crontab", crontab)
	must(t, s.conch("once", "finished", "--cron", due, "--", "true").err())
	must(t, s.conch("cells", "create", "team").err())
	must(t, s.conch("--cell=team", "kv", "put", once.Key("export"), string(declaredRecord(t, due, "UTC"))).err())
	must(t, s.conch("snapshot", "save", "--all-cells", "backup").err())
	replica := startCron(t, s.dir, "before", endpointsFlag(s.cluster))
	replica.awaitLog(t, "invoices: succeeded")
	replica.awaitLog(t, "control: succeeded")
	replica.stop(t)

	node := s.cluster.Nodes()[0]
	must(t, node.Kill())
	node.Data = filepath.Join(s.dir, "restored")
	restore := runConch(timeoutContext(t, time.Minute), s.dir, nil,
		"snapshot", "restore", "backup", "--data-dir", node.Data, "--name", node.Name, "--peer", node.Peer)
	must(t, restore.err())
	for _, want := range []string{step, "conch once run control -- true", "conch --cell team once run export -- true"} {
		if !strings.Contains(restore.out, want) {
			t.Errorf("the restore does not print %q:\n%s", want, restore.out)
		}
	}
	if strings.Contains(restore.out, "run finished") {
		t.Errorf("the restore names a job that had succeeded before the backup:\n%s", restore.out)
	}
	must(t, node.Start())
	defer node.Kill()
	must(t, node.Ready(timeoutContext(t, time.Minute)))
	must(t, s.conch(strings.Fields(step)[1:]...).err())
	replica = startCron(t, s.dir, "after", endpointsFlag(s.cluster))
	replica.awaitLog(t, "control: succeeded")
	replica.stop(t)
	must(t, s.conch("once", "invoices", "--cron", due, "--retry", "--", "sh", "-c", "echo run >>invoices").err())
	for job, want := range map[string]int{"invoices": 1, "control": 2} {
		if runs := strings.Count(fileText(s.dir, job), "run"); runs != want {
			t.Errorf("the job %s ran %d times, want %d", job, runs, want)
		}
	}
}
