//go:build linux

package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/tier"
)

// The manual runs an operator's commands in a node's container, and jobs run conch commands with the settings of their scheduler.
func TestCommandThatOnlyShowsIgnoresSettingsOfNodesAndJobs(t *testing.T) {
	tier.Require(t, tier.CI, "runs each command twice")
	t.Parallel()
	chart, err := os.ReadFile("../../../packaging/files/chart/templates/_nodeenv.tpl")
	must(t, err)
	values := map[string]string{
		"CONCH_NAME": "n1", "CONCH_STATEFULSET": "conch", "CONCH_DATA_DIR": "a/data", "CONCH_QUOTA": "1MiB", "CONCH_ZONE": "a",
		"CONCH_LISTEN_CLIENT": "0.0.0.0:1", "CONCH_LISTEN_PEER": "0.0.0.0:2", "CONCH_LISTEN_METRICS": "0.0.0.0:3", "CONCH_LEADER_ZONE": "a",
		"CONCH_ADVERTISE_CLIENT": "127.0.0.2:1", "CONCH_ADVERTISE_PEER": "127.0.0.2:2", "CONCH_PEER": "127.0.0.2:2",
		"CONCH_INITIAL_CLUSTER": "n1=127.0.0.2:2", "CONCH_ALLOW_HOST": "conch", "CONCH_HOSTS": "conch", "CONCH_SECRET_FILE": "a/secret",
		"CONCH_INSECURE": "", "CONCH_CERT": "", "CONCH_KEY": "", "CONCH_CACERT": "", // Every command reads these.
		"CONCH_HISTORY_AGE": "1s", "CONCH_HISTORY_REVISIONS": "1", "CONCH_TTL": "30s", "CONCH_STALE": "10m", "CONCH_EVERY": "1h",
		"CONCH_REVISION": "1", "CONCH_LIFETIME": "1s",
	}
	for _, name := range regexp.MustCompile(`CONCH_[A-Z_]+`).FindAllString(string(chart), -1) {
		if _, ok := values[name]; !ok {
			t.Fatalf("the chart sets %s, for which this test needs a value", name)
		}
	}
	inside := "env"
	for name, value := range values {
		inside += " " + name + "=" + value
	}
	n := startSecureNode(t)
	url := n.newURL("ann", "--role", "admin")
	n.expect(url, `conch settings --quota 64MiB && conch kv put k 1 && conch kv put k 2 && conch once job --cron @yearly -- true &&
		conch elect primary -- true && conch locks acquire deploy --ttl 1h && conch snapshot save first.snapshot`, 0, "")
	_, before := n.sh(url, "conch settings -o json")
	changing := regexp.MustCompile(`[\d.]+ ?[a-zA-Zµ]*( ago)?|just now|\s+`) // times, ages and sizes
	for _, args := range []string{
		"settings", "status", "audit", "members ls", "cells ls", "kv get k", "sessions ls", "locks ls", "locks show deploy",
		"locks history deploy", "elections ls", "elections history primary", "jobs ls", "jobs status job", "auth status", "auth whoami",
		"auth report", "auth role ls", "auth grant ls", "auth credential ls", "auth quota ls", "snapshot ls .",
		"snapshot verify first.snapshot",
	} {
		want := n.expect(url, "conch "+args, 0, "")
		got := n.expect(url, inside+" conch "+args, 0, "")
		if changing.ReplaceAllString(got, "") != changing.ReplaceAllString(want, "") {
			t.Errorf("with the settings of a node and a job, conch %s prints\n%s\nwant\n%s", args, got, want)
		}
	}
	n.expect(url, inside+" conch kv get k", 0, "2")
	n.expect(url, inside+" conch snapshot save second.snapshot", 0, "")
	n.expect(url, "conch settings -o json", 0, before)
}

func TestUnreadableConfigFileIsAnErrorAndReachesChildrenFromAnyDirectory(t *testing.T) {
	t.Parallel()
	n := startSecureNode(t)
	n.expect(asNodeOwner, "conch kv put a b", 0, "")
	for _, args := range []string{"kv del a", "members ls", "snapshot save -", "certs ca", "lock a -- true"} {
		n.expect(asNodeOwner, "cd a && conch "+args, 64, "CONCH_CONFIG: configuration file: stat a/conch.toml: no such file")
	}
	n.expect(asNodeOwner, "cd a && conch version", 0, "")
	n.expect(n.newURL("ann", "--role", "client"), asNodeOwner+" conch lock a -- sh -c 'cd / && conch kv get a'", 0, "b")
}

func TestCrontabInputStaysOutOfProcessListAndEnvironment(t *testing.T) {
	t.Parallel()
	n := startSecureNode(t)
	const job = `cat >input; env >shown; cat /proc/[0-9]*/cmdline >>shown 2>/dev/null; true`
	password := "password-" + filepath.Base(filepath.Dir(n.dir))
	must(t, os.WriteFile(filepath.Join(n.dir, "crontab"), []byte("# conch: team/job\n@yearly "+job+" %"+password+"\n"), 0o600))
	const script = "conch cron crontab --check && conch cron crontab --run team/job && cat shown"
	output := n.expect(n.newURL("team/cron"), script, 0, "--cron-run")
	if strings.Contains(output, password) {
		t.Errorf("the check, the job's environment or the process list shows %q, want it hidden", password)
	}
	n.expect(asNodeOwner, "cat input", 0, password+"\n")
}
