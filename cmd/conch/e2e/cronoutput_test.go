//go:build linux

package e2e

import (
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// outputSink is a destination for the output of conch cron. Its text arrives in a log file.
type outputSink struct {
	writer  *os.File
	logFile string
	ended   chan struct{} // closed when no process has the pipe or the socket open any more
}

// newOutputSink returns a "file", a "pipe", or a "socket" such as systemd gives to a service.
func newOutputSink(t *testing.T, kind string) *outputSink {
	t.Helper()
	s := &outputSink{logFile: filepath.Join(t.TempDir(), "log"), ended: make(chan struct{})}
	log, err := os.Create(s.logFile)
	must(t, err)
	var reader *os.File
	switch kind {
	case "file":
		s.writer = log
		close(s.ended)
		return s
	case "pipe":
		reader, s.writer, err = os.Pipe()
		must(t, err)
	case "socket":
		pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
		must(t, err)
		must(t, syscall.SetNonblock(pair[0], true))
		reader, s.writer = os.NewFile(uintptr(pair[0]), "reader"), os.NewFile(uintptr(pair[1]), "writer")
	}
	go func() {
		defer close(s.ended)
		defer log.Close()
		_, _ = io.Copy(log, reader) // The test checks the text.
	}()
	t.Cleanup(func() {
		reader.Close()
		<-s.ended
	})
	return s
}

// startCronWithOutput starts a command that is or becomes conch cron. The replica's log is its standard error.
func startCronWithOutput(t *testing.T, cmd *exec.Cmd, stdout, stderr *outputSink) *cronReplica {
	t.Helper()
	r := &cronReplica{cmd: cmd, logFile: stderr.logFile, exited: make(chan struct{})}
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = stdout.writer, stderr.writer, cluster.ProcessAttributes()
	must(t, cmd.Start())
	stdout.writer.Close()
	stderr.writer.Close()
	go func() {
		defer close(r.exited)
		_ = cmd.Wait() // The test checks the exit code.
	}()
	t.Cleanup(func() {
		r.killAll()
		if t.Failed() {
			t.Logf("the log of %s:\n%.8000s", cmd, fileText(r.logFile))
		}
	})
	return r
}

// cronWithDueJobs returns conch cron for a crontab whose jobs are due at once. Each key is a job's name, followed by any flags.
func cronWithDueJobs(t *testing.T, c *cluster.Cluster, jobs map[string]string, flags ...string) *exec.Cmd {
	t.Helper()
	client, due, text := dialCluster(t, c), anHourAgo(), "CONCH_TTL=1m\nCONCH_TIMEOUT=1m\n"
	for heading, command := range jobs {
		declareLastDueTime(t, client, strings.Fields(heading)[0], due, "UTC")
		text += "# conch: " + heading + " --grace 2h\n" + due + command + "\n"
	}
	cmd := exec.Command(binary, append([]string{"cron", "crontab", endpointsFlag(c)}, flags...)...)
	cmd.Dir, cmd.Env = t.TempDir(), append(os.Environ(), "TZ=UTC")
	must(t, os.WriteFile(filepath.Join(cmd.Dir, "crontab"), []byte(text), 0o600))
	return cmd
}

// awaitRelease is a shell command that waits for the file "release". It also ends when the test has removed its directory.
const awaitRelease = "until [ -e release ] || [ ! -e crontab ]; do sleep 0.05; done"

// stopAndRelease stops conch cron after its jobs have succeeded. Only then it lets their background work continue.
func stopAndRelease(t *testing.T, r *cronReplica, jobs ...string) {
	t.Helper()
	for _, job := range jobs {
		r.awaitLog(t, job+": succeeded")
	}
	must(t, r.cmd.Process.Signal(syscall.SIGTERM))
	r.awaitExit(t, 0)
	must(t, os.WriteFile(filepath.Join(r.cmd.Dir, "release"), nil, 0o600))
}

// jobLines returns the lines of a log that are not messages of conch.
func jobLines(logFile string) []string {
	return slices.DeleteFunc(slices.Collect(strings.Lines(fileText(logFile))), func(line string) bool {
		return strings.HasPrefix(line, "conch: ")
	})
}

// TestCronJobsCanOpenDevStdoutAndDevStderr checks >/dev/stdout and >/dev/stderr, which fail for an inherited socket, and truncate an
// inherited file. Background work uses them after conch cron has exited.
func TestCronJobsCanOpenDevStdoutAndDevStderr(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster")
	requireShell(t)
	t.Parallel()
	c := startCluster(t)
	const script = "echo 1; echo 2 >/dev/stderr; echo 3 >/dev/stdout; echo 4 >&2; (" + awaitRelease + "; echo 5; echo 6 >/dev/stderr) &"
	for _, kind := range []string{"socket", "file", "pipe"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			sink := newOutputSink(t, kind)
			r := startCronWithOutput(t, cronWithDueJobs(t, c, map[string]string{kind: script}), sink, sink)
			stopAndRelease(t, r, kind)
			mustReceive(t, "the last process to close the output", sink.ended)
			waitFor(t, "the last line of the background work", func() bool { return strings.Contains(fileText(sink.logFile), "\n6\n") })
			if got, want := strings.Join(jobLines(sink.logFile), ""), "1\n2\n3\n4\n5\n6\n"; got != want {
				t.Errorf("the job's output is %q, want %q", got, want)
			}
			if log := fileText(sink.logFile); !strings.Contains(log, "conch: scheduling") {
				t.Errorf("the log is %q, want it to still contain the startup message \"conch: scheduling\"", log)
			}
		})
	}
}

