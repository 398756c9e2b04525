package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestHistorySettingsHashAndCompactWorkWithLimitedRoles checks that each command works with only the permission for its purpose, whatever
// other requests it sends to the cell.
func TestHistorySettingsHashAndCompactWorkWithLimitedRoles(t *testing.T) {
	tier.Require(t, tier.CI, "starts dozens of processes")
	c := startCluster(t, "--nodes", "1")
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	c.mustRun("auth", "enable", "--out", file("admin"))
	as := func(who string, args ...string) []string {
		return append([]string{"--credential-file", file(who)}, args...)
	}
	for _, who := range []string{"team", "maintainer"} {
		c.mustRun(as("admin", "auth", "credential", "create", who, "--out", file(who))...)
	}
	c.mustRun(as("admin", "auth", "role", "set", "maintainer", "admin cluster")...)
	c.mustRun(as("admin", "auth", "grant", "add", "maintainer", "maintainer")...)
	c.mustRun(as("admin", "auth", "grant", "add", "client", "team", "--under", "team")...)

	c.mustRun(as("team", "kv", "put", "team/k", "first")...)
	c.mustRun(as("team", "kv", "put", "team/k", "second")...)
	for _, x := range []struct{ who, command, shows string }{
		{"team", "kv history team/k", "first"},
		{"team", "settings", "2.0 GiB"},
		{"maintainer", "settings", "2.0 GiB"},
		{"maintainer", "hash", "all equal"},
		{"maintainer", "kv compact", "compacted up to revision 3"},
		{"team", "kv history team/k", "second"},
	} {
		if got := c.mustRun(as(x.who, strings.Fields(x.command)...)...); !strings.Contains(got, x.shows) {
			t.Errorf("conch %s as %s printed %q, want %q in it", x.command, x.who, got, x.shows)
		}
	}
	for command, want := range map[string]string{
		"lock backup -- true": `conch: team may not acquire the lock "backup", only locks that start with "team/"`,
		"jobs status backup":  `conch: team may not read the job "backup", only jobs that start with "team/"`,
		"jobs ls":             `conch: team may not read all jobs, only jobs that start with "team/"; a role that is limited to a prefix`,
	} {
		if got := c.runCommand(as("team", strings.Fields(command)...)...); !strings.HasPrefix(got.err, want) {
			t.Errorf("conch %s without permission: got %v, want stderr that starts with %q", command, got, want)
		}
	}
	if got := c.runCommand(as("team", "hash")...); !strings.Contains(got.err, "conch: team may not") {
		t.Errorf("conch hash without permission: got %v, want %q in stderr", got, "conch: team may not")
	}
}

// TestEmptyIssuerKeysFileIsRejected checks that an empty --keys file is an error, and does not cause the keys to be fetched
// from the issuer.
func TestEmptyIssuerKeysFileIsRejected(t *testing.T) {
	got := execute(clitest.NewCell(t), "auth", "issuer", "add", "ci", "--url", "https://ci.example", "--keys", os.DevNull)
	if got.code == 0 || !strings.Contains(got.err, "--keys: the file /dev/null is empty") {
		t.Errorf("auth issuer add with an empty --keys file: got %v, want a nonzero exit code and %q in stderr",
			got, "--keys: the file /dev/null is empty")
	}
}
