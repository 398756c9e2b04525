//go:build linux

package e2e

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
	"github.com/conch-lock/conch/testkit/tier"
)

// replicaScene is a cluster with replicas for the job team/report, which is not due during the test.
type replicaScene struct {
	*recipe
	client   *sdk.Client
	schedule string // the same for all replicas, also if they start in different minutes
}

func newReplicaScene(t *testing.T) *replicaScene {
	requireShell(t)
	t.Parallel()
	c := startCluster(t)
	return &replicaScene{newRecipe(t, c), dialCluster(t, c), anHourAgo()}
}

// start starts a replica with its own crontab, which has the given variables and command.
func (s *replicaScene) start(program, variables, command string) *cronReplica {
	own := &recipe{T: s.T, dir: s.TempDir()}
	own.writeExecutable("crontab", fmt.Sprintf("CONCH_ENDPOINTS=%s\nCONCH_ALLOW_RUN=true\n%s\n# conch: team/report\n%s %s\n",
		strings.Join(s.cluster.Endpoints(), ","), variables, s.schedule, command))
	return startCronOf(s.T, program, own.dir, "replica")
}

// output runs a script, which must succeed, and returns its output.
func (s *replicaScene) output(script string) string {
	s.Helper()
	s.waitForAll(s.startShell("set -e; {\n" + script + "\n} >output 2>&1"))
	return fileText(s.dir, "output")
}

func (s *replicaScene) expectOutput(script string, parts ...string) {
	s.Helper()
	got := s.output(script)
	for _, part := range parts {
		if !strings.Contains(got, part) {
			s.Errorf("%s printed\n%s\nwant %q in it", script, got, part)
		}
	}
}

// awaitReplicas waits until conch jobs status lists n replicas with their hashes.
func (s *replicaScene) awaitReplicas(n int) []jobrecord.Replica {
	s.Helper()
	var status struct{ Replicas []jobrecord.Replica }
	waitFor(s.T, fmt.Sprint(n, " listed replicas"), func() bool {
		text := s.output("conch jobs status team/report -o json")
		must(s.T, json.Unmarshal([]byte(text), &status))
		return len(status.Replicas) == n && !strings.Contains(text, `"line_hash":""`)
	})
	return status.Replicas
}

func (s *replicaScene) readKeys(prefix string) []sdk.KeyValue {
	found, err := s.client.Range(s.Context(), sdk.Prefix(prefix))
	must(s.T, err)
	return found.KVs
}

// awaitNote waits until the job's record says that the job has had a listed replica.
func (s *replicaScene) awaitNote() {
	waitFor(s.T, "the note in the job's record", func() bool {
		found := s.readKeys(once.Key("team/report"))
		return len(found) > 0 && strings.Contains(string(found[0].Value), `"listed"`)
	})
}

// endSessions stands for the expiry of the replicas' sessions.
func (s *replicaScene) endSessions() {
	for _, kv := range s.readKeys("team/conch-replicas/") {
		s.output(fmt.Sprint("conch sessions end --reason test ", kv.Session))
	}
}

func TestJobListsItsReplicasAndWarnsWithoutAny(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster")
	s := newReplicaScene(t)
	a, b, other := s.start(binary, "", "true s3cret"), s.start(binary, "HOST=b", "true s3cret"), s.start(binary, "", "true other")
	hashes := map[int]string{}
	for _, r := range s.awaitReplicas(3) {
		hashes[r.PID] = r.LineHash
	}
	if own := hashes[a.cmd.Process.Pid]; own != hashes[b.cmd.Process.Pid] || own == hashes[other.cmd.Process.Pid] {
		t.Errorf("the hashes by process are %v, want only that of %d to differ", hashes, other.cmd.Process.Pid)
	}
	for _, kv := range s.readKeys("") {
		if strings.Contains(string(kv.Value), "s3cret") {
			t.Errorf("the key %s has the value %s, want no part of the command", kv.Key, kv.Value)
		}
	}
	s.awaitNote()
	s.expectOutput("conch jobs ls --check; conch jobs status team/report", "REPLICA", hashes[a.cmd.Process.Pid])

	b.stop(t)
	other.stop(t)
	s.awaitReplicas(1)
	s.awaitNeed(false)
	s.endSessions()
	s.awaitReplicas(1) // The live replica opens a new session.
	a.stop(t)
	s.awaitReplicas(0)
	s.expectOutput("conch jobs ls --check") // The replica may be restarting.

	s.endSessions()
	s.expectOutput("conch jobs ls --check || echo failed", "job team/report has no live replica", "failed")
	s.expectOutput("conch status", "job team/report has no live replica")
	s.expectOutput("conch jobs status team/report", "start conch cron", "conch jobs rm team/report")
	s.expectOutput("conch jobs notify -- cat", "job team/report has no live replica")
	s.start(binary, "", "true")
	s.awaitReplicas(1)
	s.expectOutput("conch jobs ls --check; conch jobs notify -- cat", "job team/report no longer has a warning")
}

