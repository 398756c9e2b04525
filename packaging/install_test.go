//go:build linux

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestDebianPackageInstallsRunsAndUninstalls installs the Debian package into a root of its own, runs the node as the
// unit does, and removes the package.
func TestDebianPackageInstallsRunsAndUninstalls(t *testing.T) {
	tier.Require(t, tier.CI, "builds the package")
	testenv.RequireRoot(t, "it installs a package")
	programs.Require(t, "dpkg", "openssl")
	root := scratchRoot(t)
	content, err := os.ReadFile(buildDebianPackage(t))
	must(t, err)
	must(t, os.WriteFile(filepath.Join(root, "conch.deb"), content, 0o644))
	unit := func(name, key string) string {
		b, err := os.ReadFile(filepath.Join(root, "usr/lib/systemd/system", name+".service"))
		must(t, err)
		_, rest, _ := strings.Cut(string(b), "\n"+key+"=")
		value, _, _ := strings.Cut(rest, "\n")
		return value
	}
	in := func(script string) string {
		t.Helper()
		return runInRoot(t, root, script)
	}

	if out := in("dpkg -i /conch.deb"); !strings.Contains(out, "sudo conch init") {
		t.Errorf("dpkg -i printed %q, want the advice to run sudo conch init", out)
	}
	in("test -s /usr/share/man/man1/conch-lock.1 && test -s /usr/share/doc/conch/NOTICE")
	run := func(name string) string { // as systemd does
		user := unit(name, "User")
		return "install -d -o " + user + " /var/lib/" + unit(name, "StateDirectory") + "\n" +
			"setpriv --reuid " + user + " --regid " + user + " --clear-groups " + unit(name, "ExecStart")
	}
	out := in(`
export CONCH_TIMEOUT=3m CONCH_TTL=3m
ip link set lo up
ip address add 10.0.0.1/32 dev lo
install -d /etc/conch
openssl rand -hex 32 | install -m 600 -o conch /dev/stdin /etc/conch/secret
printf '%s\n' 'listen-client = "10.0.0.1:7654"' 'secret-file = "/etc/conch/secret"' >>/etc/conch.toml
` + run("conch") + ` >/ready 2>/log &
node=$!
for i in $(seq 1800); do test -s /ready && break; sleep 0.1; done
for i in $(seq 1800); do conch status --check && break; sleep 0.1; done
CONCH_URL=$(conch access app/web) conch lock app/once -- echo "locked with $(cat /ready)"
` + unit("conch-backup", "Environment") + `
` + run("conch-backup") + ` >/saved 2>&1 &
for i in $(seq 1800); do test -s /saved && break; sleep 0.1; done
cat /saved
kill $! $node
wait $! $node
`)
	for _, want := range []string{"locked with ready 10.0.0.1:7654", "saved /var/lib/conch-backup/conch-"} {
		if !strings.Contains(out, want) {
			t.Errorf("the installed node and backup printed %q, want it to contain %q", out, want)
		}
	}
	if out := in(
		"dpkg -r conch && ! command -v conch && test -e /etc/conch.toml",
	); !strings.Contains(out, "The data in /var/lib/conch stays") {
		t.Errorf("dpkg -r printed %q, want a notice that the data in /var/lib/conch stays", out)
	}
	in("dpkg -P conch && ! test -e /etc/conch.toml && test -d /var/lib/conch/cells && test -s /etc/conch/secret")
}

// buildDebianPackage builds the package of this platform as make package does, but none of the other artifacts.
func buildDebianPackage(t *testing.T) string {
	t.Helper()
	r, shared := &artifacts{out: t.TempDir(), version: testVersion}, t.TempDir()
	binary, err := buildBinary(target{runtime.GOOS, runtime.GOARCH}, t.TempDir(), r.version)
	must(t, err)
	must(t, writeManPages(shared, binary.commitTime))
	must(t, buildLinuxPackage(r, binary, shared, "deb", nil))
	return filepath.Join(r.out, "conch_"+testVersion+"_"+runtime.GOARCH+".deb")
}

// runInRoot runs a script in a root file system. The script has its own network namespace, so that all ports are free.
func runInRoot(t *testing.T, root, script string) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Chroot: root, Cloneflags: syscall.CLONE_NEWNET}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("the script %s failed: %v\n%s", script, err, out)
	}
	return string(out)
}

// scratchRoot returns a copy of this system's root file system, which is removed after the test.
func scratchRoot(t *testing.T) string {
	t.Helper()
	top := mountTmpfs(t)
	mount := func(source, target, kind, options string) {
		t.Helper()
		must(t, syscall.Mount(source, target, kind, 0, options))
		t.Cleanup(func() { must(t, syscall.Unmount(target, syscall.MNT_DETACH)) })
	}
	for _, dir := range []string{"changes", "work", "root"} {
		must(t, os.Mkdir(filepath.Join(top, dir), 0o755))
	}
	root := filepath.Join(top, "root")
	mount("overlay", root, "overlay", "lowerdir=/,upperdir="+filepath.Join(top, "changes")+",workdir="+filepath.Join(top, "work"))
	mount("proc", filepath.Join(root, "proc"), "proc", "")
	must(t, syscall.Mount("/dev", filepath.Join(root, "dev"), "", syscall.MS_BIND, ""))
	t.Cleanup(func() { must(t, syscall.Unmount(filepath.Join(root, "dev"), syscall.MNT_DETACH)) })
	return root
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
