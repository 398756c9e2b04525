package e2e

import (
	"os"
	"path/filepath"
)

// useVersion120Features uses what version 1.2.0 added.
func (u *scriptUser) useVersion120Features() {
	const schedule = "--cron @yearly --tz Europe/Rome --grace 2h"
	u.runCommand("once yearly "+schedule+" --attempts 1 --keep-stderr -- sh -c", "echo broken >&2; exit 3")
	u.runCommand("once yearly "+schedule+" --attempts 1 --join --", "true")
	u.runCommand("jobs status yearly")
	u.runCommand("jobs pause --prefix year")
	u.runCommand("jobs resume --prefix year")
	u.runCommand("jobs rm yearly")

	dir := u.t.TempDir()
	crontab := filepath.Join(dir, "crontab")
	must(u.t, os.WriteFile(crontab, []byte("CRON_TZ=UTC\n@yearly true\n"), 0o600))
	u.runCommand("cron --check", crontab)

	backups := filepath.Join(dir, "backups")
	must(u.t, os.Mkdir(backups, 0o700))
	u.runCommand("snapshot save --cell default", backups)
	u.runCommand("snapshot ls", backups)

	u.runCommand("locks break nobody --force --reason stopped --token 1")
	u.runCommand("fence sql")
}
