package browser

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
	"github.com/conch-lock/conch/testkit/poll"
)

// The tests in this file compare what a dialog or a command promises with what then happens.

// checkFit returns a step that checks that the open dialog, or else the page, fits the width of a phone and of a desktop. If SCREENSHOTS
// names a directory, the step saves both views there.
func checkFit(tab *Tab, name string) func() error {
	const fits = "((e) => e.scrollWidth <= e.clientWidth)(document.querySelector('dialog[open]') ?? document.documentElement)"
	return func() error {
		for _, s := range []windowSize{phone, desktop} {
			if err := runInOrder(func() error { return tab.runActions(chromedp.EmulateViewport(s.width, s.height)) },
				waitUntil(tab, fmt.Sprintf("innerWidth === %d && %s", s.width, fits))); err != nil {
				return err
			}
			dir := os.Getenv("SCREENSHOTS")
			if dir == "" {
				continue
			}
			shot, err := chromedp.Run(tab.ctx, chromedp.CaptureScreenshot())
			if err != nil {
				return err
			}
			if err := os.WriteFile(filepath.Join(dir, fmt.Sprintf("%s-%d.png", name, s.width)), shot, 0o644); err != nil {
				return err
			}
		}
		return nil
	}
}

// electPair lets db-1 lead an election with the given flags of conch elect, and db-2 wait.
func (w *uiHarness) electPair(name string, leaderFlags ...string) {
	w.t.Helper()
	for i, flags := range [][]string{leaderFlags, nil} {
		host := fmt.Sprint("db-", i+1)
		args := append([]string{"elect", name, "--ttl=5m", "--value=" + host, "--label=host=" + host}, flags...)
		w.startConch(append(args, "--", "sleep", "600")...)
		poll.Eventually(w.t, host+" to campaign", func() bool {
			e, err := w.client.ShowElection(w.t.Context(), name)
			return err == nil && e.Leader != nil && len(e.Candidates) == i
		})
	}
}

// runSuggested runs a command that the page or another command has printed.
func (w *uiHarness) runSuggested(line string) error {
	line = regexp.MustCompile(`--endpoints \S+`).ReplaceAllString(line, "") // runConch adds the flag.
	return w.runConch(strings.Fields(strings.ReplaceAll(line, `"…"`, "test"))[1:]...)
}

func TestTransferDoesWhatItsDialogSays(t *testing.T) {
	w := newUIHarness(t)
	w.run("the minimum hold time ends", func(w *uiHarness) {
		w.electPair("primary", "--at-least=30m")
		tab := w.openTab(0, "#/election/primary", desktop)
		w.runSteps(
			clickButton(tab, "Transfer leadership…"), waitForText(tab, "db-2 becomes the leader, with a higher fencing token, when db-1"),
			waitForText(tab, "The transfer ends the minimum hold time of db-1"), checkFit(tab, "transfer-level8"),
			submitDialog(tab, "x"), waitForText(tab, "Led by db-2"),
			visitView(tab, "#/audit"), waitUntil(tab, `/to session \d+ on db-2/.test(document.body.innerText)`), checkFit(tab, "audit"),
		)
	})
	w.run("the leader preempts", func(w *uiHarness) {
		w.electPair("scheduler", "--priority=5", "--preempt")
		tab := w.openTab(0, "#/election/scheduler", desktop)
		w.runSteps(
			clickButton(tab, "Transfer leadership…"), waitForText(tab, "takes the leadership back from db-2 as soon as it campaigns again"),
			checkFit(tab, "transfer-preempt"), submitDialog(tab, "x"), waitForText(tab, "term 3"), waitForText(tab, "Led by db-1"),
			waitUntil(tab, "[...document.querySelectorAll('[aria-label=History] td')].some((c) => c.innerText === 'preempted')"),
			checkFit(tab, "history-preempted"),
		)
	})
}

