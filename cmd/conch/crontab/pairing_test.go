package crontab

import (
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk/once"
)

func TestProgramIsWhatDoesTheWork(t *testing.T) {
	for command, want := range map[string]string{
		"backup db1": "backup",
		"/srv/releases/17/bin/backup --verify >>/var/log/b 2>&1":       "backup",
		"cd /srv/shop && nice -n 10 ./sync.sh":                         "sync.sh",
		"/usr/bin/flock -n /run/w.lock /usr/bin/php8.4 artisan a:b":    "artisan",
		"flock -w 5 /run/w.lock -c 'worker --queue mail'":              "worker",
		"[ -x /usr/bin/prune ] && timeout 5m /usr/bin/prune":           "prune",
		`/bin/bash -l -c 'cd /app && RAILS_ENV=p bundle exec rake db'`: "rake",
		". /etc/profile; sleep 30; sudo -u www python3 /srv/report.py": "report.py",
		"cd /tmp": "",
	} {
		if got := programOf(command); got != want {
			t.Errorf("programOf(%q) = %q, want %q", command, got, want)
		}
	}
}

// pause pauses the first job of a crontab without an end.
func (c *fakeCluster) pause(text string) {
	c.edit(c.nameOf(text), func(r *once.Record) { jobrecord.StartPause(r, time.Now(), 0, "ann", "migration") })
}

// forgetHashes makes a record look as if a replica without hashes had written it.
func (c *fakeCluster) forgetHashes(text string) {
	c.edit(c.nameOf(text), func(r *once.Record) {
		jobrecord.SetLine(r, jobrecord.Line{})
		jobrecord.SetInCrontab(r, true)
	})
}

func TestEditOfRunningLineDelaysOnlyThatLine(t *testing.T) {
	const worker, edited = "10 * * * * 3h 0 flock -n /run/w worker\n", "10 * * * * 3h 0 flock -n /run/w worker verbose\n"
	const task, editedTask = "20 * * * * 1s 0 task\n", "20 * * * * 1s 0 task quiet\n"
	const others = "10 * * * * 1s 0 flock -n /run/feeds feeds\n"
	simulateNamed(t, func(c *fakeCluster) {
		first := c.startReplica("first", worker+task, 0)
		c.startReplica("second", edited+editedTask+others, 0)
		c.advanceTo("15m")
		first.signal(syscall.SIGTERM)
		c.advanceTo("1h30m")
		c.expectRuns("3h 0 flock -n /run/w worker in 10m..10m1s", "1s 0 task quiet in 20m..20m1s",
			"1s 0 flock -n /run/feeds feeds in 1h10m..1h10m1s", "1s 0 task quiet in 1h20m..1h20m1s")
		c.expectProblem("1h31m", c.nameOf(edited), "waits for the run of "+c.nameOf(worker))
	})
}

func TestWaitForOldRunSurvivesRestartAndSecondEdit(t *testing.T) {
	const first, second, third = "10 * * * * 90m 1 worker a\n", "10 * * * * 1s 0 worker b\n", "10 * * * * 1s 0 worker c\n"
	const unrelated = "10 * * * * 1s 0 worker sms\n"
	simulateNamed(t, func(c *fakeCluster) {
		c.startReplica("one", first, 0).signalAt("12m", syscall.SIGTERM)
		c.startReplica("two", second, 0).signalAt("14m", syscall.SIGTERM)
		last := c.startReplica("three", second, 0)
		c.advanceTo("16m")
		last.reload(third)
		c.advanceTo("18m")
		last.reload(third + unrelated)
		c.advanceTo("1h50m")
		c.expectRuns("90m 1 worker a in 10m..10m1s", "1s 0 worker sms in 1h10m..1h10m1s", "1s 0 worker c in 1h40m..1h40m5s")
		c.expectRecords(third + unrelated)
		last.expectLog("waiting for the run of "+c.nameOf(first), 1)
		last.expectLog(c.nameOf(third)+": continues the history of "+c.nameOf(first), 1)
	})
}

func (r *fakeReplica) signalAt(at string, sig syscall.Signal) {
	r.cluster.advanceTo(at)
	r.signal(sig)
}

func TestSimilarLineEndsNoAlert(t *testing.T) {
	const first, second = "10 * * * * 1s 3 backup db1\n", "10 * * * * 1s 3 backup db2\n"
	simulateNamed(t, func(c *fakeCluster) {
		r := c.startReplica("web", first, 0)
		c.advanceTo("11m")
		r.reload(first + second)
		c.advanceTo("15m")
		jobs := c.jobsOf(first + second)
		c.expectRecords(first + second)
		c.expectProblem("16m", jobs[0].Name, "failed with exit code 3")
		c.expectProblem("16m", jobs[1].Name, "")
		c.expectRuns("1s 3 backup db1 in 10m..10m1s")
	})
}

