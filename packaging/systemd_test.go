//go:build linux

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// leaderProgram records when it starts and stops leading. Like a real service, it takes a moment to stop.
const leaderProgram = `#!/bin/sh
trap 'sleep 1; date +%s%N >/shared/stopped-$(hostname); exit' TERM
date +%s%N >/shared/started-$(hostname)
while true; do sleep 1000 & wait; done
`

// fileServerUnit delays the mount of /mnt/remote, as a slow file server would.
const fileServerUnit = `[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=sleep 5
`

// shutdownJob runs until the machine shuts down, and then needs three more seconds to write its result.
const shutdownJob = `#!/bin/sh
test ! -e /shared/rebooted || exit 0
touch /shared/running
until systemctl is-system-running | grep -q stopping; do sleep 0.5; done
sleep 3
touch /mnt/remote/shutdown
`

const remoteMount = "/shared/remote /mnt/remote none bind,_netdev,x-systemd.requires=file-server.service\n"

// TestSystemdUnitsHandleRebootCrashUpgradeAndPurge installs the Debian package on three machines with systemd, and follows the
// cluster through its life. Each step builds on the steps before it.
func TestSystemdUnitsHandleRebootCrashUpgradeAndPurge(t *testing.T) {
	tier.Require(t, tier.Containers, "boots containers")
	testenv.RequireRoot(t, "it boots containers")
	machines := bootMachines(t, 3)
	leader, standby, worker := machines[0], machines[1], machines[2]
	installCluster(t, machines)
	startJobs(t, worker)
	startEndlessJob(t, standby)

	t.Run("failover at a reboot is a handover", func(t *testing.T) { rebootLeader(t, leader, standby) })
	t.Run("an invalid setting is not retried", func(t *testing.T) { startWithInvalidSetting(t, leader) })
	t.Run("a killed node is restarted", func(t *testing.T) { killNode(t, leader) })
	t.Run("a job gets SIGTERM after the stop timeout", func(t *testing.T) { stopDuringEndlessJob(t, standby) })
	t.Run("jobs keep their remote file system at a reboot", func(t *testing.T) { rebootDuringJob(t, worker) })
	t.Run("the journal has priorities", func(t *testing.T) { checkJournalPriorities(t, worker) })
	t.Run("an upgrade restarts the node but not the jobs", func(t *testing.T) { upgradePackage(t, worker) })
	t.Run("a purge stops the units and keeps the data", func(t *testing.T) { purgePackage(t, worker) })
}

// installCluster installs the package and starts a node on each machine.
func installCluster(t *testing.T, machines []*machine) {
	first, work := machines[0], t.TempDir()
	runBash(t, "..", `go build -o "$WORK/conch" ./cmd/conch`, "WORK="+work)
	copyTo(t, packBinary(t, work, testVersion), filepath.Join(first.shared, "conch.deb"))
	const hosts = " 10.0.0.1 10.0.0.2 10.0.0.3"
	first.run(t, "dpkg -i /shared/conch.deb; conch init"+hosts+"; cp /etc/conch/secret /shared")
	for _, m := range machines[1:] {
		m.run(t, "dpkg -i /shared/conch.deb; conch join"+hosts+" </shared/secret")
	}
	first.await(t, "conch status --check")
	for _, m := range machines {
		m.run(t, "umask 077; echo CONCH_URL=$(conch access jobs --role client) >/etc/conch-cron.env")
	}
}

// packBinary builds a Debian package around the binary in dir, from the files in the working directory, and returns its path.
func packBinary(t *testing.T, dir, version string) string {
	t.Helper()
	shared, built := filepath.Join(dir, "shared"), &artifacts{out: dir}
	must(t, os.WriteFile(filepath.Join(dir, "NOTICE"), nil, 0o644))
	must(t, writeManPages(shared, time.Unix(0, 0)))
	binary := &builtBinary{target: target{"linux", runtime.GOARCH}, dir: dir, version: version, commitTime: time.Unix(0, 0)}
	must(t, buildLinuxPackage(built, binary, shared, "deb", nil))
	return filepath.Join(dir, built.names[0])
}