func TestTransferAtLevel7NamesMinimumHoldTimeAndItsRemedy(t *testing.T) {
	w := newUIHarness(t, "--max-level=7")
	w.electPair("primary", "--at-least=30m")
	tab := w.openTab(0, "#/election/primary", desktop)
	w.runSteps(
		clickButton(tab, "Transfer leadership…"), waitForText(tab, "The election has no leader for at least 2"),
		checkFit(tab, "transfer-level7"),
	)
	remedy, err := evalValue[string](tab, "document.querySelector('dialog ol code').textContent")
	w.runSteps(
		func() error { return err }, submitDialog(tab, "x"),
		waitForText(tab, "db-2 becomes the leader when the minimum hold time has ended."), checkFit(tab, "after-transfer-level7"),
		func() error { return w.runSuggested(remedy) }, waitForText(tab, "Led by db-2"),
	)

	w.electPair("scheduler", "--at-least=30m")
	out, err := w.conchOutput("elections", "transfer", "scheduler", "--to=db-2", "--reason=test")
	match := regexp.MustCompile(`it passes on in \S+, when the minimum hold time ends\nto end that time: (.*)`).FindStringSubmatch(out)
	if err != nil || match == nil {
		t.Fatalf("the transfer printed %q, error %v, want the minimum hold time, a command and no error", out, err)
	}
	w.runSteps(
		visitView(tab, "#/election/scheduler"), waitForText(tab, "The minimum hold time ends in "),
		func() error { return w.runSuggested(match[1]) }, waitForText(tab, "Led by db-2"),
	)
}

func TestDialogsTellWhatRemainsOfHoldersTimes(t *testing.T) {
	w := newUIHarness(t)
	lock := func(w *uiHarness, name string, opts ...sdk.LockOption) *sdk.Session {
		s := w.openSilentSession("host-a")
		if _, err := s.Lock(w.t.Context(), name, append(opts, sdk.WithLabels(hostLabels("host-a")))...); err != nil {
			w.t.Fatal(err)
		}
		w.queueForLock("host-b", name)
		return s
	}
	w.run("ending a session keeps the minimum hold time", func(w *uiHarness) {
		s := lock(w, "billing/export", sdk.AtLeast(30*time.Minute))
		tab := w.openTab(0, fmt.Sprint("#/session/", s.ID()), desktop)
		w.runSteps(
			clickButton(tab, "End session…"), waitForText(tab, "billing/export does not pass on for 2"),
			waitUntil(tab, "/or after (5m 0[0-3]s|[34]m)/.test(document.body.innerText)"), // The whole TTL is 5m 05s.
			checkFit(tab, "end-session"),
		)
		remedy, err := evalValue[string](tab, "document.querySelector('dialog ol code').textContent")
		w.runSteps(
			func() error { return err }, clickElement(tab, "dialog [type=checkbox]"), submitDialog(tab, "x"),
			waitForText(tab, "Session not found"), visitView(tab, "#/lock/billing%2Fexport"),
			waitForText(tab, "The minimum hold time ends in 2"),
			func() error { return w.runSuggested(remedy) }, waitForText(tab, "Held by host-b"),
		)
	})
	w.run("only the lock delay remains after Hand over now", func(w *uiHarness) {
		lock(w, "deploy", sdk.AtLeast(30*time.Minute), sdk.WithLockDelay(10*time.Minute))
		tab := w.openTab(0, "#/lock/deploy", desktop)
		w.runSteps(
			clickButton(tab, "Break…"), waitForText(tab, "The minimum hold time ends too"), checkFit(tab, "break"),
			pressKeys(tab, "Escape"),
			w.conch("sessions", "end", w.lockInfo("deploy").Holders[0].Session.String(), "--reason=test"),
			clickElement(tab, "[data-force]"), waitForText(tab, "The minimum hold time ends too"), checkFit(tab, "hand-over"),
			pressKeys(tab, "Escape"), clickElement(tab, ".act [data-break]"),
			waitForText(tab, "The lock passes on when host-a confirms its stop"),
			checkFit(tab, "end-min-hold"), pressKeys(tab, "Escape"), clickElement(tab, "[data-force]"), submitDialog(tab, "x"),
			waitForText(tab, "no longer waits for host-a"), waitForText(tab, "after the lock delay of host-a"),
			waitForNoText(tab, "confirms its stop"), checkFit(tab, "after-hand-over"),
		)
	})
	w.run("the wait for a stop counts down", func(w *uiHarness) {
		got := evalModule(w.t, w.openTab(0, "", desktop), "stopping.js",
			"[0, 50_000, 90_000].map((now) => m.whenStopped({ now }, 'a', { stopBy: 60_000, delay: 5000 }).split('within ')[1])")
		if want := `["1m 05s","15s","5s"]`; got != want {
			w.t.Errorf("the waits are %s, want %s", got, want)
		}
	})
}