func TestOnlyReplicaThatMayWriteKeysIsListed(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster")
	s := newReplicaScene(t)
	s.output(`export CONCH_INSECURE=true
conch auth enable --out admin.token
export CONCH_CREDENTIAL_FILE=admin.token
conch auth role set jobs "acquire locks under team" "observe elections under team"
conch auth grant add jobs team/narrow
conch auth grant add client team/cron --under team
conch auth credential create team/narrow --out narrow.token
conch auth credential create team/cron --out cron.token`)
	as := func(name string) string {
		return "CONCH_INSECURE=true\nCONCH_CREDENTIAL_FILE=" + filepath.Join(s.dir, name+".token") + "\n"
	}
	s.start(binary, as("narrow"), "true").awaitLog(t, "conch jobs status cannot list this replica")
	s.expectOutput("set -a;"+as("narrow")+`until conch jobs ls --check team/; do sleep 0.1; done
conch jobs run team/report; conch jobs status team/report -o json`, `"exit":0`, `"replicas":null`)
	s.expectOutput("set -a;"+as("cron")+"conch jobs status team/report -o json; conch jobs ls --check team/", `"replicas":[]`)

	listed := s.start(binary, as("cron"), "true")
	s.expectOutput("set -a;"+as("cron")+"until conch jobs status team/report -o json | grep pid; do sleep 0.1; done",
		fmt.Sprintf(`"pid":%d,`, listed.cmd.Process.Pid))
}

// TestReleasedAndCurrentReplicasAreListedAlike also compares the hashes of a line, because replicas with different hashes cause a warning.
func TestReleasedAndCurrentReplicasAreListedAlike(t *testing.T) {
	tier.Require(t, tier.CI, "runs a released replica")
	old := released.Newest().NeedProgram(t)
	s := newReplicaScene(t)
	const variables, command = "REGION=east", "true # with a comment"
	s.start(old, variables, command)
	s.awaitNote()
	current := s.start(binary, variables, command)
	replicas := s.awaitReplicas(2)
	if replicas[0].LineHash != replicas[1].LineHash {
		t.Errorf("the replicas are %+v, want the same hash for the same line", replicas)
	}
	var status struct{ Replicas []jobrecord.Replica }
	must(t, json.Unmarshal([]byte(s.output(old+" jobs status team/report -o json")), &status))
	if !slices.Equal(status.Replicas, replicas) {
		t.Errorf("the release lists the replicas %+v, want %+v", status.Replicas, replicas)
	}
	s.output("conch jobs run team/report; " + old + " jobs run team/report")
	s.expectOutput(old+" jobs ls --check; "+old+" jobs status team/report", "2nd run")
	current.stop(t)
	s.awaitReplicas(1)
	s.expectOutput("conch jobs run team/report; conch jobs ls --check; conch jobs status team/report", "3rd run")
}

func TestStatusKeepsEarlierRunAndSaysWhoStoppedRun(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster")
	s := newReplicaScene(t)
	s.output(`conch once report --cron @yearly -- true
conch once run report -- sh -c 'conch locks break report --token $CONCH_TOKEN --reason "it hangs"; exec sleep 1000' || test $? = 70
conch once run report -- true`)
	s.expectOutput("conch jobs status report | tr -s ' '",
		"lost (broken by an operator), repeated, 2nd run", " succeeded ", "succeeded, 3rd run", "was stopped by ", ": it hangs")
	s.expectOutput("conch jobs status report -o json", `"earlier":[{`, `"stopped_by":"`, `"stop_reason":"it hangs"`)
}
