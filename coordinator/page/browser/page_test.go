package browser

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
)

// TestBreakByKeyboard: somebody finds out on the overview who has held a lock, and takes it away, without a mouse.
func TestBreakByKeyboard(t *testing.T) {
	w := newWorld(t)
	for name, s := range map[string]size{"deploy": desktop, "deploy-phone": phone} {
		w.hold("ci-runner-07", name)
		w.await("ci-runner-03", name)
		tab := w.open(0, "", s)
		seen := w.show(name).Token
		w.must(
			sees(tab, "n"), until(tab, fmt.Sprintf("[...document.querySelectorAll('main td a')].some((a) => a.textContent === %q)", name)),
			press(tab, "/"), press(tab, strings.Split(name, "")...), until(tab, "location.hash.includes('q=deploy')"),
			until(tab, fmt.Sprintf("document.querySelector('main td a')?.textContent.startsWith(%q)", "deploy")),
			func() error { // the row of this lock
				for range 5 {
					if err := tab.press("Tab"); err != nil {
						return err
					}
					if on, err := value[bool](tab, fmt.Sprintf("document.activeElement.textContent === %q", name)); err != nil || on {
						return err
					}
				}
				return tab.eval(fmt.Sprintf("[...document.querySelectorAll('main td a')].find((a) => a.textContent === %q).focus()", name))
			},
			press(tab, "Enter"), sees(tab, "Held by ci-runner-07"), sees(tab, "1 waiting (longest"),
			press(tab, "b"), sees(tab, "ci-runner-03 acquires the lock immediately"),
			press(tab, "Enter"), until(tab, "document.querySelector('dialog[open]')"), // Enter alone does nothing
			until(tab, "document.activeElement.tagName === 'H1'"),
			press(tab, "Tab"), press(tab, strings.Split("job of yesterday hangs", "")...), press(tab, "Tab", "Tab", "Enter"),
			sees(tab, "Lock broken: ci-runner-07 no longer holds it."), sees(tab, "Held by ci-runner-03"), sees(tab, "job of yesterday hangs"),
		)
		if l := w.show(name); l.Token == seen || len(l.Holders) != 1 || l.Holders[0].Labels["host"] != "ci-runner-03" {
			t.Errorf("%s: %+v", name, l)
		}
	}
}

// TestChangedUnderTheDialog: what was not seen is not broken.
func TestChangedUnderTheDialog(t *testing.T) {
	w := newWorld(t)
	held := w.hold("ci-runner-07", "deploy", sdk.And("stage"))
	w.await("ci-runner-03", "deploy")
	tab := w.open(1, "#/lock/deploy", desktop)
	w.must(
		click(tab, "[data-break]"), sees(tab, "ci-runner-07 also loses stage"),
		func() error { return held.Unlock(t.Context()) },
		sees(tab, "Held by ci-runner-03"),
		press(tab, "Tab", "x", "Tab", "Tab", "Enter"),
		sees(tab, "The lock was not broken: ci-runner-07 no longer holds it with this token. ci-runner-03 holds it now"),
		until(tab, "document.querySelector('dialog[open]')"),
	)
	if l := w.show("deploy"); len(l.Holders) != 1 || l.Holders[0].Labels["host"] != "ci-runner-03" {
		t.Errorf("%+v", l)
	}
}

// TestGrantShows: a grant is on the page soon, and disturbs nobody who types there.
func TestGrantShows(t *testing.T) {
	w := newWorld(t)
	w.hold("a-1", "first")
	tab := w.open(0, "#/locks", desktop)
	w.must(
		sees(tab, "first"), press(tab, "/", "h", "o", "s", "t", "="), until(tab, "location.hash.includes('q=host')"),
		func() error { return tab.eval("document.activeElement.setSelectionRange(1, 3)") },
	)
	began := time.Now()
	w.hold("b-1", "second")
	w.must(sees(tab, "second"))
	t.Logf("a grant was on the page after %v", time.Since(began).Round(time.Millisecond))
	w.must(until(tab, "document.activeElement.id === 'search' && document.activeElement.value === 'host=' && document.activeElement.selectionStart === 1 && document.activeElement.selectionEnd === 3"))
}

// TestRowsStay: while the focus is on a row, no row changes its place, but all rows are current.
func TestRowsStay(t *testing.T) {
	w := newWorld(t)
	w.hold("a-1", "a")
	w.hold("b-1", "b")
	w.await("b-2", "b")
	short := w.hold("c-1", "c")
	tab := w.open(0, "#/locks", desktop)
	order := func(names string) func() error {
		return until(tab, fmt.Sprintf("[...document.querySelectorAll('main td:first-child a')].map((a) => a.textContent).join(' ') === %q", names))
	}
	w.must(order("b a c"), press(tab, "j"), until(tab, "document.activeElement.textContent === 'b'"))
	w.await("a-2", "a")
	w.await("a-3", "a")
	w.must(func() error { return short.Unlock(t.Context()) }, sees(tab, "c removed"))
	w.must(sees(tab, "Update order (2 changes)"), order("b a c"), until(tab, "document.activeElement.textContent === 'b'"))
	w.must(until(tab, "document.querySelectorAll('main tbody tr')[1].innerText.includes('2')")) // it waits for a
	w.must(click(tab, ".moved button"), order("a b"), until(tab, "!document.querySelector('.moved button')"))
	w.must(until(tab, "document.activeElement.textContent === 'b'")) // The focus has moved with its row.
	// The way back from a lock leads to its row.
	w.must(press(tab, "j", "j", "Enter"), sees(tab, "Held by b-1"), press(tab, "Escape"), order("a b"), until(tab, "document.activeElement.textContent === 'b'"))
}

