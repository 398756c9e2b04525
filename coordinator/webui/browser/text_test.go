package browser

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
)

func TestTextAndTimesReadAsWritten(t *testing.T) {
	w := newUIHarness(t)
	w.run("spaces and line breaks", func(w *uiHarness) {
		const reason = "夜間\u3000バッチ\n10\u00a0GB"
		w.holdLock("host-a", "batch")
		tab := w.openTab(0, "#/lock/batch", desktop)
		w.runSteps(click(tab, "button", "Break…"), submitDialog(tab, reason), waitUntil(tab, element("[aria-label=History] td", reason)))
	})
	w.run("the length of a reason", func(w *uiHarness) {
		w.holdLock("host-a", "deploy")
		tab := w.openTab(0, "#/lock/deploy", desktop)
		w.runSteps(
			click(tab, "button", "Break…"), click(tab, "dialog textarea", ""), paste(tab, strings.Repeat("я", 150)),
			waitForText(tab, "The reason is too long: remove 22 characters."), pressKeys(tab, "Escape"),
			click(tab, "button", "Break…"), submitDialog(tab, strings.Repeat("я", 128)), waitForText(tab, "Lock broken"),
		)
	})
	w.run("the zone of a schedule", func(w *uiHarness) {
		tab := w.openTab(0, "#/job/tokyo", desktop)
		w.runSteps(
			w.conch("once", "tokyo", "--every", "24h", "--at", "02:30", "--tz", "Asia/Tokyo", "--", "true"),
			waitForText(tab, "every 24h at 02:30 UTC+09:00"),
		)
	})
	w.run("the year of a date", func(w *uiHarness) {
		then := time.Date(time.Now().Year()-1, time.June, 15, 0, 0, 0, 0, time.UTC)
		w.storeJob("old", sampleJobs(then, 0)["backup/main-db"])
		w.runSteps(waitForText(w.openTab(0, "#/job/old", desktop), fmt.Sprintf("14 Jun %d ", then.Year())))
	})
	w.run("due times in a pause", func(w *uiHarness) {
		then := time.Now().Add(-3 * 7 * 24 * time.Hour)
		record := sampleJobs(then, 0)["reports/weekly"]
		jobrecord.StartPause(&record, then, 0, "ann", "")
		w.storeJob("weekly", record)
		tab := w.openTab(0, "#/jobs?q=weekly", desktop)
		w.runSteps(
			waitForText(tab, "3 due times skipped by the pause"), click(tab, "td a", "weekly"), waitForText(tab, "Resume…"),
			waitForText(tab, "3 due times skipped"),
			waitUntil(tab, "document.querySelector('.strip title').textContent.includes('3 paused')"),
		)
	})
	w.run("the next attempt", func(w *uiHarness) {
		record := sampleJobs(time.Now(), 0)["reports/weekly"]
		run := record.Last()
		run.Ended, run.Exit, run.MaxAttempts, run.RetryDelayMillis = new(time.Now()), new(1), 3, (2 * time.Hour).Milliseconds()
		run.End = time.Now().Add(24 * time.Hour)
		w.storeJob("flaky", record)
		w.runSteps(waitForText(w.openTab(0, "#/job/flaky", desktop), "Next attempt in 1h 5"))
	})
	w.run("the focused row", func(w *uiHarness) {
		w.holdNumberedLocks(60)
		tab := w.openTab(0, "#/locks", windowSize{1440, 400, false})
		const isBelowHeader = `((row, header) => row.top >= header.bottom)(
			document.activeElement.getBoundingClientRect(), document.querySelector('header').getBoundingClientRect())`
		w.runSteps(waitForText(tab, "lock-059"), typeText(tab, strings.Repeat("j", 40)))
		for range 39 {
			w.runSteps(pressKeys(tab, "k"), waitUntil(tab, isBelowHeader))
		}
	})
}
