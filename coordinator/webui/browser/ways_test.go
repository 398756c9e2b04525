package browser

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestLinksSearchAndTapsOpenDetailViews checks that names link to their views, that Enter opens the only match of a search, and that rows
// can be tapped on a phone.
func TestLinksSearchAndTapsOpenDetailViews(t *testing.T) {
	browser, address := newBrowser(t), serveDemoCluster(t)
	w := &uiHarness{t: t}
	tab, stop, err := openBrowserTab(browser, address+"/#/locks", desktop)
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	at := func(view string) func() error { return waitUntil(tab, fmt.Sprintf("location.hash === %q", view)) }
	enter := func(search string) func() error {
		return func() error {
			return runInOrder(pressKeys(tab, "/"), func() error { return tab.eval("document.activeElement.select()") },
				pressKeys(tab, append(strings.Split(search, ""), "Enter")...))
		}
	}
	w.runSteps(
		clickElement(tab, "a[href='#/host/batch-01']"), waitForText(tab, "holds cron/invoices"),
		clickElement(tab, "[data-table=elections] a"), waitForText(tab, "Led by batch-01 for"),
		clickElement(tab, "[data-table=queue] a[href^='#/session/']"), waitForText(tab, "Host: batch-02"),
		waitForText(tab, "scheduler candidate"),
		enter("pay-01"), at("#/lock/payments%2Fsettlement"), waitForText(tab, "Held by pay-02"), // search for a waiter's host
		waitUntil(tab,
			"document.querySelectorAll('.time rect.waits').length === 1 && document.querySelectorAll('.time rect.held').length === 1"),
		enter("ledger/"), at("#/election/ledger%2Fwriter"), waitForText(tab, "Led by ledger-1"), // a match outside the locks view
		// One of two matches.
		enter("etl/"), waitUntil(tab, "document.activeElement.textContent === 'etl/clickstream'"), at("#/locks?q=etl%2F"),
	)
	w.runSteps(func() error {
		return tab.eval(
			"import('./page/head.js').then((m) => { window.hues = ['production', 'eu-prod', 'staging', 'preprod', 'conch'].map(m.hue); })")
	}, waitUntil(tab, "window.hues"))
	hues, err := evalValue[[]int](tab, "window.hues")
	if err != nil {
		t.Fatal(err)
	}
	if hues[0] != hues[1] {
		t.Errorf("production has hue %d and eu-prod has hue %d, want the same", hues[0], hues[1])
	}
	if hues[2] != hues[3] {
		t.Errorf("staging has hue %d and preprod has hue %d, want the same", hues[2], hues[3])
	}
	if hues[0] == hues[2] {
		t.Errorf("production and staging both have hue %d, want different hues", hues[0])
	}
	if hues[4] < 140 {
		t.Errorf("the cluster named conch has hue %d, want at least 140", hues[4])
	}

	small, stop, err := openBrowserTab(browser, address+"/#/sessions", phone)
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	w.runSteps(
		waitUntil(small,
			"document.querySelector('main td a') && ![...document.querySelectorAll('main td button')].some((b) => b.checkVisibility())"),
		func() error {
			return small.eval("const r = document.querySelector('main tbody tr').getBoundingClientRect(); document.elementFromPoint(r.left + 2, r.bottom - 3).click()")
		},
		waitForText(small, "TTL:"), waitForText(small, "End session…"),
	)
	if faults := slices.Concat(tab.pageFaults(), small.pageFaults()); len(faults) > 0 {
		t.Errorf("the browser reported the errors %q, want none", faults)
	}
}

// TestCopyableShellCommandsQuoteLockNames checks that a shell reads each name in a copyable command literally, and executes no part of the
// name.
func TestCopyableShellCommandsQuoteLockNames(t *testing.T) {
	names := []string{"it's $(echo a) `echo b` \\ \"c\" *;d", "-x", "=ls", "~", "a\u202e'b\\n"}
	var more []lockScenario
	for i, name := range names {
		more = append(more, lockScenario{
			name:  name,
			usual: 48 * time.Hour,
			held:  time.Duration(101+i) * time.Second,
			hosts: []string{fmt.Sprint("odd-", i)},
		})
	}
	browser, address := newBrowser(t), serveDemoCluster(t, more...)
	w := &uiHarness{t: t}
	tab, stop, err := openBrowserTab(browser, address, desktop)
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	for i, name := range names {
		w.runSteps(func() error { return tab.eval(fmt.Sprintf("location.hash = '#/lock/' + encodeURIComponent(%q)", name)) },
			waitForText(tab, fmt.Sprint("Held by odd-", i)))
		line, err := evalValue[string](tab, "document.querySelector('.commands code').textContent")
		if err != nil {
			t.Fatal(err)
		}
		shell := exec.CommandContext(t.Context(), "bash", "-c", `conch() { printf '%s\0' "$@"; }; `+line)
		shell.Env = []string{"LC_ALL=C.UTF-8"}
		out, err := shell.Output()
		want := []string{"locks", "watch", "--endpoints", strings.TrimPrefix(address, "http://"), name, ""}
		if name == "-x" {
			want = slices.Insert(want, 4, "--")
		}
		if got := strings.Split(string(out), "\x00"); err != nil || !slices.Equal(got, want) {
			t.Errorf("the command %s passed the arguments %q, error %v, want %q and no error", line, got, err, want)
		}
	}
	w.runSteps(
		func() error {
			return tab.eval("navigator.clipboard.writeText = async (line) => { window.copied = line; }; document.querySelector('.commands button').focus()")
		},
		pressKeys(tab, "Enter"), waitUntil(tab, "window.copied === document.querySelector('.commands code').textContent"),
	)
}