// TestHolderLabels checks that the lock view shows every label of every holder as text, on a phone too.
func TestHolderLabels(t *testing.T) {
	w := newWorld(t)
	for host, ticket := range map[string]string{"reader-1": "OPS-17", "reader-2": "<b>OPS-18</b>"} {
		labels := map[string]string{"ticket": ticket} // The holder also has the labels of its session.
		if _, err := w.session(host).Lock(t.Context(), "catalogue", sdk.Shared(), sdk.WithLockLabels(labels)); err != nil {
			t.Fatal(err)
		}
	}
	for _, s := range []size{desktop, phone} {
		tab := w.open(0, "#/lock/catalogue", s)
		w.must(sees(tab, "host=reader-1 pid=4711 team=platform ticket=OPS-17"), sees(tab, "host=reader-2 pid=4711 team=platform ticket=<b>OPS-18</b>"))
	}
}

// TestSingleKeys: keys without Ctrl can be switched off, and stay off when the page is loaded again.
func TestSingleKeys(t *testing.T) {
	w := newWorld(t)
	tab := w.open(0, "#/locks", desktop)
	loaded := until(tab, "document.querySelector('footer input') && document.getElementById('state').textContent === 'live'")
	w.must(loaded, click(tab, "footer input"), func() error { return tab.eval("location.reload()") }, loaded, until(tab, "!document.querySelector('footer input').checked"), press(tab, "5"))
	if view, err := value[string](tab, "location.hash"); err != nil || view != "#/locks" {
		t.Errorf("a key that is off leads to %s, %v", view, err)
	}
	w.must(click(tab, "footer input"), press(tab, "5"), until(tab, "location.hash === '#/cluster'"))
}

// TestJobs: the views show the runs of conch once, and a job's name, output and pause stay text.
func TestJobs(t *testing.T) {
	w := newWorld(t)
	w.must(
		func() error { return w.conch("once", "nightly/<b>", "--every", "24h", "--", "true") },
		func() error {
			err := w.conch("once", "report", "--cron", "0 * * * *", "--tz", "UTC", "--keep-stderr", "--",
				"sh", "-c", "echo '<i>no such table</i>' >&2; exit 3")
			if err == nil {
				t.Error("the status of the job is lost")
			}
			return nil
		},
	)
	tab := w.open(0, "#/locks", desktop)
	w.must(press(tab, "6"), sees(tab, "nightly/<b>"), sees(tab, "succeeded"), sees(tab, "exit code 3"))
	w.must(
		press(tab, "1"), sees(tab, "job report failed with exit code 3"), click(tab, `.look a[href="#/job/report"]`),
		sees(tab, "This job failed with exit code 3."), sees(tab, "0 * * * *"), sees(tab, "Next due"), sees(tab, "<i>no such table</i>"),
		func() error { return w.conch("once", "pause", "report", "--for", "2h", "--reason", "<u>migration</u>") },
		sees(tab, "<u>migration</u>"), press(tab, "Escape"),
		visit(tab, "#/jobs?q=report"), lists(tab, "report"), sees(tab, "paused until"), sees(tab, "exit code 3"),
		visit(tab, "#/job/n%C3%A4chtlich"), sees(tab, "No job has this name."),
	)
}

// TestNothingHeld: a new cell says how to begin, and one whose jobs have ended shows them.
func TestNothingHeld(t *testing.T) {
	w := newWorld(t)
	tab := w.open(0, "", desktop)
	w.must(sees(tab, "conch lock --endpoints "+w.nodes.Nodes()[0].Endpoint+" hello -- sleep 60"))
	if err := w.hold("db-1", "backup").Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	w.must(sees(tab, "No active locks."), sees(tab, "backup db-1"), sees(tab, "ago released"), sees(tab, "Authentication is disabled"), sees(tab, "3 of 3 nodes are up"))
}

// TestActions: a session is ended, and an election is handed over.
func TestActions(t *testing.T) {
	w := newWorld(t)
	a, b := w.session("db-1"), w.session("db-2")
	if _, err := a.Campaign(t.Context(), "primary", []byte("10.0.0.1:5432"), sdk.WithCandidateLabels(labels("db-1"))); err != nil {
		t.Fatal(err)
	}
	go func() {
		_, _ = b.Campaign(t.Context(), "primary", []byte("10.0.0.2:5432"), sdk.WithCandidateLabels(labels("db-2"))) // it leads after the hand-over
	}()
	tab := w.open(2, "#/elections", desktop)
	w.must(
		sees(tab, "10.0.0.1:5432"), click(tab, "main td button"), sees(tab, "db-2 becomes the leader"), press(tab, "Tab", "m", "Tab", "Tab", "Enter"),
		sees(tab, "10.0.0.2:5432"), until(tab, "!document.querySelector('dialog[open]')"),
		press(tab, "4"), sees(tab, fmt.Sprint(b.ID())), click(tab, fmt.Sprintf("[aria-label='End session %d']", b.ID())),
		sees(tab, "leads primary"), press(tab, "Tab", "m", "Tab", "Tab", "Enter"), until(tab, fmt.Sprintf("!document.querySelector(\"[aria-label='End session %d']\")", b.ID())),
	)
	select {
	case <-b.Done():
	case <-time.After(patience):
		t.Error("the session goes on")
	}
}

