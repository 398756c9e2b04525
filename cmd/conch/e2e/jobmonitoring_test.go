//go:build linux

package e2e

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/sdk/once"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// awaitProblem waits until conch jobs ls --check reports a text for a job.
func (s *cronSite) awaitProblem(job, want string) {
	s.t.Helper()
	waitFor(s.t, "the problem "+want, func() bool { return strings.Contains(s.conch("jobs", "ls", "--check", job).errors, want) })
}

// TestRecordSaysHowRunEnded also checks that the newest release reports each of these runs.
func TestRecordSaysHowRunEnded(t *testing.T) {
	s := newCronSite(t)
	runs := []struct{ job, flags, command, want string }{
		{"code", "", "exit 137", "exit code 137  "},
		{"signal", "", "kill -9 $$", "exit code 137 (signal 9)"},
		{"limit", "--at-most=1s", "sleep 100", "stopped (time limit)"},
		{"stall", "--watch-file=. --stale=1s", "sleep 100", "stopped (stalled)"},
		{"break", "", binary + " locks break break --token $CONCH_TOKEN --reason test; sleep 100", "lost (broken by an operator)"},
	}
	for _, run := range runs {
		s.conch(append(strings.Fields("once --cron=@yearly "+run.job+" "+run.flags), "--", "sh", "-c", run.command)...)
		if got := s.conch("jobs", "ls", run.job).out; !strings.Contains(got, run.want) {
			t.Errorf("conch jobs ls printed %q, want the result %q", got, run.want)
		}
	}
	t.Run("newest release", func(t *testing.T) {
		out, _ := exec.Command(released.Newest().NeedProgram(t), endpointsFlag(s.cluster), "jobs", "ls", "--check").CombinedOutput()
		if strings.Count(string(out), "conch: job ") != len(runs) {
			t.Errorf("the released check printed %s, want a problem for each job", out)
		}
	})
}

func TestOnceStatusExplainsRunOfLostMachine(t *testing.T) {
	tier.Require(t, tier.Jobs, "waits for a session to expire")
	testenv.RequireSpareCPU(t, "the job must start within a TTL of 2 s")
	s, due := newCronSite(t), anHourAgo()
	declareLastDueTime(t, s.client, "job", due, "UTC")
	s.write("crontab", "# conch: job --grace 2h --ttl 2s\n"+due+"echo run >runs; sleep 100\n")
	r := startCron(t, s.dir, "a", endpointsFlag(s.cluster))
	waitFor(t, "the run", func() bool { return fileText(s.dir, "runs") != "" })
	r.killAll()
	waitFor(t, "the cause", func() bool { return strings.Contains(s.conch("jobs", "status", "job").out, "lost (lock expired)") })
}

func TestCheckWithinJobIgnoresOnlyItsOwnFailure(t *testing.T) {
	s := newCronSite(t)
	s.conch("once", "heartbeat", "--cron=@yearly", "--", "false")
	for _, step := range []struct {
		wrapper string
		code    int
	}{{"env CONCH_TOKEN=1", 1}, {"", 0}, {"false", 1}, {binary + " lock nested --", 0}} {
		got := s.conch(strings.Fields("once run heartbeat -- " + step.wrapper + " " + binary + " jobs ls --check")...)
		if got.code != step.code {
			t.Errorf("the check under %q exited with code %d, want %d: %s", step.wrapper, got.code, step.code, got.errors)
		}
	}
}

func TestQuietOnceReportsSkippedDueTime(t *testing.T) {
	s := newCronSite(t)
	earlier, exit := time.Now().Add(-3*time.Hour), 0
	var r once.Record
	r.Put(once.Schedule{Every: 24 * time.Hour}, once.Run{
		Begin: earlier, End: earlier.Add(24 * time.Hour), Attempt: 1, Started: earlier, Ended: &earlier, Exit: &exit,
	})
	value, err := r.Encode()
	must(t, err)
	defer s.holdLock("held")()
	for _, job := range []string{"free", "held"} {
		must(t, s.conch("kv", "put", once.Key(job), string(value)).err())
		if got := s.conch("once", job, "--quiet", "--cron", anHourAgo(), "--", "false"); !strings.Contains(got.errors, "no run for") {
			t.Errorf("with a %s lock, conch once printed %q, want a message about the skip", job, got.errors)
		}
		s.awaitProblem(job, "skipped its run")
	}
}

