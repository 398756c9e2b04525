package main

import (
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/docexamples"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// crontabProgram stands in for crontab -l and crontab -r, because the containers have no cron.
const crontabProgram = `#!/bin/sh
case $1 in -l) cat /var/spool/root ;; -r) rm /var/spool/root ;; *) exit 2 ;; esac
`

// TestGuideMovesExistingCrontabs follows "Move an existing crontab" on three machines with the Debian package.
func TestGuideMovesExistingCrontabs(t *testing.T) {
	tier.Require(t, tier.Containers, "boots containers")
	testenv.RequireRoot(t, "it boots containers")
	machines := bootMachines(t, 3)
	installCluster(t, machines)
	first := machines[0]
	first.run(t, "conch access shop/cron >/shared/url; install -m 666 /dev/null /shared/runs")
	const record = "echo $(id -un) $CONCH_PERIOD >>/shared/runs\n"
	for _, m := range machines {
		m.write(t, "/usr/bin/crontab", crontabProgram)
		m.write(t, "/var/spool/root", "* * * * * "+record)
		m.write(t, "/etc/cron.d/shop", "* * * * * daemon "+record)
		for _, step := range []string{"crontab -r", "mv /etc/cron.d/shop"} {
			steps := findExample(t, "docs/jobs.md", func(e docexamples.Example) bool { return strings.Contains(e.Text, step) })
			m.run(t, "URL=$(cat /shared/url)\n"+steps)
			_, _ = m.try("URL=$(cat /shared/url)\n" + steps) // Repeating the steps may fail, but must not empty the moved crontab.
		}
	}
	first.await(t, "grep -q ^root /shared/runs && grep -q ^daemon /shared/runs")
	for job, position := range map[string]string{"shop/web/": "/etc/conch.crontab:1", "shop/system/": "/etc/conch-cron.d/shop:1"} {
		first.await(t, "conch jobs ls --check "+job+" | grep -F "+position)
		first.await(t, "test $(conch jobs status $(conch jobs ls "+job+" | grep -o '^shop/[^ ]*') | grep -c standby) = 2")
	}
	for _, m := range machines { // Each handover happens within the grace time of the last run.
		m.run(t, "systemctl restart conch-cron conch-cron-dir")
		m.await(t, "test $(journalctl --unit conch-cron --unit conch-cron-dir | grep -c -e 'standing by' -e 'now runs') -ge 4")
	}
	first.expect(t, "sort /shared/runs | uniq --repeated", "")
	first.await(t, "conch jobs ls --check shop/")
}
