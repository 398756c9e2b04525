package crontab

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk/once"
)

// expectProblem lets the time pass, and checks that a job's problem contains want, or is empty if want is.
func (c *fakeCluster) expectProblem(sinceMidnight, job, want string) {
	c.t.Helper()
	c.advanceTo(sinceMidnight)
	if got := c.problem(job); !strings.Contains(got, want) || (got == "") != (want == "") {
		c.t.Errorf("at %s, the problem of %s is %q, want %q", sinceMidnight, job, got, want)
	}
}

func TestSharedJobNameIsReportedUntilOneServiceLeaves(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		c.startReplica("shop", line("job", "10 * * * *", "1s 0"), 0)
		billing := c.startReplica("billing", line("job", "20 * * * *", "1s 0"), 0)
		c.expectProblem("19m", "job", "")
		c.expectProblem("21m", "job", "skipped its run of 2000-01-01 00:20:00")
		c.expectProblem("1h15m", "job", "skipped its run")
		billing.expectLog("no run for 00:20:00, because the job ran under another schedule on shop", 1)
		billing.signal(syscall.SIGTERM)
		c.expectProblem("2h11m", "job", "")
	})
}

func TestEditOfGraceTimeReachesMonitoring(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		r := c.startReplica("a", line("job", "10 * * * *", "1s 0"), 0)
		c.advanceTo("15m")
		r.reload(line("job --grace=30m", "10 * * * *", "1s 0"))
		c.advanceTo("16m")
		r.kill()
		c.expectProblem("1h39m", "job", "")
		c.expectProblem("1h41m", "job", "is late")
	})
}

func TestScheduleOfCanaryIsForgottenOnlyAfterOrderlyRemoval(t *testing.T) {
	for name, test := range map[string]struct {
		remove func(main, canary *fakeReplica)
		want   string
	}{
		"stopped":      {func(_, canary *fakeReplica) { canary.signal(syscall.SIGTERM) }, ""},
		"line removed": {func(_, canary *fakeReplica) { canary.reload("") }, ""},
		"crashed":      {func(_, canary *fakeReplica) { canary.kill() }, "is late"},
		"no replica left": {func(main, canary *fakeReplica) {
			main.signal(syscall.SIGTERM)
			canary.signal(syscall.SIGTERM)
		}, "is late"},
	} {
		for _, removal := range []string{"5m", "15m"} { // before and after the canary's first run
			t.Run(name+" at "+removal, func(t *testing.T) {
				simulate(t, func(c *fakeCluster) {
					main := c.startReplica("main", line("job", "0 5 * * *", "1s 0"), 0)
					c.advanceTo("1m")
					canary := c.startReplica("canary", line("job", "*/10 * * * *", "1s 0"), 0)
					c.advanceTo(removal)
					test.remove(main, canary)
					c.expectProblem("30m", "job", test.want)
				})
			})
		}
	}
}

func TestRejectedFileIsReportedOnceForEachTeam(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		text := line("a/1", nightly, "1h 0") + line("a/2", nightly, "1s 0") + line("b/1", nightly, "1s 0")
		r := c.startReplica("web", text, 0)
		c.set(func() { r.isRejected = true })
		c.expectProblem("30m", "a/1", `cannot reload on "web"`)
		c.expectProblem("30m", "a/2", "")
		c.expectProblem("30m", "b/1", `cannot reload on "web"`)
		r.reload(text)
		c.expectProblem("30m1s", "a/1", "")
	})
}

// TestUnsupportedSettingAlertsUntilItIsRepaired has a second replica on which the line works, and which must not end the alert.
func TestUnsupportedSettingAlertsUntilItIsRepaired(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		plain, mailed := line("plain", nightly, "1s 0"), "MAILTO=ops\n"+line("mailed", nightly, "1s 0")
		r := c.startReplica("web", plain+"PATH=/bin\n"+mailed, 0)
		c.startReplica("other", plain+mailed, 0)
		for minute := 1; minute < 30; minute++ {
			c.expectProblem(fmt.Sprint(minute, "m"), "mailed", `on "web" cannot follow: "no sendmail"`)
		}
		c.expectProblem("30m", "plain", "")
		r.reload(plain + mailed)
		c.expectProblem("30m21s", "mailed", "")
	})
}

func TestIdleReplicaRecordsEndOfRunWhoseMachineWasLost(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		text := line("job", nightly, "1h 0")
		lost := c.startReplica("lost", text, 0)
		c.advanceTo("30m")
		c.startReplica("idle", text, 0)
		lost.kill()
		c.expectProblem("31m", "job", "because the lock expired")
		c.edit("job", func(r *once.Record) {
			if end, _ := jobrecord.EndOf(r.Last()); end.Sub(c.midnight).Round(time.Second) != 30*time.Minute {
				c.t.Errorf("the run ended at %v, want 00:30", end)
			}
		})
	})
}
