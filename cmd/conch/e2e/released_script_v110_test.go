package e2e

import (
	"path/filepath"
	"syscall"
)

// useVersion110Features uses what version 1.1.0 added.
func (u *scriptUser) useVersion110Features() {
	u.useHandles()
	u.useResize()

	u.runCommand("jobs pause job --for 2h --reason migration")
	u.runCommand("once job --every 24h --", "true")
	u.runCommand("jobs status job")
	u.runCommand("jobs ls")
	u.runCommand("jobs resume job")
	u.runCommand("jobs rm job")
	u.runCommand("jobs ls --check")

	u.runCommand("members ok-to-stop n1")
	u.runCommand("members ok-to-stop n9")
	u.runCommand("settings --max-cell-quota 1GiB --zookeeper-addresses on")
	backup := filepath.Join(u.t.TempDir(), "backup")
	u.runCommand("snapshot save --all-cells", backup)
	u.runCommand("snapshot status", backup)
}

// acquireHandle runs conch locks acquire, and returns the handle.
func (u *scriptUser) acquireHandle(words string) string {
	u.t.Helper()
	u.runCommand("locks acquire " + words)
	last := u.results[len(u.results)-1]
	if last.code != 0 {
		u.t.Fatalf("conch locks acquire %s exited with code %d, want 0: %v", words, last.code, last.output)
	}
	return last.output.(map[string]any)["out"].([]any)[0].(map[string]any)["handle"].(string)
}

func (u *scriptUser) useHandles() {
	handle := u.acquireHandle("deploy --ttl 30m --label run=7")
	u.runCommand("locks acquire deploy --try")
	u.runCommand("locks show deploy")
	u.runCommand("locks renew --ttl 1h", handle)
	u.runCommand("locks release", handle)
	u.runCommand("locks release", handle)
	u.runCommand("locks renew", handle)
	u.runCommand("locks renew nonsense")
}

func (u *scriptUser) useResize() {
	holder := u.startHolder("lock render --permits 1 --capacity 2")
	u.runCommand("locks resize render 1 --reason hardware")
	u.runCommand("lock render --permits 1 --capacity 2 --try -- true")
	u.runCommand("locks show render")
	u.stopProcess(holder, syscall.SIGTERM)
	u.runCommand("locks show render")
	u.runCommand("locks resize render --forget")
	u.runCommand("locks resize render 0")
}