// rebootLeader runs the documented unit of conch elect on two machines, and reboots the leader's machine.
func rebootLeader(t *testing.T, leader, standby *machine) {
	for _, m := range []*machine{leader, standby} {
		m.write(t, "/srv/app", leaderProgram)
		m.write(t, "/etc/systemd/system/app.service", firstExample(t, "docs/jobs.md", "ini"))
		m.run(t, "cp /etc/conch-cron.env /etc/app.env; systemctl enable --now app")
		m.await(t, "test -s /shared/started-m1")
	}
	standby.await(t, "journalctl --unit app | grep 'in line'")
	leader.shutDown(t)
	nanos, err := strconv.Atoi(standby.await(t, "test -s /shared/started-m2; echo $(($(cat /shared/started-m2) - $(cat /shared/stopped-m1)))"))
	must(t, err)
	leader.powerOn(t)
	leader.awaitBoot(t)

	failover := time.Duration(nanos)
	t.Logf("the standby started %v after the leader had stopped", failover.Round(time.Millisecond))
	const earliestExpiry = 5 * time.Second // The default TTL is 10 s, and a session is renewed before half of it has passed.
	if failover < 0 || failover >= earliestExpiry {
		t.Errorf("the standby started %v after the leader had stopped, want at least 0s and less than %v (a handover, not an expiry)",
			failover, earliestExpiry)
	}
	leader.expect(t, "systemctl is-active app", "active")
	leader.run(t, "systemctl disable --now app")
	leader.await(t, "conch status --check")
}

// cronJob returns the crontab lines of a job that is due every minute.
func cronJob(name, command string) string {
	return fmt.Sprintf("# conch: %s --grace 50s\n* * * * * %s\n", name, command)
}

// startJobs gives a machine a remote file system, and starts backups and the jobs that later steps examine.
func startJobs(t *testing.T, m *machine) {
	m.write(t, "/etc/systemd/system/file-server.service", fileServerUnit)
	m.write(t, "/etc/fstab", remoteMount)
	m.write(t, "/srv/shutdown-job", shutdownJob)
	m.write(t, "/etc/conch.crontab", cronJob("shutdown", "/srv/shutdown-job")+
		cronJob("boot", "test ! -e /shared/rebooted || touch /mnt/remote/boot /shared/booted")+
		cronJob("good", "touch /shared/good")+cronJob("bad", "exit 3"))
	m.run(t, `install -d -o conch /shared/remote/backups /mnt/remote/backups
systemctl daemon-reload
systemctl start mnt-remote.mount
systemctl enable --now conch-cron conch-backup`)
}

// rebootDuringJob checks a job that ends during the shutdown, and a job and a backup that are due at boot.
func rebootDuringJob(t *testing.T, m *machine) {
	m.await(t, "test -e /shared/running")
	m.await(t, "ls /var/lib/conch-backup/*.snapshot")
	m.shutDown(t)
	must(t, os.WriteFile(filepath.Join(m.shared, "rebooted"), nil, 0o644))
	m.write(t, "/etc/conch-backup.env", "BACKUP_TO=/mnt/remote/backups\n")
	nextDueTime := time.Now().Truncate(time.Minute).Add(time.Minute)
	time.Sleep(time.Until(nextDueTime)) // The machine misses this time, and catches up as soon as conch cron starts.
	m.powerOn(t)
	m.awaitBoot(t)
	m.await(t, "test -e /shared/booted")
	m.await(t, "journalctl --boot --unit conch-backup | grep saved")

	m.expect(t, "ls /shared/remote/shutdown", "/shared/remote/shutdown")
	m.expect(t, "ls /shared/remote/boot", "/shared/remote/boot")
	m.expect(t, "ls /shared/remote/backups/*.snapshot | wc -l", "1")
	m.expect(t, "journalctl --boot -1 --unit conch-cron | grep -c 'shutdown: succeeded'", "1")
	m.expect(t, "systemctl is-active conch conch-backup conch-cron", "active\nactive\nactive")
}

