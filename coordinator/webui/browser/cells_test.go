package browser

import (
	"testing"

	"github.com/conch-lock/conch/sdk"
)

// TestBreakAfterSwitchingCellsAffectsOnlySelectedCell checks that the page header links to another cell, and that the web UI then shows and
// breaks that cell's lock, not the lock of the same name in `default`.
func TestBreakAfterSwitchingCellsAffectsOnlySelectedCell(t *testing.T) {
	w := newUIHarness(t)
	inDefault := w.holdLock("of-default", "deploy")
	w.runSteps(func() error { return w.runConch("cells", "create", "billing", "--timeout", "1m") })
	client, err := sdk.Dial(t.Context(), sdk.Config{Endpoints: w.nodes.Endpoints(), Cell: "billing", DialTimeout: stepTimeout})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	(&uiHarness{t: t, client: client}).holdLock("of-billing", "deploy")
	tab := w.openTab(0, "", desktop)
	w.runSteps(
		waitForText(tab, "of-default"), waitUntil(tab, "document.querySelector('header select')?.value === 'default'"),
		func() error {
			return tab.eval("const s = document.querySelector('header select'); s.value = 'billing'; s.dispatchEvent(new Event('change'))")
		},
		waitForText(tab, "of-billing"),
		waitUntil(tab, "location.pathname === '/cells/billing/' && document.querySelector('header select')?.value === 'billing'"),
		clickElement(tab, "[data-table=locks] a"), waitForText(tab, "Held by of-billing"), waitForText(tab, "--cell billing deploy"),
		clickElement(tab, "[data-break]"), waitForText(tab, "What will happen"),
		confirmDialog(tab, "m"), waitForText(tab, "while held by of-billing"),
	)
	if l := w.lockInfo("deploy"); len(l.Holders) != 1 || l.Token != inDefault.Token() {
		t.Errorf("the lock in cell default has %d holders and token %d, want 1 holder and token %d",
			len(l.Holders), l.Token, inDefault.Token())
	}
}
