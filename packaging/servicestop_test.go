//go:build linux

package main

import (
	"fmt"
	"testing"

	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// signalCounter logs each SIGTERM, and exits a second after the first, which is long enough for a duplicate to arrive.
const signalCounter = `#!/usr/bin/perl
my ($name, $variant) = @ARGV;
sub note { open my $log, ">>", "/shared/$name.log"; print $log "@_\n" }
my $stopping;
$SIG{TERM} = sub { $SIG{TERM} = "DEFAULT" if $variant eq "one-shot"; note "TERM"; $stopping = 1 };
$SIG{CONT} = sub { open my $continued, ">", "/shared/$name.continued" };
open my $ready, ">", "/shared/$name.ready";
select undef, undef, undef, 0.05 until $stopping;
select undef, undef, undef, 0.05 for 1 .. 20;
note "end";
`

// TestStopOfSystemdServiceSignalsCommandOnce runs conch in services of a real systemd, which the end-to-end tests only imitate.
func TestStopOfSystemdServiceSignalsCommandOnce(t *testing.T) {
	tier.Require(t, tier.Containers, "boots a container")
	testenv.RequireRoot(t, "it boots a container")
	m := bootMachines(t, 1)[0]
	runBash(t, "..", `go build -o "$ROOT/usr/bin/conch" ./cmd/conch`, "ROOT="+m.root)
	m.write(t, "/srv/count", signalCounter)
	m.run(t, "systemd-run --unit conch conch serve --name n1 --data-dir /srv/data")
	m.await(t, "conch status")

	const stop = "systemctl stop $name"
	for i, tt := range []struct{ name, command, action string }{
		{"lock", "lock $name -- /srv/count $name", stop},
		{"once", "once $name --every 24h -- /srv/count $name", stop},
		{"elect", "elect $name -- /srv/count $name", stop},
		{"one-shot handler", "lock $name -- /srv/count $name one-shot", stop},
		{"wrapping shell", `lock $name --leftovers wait -- sh -c "/srv/count $name one-shot; exit"`, stop},
		{"nested", "lock $name -- conch lock $name-inner -- /srv/count $name one-shot", stop},
		{"kill of the main process", "lock $name -- /srv/count $name", "systemctl kill --kill-whom main $name"},
		{"kill by pidof", "lock $name -- /srv/count $name", "kill $(pidof -o $(systemctl show --value --property MainPID conch) conch)"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			name := fmt.Sprintf("name=app%d; ", i)
			m.run(t, name+"systemd-run --unit $name conch "+tt.command)
			m.await(t, name+"test -e /shared/$name.ready")
			m.run(t, name+"systemctl kill --kill-whom main --signal CONT $name") // The guard forwards it once the probe runs.
			m.await(t, name+"test -e /shared/$name.continued")
			m.run(t, name+tt.action)
			m.await(t, name+"systemctl is-active $name | grep -x -e inactive -e failed")
			m.expect(t, name+"cat /shared/$name.log", "TERM\nend")
			m.run(t, name+"conch lock $name --try -- true")
		})
	}
	t.Run("nested deadlock", func(t *testing.T) {
		m.expect(t, "systemd-run --quiet --wait conch lock x -- conch lock x -- true || echo $?", "75")
	})
}
