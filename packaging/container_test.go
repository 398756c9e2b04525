//go:build linux

package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
)

// basePackages are the packages that the containers have beyond a minimal Debian. ifupdown takes the network down at shutdown.
const basePackages = "systemd,systemd-sysv,dbus,ifupdown,iproute2"

// containerTimeout limits each step in a container, such as a boot. It is generous for a busy machine.
const containerTimeout = 2 * time.Minute

// baseArchive returns a tar file of a Debian system with systemd. It builds the system from this machine's mirror, and caches it.
func baseArchive(t *testing.T) string {
	t.Helper()
	targets := runBash(t, ".", `. /etc/os-release
apt-get indextargets --format '$(RELEASE) $(REPO_URI)' 'Origin: Debian' 'Identifier: Packages' "Codename: $VERSION_CODENAME"`)
	source := strings.Fields(targets)
	if len(source) < 2 {
		testenv.SkipMissing(t, "apt has no Debian mirror: on Debian, run apt-get update")
	}
	suite, mirror := source[0], source[1]
	cache, err := os.UserCacheDir()
	must(t, err)
	archive := filepath.Join(cache, "conch", fmt.Sprintf("%s-%.4x.tar", suite, sha256.Sum256([]byte(basePackages))))
	if _, err := os.Stat(archive); err == nil {
		return archive
	}
	must(t, os.MkdirAll(filepath.Dir(archive), 0o755))
	runBash(t, mountTmpfs(t), `
eval "$(apt-config shell http_proxy Acquire::http::Proxy)"
export http_proxy
unshare --mount debootstrap --variant=minbase --include="$PACKAGES" "$SUITE" base "$MIRROR"
rm base/var/cache/apt/archives/*.deb
tar --create --numeric-owner --file "$ARCHIVE.$$" --directory base .
mv "$ARCHIVE.$$" "$ARCHIVE"`, "PACKAGES="+basePackages, "SUITE="+suite, "MIRROR="+mirror, "ARCHIVE="+archive)
	return archive
}

