//go:build linux

package e2e

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
	"github.com/conch-lock/conch/testkit/faultproxy"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestCronRunsAThousandJobs has three replicas, 50 ms away from the cluster, run 1,000 jobs that are due in the same minute. It logs the
// time of the last start and the peak memory.
func TestCronRunsAThousandJobs(t *testing.T) {
	tier.Require(t, tier.Jobs, "waits for a due time, and starts 1,000 jobs")
	testenv.RequireIdle(t, "the jobs must start in time")
	runAThousandJobs(t, "")
}

// TestNamedCrontabRunsAThousandLines is like TestCronRunsAThousandJobs for lines without names, which all run on the holder.
func TestNamedCrontabRunsAThousandLines(t *testing.T) {
	tier.Require(t, tier.Jobs, "waits for a due time, and starts 1,000 jobs")
	testenv.RequireIdle(t, "the jobs must start in time")
	runAThousandJobs(t, "shop/web")
}

func runAThousandJobs(t *testing.T, crontabName string) {
	const jobs = 1000
	s := newCronSite(t)
	link := faultproxy.To(t, s.cluster.Endpoints()[0])
	link.SetResponseDelay(50 * time.Millisecond)
	due := time.Now().UTC().Add(90 * time.Second).Truncate(time.Minute)
	var text strings.Builder
	for i := range jobs {
		if crontabName == "" {
			fmt.Fprintf(&text, "# conch: job%d\n", i)
		}
		fmt.Fprintf(&text, "%s echo $CONCH_LOCK >>runs # %d\n", due.Format("4 15 * * *"), i)
	}
	flags := []string{"--endpoints=" + link.Address(), "--quiet"}
	if crontabName != "" {
		flags = append(flags, "--crontab-name="+crontabName)
	}
	s.write("crontab", text.String())
	var replicas []*cronReplica
	for _, name := range []string{"a", "b", "c"} {
		replicas = append(replicas, startCron(t, s.dir, name, flags...))
	}
	sample, peak := time.NewTicker(500*time.Millisecond), 0
	defer sample.Stop()
	for strings.Count(fileText(s.dir, "runs"), "\n") < jobs && time.Since(due) < 5*time.Minute {
		<-sample.C
		total := 0
		for _, r := range replicas {
			total += proportionalKiB(strconv.Itoa(r.cmd.Process.Pid))
		}
		peak = max(peak, total)
	}
	for _, r := range replicas {
		r.stop(t)
	}
	runs := map[string]int{}
	for job := range strings.FieldsSeq(fileText(s.dir, "runs")) {
		runs[job]++
	}
	if len(runs) != jobs {
		t.Fatalf("%d jobs ran, want %d", len(runs), jobs)
	}
	var lastStart time.Time
	for job := range runs {
		if runs[job] != 1 {
			t.Fatalf("%s ran %d times, want once", job, runs[job])
		}
		if started := lastRunOf(t, s.client, job).Started; started.After(lastStart) {
			lastStart = started
		}
	}
	t.Logf("the last job started after %.1f s; the replicas opened %d connections, and used up to %d MiB with their processes",
		lastStart.Sub(due).Seconds(), link.Accepted(), peak>>10)
}

func lastRunOf(t *testing.T, client *sdk.Client, job string) *once.Run {
	t.Helper()
	kv, err := client.Get(t.Context(), once.Key(job))
	must(t, err)
	r, err := once.Parse(kv.Value)
	must(t, err)
	return r.Last()
}

// proportionalKiB returns the proportional set size of a process and its descendants.
func proportionalKiB(pid string) (size int) {
	_, line, _ := strings.Cut(fileText("/proc", pid, "smaps_rollup"), "\nPss:")
	_, _ = fmt.Sscan(line, &size) // A process that has exited counts as 0.
	lists, _ := filepath.Glob(filepath.Join("/proc", pid, "task/*/children"))
	for _, list := range lists {
		for child := range strings.FieldsSeq(fileText(list)) {
			size += proportionalKiB(child)
		}
	}
	return size
}