func startEndlessJob(t *testing.T, m *machine) {
	m.write(t, "/etc/systemd/system/conch-cron.service.d/timeout.conf", "[Service]\nTimeoutStopSec=3\n")
	m.write(t, "/etc/conch.crontab",
		cronJob("endless", "trap 'echo SIGTERM >/shared/signal; exit' TERM; touch /shared/endless; sleep 1000 & wait"))
	m.run(t, "systemctl daemon-reload; systemctl start conch-cron")
}

func stopDuringEndlessJob(t *testing.T, m *machine) {
	m.await(t, "test -e /shared/endless")
	m.run(t, "systemctl stop conch-cron")
	m.expect(t, "cat /shared/signal", "SIGTERM")
}

func checkJournalPriorities(t *testing.T, m *machine) {
	for _, c := range []struct{ unit, text, priority string }{
		{"conch", `^{"level":"info"`, "info"},
		{"conch", `^{"level":"warn"`, "warning"},
		{"conch-cron", "^conch: good: succeeded", "info"},
		{"conch-cron", "^conch: bad: failed", "warning"},
	} {
		const search = "journalctl --output cat --unit %s --priority %s | grep '%s'"
		m.await(t, fmt.Sprintf(search, c.unit, "debug", c.text))
		if _, err := m.try(fmt.Sprintf(search, c.unit, c.priority+".."+c.priority, c.text)); err != nil {
			t.Errorf("no journal line of the unit %s that matches %q has the priority %s, want at least one", c.unit, c.text, c.priority)
		}
	}
}

func startWithInvalidSetting(t *testing.T, m *machine) {
	m.run(t, "echo 'no-such-setting = 1' >>/etc/conch.toml; ! systemctl restart conch")
	m.expect(t, "systemctl show --value --property SubState conch", "failed")
	m.run(t, "sed -i /no-such-setting/d /etc/conch.toml; systemctl restart conch")
	m.await(t, "journalctl --unit conch --priority err | grep no-such-setting")
}

func mainPID(t *testing.T, m *machine, unit string) string {
	t.Helper()
	return m.run(t, "systemctl show --value --property MainPID "+unit)
}

func killNode(t *testing.T, m *machine) {
	killed := mainPID(t, m, "conch")
	m.run(t, "kill -KILL "+killed)
	m.await(t, "test $(systemctl show --value --property MainPID conch) != "+killed+"; systemctl is-active conch; conch status --check")
}

func upgradePackage(t *testing.T, m *machine) {
	node, cron := mainPID(t, m, "conch"), mainPID(t, m, "conch-cron")
	const notice = "conch-cron still runs the old binary"
	if out := m.run(t, "dpkg -i /shared/conch.deb"); !strings.Contains(out, notice) {
		t.Errorf("the upgrade printed %q, want it to contain %q", out, notice)
	}
	if mainPID(t, m, "conch") == node {
		t.Errorf("the node still has the PID %s after the upgrade, want a restart", node)
	}
	if got := mainPID(t, m, "conch-cron"); got != cron {
		t.Errorf("conch-cron has the PID %s after the upgrade, want %s as before", got, cron)
	}
	m.run(t, "systemctl reload conch conch-cron; rm /shared/good")
	m.await(t, "test -e /shared/good")
}

func purgePackage(t *testing.T, m *machine) {
	m.run(t, "dpkg --purge conch")
	m.expect(t, "systemctl is-active conch conch-backup conch-cron | grep -cx active", "0")
	m.expect(t, "find /etc/systemd/system -type l -name 'conch*'", "")
	m.expect(t, "ls -d /var/lib/conch/cells", "/var/lib/conch/cells")
}