// mountTmpfs returns a temporary directory with its own file system, which allows devices and can hold the layers of an overlay.
func mountTmpfs(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	must(t, syscall.Mount("tmpfs", dir, "tmpfs", 0, ""))
	t.Cleanup(func() { must(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
	return dir
}

// machine is a container that boots systemd. Its files survive a reboot.
type machine struct {
	name   string // also names the network namespace
	root   string
	shared string // is mounted at /shared in all machines
	cgroup string
	exited chan struct{} // is closed when the container has ended
}

// bootMachines boots machines with the addresses 10.0.0.1, 10.0.0.2 and so on, in a network that has no other hosts.
func bootMachines(t *testing.T, count int) []*machine {
	t.Helper()
	programs.Require(t, "debootstrap", "systemd-nspawn", "ip", "nsenter")
	cgroups := strings.TrimSpace(runBash(t, ".", "findmnt --noheadings --first-only --types cgroup2 --output TARGET || true"))
	if cgroups == "" {
		testenv.SkipMissing(t, "the containers need cgroup v2")
	}
	dir, network := mountTmpfs(t), fmt.Sprintf("conch-systemd-%d", os.Getpid())
	runBash(t, dir, `mkdir base shared; tar --extract --numeric-owner --file "$ARCHIVE" --directory base`, "ARCHIVE="+baseArchive(t))
	addNetworkNamespace(t, network)
	runBash(t, dir, "ip -n "+network+" link add name switch up type bridge")

	var machines []*machine
	for i := 1; i <= count; i++ {
		name := fmt.Sprintf("%s-%d", network, i)
		m := &machine{
			name: name, root: filepath.Join(dir, name, "root"), shared: filepath.Join(dir, "shared"), cgroup: filepath.Join(cgroups, name),
		}
		addNetworkNamespace(t, name)
		runBash(t, dir, `
ip -n $NETWORK link add name port$I up master switch type veth peer name eth0 netns $NAME
mkdir -p $NAME/{changes,work,root}
mount -t overlay overlay -o lowerdir=base,upperdir=$NAME/changes,workdir=$NAME/work $NAME/root
echo m$I >$NAME/root/etc/hostname
tr -d - </proc/sys/kernel/random/uuid >$NAME/root/etc/machine-id
printf 'auto eth0\niface eth0 inet static\n address 10.0.0.%s/24\n' $I >$NAME/root/etc/network/interfaces.d/eth0`,
			"NETWORK="+network, "NAME="+name, fmt.Sprint("I=", i))
		t.Cleanup(func() { m.destroy(t) })
		m.powerOn(t)
		machines = append(machines, m)
	}
	for _, m := range machines {
		m.awaitBoot(t)
	}
	return machines
}

func addNetworkNamespace(t *testing.T, name string) {
	t.Helper()
	runBash(t, ".", "ip netns add "+name)
	t.Cleanup(func() { runBash(t, ".", "ip netns delete "+name) })
}

// powerOn starts the container. Its private mounts let systemd-nspawn work on a host that has no systemd, or also has cgroup v1.
func (m *machine) powerOn(t *testing.T) {
	t.Helper()
	must(t, os.Mkdir(m.cgroup, 0o755))
	cmd := exec.Command("sh", "-ec", `
echo $$ >"$CGROUP/cgroup.procs"
exec nsenter --net="/run/netns/$NAME" unshare --mount --cgroup --pid --fork --mount-proc sh -ec '
	mount -t tmpfs tmpfs /run
	umount --recursive /sys/fs/cgroup
	mount -t cgroup2 none /sys/fs/cgroup
	exec systemd-nspawn --boot --directory "$ROOT" --keep-unit --register=no --link-journal=no --resolv-conf=off --timezone=off \
		--console=read-only --capability=CAP_NET_ADMIN --bind "$SHARED:/shared"
' >>"$ROOT.console" 2>&1`)
	cmd.Env = append(os.Environ(), "SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1",
		"CGROUP="+m.cgroup, "NAME="+m.name, "ROOT="+m.root, "SHARED="+m.shared)
	must(t, cmd.Start())
	exited := make(chan struct{})
	m.exited = exited
	go func() {
		defer close(exited)
		_ = cmd.Wait() // A reboot has its own exit code.
	}()
}

func (m *machine) awaitBoot(t *testing.T) {
	t.Helper()
	m.await(t, "systemctl is-active multi-user.target")
}

// shutDown stops the machine as the first half of a reboot. powerOn is the second half.
func (m *machine) shutDown(t *testing.T) {
	t.Helper()
	_, _ = m.try("systemctl reboot") // The shutdown can end the command itself.
	select {
	case <-m.exited:
	case <-time.After(containerTimeout):
		t.Fatalf("%s did not shut down within %v", m.name, containerTimeout)
	}
	m.removeCgroup(t)
}

// destroy kills the machine's processes. If the test has failed, destroy logs the journal of the tested units first.
func (m *machine) destroy(t *testing.T) {
	if t.Failed() {
		log, err := m.try("journalctl --output short-precise --lines 60 --unit 'conch*' --unit app --unit networking")
		if err != nil {
			log = runBash(t, ".", `tail -n 40 "$ROOT.console"`, "ROOT="+m.root)
		}
		t.Logf("%s:\n%s", m.name, log)
	}
	if _, err := os.Stat(m.cgroup); err != nil {
		return
	}
	must(t, os.WriteFile(filepath.Join(m.cgroup, "cgroup.kill"), []byte("1"), 0o644))
	<-m.exited
	m.removeCgroup(t)
}

func (m *machine) removeCgroup(t *testing.T) {
	t.Helper()
	runBash(t, m.cgroup, `while grep -q 'populated 1' cgroup.events; do sleep 0.05; done; find "$PWD" -depth -type d -delete`)
}

// try runs a script as root in the machine, and returns the trimmed output.
func (m *machine) try(script string) (string, error) {
	processes, err := os.ReadFile(filepath.Join(m.cgroup, "payload/init.scope/cgroup.procs"))
	if err != nil {
		return "", err
	}
	systemd, _, _ := strings.Cut(string(processes), "\n")
	ctx, cancel := context.WithTimeout(context.Background(), containerTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "nsenter", "--target", systemd, "--mount", "--uts", "--ipc", "--net", "--pid", "--root", "--wd",
		"sh", "-ec", script)
	cmd.Env, cmd.WaitDelay = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root"}, time.Second
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// run is like try, but fails the test if the script fails.
func (m *machine) run(t *testing.T, script string) string {
	t.Helper()
	out, err := m.try(script)
	if err != nil {
		t.Fatalf("on %s, the script %s failed: %v\n%s", m.name, script, err, out)
	}
	return out
}

// await repeats a script until it succeeds, and returns its output.
func (m *machine) await(t *testing.T, script string) string {
	t.Helper()
	for deadline := time.Now().Add(containerTimeout); ; time.Sleep(200 * time.Millisecond) {
		out, err := m.try(script)
		if err == nil {
			return out
		}
		if time.Now().After(deadline) {
			t.Fatalf("on %s, the script %q did not succeed within %v; last error: %v\n%s", m.name, script, containerTimeout, err, out)
		}
	}
}

// expect checks the output of a script.
func (m *machine) expect(t *testing.T, script, want string) {
	t.Helper()
	if got, _ := m.try(script); got != want {
		t.Errorf("%s printed %q, want %q", script, got, want)
	}
}

// expectPart runs a script, which must succeed and print a text.
func (m *machine) expectPart(t *testing.T, script, want string) {
	t.Helper()
	got := m.run(t, script)
	t.Logf("%s\n%s", script, got)
	if !strings.Contains(got, want) {
		t.Errorf("%s printed %q, want it to contain %q", script, got, want)
	}
}

// write creates a file in the machine, which may be powered off. A script is made executable.
func (m *machine) write(t *testing.T, path, text string) {
	t.Helper()
	path = filepath.Join(m.root, path)
	must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	mode := os.FileMode(0o644)
	if strings.HasPrefix(text, "#!") {
		mode = 0o755
	}
	must(t, os.WriteFile(path, []byte(text), mode))
}