func TestRetryDelayFlagIsValidatedAndApplied(t *testing.T) {
	s := newCronSite(t)
	call := func(flags string) commandResult {
		return s.conch(strings.Fields("once job --cron=@yearly " + flags + " -- false")...)
	}
	began := time.Now()
	if got := call("--attempts=2 --retry-delay=2s"); got.code != 1 || time.Since(began) < 2*time.Second {
		t.Errorf("two attempts ended with code %d after %v, want 1 after at least 2s: %s", got.code, time.Since(began), got.errors)
	}
	for flags, want := range map[string]string{"--retry-delay=2s": "requires --attempts", "--retry --retry-delay=9000h": "less than"} {
		if got := call(flags); !strings.Contains(got.errors, want) {
			t.Errorf("conch once %s printed %q, want %q in it", flags, got.errors, want)
		}
	}
}

// TestCronRepeatsJobWhoseFenceDatabaseIsDown also has the replica reject an edit, before another edit repairs the job.
func TestCronRepeatsJobWhoseFenceDatabaseIsDown(t *testing.T) {
	s, due := newCronSite(t), anHourAgo()
	declareLastDueTime(t, s.client, "job", due, "UTC")
	s.write("crontab", "PGHOST="+s.dir+"\n# conch: job --grace 2h --fence\n"+due+"true\n")
	r := startCron(t, s.dir, "a", endpointsFlag(s.cluster))
	waitFor(t, "a second call", func() bool { return strings.Count(fileText(r.logFile), "cannot connect to PostgreSQL") >= 2 })
	s.awaitProblem("job", "exit code 126, because its command could not start")
	s.write("crontab", "invalid\n")
	must(t, r.cmd.Process.Signal(syscall.SIGHUP))
	s.awaitProblem("job", "cannot reload")
	s.write("crontab", "# conch: job --grace 2h\n"+due+"true\n")
	must(t, r.cmd.Process.Signal(syscall.SIGHUP))
	r.awaitLog(t, "job: succeeded")
	waitFor(t, "the check to pass", func() bool { return s.conch("jobs", "ls", "--check").code == 0 })
}

func TestPrometheusAlertStaysOnForJobThatAlwaysFails(t *testing.T) {
	tier.Require(t, tier.Jobs, "waits for Prometheus")
	programs.Require(t, "prometheus")
	s := newCronSite(t)
	isFiring := s.startPrometheus()
	run := func(command string) { s.conch("once", "job", "--every=1s", "--", "sh", "-c", command) }
	run("exit 3")
	waitFor(t, "the alert", func() bool { return isFiring("ConchJobFailed") })
	done := make(chan struct{})
	go func() {
		defer close(done)
		for range 6 {
			run("sleep 2; exit 3")
		}
	}()
	samples, firing := 0, 0
	for isDone := false; !isDone; samples++ {
		select {
		case <-done:
			isDone = true
		case <-time.After(200 * time.Millisecond):
		}
		if isFiring("ConchJobFailed") {
			firing++
		}
	}
	t.Logf("the alert fired in %d of %d samples", firing, samples)
	if firing != samples {
		t.Error("the alert ended without a success, want it to fire in every sample")
	}
	run("true")
	waitFor(t, "the alert to end", func() bool { return !isFiring("ConchJobFailed") })
}

// startPrometheus starts a Prometheus with the shipped alerts, and returns a function that reports whether an alert is firing.
func (s *cronSite) startPrometheus() (isFiring func(alert string) bool) {
	rules, err := filepath.Abs("../../../packaging/files/monitoring/alerts.yaml")
	must(s.t, err)
	s.write("prometheus.yaml", fmt.Sprintf(`global: {scrape_interval: 1s, evaluation_interval: 1s}
rule_files: [%q]
scrape_configs: [{job_name: conch, static_configs: [{targets: [%q]}]}]
`, rules, s.cluster.Endpoints()[0]))
	ports, err := cluster.FreePorts(1)
	must(s.t, err)
	address := fmt.Sprint("127.0.0.1:", ports[0])
	cmd := exec.CommandContext(s.t.Context(),
		"prometheus", "--config.file=prometheus.yaml", "--storage.tsdb.path=tsdb", "--web.listen-address="+address)
	cmd.Dir, cmd.SysProcAttr = s.dir, cluster.ProcessAttributes()
	must(s.t, cmd.Start())
	s.t.Cleanup(func() { _ = cmd.Wait() }) // The end of the test kills the process.
	return func(alert string) bool {
		response, err := http.Get("http://" + address + "/api/v1/query?query=" + url.QueryEscape(`ALERTS{alertname="`+alert+`"}`))
		if err != nil {
			return false
		}
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		return err == nil && strings.Contains(string(body), `"firing"`)
	}
}
