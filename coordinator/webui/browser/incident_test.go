package browser

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
	"github.com/conch-lock/conch/testkit/poll"
)

// The tests in this file read the page while a host is dead or hung.

var daily = once.Schedule{Every: 24 * time.Hour}

// addRun records the attempt that is due at a time. exit is nil for a run that has no end.
func addRun(r *once.Record, at time.Time, token sdk.Token, exit *int, output string) {
	run, _ := r.Next(daily, at, true)
	run.Host, run.Started, run.Token = "host-a", at, uint64(token)
	r.Put(daily, run)
	if exit != nil {
		jobrecord.EndRun(r, run, time.Second, exit)
		jobrecord.KeepStderr(r, run.Token, output)
	}
}

// runOnFrozenHost stores a job whose run holds its lock on a host that never confirms a stop.
func (w *uiHarness) runOnFrozenHost(name string, record once.Record) {
	w.t.Helper()
	lock, err := w.openSilentSession("host-a").Lock(w.t.Context(), name, sdk.WithLabels(hostLabels("host-a")))
	if err != nil {
		w.t.Fatal(err)
	}
	addRun(&record, time.Now(), lock.Token(), nil, "")
	w.storeJob(name, record)
}

func TestActionIsNotReportedAsDoneBeforeItIs(t *testing.T) {
	w := newUIHarness(t)
	w.run("a run on a frozen host", func(w *uiHarness) {
		w.runOnFrozenHost("export", once.Record{})
		tab := w.openTab(0, "#/job/export", desktop)
		w.runSteps(
			clickButton(tab, "Stop run…"), submitDialog(tab, "x"),
			waitForText(tab, "Waiting for host-a to confirm that the run has stopped."),
			waitForText(tab, "The job cannot run"), clickButton(tab, "Hand over now…"), submitDialog(tab, "x"),
			waitForText(tab, "no longer waits for host-a"), waitForNoText(tab, "The job cannot run"),
		)
	})
	w.run("a run whose row is updated after its host has confirmed the stop", func(w *uiHarness) {
		got := evalModule(w.t, w.openTab(0, "", desktop), "jobrun.js", `['running', 'lost'].map((result) => {
			const last = { host: 'host-a', started: 0, token: '7', result };
			const view = { now: 0, picture: { tables: { jobs: { rows: new Map([['export', { last }]]) } } } };
			return m.stopQuestion(view, { name: 'export' }, last).done(view);
		})`)
		if want := `["Waiting for host-a to confirm that the run has stopped.","The run has lost its lock."]`; got != want {
			w.t.Errorf("the messages are %s, want %s", got, want)
		}
	})
	w.run("a break whose response is replaced by a proxy", func(w *uiHarness) {
		w.holdLock("host-a", "deploy")
		tab := w.openTab(0, "#/lock/deploy", desktop)
		w.runSteps(
			interceptCalls(tab, "/BreakLock", "send().then(() => new Response('<h1>Bad Gateway</h1>', { status: 502, "+
				"headers: { 'Content-Type': 'text/html' } }))"),
			clickButton(tab, "Break…"), submitDialog(tab, "x"),
			waitForText(tab, "check before you retry. (The response has the status 502"),
			waitForText(tab, "Free."), runScript(tab, "window.intercept = false"), clickButton(tab, "Break lock"),
			waitForText(tab, "Lock broken: host-a no longer holds it."),
		)
	})
	w.run("a request without a response", func(w *uiHarness) {
		w.holdLock("host-a", "frozen")
		tab := w.openTab(0, "#/lock/frozen", desktop)
		w.runSteps(
			interceptCalls(tab, "/BreakLock", "new Promise((_, fail) => options.signal?.addEventListener('abort', "+
				"() => fail(options.signal.reason)))"),
			clickButton(tab, "Break…"), submitDialog(tab, "x"),
			waitForText(tab, "No response from the node. The action may have succeeded"),
		)
	})
	w.run("a run and a pause whose responses are lost", func(w *uiHarness) {
		w.startReplica("CONCH_ALLOW_RUN=true\n# conch: report\n0 0 1 1 * true\n")
		tab := w.openTab(0, "#/job/report", desktop)
		const lose = "send().then(() => Promise.reject(new TypeError('lost')))"
		const offersNoRetry = "document.querySelector('dialog[open] menu').innerText.trim() === 'Close'"
		w.runSteps(
			interceptCalls(tab, "/Acquire", lose), clickButton(tab, "Run now…"), submitDialog(tab, "x"),
			waitForText(tab, "The action may have succeeded"), waitUntil(tab, offersNoRetry),
			clickButton(tab, "Close"), waitForHealthyJob(tab),
		)
		tab = w.openTab(0, "#/job/report", desktop)
		w.runSteps(
			interceptCalls(tab, "/Txn", lose), clickButton(tab, "Pause…"), submitDialog(tab, "x"),
			waitForText(tab, "The action may have succeeded"), waitUntil(tab, offersNoRetry), waitForText(tab, "Resume…"),
		)
	})
	w.run("an action in a list", func(w *uiHarness) {
		id := w.openSession("host-z").ID()
		tab := w.openTab(0, "#/sessions?q=host-z", desktop)
		w.runSteps(clickButton(tab, "End…"), submitDialog(tab, "x"), waitForText(tab, fmt.Sprintf("Session %d ended.", id)))
	})
}

