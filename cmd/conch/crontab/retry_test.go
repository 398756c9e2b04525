package crontab

import (
	"fmt"
	"slices"
	"testing"
)

func TestCallThatNeverStartedIsRepeatedOnlyWithinGraceTime(t *testing.T) {
	for _, f := range []fault{callRejected, startFails} {
		for end, want := range map[string][]string{"18m": {"1s 0 in 18m..19m"}, "20m1s": nil} {
			t.Run(fmt.Sprint(f, " until ", end), func(t *testing.T) {
				simulate(t, func(c *fakeCluster) {
					r := c.startReplica("a", line("job", nightly, "1s 0"), 0)
					r.setFault(f)
					c.advanceTo(end)
					r.setFault("")
					c.advanceTo("1h")
					c.expectRuns(want...)
					if problem := c.problem("job"); (problem == "") != (want != nil) {
						c.t.Errorf("the problem is %q, want a problem only without a run", problem)
					}
				})
			})
		}
	}
}

func TestFailedStartUsesNoAttempt(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		r := c.startReplica("a", line("job --attempts=2", nightly, "1s 1"), 0)
		r.setFault(startFails)
		c.expectProblem("10m20s", "job", "its command could not start")
		r.setFault("")
		c.advanceTo("1h")
		c.expectRuns("1s 1 in 10m20s..11m", "1s 1 in 10m20s..11m")
	})
}

func TestEnablingRetryRerunsOnlyRecentTimeout(t *testing.T) {
	const first = "1h 0 in 10m..10m1s"
	for edited, want := range map[string][]string{"25m": {first, "1s 0 in 25m..25m1s"}, "27m": {first}} {
		simulate(t, func(c *fakeCluster) {
			r := c.startReplica("a", line("job --at-most=1m", nightly, "1h 0"), 0)
			c.expectProblem(edited, "job", "reached its time limit")
			r.reload(line("job --retry", nightly, "1s 0"))
			c.advanceTo("1h")
			c.expectRuns(want...)
		})
	}
}

func TestBrokenReplicasLeaveAttemptForBusyReplica(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		const jobs = 8
		text := nightlyJobs(jobs, "--attempts=3", "20m 0")
		c.startReplica("healthy", text, 2)
		c.startReplica("broken1", text, 2).setFault(commandFails)
		c.startReplica("broken2", text, 2).setFault(commandFails)
		for i := range jobs {
			c.expectProblem("1h32m", fmt.Sprint("job", i), "")
		}
	})
}

func TestLastAttemptIsNotKeptForEverForOtherReplica(t *testing.T) {
	for isKilled, last := range map[bool]string{true: "11m..11m20s", false: "1h4m..1h4m2s"} {
		simulate(t, func(c *fakeCluster) {
			text := line("job --attempts=2", "10 * * * *", "1s 1")
			busy := c.startReplica("busy", line("hog", "5 0 * * *", "5h 0")+text, 1)
			c.startReplica("free", text, 0)
			c.advanceTo("10m20s")
			if isKilled {
				busy.kill()
			}
			c.advanceTo("1h9m")
			c.expectRuns("5h 0 in 5m..5m1s", "1s 1 in 10m..10m1s", "1s 1 in "+last)
		})
	}
}

func TestSingleBusyReplicaMakesAllAttempts(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		c.startReplica("a", nightlyJobs(3, "--attempts=3", "2s 1"), 1)
		c.advanceTo("1h")
		c.expectRuns(slices.Repeat([]string{"2s 1 in 10m..10m30s"}, 9)...)
	})
}

func TestRetryDelayAppliesToAllReplicas(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		text := line("job --attempts=3 --retry-delay=30m", nightly, "1s 1")
		c.startReplica("a", text, 0)
		c.advanceTo("35m")
		c.startReplica("b", text, 0)
		c.advanceTo("2h")
		c.expectRuns("1s 1 in 10m..10m1s", "1s 1 in 40m1s..40m3s", "1s 1 in 1h10m2s..1h10m8s")
		if len(c.runs) == 3 && c.runs[1].replica != "b" {
			c.t.Errorf("the runs are %v, want the second attempt on b", c.runs)
		}
	})
}

func TestFailedStartDoesNotBlockNewSchedule(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		r := c.startReplica("a", line("job", nightly, "1s 0"), 0)
		r.setFault(startFails)
		c.advanceTo("30m")
		r.setFault("")
		r.reload(line("job", "40 0 * * *", "1s 0"))
		c.advanceTo("1h")
		c.expectRuns("1s 0 in 40m..40m1s")
	})
}
