package browser

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/poll"
)

// repairCrontab has the job to repair, and the job that sends the messages. The schedule was due an hour ago, and is not due again for
// a year.
const repairCrontab = `CONCH_TTL=1m
CONCH_TIMEOUT=1m
CONCH_KEEP_OUTPUT=true
CONCH_ALLOW_RUN=true
# conch: shop/export
%[1]s sh export.sh
# conch: shop/notify
%[1]s conch jobs notify shop/ -- sh -c 'cat >message'
`

// exportScript fails until the file repaired exists. Only its first failure shows the cause, in colour. After the repair, the script lasts
// while the file hold exists.
const exportScript = `if ! test -e repaired; then
	test -e pid && { echo "export: the PID file exists" >&2; exit 3; }
	touch pid; printf '\033[1;31mexport:\033(B\033[m /srv/export is full <b>\n' >&2; exit 28
fi
echo run >>runs; while test -e hold; do sleep 0.05; done`

// repairScene is a cluster with authentication, the roles of the manual, and a replica for repairCrontab.
type repairScene struct {
	*uiHarness
	dir string
}

func newRepairScene(t *testing.T) *repairScene {
	s := &repairScene{newUIHarness(t), t.TempDir()}
	s.enableAuth(s.path("admin"))
	manual, err := os.ReadFile("../../../docs/security.md")
	if err != nil {
		t.Fatal(err)
	}
	roles := regexp.MustCompile("(?s)conch auth role set viewer[^`]*").Find(manual)
	crontab := fmt.Appendf(nil, repairCrontab, time.Now().UTC().Add(-time.Hour).Format("4 15 2 1 *"))
	program, _ := binary() // newUIHarness has checked the error.
	s.runSteps(
		func() error { return os.Symlink(program, s.path("conch")) },
		func() error { return os.WriteFile(s.path("crontab"), crontab, 0o600) },
		func() error { return os.WriteFile(s.path("export.sh"), []byte(exportScript), 0o600) },
		s.shell("admin", string(roles)+`
			conch auth grant add client shop/cron --under shop
			conch auth credential create shop/cron --out cron
			conch auth credential create people/ann --out ann
			conch auth credential create people/bob --out bob`),
	)
	replica := s.command("cron", "exec conch cron crontab")
	s.runSteps(replica.Start)
	t.Cleanup(func() {
		_ = os.Remove(s.path("hold")) // The file exists only after a failure.
		_ = replica.Wait()            // The end of the test's context has killed the replica.
	})
	return s
}

func (s *repairScene) path(name string) string { return filepath.Join(s.dir, name) }

// command returns a shell that runs a script with the access token in the file credential.
func (s *repairScene) command(credential, script string) *exec.Cmd {
	cmd := exec.CommandContext(s.t.Context(), "sh", "-ec", script)
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = s.dir, s.t.Output(), s.t.Output(), cluster.ProcessAttributes()
	cmd.WaitDelay = time.Second
	cmd.Env = append(os.Environ(), "TZ=UTC", "PATH="+s.dir+":"+os.Getenv("PATH"),
		"CONCH_ENDPOINTS="+strings.Join(s.nodes.Endpoints(), ","), "CONCH_CREDENTIAL_FILE="+s.path(credential))
	return cmd
}

func (s *repairScene) shell(credential, script string) func() error {
	return s.command(credential, script).Run
}

func (s *repairScene) fileText(name string) string {
	text, _ := os.ReadFile(s.path(name)) // A missing file is empty.
	return string(text)
}

// nextMessage runs the notify job, and returns the first group of a pattern in the job's message.
func (s *repairScene) nextMessage(pattern string) string {
	s.t.Helper()
	s.runSteps(s.shell("cron", "conch cron crontab --run shop/notify"))
	match := regexp.MustCompile(pattern).FindStringSubmatch(s.fileText("message"))
	if match == nil {
		s.t.Fatalf("the message is %q, want it to match %s", s.fileText("message"), pattern)
	}
	return match[1]
}