func TestSilentCandidateIsShownAndNeverPreselected(t *testing.T) {
	w := newUIHarness(t)
	if _, err := w.openSilentSession("db-1").Campaign(t.Context(), "primary", nil, sdk.WithLabels(hostLabels("db-1"))); err != nil {
		t.Fatal(err)
	}
	w.lockSilently("deploy")
	standby := w.startConch("elect", "primary", "--ttl=1m", "--label=host=db-2", "--value=second")
	tab := w.openTab(0, "#/election/primary", desktop)
	w.runSteps(waitForText(tab, "1 candidate waiting"))
	w.runSteps(func() error { return standby.Signal(syscall.SIGSTOP) }) // As with a dead machine, the connection stays open.
	alive := w.openSession("db-3")
	go func() { _, _ = alive.Campaign(t.Context(), "primary", nil, sdk.WithLabels(hostLabels("db-3"))) }() // ends with the test
	w.runSteps(
		visitView(tab, "#/lock/deploy"), waitUntil(tab, element("[data-table=holders] td", "last heard")),
		waitUntil(tab, element("[data-table=queue] td", "last heard")), switchView(tab, "4"), waitForText(tab, "last heard"),
		visitView(tab, "#/election/primary"), waitForText(tab, "2 candidates waiting"), waitForText(tab, "keep-alive overdue"),
		clickButton(tab, "Transfer leadership…"), waitUntil(tab, element("dialog label:has(:checked)", "db-3")),
		click(tab, "dialog label", "db-2"), submitDialog(tab, "x"), waitForText(tab, "db-2 may be down"), waitForText(tab, "Led by db-1"),
	)
	e, err := w.client.ShowElection(t.Context(), "primary")
	if err != nil {
		t.Fatal(err)
	}
	if out, _ := w.conchOutput("elections", "transfer", "primary", "--to=second", fmt.Sprint("--token=", e.Token+1)); !strings.Contains(out,
		"may be down") {
		t.Errorf("conch elections transfer printed %q, want a warning that the candidate may be down", out)
	}
	w.runSteps(
		click(tab, "dialog label", "although its keep-alive is overdue"), clickButton(tab, "Transfer leadership"),
		waitForText(tab, "db-2 becomes the leader when db-1 has stopped."),
	)
}

func TestBadNewsAppearsUnderRestingPointer(t *testing.T) {
	w := newUIHarness(t)
	var failed once.Record
	addRun(&failed, time.Now(), 1, new(3), "")
	w.storeJob("backup", failed)
	tab := w.openTab(0, "#/jobs", desktop)
	w.runSteps(w.runJob("cleanup"), w.runJob("export"), waitForText(tab, "export"), pointAt(tab, "[data-table=jobs] td", "backup"))
	w.storeJob("export", failed)
	w.runSteps(
		waitUntil(tab, "document.querySelector('[data-table=jobs] tbody tr:nth-child(2)').innerText.includes('export')"),
		switchView(tab, "1"), pointAt(tab, "[data-table=look] td", "backup"), w.nodes.Nodes()[2].Kill,
		waitUntil(tab, element("[data-table=look] td", "node down")),
	)
}

