package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// TestCronUnitRunsAsRootInHomeDirectory checks that the jobs get HOME and start there, so that they find files such as .pgpass.
func TestCronUnitRunsAsRootInHomeDirectory(t *testing.T) {
	unit, err := os.ReadFile("files/conch-cron.service")
	must(t, err)
	for _, setting := range []string{"User=root", "WorkingDirectory=-~"} {
		if !strings.Contains(string(unit), "\n"+setting+"\n") {
			t.Errorf("conch-cron.service lacks the line %q, want it present", setting)
		}
	}
}

// TestCronUnitsDifferOnlyInTheirCrontab makes the other tests of conch-cron.service cover the unit for the directory.
func TestCronUnitsDifferOnlyInTheirCrontab(t *testing.T) {
	shared := func(name string) []string {
		unit, err := os.ReadFile(filepath.Join("files", name))
		must(t, err)
		return slices.DeleteFunc(strings.Split(string(unit), "\n"), func(line string) bool {
			setting, _, _ := strings.Cut(line, "=")
			return strings.HasPrefix(line, "#") || slices.Contains([]string{"Description", "EnvironmentFile", "ExecStart"}, setting)
		})
	}
	if got, want := shared("conch-cron-dir.service"), shared("conch-cron.service"); !slices.Equal(got, want) {
		t.Errorf("conch-cron-dir.service has the settings %q, want those of conch-cron.service, %q", got, want)
	}
}

// cronUnitSetting returns the value of a setting in the unit of conch cron, or "".
func cronUnitSetting(t *testing.T, name string) string {
	t.Helper()
	unit, err := os.ReadFile("files/conch-cron.service")
	must(t, err)
	_, rest, _ := strings.Cut(string(unit), "\n"+name+"=")
	value, _, _ := strings.Cut(rest, "\n")
	return value
}

// TestCronUnitStartsAfterRemoteMountsAndUserLookup checks the order that Debian's cron.service has. systemd reverses the order at a
// shutdown.
func TestCronUnitStartsAfterRemoteMountsAndUserLookup(t *testing.T) {
	after := strings.Fields(cronUnitSetting(t, "After"))
	for _, target := range []string{"remote-fs.target", "nss-user-lookup.target"} {
		if !slices.Contains(after, target) {
			t.Errorf("conch-cron.service has After=%v, want it to include %s", after, target)
		}
	}
}

// TestCronUnitExecStopSignalsMainProcessAndWaits checks that ExecStop signals the main process, and waits for its exit. Only then is
// systemd's own SIGTERM the second signal, which conch cron forwards to the jobs.
func TestCronUnitExecStopSignalsMainProcessAndWaits(t *testing.T) {
	line := strings.ReplaceAll(strings.TrimPrefix(cronUnitSetting(t, "ExecStop"), "-"), "$$", "$")
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	stop := func(mainPID string) {
		cmd := exec.CommandContext(ctx, "sh", "-c", "exec "+line)
		cmd.Env = append(os.Environ(), "MAINPID="+mainPID)
		if out, err := cmd.CombinedOutput(); err != nil || len(out) > 0 {
			t.Fatalf("ExecStop with MAINPID=%s printed %q, error %v, want no output and no error", mainPID, out, err)
		}
	}
	stop("") // systemd also runs ExecStop after the main process has died.

	// The main process takes longer to exit than ExecStop would without its wait.
	marker := filepath.Join(t.TempDir(), "finished")
	service := exec.CommandContext(ctx, "sh", "-c", `trap 'sleep 0.5; : >"$0"; exit' TERM; echo; while :; do sleep 0.05; done`, marker)
	ready, err := service.StdoutPipe()
	must(t, err)
	must(t, service.Start())
	_, err = ready.Read(make([]byte, 1))
	must(t, err)
	exited := make(chan error, 1)
	go func() { exited <- service.Wait() }()
	stop(strconv.Itoa(service.Process.Pid))
	if _, err := os.Stat(marker); err != nil {
		t.Errorf("ExecStop returned before the main process had finished handling SIGTERM, want it to wait; marker file: %v", err)
	}
	cancel()
	<-exited
}
