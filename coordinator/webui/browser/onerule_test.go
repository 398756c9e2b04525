package browser

import (
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk/once"
)

func TestPageAndCommandReadTextAndTimesAlike(t *testing.T) {
	w := newUIHarness(t)
	w.putKeys("path", "C:\\data\u200b\\new")
	lock := w.holdLock("host-a", "deploy")
	tab := w.openTab(0, "#/key/path", desktop)
	w.runSteps(
		waitForText(tab, `C:\data\u200b\new`),
		visitView(tab, "#/lock/deploy"), clickButton(tab, "Break…"), submitDialog(tab, "x"), waitForText(tab, "Lock broken"),
		visitView(tab, "#/audit?identity="+url.QueryEscape("the web UI on n1")), waitForText(tab, fmt.Sprint("token ", lock.Token())),
	)
	for since, isValid := range map[string]bool{
		"1.5h": true, "2 days": true, "1w": true, "2025-05-01": true, "2025-05-01 10:30": true, "2025-05-01T10:30:00": true,
		"2025-05-01 10:30:00+02:00": true, "2025-05-01T08:30Z": true, "2025-02-30": false, "1969-01-01": false, "5": false, "1y": false,
	} {
		if err := w.runConch("audit", "--since", since); (err == nil) != isValid {
			t.Errorf("conch audit --since %q returned %v, want it to be valid: %v", since, err, isValid)
		}
		w.runSteps(visitView(tab, "#/audit?since="+url.QueryEscape(since)))
		if !isValid {
			w.runSteps(waitForText(tab, "“Since” must be"))
			continue
		}
		w.runSteps(waitForText(tab, "Export these events"), func() error {
			exported, err := evalValue[string](tab, `/--since '?(.*?)'? -o json/.exec(document.querySelector('.commands code').innerText)[1]`)
			if err != nil {
				return err
			}
			return w.runConch("audit", "--since", exported)
		})
	}

	var declared once.Record
	yearly, _ := once.ParseCron("@yearly", nil)
	jobrecord.Declare(&declared, yearly, time.Now())
	w.storeJob("invoices", declared)
	w.holdLock("host-b", "ledger")
	w.runSteps(
		visitView(tab, "#/jobs?q=never+run"), waitUntil(tab, element("td", "invoices")),
		click(tab, "nav a", "Locks"), waitUntil(tab, element("td", "ledger")),
		click(tab, "#search", ""), paste(tab, strings.Repeat("語", 200)), waitForText(tab, "No matches"),
		waitUntil(tab, element("#state", "live")),
	)
}

func TestReaderIsOfferedOnlyWhatReaderMayDo(t *testing.T) {
	w := newUIHarness(t)
	w.holdLock("host-a", "deploy")
	w.electWithStandbys("primary")
	admin, reader := filepath.Join(t.TempDir(), "admin"), filepath.Join(t.TempDir(), "reader")
	w.runSteps(w.runJob("backup"))
	w.enableAuth(admin)
	tab := w.openTab(0, "#/lock/deploy", desktop)
	w.runSteps(
		w.conch("--credential-file", admin, "auth", "credential", "create", "bob", "--out", reader),
		w.conch("--credential-file", admin, "auth", "grant", "add", "reader", "bob"),
		waitUntil(tab, "document.activeElement.matches('.login input') && !document.querySelector('.login .red')"),
		pressKeys(tab, "Tab", "x", "Enter"), waitUntil(tab, "document.querySelector('.login [role=alert].red')"),
		logIn(tab, reader), waitForText(tab, "Show the history"), waitForNoText(tab, "Hold the lock"),
		waitUntil(tab, "!/Sessions|Audit/.test(document.querySelector('header nav').innerText)"),
		visitView(tab, "#/election/primary"), waitForText(tab, "Watch leader changes"), waitForNoText(tab, "resign"),
		visitView(tab, "#/job/backup"), waitForText(tab, "Show the runs"), waitForNoText(tab, "conch jobs pause"),
		visitView(tab, "#/cluster"), waitForText(tab, "Run a health check"),
		waitForNoText(tab, "conch snapshot"), waitForNoText(tab, "conch audit"),
		visitView(tab, "#/audit"), waitForText(tab, "Permission denied"), waitUntil(tab, element("#state", "access denied")),
	)
}
