package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/sdk/once"
	"github.com/conch-lock/conch/testkit/memcell"
)

// TestOnceWaitsForClusterDuringGraceTime calls each job at noon, in virtual time. The last try may outlast the limit by its own timeout.
func TestOnceWaitsForClusterDuringGraceTime(t *testing.T) {
	for flags, want := range map[string]time.Duration{
		"--cron @hourly":              10 * time.Minute,
		"--cron @hourly --grace 1m":   time.Minute,
		"--cron @hourly --grace 2h":   time.Hour,
		"--cron @daily --grace 12h2m": 2 * time.Minute,
		"--cron @daily":               5 * time.Second,
		"--cron @hourly --timeout 1m": time.Minute,
		"--every 24h":                 10 * time.Minute,
		"--every 2m":                  time.Minute,
	} {
		clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
			makeLeaderless(c)
			got := executeWith(c, map[string]string{"TZ": "UTC"}, strings.Fields("once x "+flags+" -- true")...)
			if took := time.Since(clitest.Noon); got.code != app.ExitNoCluster || (took-want).Abs() > 6*time.Second {
				t.Errorf("once %s: got %v after %v, want exit code 69 after about %v", flags, got, took, want)
			}
		})
	}
}

func TestOnceContinuesAfterOutageBeforeItsRun(t *testing.T) {
	for name, outage := range map[string]func(c *memcell.Node){
		"at the start": func(c *memcell.Node) {
			c.Down(true)
			time.AfterFunc(time.Minute, func() { c.Down(false) })
		},
		"before the record is read": func(c *memcell.Node) {
			memcell.On(c, func(*api.RangeRequest) memcell.Fault {
				return memcell.Fault{Lose: time.Since(clitest.Noon) < time.Minute}
			})
		},
	} {
		clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
			c.Put(once.Key("x"), "no record", 0) // The call shows that it has read the record, and starts no process.
			outage(c)
			got := execute(c, "once", "x", "--every", "1h", "--", "true")
			checkExit(t, "once with an outage "+name, got, app.ExitFailed, "waiting up to ", "delete the key")
		})
	}
}

func TestOnceDoesNotWaitForRejectedCredential(t *testing.T) {
	clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
		c.FailAll(memcell.Reject(api.Code_UNAUTHENTICATED, "the token is revoked"))
		got := execute(c, "once", "x", "--every", "1h", "--", "true")
		if took := time.Since(clitest.Noon); !strings.Contains(got.err, "revoked") || took > time.Minute {
			t.Errorf("once: got %v after %v, want the rejection without a wait for the cluster", got, took)
		}
	})
}

// TestOnlyTimeoutFlagOfLockLimitsWait waits in virtual time for a holder that leaves after a minute.
func TestOnlyTimeoutFlagOfLockLimitsWait(t *testing.T) {
	for _, tt := range []struct {
		args, variable string
		want           time.Duration
	}{
		{"lock x --timeout 2s", "", 2 * time.Second},
		{"--timeout 2s lock x", "", 2 * time.Second},
		{"locks acquire x --timeout 2s", "", 2 * time.Second},
		{"lock x --timeout 2s --wait 30s", "", 30 * time.Second},
		{"lock x --timeout 2s --try", "", 0},
		{"locks acquire x", "2s", time.Minute},
	} {
		clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
			c.Claim("x")
			holders := c.Sessions()
			defer time.AfterFunc(time.Minute, func() { c.End(holders...) }).Stop()
			got := executeWith(c, map[string]string{"CONCH_TIMEOUT": tt.variable}, strings.Fields(tt.args)...)
			if took := time.Since(clitest.Noon); took.Round(time.Second) != tt.want || (got.code == 75) != (tt.want < time.Minute) {
				t.Errorf("%s: got %v after %v, want the end of the wait after %v, and exit code 75 without the lock", tt.args, got, took, tt.want)
			}
		})
	}
}
