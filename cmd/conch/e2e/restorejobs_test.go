//go:build linux

package e2e

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk/once"
)

// TestRestoredJobsAlertAndDoNotRunAgain follows "Jobs after a restore" in docs/backup.md, in the cell default, in another cell of the
// backup, and in a cell that is created from the backup.
func TestRestoredJobsAlertAndDoNotRunAgain(t *testing.T) {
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
	must(t, s.conch("cells", "create", "copy", "--from", "backup", "--from-cell", "team").err())
	replica = startCron(t, s.dir, "after", endpointsFlag(s.cluster))
	replica.awaitLog(t, "control: skipped, may have run")
	replica.stop(t)
	for _, j := range []struct{ cell, name string }{
		{"default", "invoices"}, {"default", "control"}, {"team", "export"}, {"copy", "export"},
	} {
		cell := "--cell=" + j.cell
		before := fileText(s.dir, j.name)
		must(t, s.conch(cell, "once", j.name, "--cron", due, "--retry", "--", "sh", "-c", "echo run >>"+j.name).err())
		if after := fileText(s.dir, j.name); after != before || strings.Count(after, "run") > 1 {
			t.Errorf("the job %s of cell %s ran again", j.name, j.cell)
		}
		check := s.conch(cell, "jobs", "ls", "--check", j.name)
		if check.err() == nil || !strings.Contains(check.out, "lost (cluster restored)") {
			t.Errorf("the check of the job %s of cell %s reports no lost run: %v\n%s", j.name, j.cell, check.err(), check.out)
		}
	}
	must(t, s.conch(strings.Fields(step)[1:]...).err())
	must(t, s.conch("jobs", "ls", "--check", "invoices").err())
	must(t, s.conch("jobs", "ls", "--check", "finished").err())
}
