package e2e

import (
	"os"
	"path/filepath"
	"syscall"
)

// useVersion130Features uses what version 1.3.0 added, except for zones, which runCompatScript sets.
func (u *scriptUser) useVersion130Features() {
	crontab := filepath.Join(u.t.TempDir(), "crontab")
	const text = "CRON_TZ=Europe/Rome\n# conch: declared --grace 2h --keep-stderr\n@yearly echo broken >&2; exit 3\n"
	must(u.t, os.WriteFile(crontab, []byte(text), 0o600))
	cron := u.startProcess(u.program, "cron --quiet --prefix-output --max-running 1", crontab)
	u.runUntil("jobs ls declared", func(list map[string]any) bool { return len(list["jobs"].([]any)) == 1 })
	u.stopProcess(cron, syscall.SIGTERM)
	u.runCommand("jobs ls --check declared")
	u.runCommand("jobs status declared")
	u.runCommand("cron --run declared", crontab)
	u.runCommand("cron --run unknown", crontab)
	u.runCommand("once run declared -- true")
	u.runCommand("jobs status declared")
	u.runCommand("jobs rm declared")

	u.runCommand("kv put once/invalid text")
	u.runCommand("jobs ls --check invalid")
	u.runCommand("kv del once/invalid")

	worker := u.startHolder("elect orders --shards 1 --value a --ttl 1m")
	u.runCommand("elections ls orders/")
	u.runCommand("locks show orders/workers")
	u.stopProcess(worker, syscall.SIGTERM)
	u.runCommand("elect orders --shards 0 -- true")

	u.runCommand("lock fenced --fence") // A command is required. The tests in examples/internal/sqltest have a database.
}