func TestOutputBelongsToItsRun(t *testing.T) {
	w := newUIHarness(t)
	var record once.Record
	yesterday := daily.Period(time.Now()).Begin.Add(-time.Hour)
	for attempt := range 5 {
		addRun(&record, yesterday.Add(time.Duration(attempt)*time.Minute), sdk.Token(1000+attempt), new(3),
			strings.Repeat("copying\n", 100)+"the disk is full")
	}
	addRun(&record, yesterday.Add(10*time.Minute), 1010, new(0), "")
	w.runOnFrozenHost("export", record)
	tab := w.openTab(0, "#/job/export", desktop)
	const showsEnd = "[...document.querySelectorAll('.value')].every((e) => " +
		"e.scrollHeight > e.clientHeight && e.lastElementChild?.getBoundingClientRect().bottom <= e.getBoundingClientRect().bottom)"
	w.runSteps(
		waitForText(tab, "Output of an earlier failure exit code 3, started "), waitUntil(tab, showsEnd),
		waitForText(tab, "3 earlier not kept"),
		clickButton(tab, "Stop run…"), submitDialog(tab, "it hangs"), waitForText(tab, "Stopped by the web UI on n1: it hangs"),
		waitForNoText(tab, "Output of the"),
	)

	var paused once.Record
	began := daily.Period(time.Now()).Begin.AddDate(0, 0, -3)
	addRun(&paused, began, 1, new(0), "")
	jobrecord.StartPause(&paused, began.Add(time.Hour), 0, "ann", "")
	w.storeJob("report", paused)
	w.runSteps(
		visitView(tab, "#/job/report"), waitForText(tab, "3 due times skipped"),
		w.conch("jobs", "resume", "report"), w.conch("jobs", "pause", "report", "--reason=again"),
		waitForText(tab, ": again"), waitForText(tab, "3 due times skipped"),
	)
}

func TestWhateverBlocksLockCanBeFoundAndFreed(t *testing.T) {
	w := newUIHarness(t)
	w.lockSilently("deploy")
	tab := w.openTab(0, "#/lock/report", desktop)
	w.runSteps(
		w.conch("lock", "report", "--at-least=1h", "--", "true"), waitForText(tab, "The minimum hold time ends in "),
		clickButton(tab, "Break…"), submitDialog(tab, "x"), waitForText(tab, "Free."), w.conch("lock", "report", "--try", "--", "true"),
	)
	holder := w.lockInfo("deploy").Holders[0]
	w.runSteps(
		w.conch("sessions", "end", holder.Session.String(), "--reason=x"),
		visitView(tab, "#/host/host-a"), waitForText(tab, "host-a is stopping"),
		visitView(tab, "#/locks?q=host-a"), waitForText(tab, "host-a is stopping"),
	)
}

func TestFailoverGoesOnlyToNodeThatResponds(t *testing.T) {
	w := newUIHarness(t)
	nodes := w.nodes.Nodes()
	var tabs []*Tab
	for range 4 {
		tab := w.openTab(0, "#/cluster", desktop)
		w.runSteps(waitForText(tab, "3 of 3 up"))
		tabs = append(tabs, tab)
	}
	w.runSteps(nodes[0].Kill, nodes[1].Kill)
	poll.Eventually(t, "a link to only the surviving node", func() bool {
		text, _ := evalValue[string](tabs[0], "[...document.querySelectorAll('.banner a')].map((a) => a.innerText).join() || location.host")
		return text == nodes[2].Endpoint
	})
	for _, tab := range tabs {
		w.runSteps(waitUntil(tab, fmt.Sprintf("location.host === %q", nodes[2].Endpoint)), waitForText(tab, "No leader"))
	}
}

// TestFailoverOffersLinksIfNoIconLoads covers a browser that does not trust the other nodes' certificates, and so cannot load their icons.
func TestFailoverOffersLinksIfNoIconLoads(t *testing.T) {
	w := newUIHarness(t)
	nodes := w.nodes.Nodes()
	tab := w.openTab(0, "#/cluster", desktop)
	w.runSteps(
		waitForText(tab, "3 of 3 up"), runScript(tab, "window.Image = class { removeAttribute() {} }"), nodes[0].Kill,
		waitForText(tab, "No other node has responded"), click(tab, ".banner a", nodes[1].Endpoint), waitForText(tab, "2 of 3 up"),
	)
}
