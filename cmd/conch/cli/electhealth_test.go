package cli

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/testkit/tier"
)

// The command is stopped when the check fails, and started again when the check succeeds.
func TestElectStopsAndRestartsCommandAsHealthCheckChanges(t *testing.T) {
	dir, c := t.TempDir(), clitest.NewCell(t)
	// The check fails from the first run until the leadership has ended, which the check sees in CONCH_TOKEN.
	check := `cd "$DIR"; [ "$CONCH_ELECTION" = x ] || exit 9; [ -n "$CONCH_TOKEN" ] || rm -f run1; [ ! -e run1 ] || { echo disk full; exit 2; }`
	got := executeWith(c, map[string]string{"DIR": dir, "PATH": os.Getenv("PATH")}, "elect", "x",
		"--health-cmd", check, "--health-interval", "10ms",
		"--health-timeout", "1m", "--health-failures", "2", "--kill-after", "1m", "--", "sh", "-c", countRunsScript, dir, "2")
	for _, want := range []string{
		"conch: election x: --health-cmd failed (resigning after 2 in a row): exit code 2: disk full\n",
		"conch: lost leadership of x: the health check failed: exit code 2: disk full; stopped sh; campaigning again\n",
		"conch: election x: --health-cmd succeeds again\n",
	} {
		if !strings.Contains(got.err, want) {
			t.Errorf("elect --health-cmd: stderr is %q, want %q in it", got.err, want)
		}
	}
	if ended := describeEndReasons(leaderTenures(c, "x")); got.code != 4 || ended != "released released" {
		t.Errorf("elect --health-cmd: got exit code %d and terms that ended as %q, want 4 and \"released released\"", got.code, ended)
	}
}

func TestElectPrintsUnhealthyStateUntilHealthCheckPasses(t *testing.T) {
	healthy, c := filepath.Join(t.TempDir(), "healthy"), clitest.NewCell(t)
	a, out, _ := newTestApp(c, nil, map[string]string{"HEALTHY": healthy})
	a.Out = afterEachWrite(out, func(line string) {
		if strings.HasPrefix(line, "x unhealthy") {
			_ = os.WriteFile(healthy, nil, 0o600)
		} else if strings.HasPrefix(line, "x leader") {
			signalOnce(syscall.SIGINT)()
		}
	})
	code := runCommandLine(a,
		[]string{"elect", "x", "--health-cmd", `test -e "$HEALTHY"`, "--health-interval", "10ms", "--health-timeout", "1m"})
	if code != 0 || !strings.HasPrefix(out.String(), "x unhealthy exit code 1\nx candidate\nx leader ") {
		t.Errorf("elect: got exit code %d and stdout %q, want exit code 0 and stdout that starts with %q",
			code, out, "x unhealthy exit code 1\nx candidate\nx leader ")
	}
}

func TestElectReportsFailedHealthCheckAndInvalidHealthFlags(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	for _, tt := range []struct {
		args string
		code int
		says string
	}{
		{"--try --health-cmd false", 75, "the health check failed: exit code 1"},
		{"--wait 20ms -E 9 --health-cmd false", 9, "the health check failed"},
		{"--listen-health " + taken.Addr().String(), 1, "cannot serve --listen-health"},
		{"--listen-health 8008", 64, "must be HOST:PORT"},
		{"--listen-health :0", 64, "must be HOST:PORT"},
		{"--health-cmd=", 64, "must not be empty"},
		{"--health-failures 5", 64, "--health-failures requires --health-cmd"},
		{"--health-cmd true --health-failures 0", 64, "must be at least 1"},
		{"--health-cmd true --health-interval 0s", 64, "must be positive"},
		{"--health-cmd true --health-timeout -1s", 64, "must be positive"},
	} {
		got := execute(clitest.NewCell(t), strings.Fields("elect x "+tt.args+" -- true")...)
		if got.code != tt.code || !strings.Contains(got.err, tt.says) {
			t.Errorf("elect %s: got %v, want exit code %d and %q in stderr", tt.args, got, tt.code, tt.says)
		}
	}
}

// TestTimeoutFlagDoesNotLimitHealthCheck checks that a hanging health check runs until --health-timeout, because --timeout
// only limits the time to reach the cluster.
func TestTimeoutFlagDoesNotLimitHealthCheck(t *testing.T) {
	tier.Require(t, tier.CI, "waits for two health checks to time out")
	for _, flag := range []string{"--try", "--wait=0s"} {
		got := execute(clitest.NewCell(t), "elect", "x", flag, "--timeout", "1s", "--health-cmd", "sleep 1000",
			"--health-timeout", "1500ms", "--", "true")
		if got.code != app.ExitNotAcquired || !strings.Contains(got.err, "the health check failed: timed out after 1.5s") {
			t.Errorf("elect %s: got %v, want exit code %d and %q in stderr",
				flag, got, app.ExitNotAcquired, "the health check failed: timed out after 1.5s")
		}
	}
}
