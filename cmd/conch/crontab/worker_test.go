package crontab

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
)

func (c *fakeCluster) expectCalls(want int) {
	c.t.Helper()
	if c.calls != want {
		c.t.Errorf("the schedulers started %d conch once processes, want %d", c.calls, want)
	}
}

func (c *fakeCluster) expectWrites(when string, want int) {
	c.t.Helper()
	if c.writes != want {
		c.t.Errorf("%s, the schedulers have written the job record %d times, want %d", when, c.writes, want)
	}
}

func TestOnlyOneReplicaStartsProcessForDueJob(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		text := line("job --attempts=3", nightly, "5m 0")
		c.startReplica("a", text, 0)
		c.startReplica("b", text, 0)
		c.advanceTo("12m")
		late := c.startReplica("c", text, 0)
		c.advanceTo("1h")
		c.expectRuns("5m 0 in 10m..10m1s")
		c.expectCalls(1)
		late.expectLog("job: skipped, already started on", 1)
	})
}

func TestJobScheduleIsWrittenOnlyWhenNewOrChanged(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		c.startReplica("a", line("job", nightly, "1s 0"), 0)
		c.advanceTo("2s")
		c.expectWrites("after the first start", 1)
		c.replicas[0].kill()
		r := c.startReplica("b", line("job", nightly, "1s 0"), 0)
		c.advanceTo("11m")
		r.reload(line("job", nightly, "2s 0"))
		c.advanceTo("12m")
		c.expectWrites("after a restart, a run and a new command", 1)
		r.reload(line("job", "0 5 * * *", "2s 0"))
		c.advanceTo("13m")
		c.expectWrites("after a new schedule", 2)
	})
}

func TestReplicasWithConflictingSchedulesEachWriteJobRecordOnce(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		c.startReplica("a", line("job --attempts=5", nightly, "1s 1"), 0)
		c.advanceTo("10m30s")
		c.startReplica("b", line("job --attempts=5", "0 5 * * *", "1s 1"), 0)
		c.advanceTo("1h")
		c.expectWrites("after two loads", 2)
	})
}

func TestDeletedJobRecordIsRecreatedWithoutMissedPeriods(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		c.startReplica("a", line("job", "*/10 * * * *", "1s 0"), 0)
		c.advanceTo("35m")
		c.set(func() { c.put("job", nil) })
		c.advanceTo("41m")
		c.edit("job", func(r *once.Record) {
			if len(r.Runs) != 1 || r.Last().Missed != 0 {
				c.t.Errorf("the recreated job record has the runs %+v, want one run with Missed = 0", r.Runs)
			}
		})
	})
}

func TestRestartRunsMissedJobOnlyIfAlreadyScheduledAndWithinGraceTime(t *testing.T) {
	for _, test := range []struct {
		name, before, restart string
		want                  []string
	}{
		{"a declared job within its grace time", nightly, "19m", []string{"1s 0 in 19m..19m1s"}},
		{"a declared job after its grace time", nightly, "20m", nil},
		{"a job that was not installed", "", "11m", nil},
		{"a job that had another schedule", "0 5 * * *", "11m", nil},
	} {
		t.Run(test.name, func(t *testing.T) {
			simulate(t, func(c *fakeCluster) {
				if test.before != "" {
					r := c.startReplica("a", line("job", test.before, "1s 0"), 0)
					c.advanceTo("9m")
					r.kill()
				}
				c.advanceTo(test.restart)
				c.startReplica("b", line("job", nightly, "1s 0"), 0)
				c.advanceTo("1h")
				c.expectRuns(test.want...)
			})
		})
	}
}

