package crontab

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/internal/sleep"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
)

// simulateNamed is simulate for the replicas of the crontab shop/web.
func simulateNamed(t *testing.T, test func(c *fakeCluster)) {
	simulate(t, func(c *fakeCluster) {
		c.crontab = "shop/web"
		test(c)
	})
}

func (c *fakeCluster) jobsOf(text string) []Job {
	jobs := applyFlags(c.t, ParseSource(Source{Crontab: c.crontab, Text: text}, testMachine{}))
	if c.crontab != "" {
		if err := NameJobs(jobs); err != nil {
			c.t.Fatal(err)
		}
	}
	return jobs
}

// nameOf returns the name of a crontab's first job.
func (c *fakeCluster) nameOf(text string) string { return c.jobsOf(text)[0].Name }

// expectRecords checks that exactly the jobs of a crontab have records.
func (c *fakeCluster) expectRecords(text string) {
	c.t.Helper()
	var got, want []string
	c.set(func() { got = slices.Sorted(maps.Keys(c.records)) })
	for _, job := range c.jobsOf(text) {
		want = append(want, job.Name)
	}
	slices.Sort(want)
	if !slices.Equal(got, want) {
		c.t.Errorf("the jobs with records are %q, want %q", got, want)
	}
}

// Acquire implements Locker. The replicas poll, and a killed replica releases the lock at once.
func (r *fakeReplica) Acquire(ctx context.Context, onQueued func(string)) (Hold, error) {
	c := r.cluster
	for isQueued := false; ctx.Err() == nil; sleep.For(ctx, 100*time.Millisecond) {
		if r.has(allRejected) {
			return nil, sdk.ErrUnauthenticated
		}
		var hold *fakeHold
		err := c.roundTrip(func() error {
			if c.holders[c.crontab] == 0 && c.denials[c.crontab] == nil {
				c.token++
				hold = &fakeHold{replicaStore: replicaStore{c, r}, token: c.token, since: time.Now().Add(-c.lag), done: make(chan struct{})}
				c.holders[c.crontab], r.hold = c.token, hold
			}
			return c.denials[c.crontab]
		})
		switch {
		case err != nil:
			return nil, err
		case hold != nil:
			return hold, nil
		case !isQueued:
			isQueued = true
			onQueued("another")
		}
	}
	return nil, ctx.Err()
}

// fakeHold implements Hold.
type fakeHold struct {
	replicaStore
	token   uint64
	since   time.Time
	done    chan struct{}
	release sync.Once
}

func (h *fakeHold) Token() uint64         { return h.token }
func (h *fakeHold) Since() time.Time      { return h.since }
func (h *fakeHold) Done() <-chan struct{} { return h.done }
func (h *fakeHold) Err() error            { return sdk.ErrLost }

func (h *fakeHold) Release() {
	h.release.Do(func() {
		h.set(func() { delete(h.holders, h.crontab) })
		close(h.done)
	})
}

func (c *fakeCluster) ListJobs(context.Context, string) (revisions map[string]uint64, cluster time.Time, err error) {
	err = c.roundTrip(func() error {
		revisions, cluster = maps.Clone(c.revision), time.Now().Add(-c.lag)
		return nil
	})
	return revisions, cluster, err
}

func (h *fakeHold) Remove(_ context.Context, job string, modRevision uint64, successor *Successor) (isRemoved bool, err error) {
	err = h.roundTrip(func() error {
		isRemoved = h.holders[job] == 0 && h.revision[job] == modRevision &&
			(successor == nil || h.revision[successor.Job] == successor.ModRevision)
		if isRemoved && successor != nil {
			h.put(successor.Job, successor.Record)
		}
		if isRemoved {
			delete(h.records, job)
			delete(h.parsed, job)
			delete(h.revision, job)
		}
		return nil
	})
	return isRemoved, err
}

// Three versions of a line. Each edit renames its job. The last one has no pair, because its schedule differs too.
const (
	oldLine   = "10 * * * * 1s 0 work old\n"
	newLine   = "10 * * * * 1s 0 work new\n"
	movedLine = "50 * * * * 1s 0 moved\n"
)

