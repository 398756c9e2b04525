//go:build linux

package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// openNodeSettings is added to /etc/conch.toml. Its argument is the number of the machine.
const openNodeSettings = `name = "n%[1]d"
listen-client = "10.0.0.%[1]d:7654"
listen-peer = "10.0.0.%[1]d:7754"
initial-cluster = "n1=10.0.0.1:7754,n2=10.0.0.2:7754,n3=10.0.0.3:7754"
`

// dropInFile changes the unit of a node.
const dropInFile = "/etc/systemd/system/conch.service.d/override.conf"

// openDropIns are drop-ins that keep a node open, one for each machine.
var openDropIns = []string{
	"[Service]\nEnvironment=CONCH_INSECURE=true\n",
	"[Unit]\nAfter=time-sync.target\n[Service]\nEnvironmentFile=/etc/default/conch",
	"[Service]\nExecStart=\nExecStart=conch serve \\\n  --config /etc/conch.toml --insecure\n",
}

// TestPackageUpgradeOfOpenClusterKeepsLocks upgrades a cluster that has no TLS and no authentication, while a client on a fourth
// machine holds a lock. The package restarts a node only if the node's settings keep the node open.
func TestPackageUpgradeOfOpenClusterKeepsLocks(t *testing.T) {
	tier.Require(t, tier.Containers, "boots containers")
	testenv.RequireRoot(t, "it boots containers")
	work := t.TempDir()
	runBash(t, "..", `go build -o "$WORK/conch" ./cmd/conch`, "WORK="+work)
	newPackage := packBinary(t, work, testVersion)
	nodes, client := startOpenCluster(t, packReleasedBinary(t, released.Newest()), newPackage)

	for i, m := range nodes {
		before := mainPID(t, m, "conch")
		out := m.run(t, "rm "+dropInFile+"; dpkg -i /shared/new.deb")
		for _, want := range []string{"--insecure", "the node was not restarted", "Environment=CONCH_INSECURE=true"} {
			if !strings.Contains(out, want) {
				t.Errorf("the upgrade without a drop-in printed\n%s\nwant it to contain %q", out, want)
			}
		}
		m.expect(t, "systemctl show --value --property MainPID conch", before)
		m.expect(t, "systemctl list-units --all --no-legend 'conch-upgrade*'", "")

		m.write(t, dropInFile, openDropIns[i])
		if out := m.run(t, "dpkg -i /shared/new.deb"); strings.Contains(out, "WARNING") || !runsInstalledBinary(t, m) {
			t.Fatalf("the upgrade with the drop-in %q printed\n%s\nwant a restart without a warning", openDropIns[i], out)
		}
		m.await(t, "conch status --check")
	}
	checkLockIsStillHeld(t, client)
}

// ownCertificateSettings is added to /etc/conch.toml.
const ownCertificateSettings = `name = "n1"
listen-client = "10.0.0.1:7654"
cert = "/srv/certs/n1.pem"
key = "/srv/certs/n1.key"
cacert = "/srv/certs/nodes-ca.pem"
`

// TestPackageUpgradeRestartsNodeWithTLSOnlyIfAllCellsEnforceAuthentication repeats the upgrade while the old process keeps running.
// That process is open to the network, but the setting for that is gone.
func TestPackageUpgradeRestartsNodeWithTLSOnlyIfAllCellsEnforceAuthentication(t *testing.T) {
	tier.Require(t, tier.Containers, "boots a container")
	testenv.RequireRoot(t, "it boots a container")
	m, work := bootMachines(t, 1)[0], t.TempDir()
	runBash(t, "..", `go build -o "$WORK/conch" ./cmd/conch`, "WORK="+work)
	copyTo(t, packBinary(t, work, testVersion), filepath.Join(m.shared, "new.deb"))
	copyTo(t, packReleasedBinary(t, released.Newest()), filepath.Join(m.shared, "old.deb"))
	m.write(t, "/srv/settings", ownCertificateSettings)
	m.write(t, dropInFile, openDropIns[0])
	m.run(t, `dpkg -i /shared/old.deb; cp /usr/bin/conch /srv/old-conch; cat /srv/settings >>/etc/conch.toml
conch certs create --dir /srv/certs --node n1=10.0.0.1; chown -R conch /srv/certs; systemctl enable --now conch`)
	m.await(t, "conch status --check")
	m.run(t, "conch cells create billing --quota 64MiB; rm "+dropInFile)
	before := mainPID(t, m, "conch")

	m.expectPart(t, "dpkg -i /shared/new.deb", "do not enforce authentication: default, billing.")
	m.run(t, "/srv/old-conch --cell billing auth enable --now --out /srv/billing.token")
	m.expectPart(t, "dpkg -i /shared/new.deb", "do not enforce authentication: default.")
	m.expect(t, "systemctl show --value --property MainPID conch", before)

	m.run(t, "/srv/old-conch auth enable --now --out /srv/default.token")
	if out := m.run(t, "dpkg -i /shared/new.deb"); strings.Contains(out, "WARNING") || !runsInstalledBinary(t, m) {
		t.Fatalf("with authentication in all cells, the upgrade printed\n%s\nwant a restart without a warning", out)
	}
	m.await(t, "conch status --check")
}

// startOpenCluster starts three nodes and a lock holder from the old package. The new package is in /shared/new.deb.
func startOpenCluster(t *testing.T, oldPackage, newPackage string) (nodes []*machine, client *machine) {
	machines := bootMachines(t, 4)
	nodes, client = machines[:3], machines[3]
	copyTo(t, oldPackage, filepath.Join(client.shared, "old.deb"))
	copyTo(t, newPackage, filepath.Join(client.shared, "new.deb"))
	for i, m := range nodes {
		m.write(t, "/srv/settings", fmt.Sprintf(openNodeSettings, i+1))
		m.write(t, "/etc/default/conch", "CONCH_INSECURE=true\n")
		m.write(t, dropInFile, openDropIns[i])
		m.run(t, "dpkg -i /shared/old.deb; cat /srv/settings >>/etc/conch.toml; systemctl enable --now --no-block conch")
	}
	nodes[0].await(t, "conch status --check")
	client.write(t, "/srv/hold", "#!/bin/sh\nwhile echo $CONCH_TOKEN >>/srv/seconds; do sleep 1; done\n")
	client.run(t, "dpkg -i /shared/old.deb; systemd-run --unit app conch lock held "+openEndpoints+" -- /srv/hold")
	client.await(t, "test -s /srv/seconds")
	return nodes, client
}

const openEndpoints = "--endpoints 10.0.0.1:7654,10.0.0.2:7654,10.0.0.3:7654"

// runsInstalledBinary reports whether the node's process was started from the current /usr/bin/conch.
func runsInstalledBinary(t *testing.T, m *machine) bool {
	t.Helper()
	return m.run(t, "readlink /proc/"+mainPID(t, m, "conch")+"/exe") == "/usr/bin/conch"
}

// checkLockIsStillHeld checks that the holder's command outlives a whole TTL, and that the cluster agrees and grants other locks.
func checkLockIsStillHeld(t *testing.T, client *machine) {
	t.Helper()
	client.run(t, ": >/srv/seconds")
	client.await(t, "test $(wc -l </srv/seconds) -gt 11 || ! systemctl is-active app")
	client.expect(t, "systemctl is-active app", "active")
	client.run(t, "conch locks show held "+openEndpoints+" | grep $(head -n 1 /srv/seconds)")
	client.expect(t, "conch lock other "+openEndpoints+" -- echo locked", "locked")
}
