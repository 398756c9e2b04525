//go:build linux

package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/certificates"
)

// startScript runs a script in the background until the test ends or calls kill.
func (n secureNode) startScript(setting, script string) (kill func()) {
	cmd := n.shellCommand(n.t.Context(), setting, "exec "+script)
	must(n.t, cmd.Start())
	kill = func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
	n.t.Cleanup(kill)
	return kill
}

// await repeats a script until its output has the wanted text, and returns that output.
func (n secureNode) await(setting, script, want string) (output string) {
	n.t.Helper()
	waitFor(n.t, want+" in the output of "+script, func() bool {
		_, output = n.sh(setting, script)
		return strings.Contains(output, want)
	})
	return output
}

func TestKilledWaiterIsShownAsDisconnectedAndPassedOverWithAuthentication(t *testing.T) {
	t.Parallel()
	n := startSecureNode(t)
	app, onCall := n.newURL("team/app"), n.newURL("ann", "--role", "on-call")
	n.expect(app, "conch locks acquire team/x --ttl 1h >holder", 0, "")
	kill := n.startScript(app, "conch locks acquire team/x --ttl 1h") // This command has no helper process that reports its death.
	n.await(onCall, "conch locks show team/x -o json | grep -c '\"position\":1'", "1")
	n.expect(onCall, "! conch locks show team/x | grep disconnected", 0, "")
	kill()
	for _, viewer := range []string{app, onCall} {
		n.await(viewer, "conch locks show team/x", "disconnected")
	}
	n.expect(app, `conch locks release "$(cat holder)" && conch lock team/x --wait 0 -- echo granted`, 0, "granted")
	n.expect(onCall, "conch locks show team/x", 0, "disconnected")
}

func TestAdviceForRetiredElectionWorksForThoseWhomItNames(t *testing.T) {
	t.Parallel()
	n := startSecureNode(t)
	n.on("a", "cells", "create", "far", "--out", "far.token")
	app, onCall := n.newURL("--cell", "far", "team/app"), n.newURL("--cell", "far", "ann", "--role", "on-call")
	advice := regexp.MustCompile(`its\s+team\s+or\s+an\s+administrator\s+can\s+run\s+(conch .*)`)
	for name, setting := range map[string]string{"team/a": app, "team/b": asNodeOwner} {
		n.expect(app, "conch elect "+name+" --once -- sh -c 'kill -KILL $PPID; exec sleep 60'; true", 0, "")
		match := advice.FindStringSubmatch(n.await(onCall, "conch status", "election "+name+" has"))
		if match == nil {
			t.Fatalf("conch status has no advice for %s, want a match for %s", name, advice)
		}
		n.expect(setting, match[1], 0, "removed election "+name+"\n")
		n.expect(onCall, "! conch status | grep "+name, 0, "")
	}
}

func TestBackupFromEmptyNodeBlamesNodeAndNotAuthentication(t *testing.T) {
	t.Parallel()
	n := secureNode{newForegroundNodes(t)}
	n.start("join", "a", "n1", certificates.NewSecret(), "127.0.0.2", "127.0.0.3", "127.0.0.4")
	must(t, os.Symlink(binary, filepath.Join(n.dir, "conch")))
	output := n.await(asNodeOwner, "conch snapshot save --timeout 500ms x.snapshot", "node n1 does not serve cell default yet")
	if strings.Contains(output, "--insecure") {
		t.Errorf("the backup fails with %q, want no mention of --insecure", output)
	}
}

func TestOneNotifyServesAllTeamsAndWritesOnlyItsRecords(t *testing.T) {
	t.Parallel()
	n := startSecureNode(t)
	output := n.expect(asNodeOwner, "set -e\n"+exampleWith(t, "docs/jobs.md", "role set notifier"), 0, "conch://")
	notifier := "CONCH_URL=" + regexp.MustCompile(`conch://\S+`).FindString(output)
	n.expect(n.newURL("ann", "--role", "reader"), "conch jobs notify -- cat", 1, "no message was sent")
	for _, team := range []string{"a", "b"} {
		n.expect(n.newURL(team+"/cron"), "conch once "+team+"/backup --cron @yearly -- false", 1, "")
	}
	n.expect(notifier, `conch once notify --cron @yearly -- conch jobs notify -- cat >sent 2>errors &&
		grep 'job a/backup failed' sent && grep 'job b/backup failed' sent && ! grep 'need permission' errors`, 0, "")
	n.expect(notifier, "conch once run notify -- conch jobs notify -- cat >sent && test ! -s sent", 0, "")
	for _, command := range []string{"kv put a/key 1", "kv get a/key", "jobs pause a/backup --for 1h"} {
		n.expect(notifier, "conch "+command, 1, "may not")
	}
}
