//go:build linux

package main

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestPackageUpgradeKeepsSettingsAndData installs this release over the package of the previous one, whose node runs with settings
// and data of its own. No question is asked, although the user has changed conch.toml.
func TestPackageUpgradeKeepsSettingsAndData(t *testing.T) {
	tier.Require(t, tier.Packaging, "builds a release")
	testenv.RequireRoot(t, "it installs a package")
	programs.Require(t, "dpkg")
	root := scratchRoot(t)
	copyTo(t, filepath.Join(buildTestRelease(t), "conch_"+testVersion+"_"+runtime.GOARCH+".deb"), filepath.Join(root, "new.deb"))
	copyTo(t, packReleasedBinary(t, released.Newest()), filepath.Join(root, "old.deb"))

	const node = `
ip link set lo up
start() {
	rm -f /ready
	setpriv --reuid conch --regid conch --clear-groups conch serve --config /etc/conch.toml >/ready 2>>/log & node=$!
	for i in $(seq 600); do test -s /ready && return; sleep 0.1; done
	cat /log; exit 1
}
export CONCH_ENDPOINTS=127.0.0.1:9654
`
	runInRoot(t, root, "dpkg -i /old.deb"+node+`
sed -i 's/^data-dir.*/data-dir = "\/var\/lib\/conch\/here"\nlisten-client = "127.0.0.1:9654"/' /etc/conch.toml
install -d -o conch /var/lib/conch
start
conch kv put color blue
kill $node; wait $node`)
	out := runInRoot(t, root, "dpkg -i /new.deb"+node+`
conch version
start
conch kv get color
conch lock after -- true
kill $node; wait $node
ls /etc/conch.toml*`)
	if strings.Contains(out, "Configuration file '/etc/conch.toml'") { // dpkg prints this even if its options answer the question.
		t.Errorf("dpkg reported a conflict, want an upgrade without a question:\n%s", out)
	}
	for _, want := range []string{"conch " + testVersion, "\nblue\n", "\n/etc/conch.toml\n"} {
		if !strings.Contains(out, want) {
			t.Errorf("the commands after the upgrade printed the following, want it to contain %q:\n%s", want, out)
		}
	}
}

// packReleasedBinary builds the Debian package of a release, with that release's units and scripts, and returns its path.
// It leaves the test in the release's source directory.
func packReleasedBinary(t *testing.T, old released.Release) string {
	t.Helper()
	work := t.TempDir()
	copyTo(t, old.NeedProgram(t), filepath.Join(work, "conch"))
	must(t, os.Chmod(filepath.Join(work, "conch"), 0o755))
	t.Chdir(filepath.Join(old.NeedSource(t), "packaging"))
	return packBinary(t, work, "0.0.0-20261219120000-"+(old.Commit + "00000")[:12])
}

func copyTo(t *testing.T, from, to string) {
	t.Helper()
	content, err := os.ReadFile(from)
	must(t, err)
	must(t, os.WriteFile(to, content, 0o644))
}