func TestPausePassesOnlyToPossibleEdit(t *testing.T) {
	const paused, other = "10 * * * * 1s 0 import all\n", "20 * * * * 1s 0 backup\n"
	for name, tt := range map[string]struct {
		after     string
		hasHashes bool
		wantRuns  []string
	}{
		"the line is removed": {"20 * * * * 1s 0 backup verify\n30 * * * * 1s 0 billing\n", true,
			[]string{"1s 0 backup verify in 20m..20m1s", "1s 0 billing in 30m..30m1s"}},
		"the line is split":     {"10 * * * * 1s 0 import a\n10 * * * * 1s 0 import b\n", true, nil},
		"the line gets a label": {"# conch: import\n" + paused, true, nil},
		"the program changes":   {"10 * * * * 1s 0 fetch\n" + other, true, []string{"1s 0 backup in 20m..20m1s"}},
		"a line of the same schedule is added": {"10 * * * * 1s 0 import some\n10 * * * * 1s 0 fetch\n", true,
			[]string{"1s 0 fetch in 10m..10m1s"}},
		"the record has no hashes": {"30 * * * * 1s 0 billing\n" + other, false, []string{"1s 0 backup in 20m..20m1s"}},
	} {
		t.Run(name, func(t *testing.T) {
			simulateNamed(t, func(c *fakeCluster) {
				r := c.startReplica("web", paused+other, 0)
				c.advanceTo("1m")
				c.pause(paused)
				if !tt.hasHashes {
					c.forgetHashes(paused)
				}
				r.reload(tt.after)
				c.advanceTo("50m")
				c.expectRuns(tt.wantRuns...)
				c.expectRecords(tt.after)
			})
		})
	}
}

func TestOperatorsDecisionDuringWaitSurvivesTakeover(t *testing.T) {
	const old, edited = "10 * * * * 20m 0 import old\n", "10 * * * * 1s 0 import new\n"
	resume := func(c *fakeCluster) {
		c.edit(c.nameOf(edited), func(r *once.Record) { jobrecord.EndPause(r, time.Now(), false) })
	}
	for name, tt := range map[string]struct {
		wasPaused bool
		decide    func(*fakeCluster)
		wantRun   bool
	}{
		"the new name is resumed": {true, resume, true},
		"nothing is resumed":      {true, func(*fakeCluster) {}, false},
		"the new name is paused":  {false, func(c *fakeCluster) { c.pause(edited) }, false},
		"the old name is paused":  {false, func(c *fakeCluster) { c.pause(old) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			simulateNamed(t, func(c *fakeCluster) {
				r := c.startReplica("web", old, 0)
				c.advanceTo("11m")
				if tt.wasPaused {
					c.pause(old)
				}
				c.advanceTo("12m")
				r.reload(edited)
				c.advanceTo("15m")
				tt.decide(c)
				c.advanceTo("1h15m")
				want := []string{"20m 0 import old in 10m..10m1s"}
				if tt.wantRun {
					want = append(want, "1s 0 import new in 1h10m..1h10m1s")
				}
				c.expectRuns(want...)
			})
		})
	}
}

func TestRecordWithoutHashesGetsThemAtFirstLoad(t *testing.T) {
	simulateNamed(t, func(c *fakeCluster) {
		c.startReplica("old", oldLine, 0).signalAt("1m", syscall.SIGTERM)
		c.forgetHashes(oldLine)
		c.startReplica("new", oldLine, 0)
		c.advanceTo("2m")
		c.edit(c.nameOf(oldLine), func(r *once.Record) {
			if got, want := jobrecord.LineOf(r), hashesOf(&c.jobsOf(oldLine)[0]); got != want {
				t.Errorf("the record has the hashes %v, want %v", got, want)
			}
		})
	})
}

func TestRetimedTwinKeepsItsPause(t *testing.T) {
	const twin = "20 * * * * 1s 0 work\n"
	simulateNamed(t, func(c *fakeCluster) {
		r := c.startReplica("web", "10 * * * * 1s 0 work\n"+twin, 0)
		c.advanceTo("1m")
		c.pause("10 * * * * 1s 0 work\n" + twin)
		r.reload("15 * * * * 1s 0 work\n" + twin)
		c.advanceTo("50m")
		c.expectRuns("1s 0 work in 20m..20m1s")
	})
}

func TestEditedLineTakesPauseAlthoughItWasRunByHandFirst(t *testing.T) {
	simulateNamed(t, func(c *fakeCluster) {
		r := c.startReplica("web", oldLine, 0)
		c.advanceTo("1m30s")
		c.pause(oldLine)
		c.edit(c.nameOf(newLine), func(r *once.Record) {
			schedule := c.jobsOf(newLine)[0].Schedule
			run, _ := r.Next(schedule, time.Now(), false)
			run.Started, run.Ended, run.Exit = time.Now(), new(time.Now()), new(0)
			r.Put(schedule, run)
			jobrecord.MarkUndeclared(r)
		})
		r.reload(newLine)
		c.advanceTo("1h30m")
		c.expectRuns()
		c.expectRecords(newLine)
	})
}

func TestRemovedWorkerDelaysNoLaterEdit(t *testing.T) {
	const worker, task, edited = "10 * * * * 3h 0 artisan queue\n", "10 * * * * 1s 0 artisan tasks\n", "10 * * * * 1s 0 artisan quiet\n"
	simulateNamed(t, func(c *fakeCluster) {
		r := c.startReplica("web", worker, 0)
		c.advanceTo("11m")
		r.reload(worker + task)
		c.advanceTo("12m")
		r.reload(task)
		r.signalAt("13m", syscall.SIGTERM)
		c.startReplica("next", edited, 0)
		c.advanceTo("1h11m")
		c.expectRuns("3h 0 artisan queue in 10m..10m1s", "1s 0 artisan quiet in 1h10m..1h10m1s")
	})
}

func TestRollbackKeepsPauseOfWaitingName(t *testing.T) {
	const old, edited = "10 * * * * 20m 0 import old\n", "10 * * * * 1s 0 import new\n"
	simulateNamed(t, func(c *fakeCluster) {
		r := c.startReplica("web", old, 0)
		c.advanceTo("11m")
		r.reload(edited)
		c.advanceTo("12m")
		c.pause(edited)
		r.reload(old)
		c.advanceTo("1h15m")
		c.expectRuns("20m 0 import old in 10m..10m1s")
		c.expectRecords(old)
	})
}
