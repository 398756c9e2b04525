package browser

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk/once"
	"github.com/conch-lock/conch/testkit/cluster"
)

func (w *uiHarness) storeJob(name string, record once.Record) {
	w.t.Helper()
	value, err := record.Encode()
	if err != nil {
		w.t.Fatal(err)
	}
	w.putKeys(once.Key(name), string(value))
}

// startReplica runs conch cron until the test ends.
func (w *uiHarness) startReplica(crontab string) *os.Process {
	w.t.Helper()
	program, _ := binary() // newUIHarness has checked the error.
	file := filepath.Join(w.t.TempDir(), "crontab")
	replica := exec.CommandContext(w.t.Context(), program, "--endpoints", w.nodes.Nodes()[0].Endpoint, "cron", file)
	replica.SysProcAttr = cluster.ProcessAttributes()
	w.runSteps(func() error { return os.WriteFile(file, []byte(crontab), 0o600) }, replica.Start)
	w.t.Cleanup(func() { _ = replica.Wait() }) // The end of the test's context has killed the replica.
	return replica.Process
}

// showsAdviceOf returns a step that waits until the page has the part of a command's output that a pattern selects.
func (w *uiHarness) showsAdviceOf(tab *Tab, pattern string, args ...string) func() error {
	return func() error {
		out, _ := w.conchOutput(args...) // The command fails because of the problem that it reports.
		advice := regexp.MustCompile(pattern).FindString(out)
		if advice == "" {
			w.t.Fatalf("conch %q printed %q, want a match of %s", args, out, pattern)
		}
		return tab.waitForText(advice)
	}
}

func TestPageAdvisesAsCLIDoes(t *testing.T) {
	w := newUIHarness(t)
	w.run("a hung run gets the advice to stop it", func(w *uiHarness) {
		lock := w.holdLock("batch-03", "import")
		w.storeJob("import", sampleJobs(time.Now().Add(-time.Hour), uint64(lock.Token()))["catalogue/import"])
		tab := w.openTab(0, "#/jobs", desktop)
		w.runSteps(
			click(tab, "td a", "import"), w.showsAdviceOf(tab, "run is in progress on .* stop it", "jobs", "status", "import"),
			click(tab, "button.primary", "Stop run…"), submitDialog(tab, "hangs"), waitForText(tab, "The run has lost its lock."),
		)
		w.runSteps(w.conch("once", "run", "import", "--", "true"), waitForNoText(tab, "The run has lost its lock."))
	})
	w.run("Run now needs a replica that takes requests", func(w *uiHarness) {
		w.startReplica("# conch: closed\n0 0 1 1 * true\nCONCH_ALLOW_RUN=true\n# conch: open\n0 0 1 1 * true\n")
		tab := w.openTab(0, "#/job/closed", desktop)
		w.runSteps(
			waitForText(tab, "Pause…"), waitForNoText(tab, "Run now…"), waitForText(tab, "CONCH_ALLOW_RUN=true"),
			visitView(tab, "#/job/open"), waitForText(tab, "1 live"), click(tab, "button", "Run now…"), submitDialog(tab, "x"),
			waitForText(tab, "The run succeeded on"),
		)
	})
	w.run("Run now is not offered for a job of conch once", func(w *uiHarness) {
		tab := w.openTab(0, "#/job/report", desktop)
		w.runSteps(
			w.conch("once", "report", "--cron", "0 0 1 1 *", "--grace", "8784h", "--", "true"), waitForHealthyJob(tab),
			waitForText(tab, "Pause…"), waitForNoText(tab, "Run now…"), waitForText(tab, "Run now needs a listed replica"),
		)
	})
	w.run("without a quorum", func(w *uiHarness) {
		nodes := w.nodes.Nodes()
		w.runSteps(nodes[1].Kill, nodes[2].Kill)
		tab := w.openTab(0, "", desktop)
		w.runSteps(
			waitForText(tab, "No leader"), waitForText(tab, "1 of 3 nodes is up."), waitForText(tab, "Quorum lost"),
			w.showsAdviceOf(tab, "start n2, n3;.*", "status"),
			click(tab, "nav a", "Cluster"), waitForText(tab, "Quorum is lost (1 of 3 up)"), waitForNoText(tab, "members replace"),
			nodes[1].Start, waitForNoText(tab, "Quorum"),
			click(tab, "nav a", "Overview"), waitForText(tab, "One more failure would lose quorum."),
		)
	})
}