func TestHandoverAfterDueTimeRepeatsNoEditedLine(t *testing.T) {
	// With a lag, the cluster's clock reaches the due time at 10m20s. With a lead, it has reached it before the replicas do.
	for handover, lag := range map[string]time.Duration{"10m5s": 0, "10m25s": 20 * time.Second, "10m2s": -20 * time.Second} {
		simulateNamed(t, func(c *fakeCluster) {
			c.lag = lag
			old := c.startReplica("old", oldLine, 0)
			c.startReplica("new", newLine, 0)
			c.advanceTo(handover)
			old.signal(syscall.SIGTERM)
			c.advanceTo("1h11m")
			c.expectRuns("1s 0 work old in 10m..10m22s", "1s 0 work new in 1h10m..1h10m22s")
			c.expectRecords(newLine)
		})
	}
}

func TestHolderWhoseClockLeadsLeavesDueTimeToItsSuccessor(t *testing.T) {
	simulateNamed(t, func(c *fakeCluster) {
		c.lag = 20 * time.Second
		old := c.startReplica("old", oldLine, 0)
		c.startReplica("new", newLine, 0)
		c.advanceTo("10m10s")
		old.signal(syscall.SIGTERM)
		c.advanceTo("30m")
		c.expectRuns("1s 0 work new in 10m20s..10m22s")
	})
}

func TestHolderWhoseClockLagsLeavesEarlierDueTimeToItsPredecessor(t *testing.T) {
	simulateNamed(t, func(c *fakeCluster) {
		c.advanceTo("9m50s")
		c.set(func() { c.lag = -20 * time.Second })
		c.startReplica("new", newLine, 0)
		c.advanceTo("1h11m")
		c.expectRuns("1s 0 work new in 1h10m..1h10m2s")
	})
}

func TestTakeoverCatchesUpUnchangedLineAndMailsReplacedLine(t *testing.T) {
	simulateNamed(t, func(c *fakeCluster) {
		const kept = "MAILTO=ops\n10 * * * * 1s 0 kept\n"
		old := c.startReplica("old", kept+oldLine, 0)
		c.advanceTo("9m")
		old.kill()
		c.advanceTo("12m")
		c.startReplica("new", kept+movedLine, 0)
		c.expectMails("30m", "ops: an edited or removed line has left out a run\n"+c.nameOf(oldLine)+": no run for")
		c.expectRuns("1s 0 kept in 12m..12m2s")
		c.expectRecords(kept + movedLine)
	})
}

func TestEditAppliesToNextDueTimeWithoutMail(t *testing.T) {
	simulateNamed(t, func(c *fakeCluster) {
		r := c.startReplica("web", "MAILTO=ops\n"+oldLine, 0)
		c.advanceTo("9m30s")
		c.set(func() { r.jobs, c.latency = c.jobsOf("MAILTO=ops\n"+newLine), time.Millisecond })
		c.expectMails("30m")
		c.expectRuns("1s 0 work new in 10m..10m3s")
		r.expectLog("will be reported as late", 0)
		r.expectLog("continues the history", 1)
	})
}

func TestEditedLineWaitsForItsOldRunWhileOtherLinesRun(t *testing.T) {
	simulateNamed(t, func(c *fakeCluster) {
		const other = "9,11 * * * * 1s 0 other\n"
		old := c.startReplica("old", "8,10 * * * * 5m 0 work old\n"+other, 0)
		c.startReplica("new", "8,10 * * * * 5m 0 work new\n"+other, 0)
		c.advanceTo("9m30s")
		old.signal(syscall.SIGTERM)
		c.advanceTo("30m")
		c.expectRuns("5m 0 work old in 8m..8m1s", "1s 0 other in 9m..9m1s", "1s 0 other in 11m..11m1s", "5m 0 work new in 13m..13m5s")
	})
}

func TestRollbackRepeatsNoDueTime(t *testing.T) {
	simulateNamed(t, func(c *fakeCluster) {
		r := c.startReplica("web", oldLine, 0)
		c.advanceTo("9m30s")
		r.reload(newLine)
		c.advanceTo("10m30s")
		r.reload(oldLine)
		c.advanceTo("1h11m")
		c.expectRuns("1s 0 work new in 10m..10m1s", "1s 0 work old in 1h10m..1h10m1s")
	})
}

