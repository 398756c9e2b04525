//go:build linux

package e2e

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/sdk"
)

// TestFirstFailureAndAlertDetailsOfReleaseSurviveUpgrade has a release record manual runs after a failed attempt, and the alerts of two
// notify commands in one job. After a crash and an upgrade, the job must look the same, and each command must find its own alerts.
func TestFirstFailureAndAlertDetailsOfReleaseSurviveUpgrade(t *testing.T) {
	t.Parallel()
	for _, r := range released.Since("1.6.0") {
		t.Run(r.Commit, func(t *testing.T) {
			old := r.NeedProgram(t)
			requireShell(t)
			f, n := newSingleNodeCluster(t, old)
			u, client := &scriptUser{t: t, program: old, endpoint: n.Endpoint}, dialCluster(t, f.Cluster)
			u.runCommand("once backup --cron @yearly --attempts 1 --keep-stderr -- sh -c", "echo no space >&2; exit 28")
			u.runCommand("once run backup -- false")
			u.runCommand("once run backup --keep-stderr -- sh -c", "echo still none >&2; exit 1")
			u.expectAlertInJob("1", "mail", "job backup failed")
			u.expectAlertInJob("1", "chat", "job backup failed")

			record, alerts := readKeys(t, client, "once/backup")["once/backup"], readKeys(t, client, "notified/")
			for _, field := range []string{`"trigger":"manual"`, `"first":{`, `"scheduled_end":`} {
				if !strings.Contains(record, field) {
					t.Fatalf("the release stored the record %s, want it to contain %s", record, field)
				}
			}
			wantKeys := []string{
				"notified/alerts/backup", "notified/alerts;0;details/backup", "notified/alerts;1/backup",
				"notified/alerts;1;details/backup", "notified/alerts;commands",
			}
			if got := slices.Sorted(maps.Keys(alerts)); !slices.Equal(got, wantKeys) {
				t.Fatalf("the release stored the keys %q, want %q", got, wantKeys)
			}
			before := parseJSONLines([]byte(mustRun(t, old, n, "-o json jobs status backup")))

			must(t, n.Kill())
			n.Binary, u.program = binary, binary
			f.startNodes(n)
			after := parseJSONLines([]byte(mustRun(t, binary, n, "-o json jobs status backup")))
			for _, d := range findDifferencesExcept(readPosition, "", before, after) {
				t.Errorf("after the upgrade, the status of the job differs from the release: %s", d)
			}

			// A command keeps its slot in any order. Only the token of the latest run may change.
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
}

// TestSentWarningsAndUnsentMessagesOfReleaseSurviveUpgrade has a release send a warning of the cluster, and fail to send another.
// After a crash and an upgrade, the first warning must not be repeated, and the second must be sent.
func TestSentWarningsAndUnsentMessagesOfReleaseSurviveUpgrade(t *testing.T) {
	t.Parallel()
	for _, r := range released.Since("1.7.0") {
		t.Run(r.Commit, func(t *testing.T) {
			old := r.NeedProgram(t)
			requireShell(t)
			f, n := newSingleNodeCluster(t, old)
			u, client := &scriptUser{t: t, program: old, endpoint: n.Endpoint}, dialCluster(t, f.Cluster)
			expectKeys := func(want ...string) {
				t.Helper()
				if got := slices.Sorted(maps.Keys(readKeys(t, client, "notified/"))); !slices.Equal(got, want) {
					t.Fatalf("%s has left the keys %q, want %q", u.program, got, want)
				}
			}
			const notify, sent = "jobs notify -- cat", "notified/default;0;warnings/lost//sent"
			u.runCommand("elect sent --once -- false")
			u.expectMessage("warning: election sent has no leader", notify)
			u.runCommand("elect unsent --once -- false")
			u.runCommand("jobs notify -- false")
			expectKeys("notified/default;0;unsent/warning/lost//unsent", sent)

			must(t, n.Kill())
			n.Binary, u.program = binary, binary
			f.startNodes(n)
			u.expectMessage("warning: election unsent has no leader", notify)
			expectKeys(sent, "notified/default;0;warnings/lost//unsent")
			u.program = old
			u.expectMessage("", notify)

			u.program = binary
			u.runCommand("elections rm sent")
			u.expectMessage("conch status no longer warns: election sent has no leader", notify)
			expectKeys("notified/default;0;warnings/lost//unsent")
		})
	}
}

// expectAlertInJob is like expectAlert for one command, which runs in the job alerts under a fencing token.
func (u *scriptUser) expectAlertInJob(token, channel, want string) {
	u.t.Helper()
	u.expectMessage(want, "jobs notify -- env CHANNEL="+channel+" cat",
		"CONCH_LOCK=alerts", "CONCH_PERIOD=2026-01-01T00:00:00Z", "CONCH_TOKEN="+token)
}

// readKeys returns the keys under a prefix, with their values.
func readKeys(t *testing.T, client *sdk.Client, prefix string) map[string]string {
	t.Helper()
	found, err := client.Range(timeoutContext(t, time.Minute), sdk.Prefix(prefix))
	must(t, err)
	values := map[string]string{}
	for _, kv := range found.KVs {
		values[kv.Key] = string(kv.Value)
	}
	return values
}
