//go:build linux

package main

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/docexamples"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

const tutorialPage = "docs/tutorial.md"

// tutorialTimeout limits the wait for an output. The tutorial's job is due every minute.
const tutorialTimeout = 150 * time.Second

// TestTutorialCommandsWorkAsPrinted runs the commands of the tutorial as they are printed, as an ordinary user on three machines
// with systemd and sudo. The parentheses after a block's language say where the block runs, and whether the reader repeats it.
func TestTutorialCommandsWorkAsPrinted(t *testing.T) {
	tier.Require(t, tier.Containers, "boots containers, and waits for a job that is due every minute")
	testenv.RequireRoot(t, "it boots containers")
	r := &reader{machines: bootMachines(t, 3)}
	prepareTutorialMachines(t, r.machines)

	start := time.Now()
	var crashed *machine
	for _, block := range tutorialBlocks(t) {
		place, manner, _ := strings.Cut(block.Reason, ", ")
		for _, m := range r.machinesAt(t, place) {
			switch manner {
			case "", "until the output matches":
				r.follow(t, m, block, manner != "")
			case "which shows the secret":
				r.secret = regexp.MustCompile(`\b[0-9a-f]{64}\b`).FindString(r.followOnTerminal(t, m, block))
			case "which asks for the secret":
				if out := r.followOnTerminal(t, m, block); strings.Contains(out, r.secret) {
					t.Errorf("%s shows the pasted secret, want it hidden:\n%s", m.name, out)
				}
			case "which crashes":
				crashed = m
				r.crash(t, m, block)
			default:
				t.Fatalf("%s:%d: the code block has the unknown annotation %q, want none, or one such as \"until the output matches\"",
					tutorialPage, block.Line, manner)
			}
		}
		switch {
		case strings.Contains(block.Text, "systemctl stop conch"):
			r.checkFirstRun(t, "running")
		case strings.Contains(strings.Join(block.Prints, "\n"), "lost") && crashed != nil:
			if r.jobMachine(t) == crashed {
				t.Errorf("the second attempt runs on the crashed machine %s, want the other machine", crashed.name)
			}
			crashed.powerOn(t) // A container does not boot again by itself.
			crashed.awaitBoot(t)
		}
	}
	t.Logf("the tutorial took %v", time.Since(start).Round(time.Second))
	if crashed == nil {
		t.Fatal("no code block of the tutorial crashed a machine, want one marked \"which crashes\"")
	}
	crashed.await(t, "systemctl is-active conch-cron")
	r.checkFirstRun(t, "succeeded")
	r.checkExecutions(t)
	r.checkAccess(t)
}

// tutorialBlocks returns all code blocks of the tutorial.
func tutorialBlocks(t *testing.T) []docexamples.Example {
	t.Helper()
	pages, err := docexamples.Pages("..")
	must(t, err)
	i := slices.IndexFunc(pages, func(p docexamples.Page) bool { return p.Name == tutorialPage })
	if i < 0 {
		t.Fatalf("%s is missing", tutorialPage)
	}
	return pages[i].Examples
}

// prepareTutorialMachines provides what the tutorial lists under "What you need".
func prepareTutorialMachines(t *testing.T, machines []*machine) {
	first, work := machines[0], t.TempDir()
	runBash(t, "..", `go build -o "$WORK/conch" ./cmd/conch`, "WORK="+work)
	copyTo(t, packBinary(t, work, testVersion), filepath.Join(first.shared, "conch_"+testVersion+".deb"))
	// The machines cannot reach a mirror, so this machine downloads the packages that they lack.
	runBash(t, first.shared, `mkdir -p packages/partial
apt-get install --yes --download-only --no-install-recommends -o Dir::State::status="$ROOT/var/lib/dpkg/status" \
	-o Dir::Cache::archives="$PWD/packages" -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache= sudo`, "ROOT="+first.root)
	for _, m := range machines {
		m.run(t, `echo "127.0.1.1 $(hostname)" >>/etc/hosts
DEBIAN_FRONTEND=noninteractive dpkg -i /shared/packages/*.deb
useradd --create-home --shell /bin/bash reader
echo 'reader ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/reader
cd /home/reader
cp /shared/conch_*.deb .
touch .variables
chown -R reader: .`)
	}
}

// reader is a user who has a terminal on each of the machines n1, n2 and n3.
type reader struct {
	machines []*machine
	secret   string // the cluster secret, once conch init has shown it
}

// enter runs commands in the terminal on a machine. Exported variables last from one call to the next.
func (*reader) enter(t *testing.T, m *machine, commands string) (string, error) {
	t.Helper()
	m.write(t, "/home/reader/.commands", ". ~/.variables\ntrap 'export -p >~/.variables' EXIT\n"+commands)
	return m.try("runuser --login reader --command 'bash -e .commands'")
}

// machinesAt returns the machines that a place in the tutorial stands for.
func (r *reader) machinesAt(t *testing.T, place string) []*machine {
	t.Helper()
	if place == "on the job's machine" {
		return []*machine{r.jobMachine(t)}
	}
	machines, ok := map[string][]*machine{
		"on each machine": r.machines, "on n2 and n3": r.machines[1:], "on n1": r.machines[:1],
	}[place]
	if !ok {
		t.Fatalf("%s has a code block marked %q, want a location that machinesAt knows, such as \"on n1\"", tutorialPage, place)
	}
	return machines
}