func TestEditedLineInheritsPause(t *testing.T) {
	simulateNamed(t, func(c *fakeCluster) {
		const other = "20 * * * * 1s 0 other\n"
		r := c.startReplica("web", oldLine+other, 0)
		c.advanceTo("1m")
		c.edit(c.nameOf(oldLine), func(r *once.Record) { jobrecord.StartPause(r, time.Now(), time.Hour, "ann", "migration") })
		r.reload(newLine + other)
		c.advanceTo("1h11m")
		c.expectRuns("1s 0 other in 20m..20m1s", "1s 0 work new in 1h10m..1h10m1s")
		r.expectLog("may be an edit of the paused job", 1)
	})
}

func TestHolderDeletesOnlyRecordsOfItsCrontab(t *testing.T) {
	simulateNamed(t, func(c *fakeCluster) {
		const foreign = "# conch: foreign\n@daily 1s 0\n"
		c.edit("shop/web/foreign", func(r *once.Record) { jobrecord.Declare(r, c.jobsOf(foreign)[0].Schedule, time.Now()) })
		c.startReplica("web", oldLine, 0)
		c.advanceTo("11m")
		c.expectRuns("1s 0 work old in 10m..10m1s")
		c.expectRecords(oldLine + foreign)
	})
}

func TestOnlyLinesThatShareFlockFileWaitForRunOfPreviousHolder(t *testing.T) {
	const dump, load, other = "5m 0 flock /run/db dump", "1s 0 flock /run/db load", "1s 0 flock /run/other other"
	const text = "10 * * * * " + dump + "\n12 * * * * " + load + "\n13 * * * * " + other + "\n"
	for name, endTerm := range map[string]func(*fakeReplica){
		"the holder is stopped": func(r *fakeReplica) { r.signal(syscall.SIGTERM) },
		"the holder loses the lock": func(r *fakeReplica) {
			r.setFault(allRejected)
			r.hold.Release()
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulateNamed(t, func(c *fakeCluster) {
				first := c.startReplica("first", text, 0)
				second := c.startReplica("second", text, 0)
				c.advanceTo("11m")
				endTerm(first)
				c.advanceTo("30m")
				c.expectRuns(dump+" in 10m..10m1s", other+" in 13m..13m1s", load+" in 15m..15m4s")
				second.expectLog("may use the line's flock file", 1)
			})
		})
	}
}

func TestLineWithFlockWaitsForRunOfLineThatDeployHasRemoved(t *testing.T) {
	simulateNamed(t, func(c *fakeCluster) {
		const dump, load, other = "5m 0 flock /run/db dump", "1s 0 flock /run/db load", "1s 0 other"
		const kept = "8,12 * * * * " + load + "\n9,13 * * * * " + other + "\n"
		old := c.startReplica("old", kept+"10 * * * * "+dump+"\n", 0)
		c.startReplica("new", kept, 0)
		c.advanceTo("11m")
		old.signal(syscall.SIGTERM)
		c.advanceTo("30m")
		c.expectRuns(load+" in 8m..8m1s", other+" in 9m..9m1s", dump+" in 10m..10m1s", other+" in 13m..13m1s", load+" in 15m..15m5s")
	})
}

func TestHolderLeavesItsOwnRunsToFlock(t *testing.T) {
	simulateNamed(t, func(c *fakeCluster) {
		const dump, load = "5m 0 flock /run/db dump", "1s 0 flock -n /run/db load"
		c.startReplica("web", "10 * * * * "+dump+"\n12 * * * * "+load+"\n", 0)
		c.advanceTo("30m")
		c.expectRuns(dump+" in 10m..10m1s", load+" in 12m..12m1s")
	})
}

