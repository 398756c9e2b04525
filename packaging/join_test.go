//go:build linux

package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

const (
	joinThree     = "conch join 10.0.0.1 10.0.0.2 10.0.0.3"
	joinAfterMove = "conch join 10.0.0.1 10.0.0.2 10.0.0.4"
	withSecret    = " </shared/secret"
	withSavedURL  = "CONCH_URL=$(cat /shared/url) "
	allHealthy    = "3 of 3 nodes healthy, with TLS and authentication."
)

// TestJoinCreatesRepairsAndRestoresPackagedCluster runs conch init and conch join under systemd. Each step builds on the steps before it.
func TestJoinCreatesRepairsAndRestoresPackagedCluster(t *testing.T) {
	tier.Require(t, tier.Containers, "boots containers")
	testenv.RequireRoot(t, "it boots containers")
	machines, work := bootMachines(t, 4), t.TempDir()
	runBash(t, "..", `go build -o "$WORK/conch" ./cmd/conch`, "WORK="+work)
	copyTo(t, packBinary(t, work, testVersion), filepath.Join(machines[0].shared, "conch.deb"))
	for _, m := range machines {
		m.run(t, "dpkg -i /shared/conch.deb")
	}
	n1, n2, n3, spare := machines[0], machines[1], machines[2], machines[3]
	n1.write(t, "/srv/secret", strings.Repeat("5e", 32))
	n1.run(t, "cp /srv/secret /shared")

	t.Run("the hosts join in any order", func(t *testing.T) {
		n3.expectPart(t, joinThree+withSecret, "n3 is waiting for n1 and n2")
		n1.expectPart(t, joinThree+withSecret, "n1 is waiting for n2")
	})
	t.Run("a wrong secret changes nothing", func(t *testing.T) {
		n2.expectPart(t, "! CONCH_SECRET="+strings.Repeat("a7", 32)+" "+joinThree, "has another cluster secret")
		n2.expectPart(t, "! conch init 10.0.0.1 10.0.0.2 10.0.0.3", "run conch join with that cluster's secret")
		n2.run(t, "test ! -e /etc/conch/secret; cmp /etc/conch.toml /usr/share/conch/conch.toml")
		n2.expect(t, "systemctl is-enabled conch", "disabled")
	})
	t.Run("a unit that keeps a node open is rejected", func(t *testing.T) {
		n2.write(t, dropInFile, openDropIns[0])
		n2.expectPart(t, "systemctl daemon-reload; ! "+joinThree+withSecret, "remove CONCH_INSECURE")
		n2.run(t, "systemctl revert conch")
	})
	n2.expectPart(t, joinThree+withSecret, allHealthy)
	n1.run(t, "conch access app/web >/shared/url; conch kv put color blue")

	t.Run("repeating restarts nothing", func(t *testing.T) {
		before := mainPID(t, n1, "conch")
		for _, command := range []string{joinThree + withSecret, joinThree, "conch init 10.0.0.1 10.0.0.2 10.0.0.3"} {
			n1.expect(t, command, "unchanged: "+allHealthy)
		}
		n1.expect(t, "systemctl show --value --property MainPID conch", before)
	})
	t.Run("root needs no token", func(t *testing.T) {
		n1.await(t, "conch members ok-to-stop n2")
		n1.run(t, "systemctl start conch-backup")
		n1.await(t, "cp /var/lib/conch-backup/*.snapshot /shared/backup")
	})
	t.Run("a node is replaced on a new address", func(t *testing.T) {
		n3.run(t, "systemctl disable --now conch")
		n1.await(t, "! conch members ok-to-stop n2")
		spare.expectPart(t, joinAfterMove+withSecret, allHealthy)
		n1.expectPart(t, "conch members ls", "10.0.0.4:7754")
		n3.expect(t, withSavedURL+"conch lock app/moved -- echo locked", "locked")
	})
	t.Run("a node changes its address", func(t *testing.T) {
		spare.run(t, "ip address delete 10.0.0.4/24 dev eth0; ip address add 10.0.0.9/24 dev eth0")
		n1.await(t, "conch status | grep unreachable")
		spare.expectPart(t, "conch join 10.0.0.1 10.0.0.2 10.0.0.9", allHealthy)
		n1.expectPart(t, "conch members ls", "10.0.0.9:7754")
		spare.run(t, "ip address add 10.0.0.4/24 dev eth0")
	})
	t.Run("a URL survives a restore", func(t *testing.T) {
		reinstall(t, n1, n2, spare)
		n1.expectPart(t, "conch snapshot restore /shared/backup --name n1 --peer 10.0.0.1:7754", "conch join")
		n1.expectPart(t, joinAfterMove+withSecret, "Not running: n2 and n3")
		n2.expectPart(t, joinAfterMove+withSecret, "Not running: n3")
		spare.expectPart(t, joinAfterMove+withSecret, allHealthy)
		n2.expectPart(t, "conch kv get color", "blue")
		n3.expect(t, withSavedURL+"conch lock app/restored -- echo locked", "locked")
	})
	t.Run("a single node grows", func(t *testing.T) {
		reinstall(t, n1, n2, spare)
		n1.expectPart(t, "conch init 10.0.0.1; cp /etc/conch/secret /shared", "1 of 1 node healthy")
		before := mainPID(t, n1, "conch")
		n2.expectPart(t, joinAfterMove+withSecret, "2 of 2 nodes healthy")
		spare.expectPart(t, joinAfterMove+withSecret, allHealthy)
		n1.expect(t, joinAfterMove, allHealthy)
		n1.expect(t, "systemctl show --value --property MainPID conch", before)
	})
}

// reinstall leaves the machines with the package, and without settings, secret or data.
func reinstall(t *testing.T, machines ...*machine) {
	for _, m := range machines {
		m.run(t, "dpkg --purge conch; rm -r /var/lib/conch /etc/conch; dpkg -i /shared/conch.deb")
	}
}