// follow runs a block, and checks its output. If repeat is set, follow runs the block again until the output matches.
func (r *reader) follow(t *testing.T, m *machine, block docexamples.Example, repeat bool) {
	t.Helper()
	for deadline := time.Now().Add(tutorialTimeout); ; time.Sleep(time.Second) {
		out, err := r.enter(t, m, block.Text)
		missing := block.Missing(out)
		if err == nil && missing == "" {
			t.Logf("line %d on %s:\n%s", block.Line, m.name, out)
			return
		}
		if !repeat || time.Now().After(deadline) {
			t.Fatalf("the block at %s:%d on %s: error %v, missing output line %q, want no error and no missing line; output:\n%s",
				tutorialPage, block.Line, m.name, err, missing, out)
		}
	}
}

// followOnTerminal runs a block on a pseudo-terminal, and returns its output. Once the reader knows the secret, the reader pastes it at
// the prompt.
func (r *reader) followOnTerminal(t *testing.T, m *machine, block docexamples.Example) string {
	t.Helper()
	m.write(t, "/home/reader/.block", block.Text)
	paste := "true"
	if r.secret != "" {
		paste = "until grep -qsE 'secret:|^Script done' .screen; do sleep 0.5; done; echo " + r.secret
	}
	out, err := r.enter(t, m, "rm -f .screen; { "+paste+"; until grep -qs '^Script done' .screen; do sleep 0.2; done; } |\n"+
		"script --flush --return --command 'bash -e .block' .screen")
	t.Logf("line %d on %s:\n%s", block.Line, m.name, out)
	if missing := block.Missing(out); err != nil || missing != "" {
		t.Fatalf("the block at %s:%d: error %v, missing output line %q, want neither", tutorialPage, block.Line, err, missing)
	}
	return out
}

// crash runs a block that must end the machine.
func (r *reader) crash(t *testing.T, m *machine, block docexamples.Example) {
	t.Helper()
	out, _ := r.enter(t, m, block.Text) // The crash also ends the command.
	select {
	case <-m.exited:
	case <-time.After(containerTimeout):
		t.Fatalf("%s:%d: %s is still up, want a crash:\n%s", tutorialPage, block.Line, m.name, out)
	}
	m.removeCgroup(t)
}

// jobRun is a run in the output of conch jobs status.
type jobRun struct {
	State, Host string
	Attempt     int
}

// runs returns the runs of the tutorial's job, oldest first. The result is never empty.
func (r *reader) runs(t *testing.T) []jobRun {
	t.Helper()
	out, err := r.enter(t, r.machines[0], "conch jobs status demo/report -o json")
	var status struct{ Runs []jobRun }
	if err != nil {
		t.Fatalf("conch jobs status failed: %v\n%s", err, out)
	}
	if err := json.Unmarshal([]byte(out), &status); err != nil || len(status.Runs) == 0 {
		t.Fatalf("conch jobs status printed %s (decoding error: %v), want the job's runs", out, err)
	}
	return status.Runs
}

// jobMachine returns the machine of the latest run.
func (r *reader) jobMachine(t *testing.T) *machine {
	t.Helper()
	runs := r.runs(t)
	host := runs[len(runs)-1].Host
	for i, m := range r.machines {
		if host == fmt.Sprint("m", i+1) {
			return m
		}
	}
	t.Fatalf("the job ran on %q, want one of the machines", host)
	return nil
}

// checkFirstRun checks the state of the run during which the leader is killed. The run must need no second attempt.
func (r *reader) checkFirstRun(t *testing.T, state string) {
	t.Helper()
	if first := r.runs(t)[0]; first.State != state || first.Attempt > 1 {
		t.Errorf("the first run is %+v, want the state %s in its first attempt", first, state)
	}
}

// checkExecutions checks in the journals that the job's command ran once for each recorded attempt.
func (r *reader) checkExecutions(t *testing.T) {
	t.Helper()
	var journals string
	for _, m := range r.machines[1:] {
		m.run(t, "systemctl stop --no-block conch-cron")
	}
	for _, m := range r.machines[1:] {
		journals += m.run(t, "systemctl stop conch-cron; journalctl --sync; journalctl --output cat --unit conch-cron") + "\n"
	}
	attempts := 0
	for _, run := range r.runs(t) {
		attempts += max(1, run.Attempt)
	}
	if got := strings.Count(journals, "\nwriting the report with token "); got != attempts {
		t.Errorf("the job's command ran %d times, want %d, once for each recorded attempt; journals:\n%s", got, attempts, journals)
	}
}

// checkAccess checks that only a URL gives access to the job's locks, and that the job's URL gives no other access.
func (r *reader) checkAccess(t *testing.T) {
	t.Helper()
	const withURL = "set -a; . /etc/conch-cron.env; "
	m := r.machines[1]
	m.expect(t, withURL+"conch lock demo/other -- echo locked", "locked")
	m.expect(t, "stat -c %a /etc/conch-cron.env /etc/conch/secret", "600\n600")
	for _, c := range []struct{ command, want string }{
		{withURL + "conch lock other -- true", `may not acquire the lock "other", only locks that start with "demo/"`},
		{withURL + "CONCH_URL=$(echo $CONCH_URL | sed 's/:[^:]*@/@/') conch lock demo/other -- true", "anonymous may not acquire the lock"},
		{"runuser reader --command 'conch lock demo/other -- true'", "CONCH_URL"},
		{"CONCH_CONFIG=/dev/null conch --endpoints 10.0.0.1:7654 lock demo/other -- true", "TLS"},
	} {
		if out, err := m.try(c.command); err == nil || !strings.Contains(out, c.want) {
			t.Errorf("%s printed %q, error %v, want it to fail and print %q", c.command, out, err, c.want)
		}
	}
}