// TestCronRunFlagForwardsDevStderrWithAndWithoutJobPrefix checks that a job that is started by hand gets the same output as a scheduled
// job.
func TestCronRunFlagForwardsDevStderrWithAndWithoutJobPrefix(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster")
	requireShell(t)
	t.Parallel()
	c := startCluster(t)
	for flag, want := range map[string]string{"--prefix-output=false": "text", "--prefix-output": "job | text\n"} {
		sink := newOutputSink(t, "socket")
		cmd := cronWithDueJobs(t, c, map[string]string{"job": "printf text >/dev/stderr"}, "--run", "job", "--quiet", flag)
		startCronWithOutput(t, cmd, sink, sink).awaitExit(t, 0)
		mustReceive(t, "the last process to close the output", sink.ended)
		if got := fileText(sink.logFile); got != want {
			t.Errorf("conch cron --run %s printed %q, want %q", flag, got, want)
		}
	}
}

// TestCronPrefixesEachOutputLineWithItsJobName has two jobs write long lines into one pipe at the same time, and a third job use both
// streams.
func TestCronPrefixesEachOutputLineWithItsJobName(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster")
	requireShell(t)
	programs.Require(t, "coreutils")
	t.Parallel()
	const lines, lineBytes, pieceBytes = 200, 5000, 4096 - len("a | \n")
	flood := func(own, other string) string {
		return fmt.Sprintf("touch %s; until [ -e %s ] || [ ! -e crontab ]; do sleep 0.01; done; yes %s | head -n %d",
			own, other, strings.Repeat(own, lineBytes), lines)
	}
	jobs := map[string]string{
		"a": flood("a", "b"),
		"b": flood("b", "a"),
		"c --keep-stderr": "echo problem >/dev/stderr; printf unfinished; (" + awaitRelease +
			"; echo late; printf 'late problem' >&2) &",
	}
	stdout, stderr := newOutputSink(t, "pipe"), newOutputSink(t, "socket")
	r := startCronWithOutput(t, cronWithDueJobs(t, startCluster(t), jobs, "--prefix-output"), stdout, stderr)
	stopAndRelease(t, r, "a", "b", "c")
	mustReceive(t, "the last process to close standard output", stdout.ended)
	mustReceive(t, "the last process to close standard error", stderr.ended)

	if got, want := strings.Join(jobLines(stderr.logFile), ""), "c | problem\nc | late problem\n"; got != want {
		t.Errorf("the jobs' lines on the standard error of conch cron are %q, want %q", got, want)
	}
	got, want := map[string]int{}, map[string]int{"c | unfinished\n": 1, "c | late\n": 1}
	for _, job := range []string{"a", "b"} {
		want[job+" | "+strings.Repeat(job, pieceBytes)+"\n"] = lines
		want[job+" | "+strings.Repeat(job, lineBytes-pieceBytes)+"\n"] = lines
	}
	for _, line := range jobLines(stdout.logFile) {
		got[line]++
	}
	if !maps.Equal(got, want) {
		for line, count := range got {
			t.Logf("the line that starts with %.20q and has %d bytes occurs %d times, want %d", line, len(line), count, want[line])
		}
		t.Errorf("the lines that conch cron printed differ from the expected lines or counts (see above): %d distinct lines, want %d",
			len(got), len(want))
	}
}
