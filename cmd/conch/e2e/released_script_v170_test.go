package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// useVersion170Features uses what version 1.7.0 added. The tests in released_init_test.go cover conch init, join and access.
func (u *scriptUser) useVersion170Features() {
	certs := u.newCommand(u.program, "certs ca")
	certs.Env = append(certs.Env, "CONCH_SECRET="+strings.Repeat("5a", 32))
	out, err := certs.Output()
	must(u.t, err)
	u.recordResult("certs ca", 0, parseJSONLines(out), nil)

	// A stopped process cannot confirm that its command has ended.
	holder, leader := u.startHolder("lock frozen"), u.startHolder("elect frozen-leader --once")
	u.sendSignal(holder, syscall.SIGSTOP)
	u.sendSignal(leader, syscall.SIGSTOP)
	u.runCommand("locks break frozen --reason test --token", holder.env["CONCH_TOKEN"])
	u.runCommand("locks show frozen")
	u.runCommand("lock frozen --try -- true")
	u.runCommand("sessions end --force --reason test", holder.env["CONCH_SESSION"])
	u.runCommand("elections resign frozen-leader --force --reason test")
	u.runCommand("elections show frozen-leader")
	u.runCommand("sessions end --force --reason test", leader.env["CONCH_SESSION"])
	u.killWithGuard(holder)
	u.killWithGuard(leader)

	u.runCommand("once stopped --cron @yearly -- true")
	job := u.startHolder("once run stopped")
	u.runCommand("locks break stopped --reason hangs --token", job.env["CONCH_TOKEN"])
	u.stopProcess(job, 0)
	u.runCommand("once run stopped -- true")
	crontab := filepath.Join(u.t.TempDir(), "crontab")
	must(u.t, os.WriteFile(crontab, []byte("# conch: stopped --allow-run\n@yearly true\n"), 0o600))
	cron := u.startProcess(u.program, "cron --quiet", crontab)
	u.runUntil("jobs status stopped", func(status map[string]any) bool {
		text := string(toJSON(status))
		return strings.Contains(text, `"line_hash":`) && !strings.Contains(text, `"line_hash":""`)
	})
	u.stopProcess(cron, syscall.SIGTERM)
	u.runCommand("jobs rm stopped")
}
