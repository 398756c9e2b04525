//go:build linux

package e2e

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/admin"
	"github.com/conch-lock/conch/sdk/once"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

// The stored crontab has the name team/web. The job of its first line has a name that is derived from the line.
const (
	unnamedCrontabLine = "CRON_TZ=UTC\n@yearly echo unnamed\n"
	namedCrontabLine   = "# conch: named --allow-run\n@yearly echo named\n"
	crontabListings    = "team/web/conch-replicas/"
	lostStandbyAlert   = "has lost a replica, and has only one left"
)

func startNamedCrontab(t *testing.T, c *cluster.Cluster, program, replica, text string) *cronReplica {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "crontab"), []byte(text), 0o600))
	return startCronOf(t, program, dir, replica, "--crontab-name", "team/web", "--quiet", endpointsFlag(c))
}

// recordNamedCrontab stores the jobs and the holder's listing of a named crontab whose standby has crashed, and the sent alerts.
func recordNamedCrontab(r *recording) any {
	t, c := r.t, r.newCluster(1)
	n, u := startSingleNode(t, c)
	client := dialCluster(t, c)
	awaitField := func(field string, count int) {
		waitFor(t, "the field "+field, func() bool { return strings.Count(fmt.Sprint(readKeys(t, client, "")), field) == count })
	}
	holder := startNamedCrontab(t, c, r.program, "holder", unnamedCrontabLine+namedCrontabLine)
	awaitField(`"holder_token"`, 1)
	awaitField(`"in_crontab"`, 2)
	awaitField(`"listed"`, 2)
	standby := startNamedCrontab(t, c, r.program, "standby", unnamedCrontabLine+namedCrontabLine)
	awaitField(`"needs_standby"`, 2)
	holder.killAll()
	standby.killAll()
	listings := readKeys(t, client, crontabListings)
	maps.DeleteFunc(listings, func(_, value string) bool { return !strings.Contains(value, `"holder_token"`) })
	endAllSessions(t, client)
	keepListings(t, client, listings)

	u.expectCode(0, "jobs notify -- true")
	awaitField(`"no_standby"`, 2)
	reports := recordReports(t, n, "", "jobs ls", "jobs status team/web/named")
	reports.requireTexts(t, `"role":"holder"`, `crontab:4"`, lostStandbyAlert)
	must(t, n.Kill())
	return reports
}

// keepListings stores the listings of killed replicas under a session with a long TTL, because a replica's own session soon expires.
func keepListings(t *testing.T, client *sdk.Client, listings map[string]string) {
	session := openStoredSession(t, client)
	for key, value := range listings {
		_, err := client.Put(timeoutContext(t, time.Minute), key, []byte(value), sdk.OwnedBy(session.ID()))
		must(t, err)
	}
}

func endAllSessions(t *testing.T, client *sdk.Client) {
	ctx, operator := timeoutContext(t, time.Minute), admin.New(client)
	for sessions, err := range operator.SessionPages(ctx, "") {
		must(t, err)
		for _, session := range sessions {
			must(t, errorOf(operator.EndSession(ctx, session.ID, admin.Intervention{Reason: "test", Force: true})))
		}
	}
}

// TestNamedCrontabOfReleaseSurvivesUpgrade checks that the jobs of a named crontab keep their positions, their holder and their alerts.
// Today's replica must then give an unchanged line the same job, and delete the job of a removed line.
func TestNamedCrontabOfReleaseSurvivesUpgrade(t *testing.T) {
	tier.Require(t, tier.CI, "starts a node on the data of each release")
	t.Parallel()
	requireShell(t)
	forEachStoredRelease(t, "crontab", func(s *storedData, reports storedReports) {
		t, c := s.t, s.newCluster(1)
		n, u := startSingleNode(t, c)
		client := dialCluster(t, c)
		reports.moveJobsToPresent(t, client)
		reports.check(t, "after the upgrade", n, reports.commands()...)
		u.expectMessage("", "jobs notify -- cat")

		records := func() []string { return slices.Sorted(maps.Keys(readKeys(t, client, once.Key("team/web/")))) }
		want := slices.DeleteFunc(records(), func(key string) bool { return key == once.Key("team/web/named") })
		if len(want) != 1 {
			t.Fatalf("the unnamed jobs have the records %q, want one record", want)
		}
		endAllSessions(t, client)
		startNamedCrontab(t, c, binary, "current", unnamedCrontabLine)
		waitForSuccess(t, "only the release's job of the unchanged line", func() error {
			if got := records(); !slices.Equal(got, want) {
				return fmt.Errorf("the records are %q, want %q", got, want)
			}
			return nil
		})
		_, base := jobrecord.SplitName(want[0])
		waitFor(t, "today's replica to list the job "+base, func() bool {
			return strings.Contains(fmt.Sprint(readKeys(t, client, crontabListings)), `"`+base+`":{`)
		})
	})
}
