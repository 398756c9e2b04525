package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// useVersion180Features uses what version 1.8.0 added.
func (u *scriptUser) useVersion180Features() {
	dir := u.t.TempDir()
	crontab := filepath.Join(dir, "crontab")
	must(u.t, os.WriteFile(crontab, []byte("CRON_TZ=UTC\n@yearly true\n# conch: named\n@yearly false\n"), 0o600))
	u.runCommand("cron --check --crontab-name shop/web", crontab)
	cron := u.startProcess(u.program, "cron --quiet --crontab-name shop/web", crontab)
	u.awaitOutput("jobs ls shop/", `"declared":`, 2)
	u.runUntil("jobs status shop/web/named", func(status map[string]any) bool {
		text := string(toJSON(status))
		return strings.Contains(text, `"role":"holder"`) && !strings.Contains(text, `"line_hash":""`)
	})
	u.runCommand("jobs ls shop/")
	u.stopProcess(cron, syscall.SIGTERM)
}

// awaitOutput repeats a command until its output contains a text the given number of times. It records no result.
func (u *scriptUser) awaitOutput(words, text string, count int) {
	u.t.Helper()
	u.runUntil(words, func(said map[string]any) bool { return strings.Count(string(toJSON(said)), text) == count })
	u.results = u.results[:len(u.results)-1]
}