// clickButton returns a step that selects the enabled button with the given text.
func clickButton(t *Tab, text string) func() error {
	const script = `((button) => { button?.click(); return button })(
		[...document.querySelectorAll('button:enabled')].find((b) => b.checkVisibility() && b.innerText === %q))`
	return waitUntil(t, fmt.Sprintf(script, text))
}

// TestOnCallUserGoesFromMessageToRepair follows a failed job from the message of conch jobs notify to its repair with Run now. It then
// stops a second run that hangs.
func TestOnCallUserGoesFromMessageToRepair(t *testing.T) {
	s := newRepairScene(t)
	s.runSteps(s.shell("cron", "for code in 28 3 3; do conch cron crontab --run shop/export || test $? = $code; done"))
	job := s.nextMessage(`^job (\S+) failed with exit code 3 `)

	// A viewer sees the cause, and learns which permission a run needs. The node rejects the request that the view does not offer.
	tab := s.openTab(1, "#/jobs?state=attention", desktop)
	s.runSteps(
		logIn(tab, s.path("bob")), followLink(tab, job),
		waitForText(tab, "Output of the first failure exit code 28"), waitForText(tab, "export: /srv/export is full <b>"),
		waitForText(tab, "Output of the last failure exit code 3"), waitForText(tab, "export: the PID file exists"),
		waitForText(tab, "you need the permission “acquire locks”"), waitUntil(tab, "!document.querySelector('.summary button')"),
		func() error {
			return tab.eval(fmt.Sprintf(`window.denial = ''; import('./page/jobrun.js')
				.then((m) => m.runQuestion({ picture: { tables: {} } }, { name: %q }).send('', '')).catch((e) => { window.denial = e.message; })`, job))
		},
		waitUntil(tab, "denial.includes('“acquire locks”')"), clickElement(tab, "#who button"),
	)

	s.runSteps(
		logIn(tab, s.path("ann")), waitForText(tab, "/srv/export is full"), s.shell("ann", "touch repaired"),
		clickButton(tab, "Run now…"), waitForText(tab, "Run job "+job+" now?"), pressKeys(tab, "Tab", "f", "i", "x", "e", "d"),
		func() error {
			return tab.eval("const button = document.querySelector('dialog .primary'); button.click(); button.click(); button.click()")
		},
		waitForText(tab, "The run succeeded on "), waitUntil(tab, "!document.body.innerText.includes('Last failure')"),
		waitUntil(tab, "document.querySelector('[data-label=\"requested by\"]')?.innerText === 'people/ann'"),
		s.shell("ann", "conch locks history "+job+" -o json | grep -q fixed"),
		s.shell("ann", "conch jobs status "+job+" | grep -q people/ann"),
	)
	if runs := s.fileText("runs"); runs != "run\n" {
		t.Errorf("the repaired job has written %q, want one run", runs)
	}
	s.nextMessage("^job (" + job + ") has recovered")

	s.runSteps(
		s.shell("ann", "touch hold"), clickButton(tab, "Run now…"), clickButton(tab, "Run job"), waitForText(tab, "The run started on "),
		clickButton(tab, "Pause…"), clickButton(tab, "Pause job"), waitForText(tab, "Resume…"),
	)
	poll.Eventually(t, "the command of the second run", func() bool { return s.fileText("runs") == "run\nrun\n" })
	s.runSteps(
		clickButton(tab, "Stop run…"), waitForText(tab, "No retry follows"), pressKeys(tab, "Tab", "h", "u", "n", "g"),
		clickButton(tab, "Stop run"), waitForText(tab, "lost (broken by an operator)"), waitForText(tab, "Requested by people/ann"),
		waitUntil(tab, `/^by people\/ann: hung$/.test(document.querySelector('[data-label="stopped"]')?.innerText)`),
		waitUntil(tab, `document.querySelector('[aria-label="Runs"]').innerText.includes('succeeded')`), // the period's earlier run
		waitForText(tab, "Replicas 1 live"),
	)
}
