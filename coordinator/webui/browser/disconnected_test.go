package browser

import (
	"os"
	"os/exec"
	"testing"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
)

// startConch starts a conch command against the first node. The command is killed when the test ends.
func (w *uiHarness) startConch(args ...string) *os.Process {
	w.t.Helper()
	program, _ := binary() // newUIHarness has checked the error.
	c := exec.CommandContext(w.t.Context(), program, append([]string{"--endpoints", w.nodes.Nodes()[0].Endpoint}, args...)...)
	c.SysProcAttr = cluster.ProcessAttributes()
	w.runSteps(c.Start)
	w.t.Cleanup(func() { _ = c.Wait() }) // It reports the signal.
	return c.Process
}

func TestTransferDialogOffersOnlyConnectedCandidates(t *testing.T) {
	w := newUIHarness(t)
	campaign := func(host string) *os.Process {
		return w.startConch("elect", "primary", "--ttl=10m", "--label=host="+host)
	}
	tab := w.openTab(0, "#/election/primary", desktop)
	leader := campaign("db-1")
	w.runSteps(waitForText(tab, "Led by db-1"))
	first := campaign("db-2")
	w.runSteps(
		waitForText(tab, "Transfer leadership…"), first.Kill,
		waitForText(tab, "No connected candidates waiting. 1 disconnected candidate is passed over."),
		waitUntil(tab, element("[data-table=queue] td", "disconnected for ")),
		waitUntil(tab, "!document.body.innerText.includes('Transfer leadership…')"),
	)
	second := campaign("db-3")
	w.runSteps(
		clickButton(tab, "Transfer leadership…"), waitUntil(tab, element("dialog label:has(:checked)", "db-3")),
		waitUntil(tab, "document.querySelectorAll('dialog [type=radio]').length === 1"),
		second.Kill, waitUntil(tab, element("dialog label", "disconnected for ")),
		submitDialog(tab, "x"), waitForText(tab, "db-3 is disconnected: choose another candidate."), pressKeys(tab, "Escape"),
		leader.Kill, visitView(tab, "#/overview"), waitForText(tab, "db-1 (disconnected for "),
		click(tab, "[data-table=look] a", "primary"), waitForText(tab, "Led by db-1"),
	)
}

func TestBreakDialogNeverPromisesLockToDisconnectedWaiter(t *testing.T) {
	w := newUIHarness(t)
	if _, err := w.openSilentSession("host-a").Lock(t.Context(), "deploy", sdk.WithLabels(hostLabels("host-a"))); err != nil {
		t.Fatal(err)
	}
	waiter := w.startConch("lock", "deploy", "--ttl=10m", "--label=host=host-b")
	tab := w.openTab(0, "#/lock/deploy", desktop)
	w.runSteps(
		clickElement(tab, "[data-break]"), waitForText(tab, "host-b acquires the lock when"),
		waiter.Kill, waitForText(tab, "The next client acquires the lock when"),
		waitForText(tab, "No connected waiters. 1 disconnected waiter is passed over."),
	)
	w.queueForLock("host-c", "deploy")
	w.runSteps(
		waitForText(tab, "host-c acquires the lock when"), pressKeys(tab, "Escape"),
		visitView(tab, "#/locks"), waitForText(tab, "1 (+1 disconnected)"),
	)
}
