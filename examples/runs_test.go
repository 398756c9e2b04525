//go:build linux

// Package examples has the test of the scripts named run, each of which checks its own outcome.
package examples

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testcache"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

func TestMain(m *testing.M) {
	testenv.Reset()
	os.Exit(m.Run())
}

func TestExampleScriptsSucceed(t *testing.T) {
	bin := t.TempDir()
	conch, err := cluster.Build(t.Context(), t.TempDir())
	if err == nil {
		err = os.Symlink(conch, filepath.Join(bin, "conch"))
	}
	if err != nil {
		t.Fatal(err)
	}
	testcache.Disable()
	if said, err := exec.CommandContext(t.Context(), "go", "build", "-o", bin, "./batchjob", "./shards").CombinedOutput(); err != nil {
		t.Fatalf("building the examples failed with %v:\n%s", err, said)
	}
	for name, says := range map[string]string{
		"backup": "one backup was made", "shards": "all 20 jobs are booked once", "batchjob": "orders-0012.csv",
		"terraform": "both see release 2",
		"fencedjob": "both deposits are there",
	} {
		t.Run(name, func(t *testing.T) {
			if name == "terraform" {
				tier.Require(t, tier.SQL, "runs OpenTofu")
				programs.Require(t, "tofu")
			}
			if name == "fencedjob" {
				programs.Require(t, "postgresql")
			}
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), 3*testenv.Timeout)
			defer cancel()
			run := exec.CommandContext(ctx, "./"+name+"/run", bin)
			run.SysProcAttr, run.WaitDelay = &syscall.SysProcAttr{Setpgid: true}, time.Minute
			run.Cancel = func() error { return syscall.Kill(-run.Process.Pid, syscall.SIGTERM) }
			said, err := run.CombinedOutput()
			t.Logf("%s", said)
			if err != nil || !strings.Contains(string(said), says) {
				t.Errorf("%s/run returned the error %v, want no error and %q in its output:\n%s", name, err, says, said)
			}
		})
	}
}
