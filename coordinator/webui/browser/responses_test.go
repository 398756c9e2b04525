package browser

import (
	"fmt"
	"testing"
)

// TestNonJSONResponseIsNotReportedAsSuccess checks that the web UI does not report an action as done when a proxy responds in place of
// the node, with status 200.
func TestNonJSONResponseIsNotReportedAsSuccess(t *testing.T) {
	w := newUIHarness(t)
	w.holdLock("ci-runner-07", "deploy")
	tab := w.openTab(0, "#/lock/deploy", desktop)
	confirm := func() error {
		return runInOrder(
			clickElement(tab, "[data-break]"), waitUntil(tab, "document.activeElement.matches('dialog[open] h1')"),
			confirmDialog(tab, "x"),
		)
	}
	w.runSteps(waitForText(tab, "ci-runner-07"), func() error {
		return tab.eval(`{
			const send = fetch;
			window.fetch = async (path, options) =>
				path.endsWith('/BreakLock') && window.replacement !== undefined ? new Response(window.replacement) : send(path, options);
		}`)
	})
	for _, body := range []string{"<html>Please sign in</html>", `{"revision": "1`, "", "null"} {
		t.Logf("the response is %q", body)
		w.runSteps(
			func() error { return tab.eval(fmt.Sprintf("window.replacement = %q", body)) },
			confirm, waitForText(tab, "check before you retry. (The response is not valid JSON."),
			pressKeys(tab, "Escape"), waitUntil(tab, "!document.querySelector('dialog[open]')"),
		)
	}
	w.runSteps(func() error { return tab.eval("delete window.replacement") }, confirm, waitForText(tab, "Lock broken"))
}
