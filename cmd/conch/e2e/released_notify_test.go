//go:build linux

package e2e

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/tier"
)

// recordAlertDetails stores manual runs after a failed attempt, and the alerts of two notify commands in one job.
func recordAlertDetails(r *recording) any {
	t, c := r.t, r.newCluster(1)
	n, u := startSingleNode(t, c)
	u.runCommand("once backup --cron @yearly --attempts 1 --keep-stderr -- sh -c", "echo no space >&2; exit 28")
	u.runCommand("once run backup -- false")
	u.runCommand("once run backup --keep-stderr -- sh -c", "echo still none >&2; exit 1")
	u.expectAlertInJob("1", "mail", "job backup failed")
	u.expectAlertInJob("1", "chat", "job backup failed")

	client := dialCluster(t, c)
	record := readKeys(t, client, "once/backup")["once/backup"]
	for _, field := range []string{`"trigger":"manual"`, `"first":{`, `"scheduled_end":`} {
		if !strings.Contains(record, field) {
			t.Fatalf("the release stored the record %s, want it to contain %s", record, field)
		}
	}
	requireNotifyKeys(t, client, "notified/alerts/backup", "notified/alerts;0;details/backup", "notified/alerts;1/backup",
		"notified/alerts;1;details/backup", "notified/alerts;commands")
	reports := recordReports(t, n, "", "jobs status backup")
	must(t, n.Kill())
	return reports
}

// TestFirstFailureAndAlertDetailsOfReleaseSurviveUpgrade checks that the job of recordAlertDetails looks the same after a crash and an
// upgrade, and that each command finds its own alerts.
func TestFirstFailureAndAlertDetailsOfReleaseSurviveUpgrade(t *testing.T) {
	tier.Require(t, tier.CI, "starts a node on the data of each release")
	t.Parallel()
	requireShell(t)
	forEachStoredRelease(t, "alert-details", func(s *storedData, reports storedReports) {
		t, c := s.t, s.newCluster(1)
		n, u := startSingleNode(t, c)
		client := dialCluster(t, c)
		reports.moveJobsToPresent(t, client)
		reports.check(t, "after the upgrade", n, reports.commands()...)

		// A command keeps its slot in any order. Only the token of the latest run may change.
		alerts := readKeys(t, client, "notified/")
		u.expectAlertInJob("2", "chat", "")
		u.expectAlertInJob("2", "mail", "")
		alerts["notified/alerts;commands"] = strings.ReplaceAll(alerts["notified/alerts;commands"], `"run":"1"`, `"run":"2"`)
		if got := readKeys(t, client, "notified/"); !maps.Equal(got, alerts) {
			t.Errorf("after two passes without a message, the keys are\n%q\nwant those of the release:\n%q", got, alerts)
		}
		u.runCommand("once run backup -- true")
		u.expectAlertInJob("3", "mail", "job backup has recovered")
		u.expectAlertInJob("3", "chat", "job backup has recovered")
	})
}

const (
	notifyAll      = "jobs notify -- cat"
	sentWarningKey = "notified/default;0;warnings/lost//sent"
)

// recordWarnings stores a warning of the cluster that was sent, and another whose message has failed.
func recordWarnings(r *recording) any {
	t, c := r.t, r.newCluster(1)
	n, u := startSingleNode(t, c)
	u.runCommand("elect sent --once -- false")
	u.expectMessage("warning: election sent has no leader", notifyAll)
	u.runCommand("elect unsent --once -- false")
	u.runCommand("jobs notify -- false")
	requireNotifyKeys(t, dialCluster(t, c), "notified/default;0;unsent/warning/lost//unsent", sentWarningKey)
	reports := recordReports(t, n, "", "elections ls")
	must(t, n.Kill())
	return reports
}

// TestSentWarningsAndUnsentMessagesOfReleaseSurviveUpgrade checks that the first warning of recordWarnings is not repeated after a crash
// and an upgrade, and that the second is sent.
func TestSentWarningsAndUnsentMessagesOfReleaseSurviveUpgrade(t *testing.T) {
	tier.Require(t, tier.CI, "starts a node on the data of each release")
	t.Parallel()
	requireShell(t)
	forEachStoredRelease(t, "warnings", func(s *storedData, reports storedReports) {
		t, c := s.t, s.newCluster(1)
		n, u := startSingleNode(t, c)
		client := dialCluster(t, c)
		reports.moveJobsToPresent(t, client)
		reports.check(t, "after the upgrade", n, reports.commands()...)
		// A warning ends some time after the failure, so both leaders fail again.
		u.runCommand("elect sent --once -- false")
		u.runCommand("elect unsent --once -- false")
		u.expectMessage("warning: election unsent has no leader", notifyAll)
		requireNotifyKeys(t, client, sentWarningKey, "notified/default;0;warnings/lost//unsent")
		if s.isNewest() {
			u.program = s.release.NeedProgram(t)
			u.expectMessage("", notifyAll)
			u.program = binary
		}

		u.runCommand("elections rm sent")
		u.expectMessage("conch status no longer warns: election sent has no leader", notifyAll)
		requireNotifyKeys(t, client, "notified/default;0;warnings/lost//unsent")
	})
}

func requireNotifyKeys(t *testing.T, client *sdk.Client, want ...string) {
	t.Helper()
	if got := slices.Sorted(maps.Keys(readKeys(t, client, "notified/"))); !slices.Equal(got, want) {
		t.Fatalf("conch jobs notify has left the keys %q, want %q", got, want)
	}
}

// expectAlertInJob is like expectAlert for one command, which runs in the job alerts under a fencing token.
func (u *scriptUser) expectAlertInJob(token, channel, want string) {
	u.t.Helper()
	u.expectMessage(want, "jobs notify -- env CHANNEL="+channel+" cat",
		"CONCH_LOCK=alerts", "CONCH_PERIOD=2026-01-01T00:00:00Z", "CONCH_TOKEN="+token)
}