func TestJobRunsAfterOutageOnlyWithinGraceTime(t *testing.T) {
	for end, want := range map[string][]string{"19m50s": {"1s 0 in 19m50s..19m51s"}, "20m5s": nil} {
		t.Run(end, func(t *testing.T) {
			simulate(t, func(c *fakeCluster) {
				r := c.startReplica("a", line("job", nightly, "1s 0"), 0)
				c.advanceTo("9m")
				c.set(func() { c.readErr = sdk.ErrUnreachable })
				c.advanceTo(end)
				c.set(func() { c.readErr = nil })
				c.advanceTo("1h")
				c.expectRuns(want...)
				r.expectLog("cannot run until this is resolved", 1)
				r.expectLog("available again", 1)
				r.expectLog("not called for 00:10:00, because the grace time has passed", 1-len(want))
			})
		})
	}
}

func TestNoneOfManyDueJobsRunsAfterOutageBeyondGraceTime(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		r := c.startReplica("a", nightlyJobs(40, "--grace=30s", "1s 0"), 0)
		c.advanceTo("9m")
		c.set(func() { c.readErr, c.latency = sdk.ErrUnreachable, 5*time.Second })
		c.advanceTo("10m45s")
		c.set(func() { c.readErr, c.latency = nil, 0 })
		c.advanceTo("15m")
		c.expectRuns()
		r.expectLog("cannot run until this is resolved", 1)
	})
}

func TestPermissionErrorForJobIsLoggedWhenCrontabLoads(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		c.readErr = sdk.ErrPermissionDenied
		r := c.startReplica("a", line("job", nightly, "1s 0"), 0)
		c.advanceTo("1s")
		r.expectLog("job cannot run until this is resolved: permission denied", 1)
		c.advanceTo("9m")
		r.expectLog("permission denied", 1)
		c.advanceTo("12m")
		c.set(func() { c.readErr = nil })
		c.advanceTo("1h")
		c.expectRuns("1s 0 in 12m..13m")
	})
}

func TestJobRunsEvenIfWritingItsScheduleFails(t *testing.T) {
	for _, cause := range []error{sdk.ErrNoSpace, sdk.ErrNoLeader} {
		simulate(t, func(c *fakeCluster) {
			c.writeErr = cause
			c.startReplica("a", line("job", nightly, "1s 0"), 0)
			c.advanceTo("11m")
			c.expectRuns("1s 0 in 10m..10m1s")
		})
	}
}

func TestJobStartsLateAfterProcessCreationFailsTemporarily(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		r := c.startReplica("a", line("job", nightly, "1s 0"), 0)
		c.set(func() { r.startErr = errors.New("too many processes") })
		c.advanceTo("10m10s")
		c.set(func() { r.startErr = nil })
		c.advanceTo("11m")
		c.expectRuns("1s 0 in 10m10s..10m16s")
		r.expectLog("too many processes", 1)
	})
}

func TestRunDueWhileJobIsPausedIsSkippedNotDelayed(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		r := c.startReplica("a", line("job", "10 * * * *", "1s 0"), 0)
		c.advanceTo("1m")
		c.edit("job", func(r *once.Record) { jobrecord.StartPause(r, time.Now(), 11*time.Minute, "ops", "") })
		c.advanceTo("1h11m")
		c.expectRuns("1s 0 in 1h10m..1h10m1s")
		c.expectCalls(1)
		r.expectLog("job: skipped, paused by ops", 1)
	})
}

func TestReplicaWithFastClockWaitsBrieflyForClusterClock(t *testing.T) {
	for lag, want := range map[time.Duration]string{3 * time.Second: "1s 0 in 10m3s..10m4s", time.Minute: "1s 0 in 10m5s..10m6s"} {
		simulate(t, func(c *fakeCluster) {
			c.lag = lag
			c.startReplica("a", line("job", nightly, "1s 0"), 0)
			c.advanceTo("12m")
			c.expectRuns(want)
		})
	}
}

func TestRunSkippedBecauseOfClockSkewIsLogged(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		r := c.startReplica("a", line("job", "10 * * * *", "1s 0"), 0)
		c.advanceTo("11m")
		c.set(func() { c.lag = 30 * time.Minute })
		c.advanceTo("1h11m")
		r.expectLog("this machine's clock is 30m0s ahead", 1)
	})
}

