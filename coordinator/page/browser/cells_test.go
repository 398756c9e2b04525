package browser

import (
	"testing"

	"github.com/conch-lock/conch/internal/testing/poll"
	"github.com/conch-lock/conch/sdk"
)

// TestCells: the head leads to another cell, whose page shows and breaks its own lock, and not that of the same name in default.
func TestCells(t *testing.T) {
	w := newWorld(t)
	inDefault := w.hold("of-default", "deploy")
	poll.Eventually(t, "a feature level with cells", func() bool { return w.conch("cells", "create", "billing", "--timeout", "1m") == nil })
	client, err := sdk.Dial(t.Context(), sdk.Config{Endpoints: w.nodes.Endpoints(), Cell: "billing", DialTimeout: patience})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	(&world{t: t, client: client}).hold("of-billing", "deploy")
	tab := w.open(0, "", desktop)
	w.must(
		sees(tab, "of-default"), until(tab, "document.querySelector('header select')?.value === 'default'"),
		func() error {
			return tab.eval("const s = document.querySelector('header select'); s.value = 'billing'; s.dispatchEvent(new Event('change'))")
		},
		sees(tab, "of-billing"), until(tab, "location.pathname === '/cells/billing/' && document.querySelector('header select')?.value === 'billing'"),
		click(tab, "[data-table=locks] a"), sees(tab, "Held by of-billing"), sees(tab, "--cell billing deploy"),
		click(tab, "[data-break]"), sees(tab, "What will happen"), press(tab, "Tab", "m", "Tab", "Tab", "Enter"), sees(tab, "while held by of-billing"),
	)
	if l := w.show("deploy"); len(l.Holders) != 1 || l.Token != inDefault.Token() {
		t.Errorf("the lock in default has changed: %+v", l)
	}
}