func TestLossOfLockStopsNoCommandAndEndsScheduling(t *testing.T) {
	simulateNamed(t, func(c *fakeCluster) {
		const text = "10,20 * * * * 5m 0\n"
		first := c.startReplica("first", text, 0)
		c.advanceTo("11m")
		first.setFault(allRejected)
		first.hold.Release()
		c.startReplica("second", text, 0)
		c.advanceTo("12m")
		first.setFault("")
		c.advanceTo("30m")
		c.expectRuns("5m 0 in 10m..10m1s", "5m 0 in 20m..20m1s")
		if c.runs[0].hasFailed || c.runs[1].replica != "second" {
			t.Errorf("the runs are %+v, want the first to succeed, and the next on the second replica", c.runs)
		}
		first.expectLog("standing by", 1)
	})
}

func TestStandbyThatIsCutOffMailsOnce(t *testing.T) {
	simulateNamed(t, func(c *fakeCluster) {
		c.readErr = sdk.ErrUnreachable
		r := c.startReplica("web", "MAILTO=ops\n"+oldLine, 0)
		c.expectMails("19m")
		c.expectMails("22m", "ops: this machine could not run 1 job\nno endpoint")
		c.expectMails("2h30m")
		c.set(func() { c.readErr = nil })
		c.expectMails("2h31m", "ops: this machine can run its jobs again")
		r.expectLog("cannot run the crontab", 1)
	})
}

func TestStandbyMailsDueTimeAlthoughOutageEndsBeforeNextTick(t *testing.T) {
	simulateNamed(t, func(c *fakeCluster) {
		c.readErr = sdk.ErrUnreachable
		c.startReplica("web", "MAILTO=ops\n# conch: sync --grace=30s\n"+oldLine, 0)
		c.expectMails("10m40s")
		c.set(func() { c.readErr = nil })
		c.expectMails("12m", "ops: this machine can run its jobs again", "ops: this machine could not run 1 job\nno endpoint")
	})
}

func TestDeniedLockEndsReplicaAtItsStart(t *testing.T) {
	simulateNamed(t, func(c *fakeCluster) {
		c.denials = map[string]error{c.crontab: errDenied}
		r := c.startReplica("web", oldLine, 0)
		<-r.done
		if r.err == nil || !strings.Contains(r.err.Error(), "the name is denied") {
			t.Errorf("Run returned the error %v, want the denial", r.err)
		}
	})
}

func TestEmptyCrontabStopsItsJobsAndKeepsTheirRecords(t *testing.T) {
	simulateNamed(t, func(c *fakeCluster) {
		r := c.startReplica("web", "", 0)
		r.reload(oldLine)
		c.advanceTo("11m")
		r.reload("# " + oldLine)
		c.expectProblem("1h30m", c.nameOf(oldLine), "is late")
		c.set(func() {
			if c.holders[c.crontab] != 0 {
				t.Error("the replica still holds the crontab's lock, want it to leave the lock to others")
			}
		})
		r.reload(oldLine)
		c.advanceTo("2h11m")
		c.expectRuns("1s 0 work old in 10m..10m1s", "1s 0 work old in 2h10m..2h10m1s")
		r.expectLog("the crontab has no jobs", 1)
		r.expectLog("was suspended", 0)
	})
}

func TestReplicaRejectsFileWhoseRecordsWereDeclaredInZoneOfTZ(t *testing.T) {
	for _, hasHashes := range []bool{false, true} {
		simulateNamed(t, func(c *fakeCluster) {
			const declared = "# conch: dump --tz=Asia/Tokyo\n0 2 * * * 1s 0\n"
			c.startReplica("old", declared, 0).signalAt("1m", syscall.SIGTERM)
			if !hasHashes {
				c.forgetHashes(declared)
			}
			jobs := c.jobsOf("# conch: renamed\n0 2 * * * 1s 0\n")
			jobs[0].FormerZone = "Asia/Tokyo"
			r := c.startReplica("new", "", 0)
			c.set(func() { r.jobs = jobs })
			c.advanceTo("3h")
			if !hasHashes {
				<-r.done
			}
			if isRejected := r.err != nil && strings.Contains(r.err.Error(), "CRON_TZ=Asia/Tokyo"); isRejected == hasHashes {
				t.Errorf("with hashes in the record: %v, Run returned the error %v", hasHashes, r.err)
			}
		})
	}
}
