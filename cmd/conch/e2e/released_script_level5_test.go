package e2e

import (
	"path/filepath"
	"syscall"
)

// since5 uses what version 1.1.0 added.
func (u *user) since5() {
	u.handles()
	u.resizes()

	u.does("once pause job --for 2h --reason migration")
	u.does("once job --every 24h --", "true")
	u.does("once status job")
	u.does("once ls")
	u.does("once resume job")
	u.does("once rm job")
	u.does("once ls --check")

	u.does("members ok-to-stop n1")
	u.does("members ok-to-stop n9")
	u.does("settings --max-cell-quota 1GiB --zookeeper-addresses on")
	backup := filepath.Join(u.t.TempDir(), "backup")
	u.does("snapshot save --all-cells", backup)
	u.does("snapshot status", backup)
}

// acquires runs conch locks acquire, and returns the handle.
func (u *user) acquires(words string) string {
	u.t.Helper()
	u.does("locks acquire " + words)
	last := u.saw[len(u.saw)-1]
	if last.code != 0 {
		u.t.Fatalf("locks acquire %s: exit code %d: %v", words, last.code, last.said)
	}
	return last.said.(map[string]any)["out"].([]any)[0].(map[string]any)["handle"].(string)
}

func (u *user) handles() {
	handle := u.acquires("deploy --ttl 30m --label run=7")
	u.does("locks acquire deploy --try")
	u.does("locks show deploy")
	u.does("locks renew --ttl 1h", handle)
	u.does("locks release", handle)
	u.does("locks release", handle)
	u.does("locks renew", handle)
	u.does("locks renew nonsense")
}

func (u *user) resizes() {
	holder := u.holds("lock render --permits 1 --capacity 2")
	u.does("locks resize render 1 --reason hardware")
	u.does("lock render --permits 1 --capacity 2 --try -- true")
	u.does("locks show render")
	u.ends(holder, syscall.SIGTERM)
	u.does("locks show render")
	u.does("locks resize render --forget")
	u.does("locks resize render 0")
}
