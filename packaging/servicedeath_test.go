//go:build linux

package main

import (
	"fmt"
	"testing"

	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// busyProgram leaves a child that ignores SIGTERM, and then runs its arguments. The resource is a file lock, which the child holds.
const busyProgram = `#!/bin/sh
name=$1
shift
echo $$ >/shared/$name.pid
(trap '' TERM; exec flock /shared/$name.resource sh -c ": >/shared/$name.ready; exec sleep 1000") &
exec "$@"
`

// successor records how its predecessor has ended, and whether the resource was still in use.
const successor = `#!/bin/sh
flock --nonblock /shared/$1.resource echo "$CONCH_PREDECESSOR_ENDED" >/shared/$1.next || echo overlap >/shared/$1.next
`

// TestSystemdServiceHandsOverWhenItDies uses a TTL that outlasts the test, so a lock that passes on was handed over.
func TestSystemdServiceHandsOverWhenItDies(t *testing.T) {
	tier.Require(t, tier.Containers, "boots a container")
	testenv.RequireRoot(t, "it boots a container")
	m := bootMachines(t, 1)[0]
	runBash(t, "..", `go build -o "$ROOT/usr/bin/conch" ./cmd/conch`, "ROOT="+m.root)
	m.write(t, "/srv/busy", busyProgram)
	m.write(t, "/srv/next", successor)
	m.write(t, "/srv/count", signalCounter)
	m.run(t, "systemd-run --unit conch conch serve --name n1 --data-dir /srv/data")
	m.await(t, "conch status")

	const (
		// Without a command, conch lock has no guard, and so it is an ordinary program with the Go library.
		supervised  = "supervise -- /srv/busy %N conch lock %N --ttl 1h --lock-delay 0"
		elected     = "elect %N --ttl 1h --kill-after 30m -- /srv/busy %N sleep 1000"
		killProgram = "kill -KILL $(cat /shared/$name.pid)"
		killMain    = "systemctl kill --kill-whom main --signal KILL $name"
	)
	for i, tt := range []struct{ name, command, kill, show, next string }{
		{"killed program", supervised, killProgram, "locks show", "lock"},
		{"killed supervisor", supervised, killMain, "locks show", "lock"},
		{"killed conch elect", elected, killMain, "elections show", "elect --once"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			name := startService(t, m, fmt.Sprint("app", i), tt.command)
			m.await(t, name+"test -e /shared/$name.ready; conch "+tt.show+" $name | grep pid=")
			m.run(t, name+"systemd-run --unit next-$name conch "+tt.next+" $name --label role=next -- /srv/next $name")
			m.await(t, name+"conch "+tt.show+" $name | grep role=next")
			m.run(t, name+"test ! -e /shared/$name.next; "+tt.kill)
			m.await(t, name+"test -s /shared/$name.next")
			m.expect(t, name+"cat /shared/$name.next", "expired")
			m.await(t, name+"systemctl is-failed $name")
			m.expect(t, name+"systemctl show --value --property Result $name", "signal")
		})
	}
	for _, variant := range []string{"handler", "one-shot"} {
		t.Run("stop with "+variant, func(t *testing.T) {
			name := startService(t, m, variant, "supervise -- /srv/count %N %N")
			m.await(t, name+"test -e /shared/$name.ready")
			m.run(t, name+"systemctl kill --kill-whom main --signal CONT $name") // The guard forwards it once the probe runs.
			m.await(t, name+"test -e /shared/$name.continued")
			m.run(t, name+"systemctl stop $name")
			m.expect(t, name+"cat /shared/$name.log", "TERM\nend")
			m.expect(t, name+"systemctl is-active $name", "inactive")
		})
	}
}

// startService starts a unit that runs conch with the given arguments. It returns a prefix for scripts that sets $name to the unit's name.
func startService(t *testing.T, m *machine, unit, arguments string) string {
	t.Helper()
	m.write(t, "/etc/systemd/system/"+unit+".service", "[Service]\nExecStart=/usr/bin/conch "+arguments+"\n")
	m.run(t, "systemctl daemon-reload; systemctl start "+unit)
	return "name=" + unit + "; "
}
