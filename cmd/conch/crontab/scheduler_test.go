package crontab

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"
)

// line returns a crontab with one job. Its name may be followed by flags.
func line(name, schedule, command string) string {
	return fmt.Sprintf("# conch: %s\n%s %s\n", name, schedule, command)
}

// nightly is due ten minutes after the start of a simulation, with a grace time of ten minutes.
const nightly = "10 0 * * *"

// nightlyJobs returns a crontab with n jobs.
func nightlyJobs(n int, flags, command string) string {
	var text strings.Builder
	for i := range n {
		text.WriteString(line(fmt.Sprint("job", i, " ", flags), nightly, command))
	}
	return text.String()
}

func TestSchedulerTickMarksJobDueOrOverdue(t *testing.T) {
	job := &jobsOf(t, line("job", "30 2 * * *", "true"))[0]
	for _, c := range []struct{ name, lastTick, now, want string }{
		{"before a due time", "02:28:00", "02:29:00", ""},
		{"a due time", "02:29:59", "02:30:00", "due"},
		{"after a due time", "02:30:00", "02:31:00", ""},
		{"the first tick", "", "02:30:00", ""},
		{"a short suspension", "02:00:00", "02:39:00", "due"},
		{"a long suspension", "02:00:00", "09:00:00", "overdue"},
		{"a clock that was turned back", "09:00:00", "02:31:00", ""},
	} {
		lastTick, _ := time.Parse(time.DateTime, "2026-03-14 "+c.lastTick)
		now, _ := time.Parse(time.DateTime, "2026-03-14 "+c.now)
		var loaded loadedJob
		got := ""
		if loaded.advance(job, lastTick, now) {
			got = "overdue"
		}
		if !loaded.due.IsZero() {
			got += "due"
		}
		if got != c.want {
			t.Errorf("%s: the job's state is %q, want %q", c.name, got, c.want)
		}
	}
}

func TestShutdownWaitsForRunningJobsAndForwardsLaterSignal(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		r := c.startReplica("a", line("long", nightly, "1h 0")+line("later", "12 0 * * *", "1s 0"), 0)
		c.advanceTo("11m")
		r.signal(syscall.SIGTERM)
		r.signal(syscall.SIGTERM) // timeout(1) sends its signal twice.
		c.advanceTo("13m")
		select {
		case <-r.done:
			c.t.Fatal("the scheduler exited after SIGTERM while a job was running, want it to wait for the job")
		default:
		}
		r.signal(syscall.SIGINT)
		<-r.done
		if r.forwarded != syscall.SIGINT {
			c.t.Errorf("Scheduler.Run returned the forwarded signal %q, want SIGINT", r.forwarded)
		}
		c.expectRuns("1h 0 in 10m..10m1s")
		r.expectLog("stopping when the running jobs have ended", 1)
		r.expectLog("died from signal", 0)
	})
}

func TestKilledJobProcessIsLogged(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		r := c.startReplica("a", line("job", nightly, "1h 0"), 0)
		c.advanceTo("11m")
		r.Signal(1, syscall.SIGKILL)
		c.advanceTo("12m")
		r.expectLog("job: conch once died from signal 9", 1)
	})
}

func TestRemovedCrontabLineLogsCommandThatDeletesJobRecord(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		r := c.startReplica("a", line("kept", nightly, "1s 0")+line("'old job'", nightly, "2s 0"), 0)
		c.advanceTo("1m")
		r.reload(line("kept", nightly, "1s 0"))
		c.advanceTo("11m")
		r.expectLog("conch jobs rm", 1)
		r.expectLog("conch jobs rm 'old job'", 1)
		c.expectRuns("1s 0 in 10m..10m1s")
	})
	if got, want := removalCommand(&Job{Name: "job", Cell: "team"}), "conch jobs rm --cell team job"; got != want {
		t.Errorf("removalCommand for a job in the cell team = %q, want %q", got, want)
	}
}

func TestMaxRunningLimitsConcurrentJobsPerReplica(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		text := nightlyJobs(12, "", "10m 0")
		replicas := []*fakeReplica{c.startReplica("a", text, 2), c.startReplica("b", text, 2)}
		c.advanceTo("31m") // The last four jobs start after their grace time.
		if len(c.runs) != 12 {
			c.t.Errorf("%d commands started, want 12, one for each job: %v", len(c.runs), c.runs)
		}
		for _, r := range replicas {
			if r.peakCalls != 2 {
				c.t.Errorf("replica %s ran up to %d job processes at once, want 2", r.name, r.peakCalls)
			}
		}
	})
}

func TestJobsAreSpreadOverReplicasDespiteNetworkLatency(t *testing.T) {
	simulate(t, func(c *fakeCluster) {
		const jobs = 150
		c.latency = 50 * time.Millisecond
		c.advanceTo("9m")
		for _, name := range []string{"a", "b", "c"} {
			c.startReplica(name, nightlyJobs(jobs, "", "1s 0"), 0)
		}
		c.advanceTo("10m5s")
		byJob, byReplica := map[string]int{}, map[string]int{}
		for _, run := range c.runs {
			byJob[run.job]++
			byReplica[run.replica]++
		}
		if len(c.runs) != jobs || len(byJob) != jobs {
			c.t.Errorf("after 5 s, %d jobs have had %d runs, want %d jobs with one run each", len(byJob), len(c.runs), jobs)
		}
		if min(byReplica["a"], byReplica["b"], byReplica["c"]) < jobs/6 {
			c.t.Errorf("the runs per replica are %v, want at least %d on each of a, b and c", byReplica, jobs/6)
		}
		if c.calls > jobs*3/2 {
			c.t.Errorf("%d processes were started for %d jobs, want at most %d", c.calls, jobs, jobs*3/2)
		}
	})
}