func TestRunWaitsForPreviousRunBeyondGraceTimeAndThroughOutage(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		text := line("job --grace=1m", "10,20 0 * * *", "15m 0")
		c.startReplica("a", text, 0)
		c.startReplica("b", text, 0)
		c.advanceTo("23m") // An outage after the grace time must not drop the waiting run.
		c.set(func() { c.readErr = sdk.ErrUnreachable })
		c.advanceTo("23m10s")
		c.set(func() { c.readErr = nil })
		c.advanceTo("1h")
		c.expectRuns("15m 0 in 10m..10m1s", "15m 0 in 25m..25m2s")
		c.expectCalls(2)
		for _, r := range c.replicas {
			r.expectLog("not called", 0)
		}
	})
}

func TestQueuedRunSurvivesOutageAtEndOfPreviousRun(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		c.startReplica("a", line("job --grace=1m", "10,20 0 * * *", "15m 0"), 0)
		c.advanceTo("24m55s")
		c.set(func() { c.readErr = sdk.ErrUnreachable })
		c.advanceTo("25m10s")
		c.set(func() { c.readErr = nil })
		c.advanceTo("1h")
		c.expectRuns("15m 0 in 10m..10m1s", "15m 0 in 25m10s..25m11s")
	})
}

func TestOverloadedReplicaLogsEachDueTimeThatItMisses(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		const jobs = 100
		r := c.startReplica("a", strings.ReplaceAll(nightlyJobs(jobs, "", "1s 0"), nightly, "10,11 0 * * *"), 0)
		c.advanceTo("9m")
		c.set(func() { c.latency = 500 * time.Millisecond })
		c.advanceTo("30m")
		missed := 2*jobs - len(c.runs)
		logged := strings.Count(strings.Join(r.log, "\n"), "not called for 00:10:00, because it was still waiting")
		if logged == 0 || logged < missed-minStarting { // A call that is starting at 00:11 counts for that due time.
			c.t.Errorf("%d of %d missed due times were logged, want at least %d", logged, missed, max(1, missed-minStarting))
		}
	})
}

func TestRetriesAlternateBetweenReplicasUpToAttemptLimit(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		text := line("job --attempts=3", nightly, "1m 1")
		c.startReplica("a", text, 0)
		c.startReplica("b", text, 0)
		c.advanceTo("1h")
		c.expectRuns("1m 1 in 10m..10m1s", "1m 1 in 11m1s..11m3s", "1m 1 in 12m4s..12m8s")
		c.expectCalls(3)
		if len(c.runs) == 3 && (c.runs[0].replica == c.runs[1].replica || c.runs[1].replica == c.runs[2].replica) {
			c.t.Errorf("the runs are %v, want each retry on another replica than the attempt before it", c.runs)
		}
	})
}

func TestNewReplicaRetriesRunOfKilledReplicaEvenAfterGraceTime(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		text := line("job --attempts=2", nightly, "1h 0")
		old := c.startReplica("old", text, 0)
		c.advanceTo("40m")
		c.startReplica("new", text, 0)
		c.advanceTo("41m")
		old.kill()
		c.advanceTo("3h")
		c.expectRuns("1h 0 in 10m..10m1s", "1h 0 in 41m1s..41m2s")
	})
}

func TestEnablingRetryRerunsOnlyRecentFailure(t *testing.T) {
	const first = "1s 1 in 10m..10m1s"
	for edited, want := range map[string][]string{"24m": {first, "1s 0 in 24m..24m1s"}, "26m": {first}} {
		simulate(t, func(c *fakeCluster) {
			r := c.startReplica("a", line("job", nightly, "1s 1"), 0)
			c.advanceTo(edited)
			r.reload(line("job --retry", nightly, "1s 0"))
			c.advanceTo("1h")
			c.expectRuns(want...)
		})
	}
}

