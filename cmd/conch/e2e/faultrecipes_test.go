//go:build linux

package e2e

import (
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/docexamples"
	"github.com/conch-lock/conch/testkit/tier"
)

// This file tests the recipe for migrations with the faults that it must handle.

// markdownPage returns the page with a path such as docs/jobs.md.
func markdownPage(t *testing.T, name string) docexamples.Page {
	t.Helper()
	pages := markdownPages(t, repository)
	i := slices.IndexFunc(pages, func(p docexamples.Page) bool { return p.Name == name })
	if i < 0 {
		t.Fatalf("the repository has no Markdown page %s", name)
	}
	return pages[i]
}

// exampleIndex returns the index of a page's first example that contains a text.
func exampleIndex(t *testing.T, page docexamples.Page, text string) int {
	t.Helper()
	i := slices.IndexFunc(page.Examples, func(e docexamples.Example) bool { return strings.Contains(e.Text, text) })
	if i < 0 {
		t.Fatalf("no example of %s contains %q", page.Name, text)
	}
	return i
}

// exampleWith returns the text of a page's first example that contains a text.
func exampleWith(t *testing.T, name, text string) string {
	t.Helper()
	page := markdownPage(t, name)
	return page.Examples[exampleIndex(t, page, text)].Text
}

// wantExit waits for a script, and checks its exit code.
func (r *recipe) wantExit(cmd *exec.Cmd, want int) {
	r.Helper()
	_ = cmd.Wait() // The exit code is checked below.
	if got := shellStatus(cmd.ProcessState); got != want {
		r.Fatalf("the script exited with code %d, want %d; the script is:\n%s", got, want, cmd.Args[2])
	}
}

// migrationProgram records its start and its end. In between, it waits while the file block exists, and fails if the file fail exists.
const migrationProgram = `#!/bin/sh
echo "begin-$RELEASE" >>calls
while [ -e block ]; do sleep 0.05; done
[ ! -e fail ] && echo "end-$RELEASE" >>calls
`

// migration runs replicas of the recipe "Run a migration once for each release".
type migration struct {
	*recipe
	script string
}

func (m migration) startReplica(release string) *exec.Cmd {
	return m.startShell("export RELEASE=" + release + "\n" + m.script)
}

func (m migration) run(script string) { m.waitForAll(m.startShell(script)) }

// startTwoReplicas returns when the first replica is halfway through the migration, and the second replica waits for the lock.
func (m migration) startTwoReplicas(release string) (first, second *exec.Cmd) {
	m.run("touch block")
	first = m.startReplica(release)
	m.awaitCalls(1)
	second = m.startReplica(release)
	client := dialCluster(m.T, m.cluster)
	waitFor(m.T, "the second replica's lock request", func() bool {
		lock, err := client.ShowLock(m.Context(), "shop/migrate")
		return err == nil && len(lock.Waiters) == 1
	})
	return first, second
}

func (m migration) wantHistory(want string) {
	m.Helper()
	if got := strings.Join(m.recordedCalls(), " "); got != want {
		m.Errorf("the migration and the server recorded the calls %q, want %q", got, want)
	}
}

func TestDatabaseMigrationRecipeCompletesOncePerVersion(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster")
	requireShell(t)
	t.Parallel()
	c, script := startCluster(t), exampleWith(t, "docs/pipelines.md", "shop/migrated/")
	scenario := func(name string, test func(m migration)) {
		t.Run(name, func(t *testing.T) {
			m := migration{newRecipe(t, c), script}
			m.writeExecutable("migrate.sh", migrationProgram)
			m.writeExecutable("server", "#!/bin/sh\necho server >>calls\n")
			test(m)
		})
	}
	scenario("two replicas at once", func(m migration) {
		first, second := m.startTwoReplicas("v10")
		m.run("rm block")
		m.waitForAll(first, second)
		m.wantHistory("begin-v10 end-v10 server server")
	})
	scenario("another release, whose name is a prefix", func(m migration) {
		m.waitForAll(m.startReplica("v1"))
		m.waitForAll(m.startReplica("v10"))
		m.wantHistory("begin-v1 end-v1 server server")
	})
	scenario("failed migration", func(m migration) {
		m.run("touch fail")
		m.wantExit(m.startReplica("v2"), 1)
		m.run("rm fail")
		m.waitForAll(m.startReplica("v2"))
		m.wantHistory("begin-v2 begin-v2 end-v2 server")
	})
	scenario("killed halfway", func(m migration) {
		m.script = strings.Replace(m.script, "--ttl 2m", "--ttl 10s", 1) // The next replica waits for the TTL at most.
		first, second := m.startTwoReplicas("v3")
		must(m.T, syscall.Kill(-first.Process.Pid, syscall.SIGKILL))
		m.wantExit(first, 128+int(syscall.SIGKILL))
		m.awaitCalls(2)
		m.run("rm block")
		m.waitForAll(second)
		m.waitForAll(m.startReplica("v3"))
		m.wantHistory("begin-v3 begin-v3 end-v3 server server")
	})
	scenario("outage longer than the default TTL", func(m migration) {
		m.script = "unset CONCH_TTL\n" + m.script
		m.run("touch block")
		replica := m.startReplica("v4")
		m.awaitCalls(1)
		// The outage lasts until it has stopped a command with the default TTL.
		control := m.startShell("unset CONCH_TTL\nconch lock control -- sh -c 'echo control >>calls; exec sleep 600'")
		m.awaitCalls(2)
		must(m.T, c.KillAll())
		m.wantExit(control, 70)
		must(m.T, c.Start(timeoutContext(m.T, time.Minute)))
		m.run("rm block")
		m.waitForAll(replica)
		m.wantHistory("begin-v4 control end-v4 server")
	})
	scenario("unreadable key", func(m migration) {
		m.run(`conch auth enable --now --out admin.token --data-dir ` + c.Nodes()[0].Data + `
			export CONCH_CREDENTIAL_FILE=admin.token
			conch auth credential create shop --out shop.token && conch auth grant add client shop --exactly shop/migrate`)
		m.script = "export CONCH_CREDENTIAL_FILE=shop.token\nconch lock shop/migrate -- true || exit 2\n" + m.script
		m.wantExit(m.startReplica("v10"), 1)
		m.wantHistory("")
	})
}
