//go:build linux

package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk/once"
	"github.com/conch-lock/conch/testkit/tier"
)

// awaitNeed waits until the job's record says whether the job needs two replicas.
func (s *replicaScene) awaitNeed(needsStandby bool) {
	s.Helper()
	waitFor(s.T, fmt.Sprint("needs_standby to be ", needsStandby), func() bool {
		found := s.readKeys(once.Key("team/report"))
		return len(found) > 0 && strings.Contains(string(found[0].Value), `"needs_standby"`) == needsStandby
	})
}

// crash kills a replica, and ends its session in place of the expiry.
func (s *replicaScene) crash(r *cronReplica) {
	r.killAll()
	for _, kv := range s.readKeys("team/conch-replicas/") {
		if jobrecord.ParseListing(kv.Value, uint64(kv.Session)).PID == r.cmd.Process.Pid {
			s.output(fmt.Sprint("conch sessions end --reason test ", kv.Session))
		}
	}
}

func TestCrashOfStandbyWarnsAndScaleDownDoesNot(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster")
	s := newReplicaScene(t)
	const warning = "job team/report has lost a replica, and has only one left"
	first := s.start(binary, "", "true")
	s.awaitNote()
	second := s.start(binary, "", "true")
	s.awaitNeed(true)
	s.crash(first)
	s.expectOutput("conch jobs ls --check || echo failed", warning, "failed")
	s.expectOutput("conch status", warning)
	s.expectOutput("conch jobs notify -- cat", warning)
	s.expectOutput("conch jobs status team/report", "start a second replica")

	third := s.start(binary, "", "true")
	s.awaitReplicas(2)
	s.expectOutput("conch jobs ls --check; conch jobs notify -- cat", "no longer has a warning")
	second.stop(t)
	s.awaitNeed(false)
	s.crash(second)
	s.expectOutput("conch jobs ls --check")

	s.start(binary, "", "true")
	s.awaitNeed(true)
	edited := strings.Replace(fileText(third.cmd.Dir, "crontab"), "team/report", "other/report", 1)
	(&recipe{T: t, dir: third.cmd.Dir}).writeExecutable("crontab", edited)
	must(t, third.cmd.Process.Signal(syscall.SIGHUP))
	s.awaitNeed(false)
}

// TestReleasedReplicaCountsAsStandby also has the release write the record, which must keep the note.
func TestReleasedReplicaCountsAsStandby(t *testing.T) {
	tier.Require(t, tier.CI, "runs a released replica")
	old := released.Newest().NeedProgram(t)
	s := newReplicaScene(t)
	current := s.start(binary, "", "true")
	s.awaitNote()
	standby := s.start(old, "", "true")
	s.awaitNeed(true)
	s.output(old + " jobs pause team/report; " + old + " jobs resume team/report; " + old + " jobs ls --check")
	s.crash(standby)
	s.expectOutput("conch jobs ls --check || true", "has only one left")
	s.expectOutput(old+" jobs ls --check || true", "has only one left")

	s.start(old, "", "true")
	s.awaitReplicas(2)
	current.stop(t)
	s.awaitNeed(false) // The released replica records the scale-down.
	s.crash(current)
	s.expectOutput("conch jobs ls --check")
}

func TestDeniedJobAlertsAndDeniedReplicaExitsWithOneMail(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster")
	s := newReplicaScene(t)
	s.output(`export CONCH_INSECURE=true
conch auth enable --out admin.token
export CONCH_CREDENTIAL_FILE=admin.token
conch auth grant add client team/cron --under team
conch auth credential create team/cron --out cron.token
conch auth credential create gone --out gone.token
conch auth credential revoke $(cut -d _ -f 2 gone.token)`)
	as := func(name string) string {
		return "CONCH_INSECURE=true\nCONCH_CREDENTIAL_FILE=" + filepath.Join(s.dir, name+".token") + "\n"
	}
	mail := installSendmail(t, s.dir, "#!/bin/sh\ncat >>"+s.dir+"/mails\n") + "MAILTO=ops\n"
	for _, name := range []string{"gone", "gone", "cron"} {
		s.writeExecutable("crontab", as(name)+mail+"# conch: backup\n@yearly true\n")
		s.expectOutput("XDG_CACHE_HOME=$PWD/cache conch cron crontab || echo code $?", "because no job can run", "code 1")
	}
	if mails := fileText(s.dir, "mails"); strings.Count(mails, "Subject:") != 1 || !strings.Contains(mails, "revoked") {
		t.Errorf("after three starts, the mails are %q, want one about the revoked token", mails)
	}

	s.start(binary, as("cron")+"# conch: backup\n@yearly true\n", "true")
	s.expectOutput("set -a;"+as("cron")+`until conch jobs ls --check team/ 2>&1 | grep denied; do sleep 0.1; done
conch jobs status team/report`,
		`that is denied access to "backup"`, "name each job under the path")
}