func TestJobRetriesUseReloadedCrontab(t *testing.T) {
	const first = "1m 1 in 10m..10m1s"
	for name, test := range map[string]struct {
		text string
		want []string
	}{
		"a corrected command": {line("job --retry", nightly, "1s 0"), []string{first, "1s 0 in 11m1s..11m3s"}},
		"no more retries":     {line("job", nightly, "1m 1"), []string{first}},
		"a removed line":      {"", []string{first}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(c *fakeCluster) {
				r := c.startReplica("a", line("job --retry", nightly, "1m 1"), 0)
				c.advanceTo("10m30s")
				r.reload(test.text)
				c.advanceTo("1h")
				c.expectRuns(test.want...)
			})
		})
	}
}

func TestCrontabEditReplacesCommandWaitingForLock(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		c.holders["job"] = foreignToken
		r := c.startReplica("a", line("job", nightly, "1s 0 old"), 0)
		c.advanceTo("30m")
		r.reload(line("job", nightly, "1s 0 new"))
		c.advanceTo("31m")
		c.set(func() { delete(c.holders, "job") })
		c.advanceTo("32m")
		c.expectRuns("1s 0 new in 31m..31m1s")
		c.expectCalls(2)
	})
}

func TestEachRunSkippedBehindHungRunIsLogged(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		const schedule = "10,20,30,40 0 * * *"
		r := c.startReplica("a", line("job", schedule, "35m 0"), 0)
		for i, at := range []string{"15m", "25m", "26m"} { // An edit is no due time, and hides none.
			c.advanceTo(at)
			r.reload(line("job", schedule, "1s 0 "+strings.Repeat("x", i+1)))
		}
		c.advanceTo("1h")
		c.expectRuns("35m 0 in 10m..10m1s", "1s 0 xxx in 45m..45m2s")
		r.expectLog("not called for 00:20:00, because an earlier call has not ended", 1)
		r.expectLog("not called for 00:30:00, because an earlier call has not ended", 1)
		r.expectLog("not called", 2)
	})
}

func TestDueTimeThatAnotherReplicaRanIsNotLoggedAsMissed(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		text := line("job", "10,20 0 * * *", "1s 0")
		full := c.startReplica("full", line("hog", "5 0 * * *", "30m 0")+text, 1)
		c.advanceTo("11m")
		full.expectLog("job: waiting, because this replica is at its limit", 1)
		c.startReplica("idle", text, 0)
		c.advanceTo("1h")
		c.expectRuns("30m 0 in 5m..5m1s", "1s 0 in 11m..11m1s", "1s 0 in 20m..20m1s")
		full.expectLog("not called", 0)
	})
}

func TestRestartDoesNotCatchUpOnRunDueWhileJobWasPaused(t *testing.T) {
	const first = "1s 0 in 10m..10m1s"
	for paused, want := range map[string][]string{"1h9m": {first}, "1h11m": {first, "1s 0 in 1h15m..1h15m1s"}} {
		simulate(t, func(c *fakeCluster) {
			text := line("job", "10 * * * *", "1s 0")
			old := c.startReplica("old", text, 0)
			c.advanceTo("1h")
			old.kill()
			c.advanceTo(paused)
			c.edit("job", func(r *once.Record) { jobrecord.StartPause(r, time.Now(), 0, "ops", "") })
			c.advanceTo("1h13m")
			c.edit("job", func(r *once.Record) { jobrecord.EndPause(r, time.Now(), false) })
			c.advanceTo("1h15m")
			c.startReplica("new", text, 0)
			c.advanceTo("2h")
			c.expectRuns(want...)
		})
	}
}

func TestReplicaThatLostLockRaceDoesNotRerunJobAfterRecordDeletion(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		c.latency = time.Second // Both replicas read the record before either has started the run.
		text := line("job", nightly, "5m 0")
		c.startReplica("a", text, 0)
		c.startReplica("b", text, 0)
		c.advanceTo("12m")
		c.expectCalls(2)
		c.set(func() { c.put("job", nil) }) // An operator removes the job's history during the run.
		c.advanceTo("1h")
		c.expectRuns("5m 0 in 10m..10m5s")
	})
}
