//go:build unix

package e2e

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

// declaredJobs is a node with yearly jobs that are declared as conch cron does it.
type declaredJobs struct {
	t       *testing.T
	cluster *cluster.Cluster
	client  *sdk.Client
}

func newDeclaredJobs(t *testing.T) *declaredJobs {
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: t.TempDir(), Nodes: 1})
	must(t, err)
	closeAtCleanup(t, c)
	startAll(t, c)
	return &declaredJobs{t, c, dialCluster(t, c)}
}

// declare declares a job for each 1 January from the given time on.
func (f *declaredJobs) declare(job string, since time.Time) {
	schedule, err := once.ParseCron("@yearly", nil)
	must(f.t, err)
	r, err := once.Parse([]byte(f.readRecord(job)))
	must(f.t, err)
	jobrecord.Declare(&r, schedule, since)
	value, err := r.Encode()
	must(f.t, err)
	_, err = f.client.Txn(timeoutContext(f.t, time.Minute), sdk.Txn{Then: []sdk.Op{sdk.PutOp(once.Key(job), value)}})
	must(f.t, err)
}

// readRecord returns a job's record, or "" if it has none.
func (f *declaredJobs) readRecord(job string) string {
	found, err := f.client.Range(timeoutContext(f.t, time.Minute), sdk.One(once.Key(job)))
	must(f.t, err)
	if len(found.KVs) == 0 {
		return ""
	}
	return string(found.KVs[0].Value)
}

// run runs conch, checks its exit code, and returns its output with single spaces between the words. The command line is split
// at spaces, except for a shell script that follows "sh -c".
func (f *declaredJobs) run(commandLine string, wantExit int) string {
	f.t.Helper()
	words, script, hasScript := strings.Cut(commandLine, " sh -c ")
	args := append([]string{endpointsFlag(f.cluster)}, strings.Fields(words)...)
	if hasScript {
		args = append(args, "sh", "-c", script)
	}
	cmd := exec.CommandContext(timeoutContext(f.t, time.Minute), binary, args...)
	cmd.Env = append(os.Environ(), "TZ=UTC")
	out, err := cmd.CombinedOutput()
	if !errors.As(err, new(*exec.ExitError)) {
		must(f.t, err)
	}
	if exit := cmd.ProcessState.ExitCode(); exit != wantExit {
		f.t.Errorf("conch %s exited with code %d, want %d: %s", commandLine, exit, wantExit, out)
	}
	return strings.Join(strings.Fields(string(out)), " ")
}

// expect is run, and checks that the output contains some texts.
func (f *declaredJobs) expect(commandLine string, wantExit int, wantTexts ...string) {
	f.t.Helper()
	out := f.run(commandLine, wantExit)
	for _, want := range wantTexts {
		if !strings.Contains(out, want) {
			f.t.Errorf("conch %s printed %q, want it to contain %q", commandLine, out, want)
		}
	}
}

func TestOnceCanListPauseAndRunScheduledJobThatNeverRan(t *testing.T) {
	tier.Require(t, tier.CI, "starts a node and some twenty commands")
	t.Parallel()
	f := newDeclaredJobs(t)
	f.declare("new", time.Now())
	f.expect("jobs ls --check new", 0, "new @yearly (UTC) never")
	f.expect("jobs status new", 0, "new: @yearly (UTC) scheduled since", "next run due at", "no recorded run")
	f.expect("jobs status new -o json", 0, `"runs":[]`, `"declared":{"cron":"@yearly","tz":"UTC","grace_ms":600000,"since":`)
	f.expect("jobs pause --prefix ne", 0, "paused new until it is resumed")
	f.expect("jobs ls new -o json", 0, `"last":null,"next":null`)
	f.expect("once new --cron @yearly -- false", 0, "skipped, paused")
	f.expect("jobs resume new", 0, "resumed new")
	f.expect("jobs rm new", 0, "removed new")
	f.expect("jobs ls --check new", 1, "no job whose name starts with")

	f.declare("late", time.Now().UTC().AddDate(-3, 0, 0))
	f.expect("jobs ls --check late", 1, "(late) 0 2", "job late is late for its run of")
	f.expect("jobs status late", 0, "late: a run was due at", "2 periods missed")
	f.expect("once run late --keep-stderr -- sh -c echo disk full >&2; exit 3", 3)
	f.expect("once run late -- echo STARTED", 0, "STARTED")
	f.expect("jobs ls --check late", 0, "succeeded")
	f.expect("jobs status late", 0, "before 2 periods missed", "exit code 3, repeated", "succeeded, 2nd run", "| disk full")
	f.expect("jobs status late -o json", 0, `"replaced":{"host":`, `"exit":3,"stderr":"disk full\n"}`)
}
