package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// useVersion150Features uses what version 1.5.0 added.
func (u *scriptUser) useVersion150Features() {
	u.failFirstAttempt("loud", "--keep-output")
	u.runCommand("jobs status loud")
	u.runCommand("once run loud --keep-output -- false")
	u.runCommand("jobs ls loud")
	u.runCommand("jobs notify loud -- false")
	u.runCommand("jobs notify loud -- true")
	u.runCommand("jobs notify loud -- no-such-command")
	u.runCommand("jobs notify loud")
	u.runCommand("kv get --prefix loudnotified/default/")
	u.runCommand("jobs rm loud")

	crontab := filepath.Join(u.t.TempDir(), "crontab")
	must(u.t, os.WriteFile(crontab, []byte("CRON_TZ=UTC\n# conch: requested --allow-run\n@yearly exit 3\n"), 0o600))
	cron := u.startProcess(u.program, "cron --quiet", crontab)
	u.runUntil("jobs ls requested", func(list map[string]any) bool { return len(list["jobs"].([]any)) == 1 })
	u.requestRun("requested --reason test")
	u.stopProcess(cron, syscall.SIGTERM)
	u.runCommand("jobs rm requested")
	u.runCommand("jobs run requested")

	leader := u.startHolder("elect retired --once")
	u.runCommand("elections rm retired")
	u.stopProcess(leader, syscall.SIGTERM)
	u.runCommand("elections rm retired")
	u.runCommand("elections ls retired")
	u.runCommand("elections history retired")
}

// failFirstAttempt leaves a job whose first attempt has failed, and whose second attempt is expected in an hour.
func (u *scriptUser) failFirstAttempt(job, flags string) {
	caller := u.startProcess(u.program, "once "+job+" --cron @yearly --attempts 2 --retry-delay 1h "+flags+" -- sh -c", "echo out; exit 3")
	u.runUntil("jobs ls "+job, func(list map[string]any) bool { return strings.Contains(string(toJSON(list)), `"state":"retrying"`) })
	u.runUntil("locks ls "+job, func(list map[string]any) bool { return len(list["locks"].([]any)) == 0 })
	must(u.t, caller.cmd.Process.Signal(syscall.SIGTERM))
	_ = caller.cmd.Wait() // The exit code depends on whether the caller has already begun to wait.
}

// requestRun records the result of conch jobs run. A request expires if a busy machine delays the replica, so it is then repeated.
func (u *scriptUser) requestRun(words string) {
	const notStarted = 75
	before := len(u.results)
	pollUntil(timeoutContext(u.t, time.Minute), func() bool {
		u.results = u.results[:before]
		u.runCommand("jobs run " + words)
		return u.results[before].code != notStarted
	})
}