func TestJobPageTellsWhatBecomesOfFailedRun(t *testing.T) {
	w := newUIHarness(t)
	w.run("a pause drops the retries", func(w *uiHarness) {
		var record once.Record
		addRun(&record, time.Now().Add(-2*time.Second), 1, new(3), "")
		record.Last().MaxAttempts = 3
		w.storeJob("export", record)
		tab := w.openTab(0, "#/job/export", desktop)
		w.runSteps(
			waitForText(tab, "a retry may still follow"), clickButton(tab, "Pause…"),
			waitForText(tab, "The failed run gets no further retry"),
			checkFit(tab, "pause"), submitDialog(tab, "x"), clickButton(tab, "Resume…"), waitForText(tab, "The failed run gets no retry."),
			checkFit(tab, "resume"), submitDialog(tab, "x"), waitForText(tab, "Job resumed."),
			waitForNoText(tab, "a retry may still follow"),
		)
		w.storeJob("import", record)
		if out, err := w.conchOutput("jobs", "pause", "import"); !strings.Contains(out, "gets no further retry") {
			w.t.Errorf("conch jobs pause printed %q, error %v, want the dropped retries", out, err)
		}
	})
	w.run("only one output is that of the first failure", func(w *uiHarness) {
		var record once.Record
		begin := daily.Period(time.Now()).Begin
		addRun(&record, begin, 1, new(28), "the disk is full")
		addRun(&record, begin.Add(time.Second), 2, new(3), "the PID file exists")
		addRun(&record, begin.Add(2*time.Second), 3, nil, "")
		if jobrecord.FirstFailure(record.Last()) == nil {
			w.t.Fatal("the record keeps no first failure, want one")
		}
		w.storeJob("report", record)
		tab := w.openTab(0, "#/job/report", desktop)
		w.runSteps(
			waitForText(tab, "Output of the first failure exit code 28"),
			waitForText(tab, "Output of an earlier failure exit code 3"),
		)
	})
	w.run("the start of a lost run is not the time of its failure", func(w *uiHarness) {
		got := evalModule(w.t, w.openTab(0, "", desktop), "jobrun.js",
			`m.describeRun({ now: 0 }, { result: 'lost', failed: true, started: 0 }, 'a').replace(/[\d:]+/, 'T')`)
		if want := `"The run that started on a at T has failed."`; got != want {
			w.t.Errorf("the message is %s, want %s", got, want)
		}
	})
}

func TestCommandsRecordIdentityOfRequesterAndOfPauser(t *testing.T) {
	s := newRepairScene(t)
	tab := s.openTab(0, "#/job/shop%2Fexport", desktop)
	s.runSteps(
		logIn(tab, s.path("ann")), waitForText(tab, "Run now…"),
		s.shell("ann", "touch repaired; conch jobs run shop/export; conch jobs pause shop/export"),
		waitUntil(tab, "document.querySelector('[data-label=\"requested by\"]')?.innerText === 'people/ann'"),
		waitForText(tab, ", by people/ann"), s.shell("ann", "conch jobs status shop/export | grep 'paused by people/ann until'"),
	)
}
