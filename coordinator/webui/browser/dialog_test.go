package browser

import (
	"fmt"
	"testing"
)

// reopenDialog cancels the open dialog and opens another before the browser delivers the close event. It waits for that event.
func reopenDialog(tab *Tab) func() error {
	return func() error {
		err := tab.waitUntil(`document.querySelector('[data-break]') && (() => {
			window.closeDelivered = false;
			document.querySelector('dialog').addEventListener('close', () => { window.closeDelivered = true });
			document.querySelector('dialog menu button').click();
			document.querySelector('[data-break]').click();
			return true;
		})()`)
		if err != nil {
			return err
		}
		return tab.waitUntil("window.closeDelivered")
	}
}

// expectUnusedDialog checks that a dialog is open, asks its question and shows no error.
func expectUnusedDialog(tab *Tab) func() error {
	return func() error {
		got, err := evalValue[string](tab, `[...document.querySelectorAll('dialog[open] :is(h1, #refused)')].map((e) => e.innerText).join('')`)
		if want := "Break lock deploy?"; err == nil && got != want {
			return fmt.Errorf("title and error of the open dialog: got %q, want %q", got, want)
		}
		return err
	}
}

func TestDialogWorksWhenReopenedImmediatelyAfterCancel(t *testing.T) {
	w := newUIHarness(t)
	w.holdLock("ci-runner-07", "deploy")
	tab := w.openTab(0, "#/lock/deploy", desktop)
	w.runSteps(
		clickElement(tab, "[data-break]"), reopenDialog(tab), expectUnusedDialog(tab),
		confirmDialog(tab, "x"), waitForText(tab, "Lock broken"),
	)
}

func TestLateResponseToCancelledDialogDoesNotChangeNextDialog(t *testing.T) {
	w := newUIHarness(t)
	w.holdLock("ci-runner-07", "deploy")
	tab := w.openTab(0, "#/lock/deploy", desktop)
	script := func(text string) func() error { return func() error { return tab.eval(text) } }
	w.runSteps(clickElement(tab, "[data-break]"), script(`
		const send = fetch;
		window.fetch = (path, options) => path.endsWith('/BreakLock')
			? new Promise((resolve, reject) => { window.pending = { resolve, reject } }) : send(path, options)`))
	confirmAndReopen := func() error {
		return runInOrder(
			script("delete window.pending"),
			confirmDialog(tab, "x"), waitUntil(tab, "window.pending"), reopenDialog(tab),
		)
	}
	const facts = "document.querySelector('dialog dl').innerText" // They include the hold time, so a change shows a redraw.
	w.runSteps(
		confirmAndReopen, script("pending.reject(new Error('connection lost')); window.oldFacts = "+facts),
		waitUntil(tab, "window.oldFacts !== "+facts), expectUnusedDialog(tab),
	)
	w.runSteps(confirmAndReopen, script("pending.resolve(new Response('{}'))"), waitForText(tab, "Lock broken"), expectUnusedDialog(tab))
}