// TestNodeKilled: when its node is gone, the page says so and goes on at another one. Without a leader it
// offers no action.
func TestNodeKilled(t *testing.T) {
	w := newWorld(t)
	w.hold("ci-runner-07", "deploy")
	tab := w.open(0, "#/lock/deploy", desktop)
	nodes := w.nodes.Nodes()
	w.must(sees(tab, "Held by ci-runner-07"), sees(tab, "Break…"))
	if err := nodes[0].Kill(); err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	w.must(sees(tab, "Connection to n1 lost. Showing data from"), until(tab, "!document.querySelector('[data-break]')"))
	t.Logf("the page said so after %v", time.Since(began).Round(time.Millisecond))
	w.must(until(tab, fmt.Sprintf("location.host !== %q", nodes[0].Endpoint)), sees(tab, "Held by ci-runner-07"), sees(tab, "Break…"))
	t.Logf("it went on at another node after %v", time.Since(began).Round(time.Millisecond))
	host, err := value[string](tab, "location.host")
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range nodes[1:] {
		if n.Endpoint != host {
			if err := n.Kill(); err != nil {
				t.Fatal(err)
			}
		}
	}
	w.must(sees(tab, "No leader since"), sees(tab, "holders stop their work within one TTL"), until(tab, "!document.querySelector('[data-break]')"))
}

// TestHiddenText: characters that hide or reverse others are seen, and the lock that has them in its name can be broken. Other
// languages are shown as they are.
func TestHiddenText(t *testing.T) {
	w := newWorld(t)
	const name, shown = "pay/\u202edorp/bd", `pay/\u202edorp/bd`
	w.hold("prod\u200b", name)
	w.await("next", name)
	w.hold("שלום", "قفل/الإنتاج")
	tab := w.open(0, "#/locks", desktop)
	w.must(sees(tab, "שלום"), sees(tab, "قفل/الإنتاج"), sees(tab, shown), sees(tab, `prod\u200b`),
		func() error {
			return tab.eval("location.hash = '#/lock/' + encodeURIComponent(" + fmt.Sprintf("%q", name) + ")")
		},
		sees(tab, `Held by prod\u200b`), until(tab, "document.title.startsWith(String.raw`"+shown+"`)"),
		press(tab, "b"), sees(tab, " $'"+shown+"' --token"), press(tab, "Tab", "m", "Tab", "Tab", "Enter"), sees(tab, "Held by next"),
		until(tab, `!/[\u200b\u202e]/.test(document.documentElement.outerHTML)`))
}

// TestNamesStayText: names and labels of users become neither code nor addresses, and a page of another site changes nothing.
func TestNamesStayText(t *testing.T) {
	w := newWorld(t)
	const evil = `<img src=x onerror=alert(1)>`
	lock := w.hold(evil, evil)
	w.await("it's \"${next}\" javascript:alert(2)", evil)
	if _, err := w.session(evil).Campaign(t.Context(), evil, []byte(evil), sdk.WithCandidateLabels(labels(evil))); err != nil {
		t.Fatal(err)
	}
	tab := w.open(0, "", desktop)
	for _, view := range []string{"1", "2", "3", "4"} {
		w.must(press(tab, view), sees(tab, evil))
	}
	w.must(press(tab, "2"), click(tab, "main td a"), sees(tab, "Held by "+evil), until(tab, "location.hash === '#/lock/' + encodeURIComponent("+fmt.Sprintf("%q", evil)+")"),
		press(tab, "b"), sees(tab, " '"+evil+"' --token"), press(tab, "Escape"), until(tab, "!document.querySelector('main img')"))

	site := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, _ *http.Request) {
		rw.Header().Set("Content-Type", "text/html")
		fmt.Fprintf(rw, `<form method=post enctype=text/plain action="http://%s/conch.v1.Conch/BreakLock">
			<input name='{"name":"%s","token":"%d","reason":"' value='"}'></form><script>document.forms[0].submit()</script>`,
			w.nodes.Nodes()[0].Endpoint, strings.NewReplacer("<", `\u003c`, ">", `\u003e`).Replace(evil), lock.Token())
	}))
	defer site.Close()
	other, stop, err := open(w.browser, site.URL, desktop)
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	w.must(sees(other, "cross-origin request detected"))
	if l := w.show(evil); l.Token != lock.Token() {
		t.Errorf("the lock was broken by a page of another site: %+v", l)
	}
}
