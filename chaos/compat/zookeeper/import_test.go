package zookeeper

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/go-zookeeper/zk"

	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// dumpTree describes the data and metadata that an import preserves, for a znode and its descendants.
func dumpTree(t *testing.T, c *zk.Conn, path string) string {
	data, s, err := c.Get(path)
	check(t, err)
	acl, _, err := c.GetACL(path)
	check(t, err)
	names, _, err := c.Children(path)
	check(t, err)
	text := fmt.Sprintf("%s %#v %v %v\n",
		path, data, acl, []int64{int64(s.Version), int64(s.Aversion), int64(s.Cversion), s.Ctime, s.Mtime})
	for _, name := range slices.Sorted(slices.Values(names)) {
		text += dumpTree(t, c, path+"/"+name)
	}
	return text
}

func TestImportFromZooKeeperCopiesSubtreeAndFollowsChanges(t *testing.T) {
	testImport(t, startZooKeeper(t))
}

// TestImportFromAnotherConchCopiesSubtreeAndFollowsChanges needs no ZooKeeper server, because the source is the ZooKeeper frontend of
// another cluster.
func TestImportFromAnotherConchCopiesSubtreeAndFollowsChanges(t *testing.T) {
	testImport(t, joinEndpoints(startConch(t, 1)))
}

func testImport(t *testing.T, source string) {
	target := joinEndpoints(startConch(t, 1))
	from, to := dialZK(t, source, nil), dialZK(t, target, nil)
	create := func(c *zk.Conn, path, data string, flags int32) string {
		return must[string](t)(c.Create(path, []byte(data), flags, openACL))
	}
	for _, c := range []*zk.Conn{from, to} {
		check(t, c.AddAuth("digest", []byte("ann:secret")))
	}
	for _, path := range []string{"/app", "/app/queue", "/app/old", "/app/old/deep", "/app/again", "/other"} {
		create(from, path, "first", 0)
	}
	for range 150 {
		create(from, "/app/queue/n", "", zk.FlagSequence)
	}
	must[string](t)(from.Create("/app/own", nil, 0, zk.AuthACL(zk.PermAll)))
	create(from, "/app/alive", "", zk.FlagEphemeral)
	create(to, "/app", "", 0)
	create(to, "/app/surplus", "", 0)

	program := must[string](t)(binary())
	args := []string{"import", "zookeeper", "--from", source, "--path", "/app", "--endpoints", target, "--timeout", "1m"}
	if out, err := exec.Command(program, args...).CombinedOutput(); err == nil || !strings.Contains(string(out), "--from-user") {
		t.Fatalf("the import without a user returned the error %v and printed %q, want a failure that names --from-user", err, out)
	}
	args = append(args, "--from-user", "ann", "--from-password-file", writeFile(t, t.TempDir(), "password", "secret\n"))
	assertContains(t, runProgram(t, program, append(args, "--dry-run")...), "156 nodes", "skipped 1 ephemeral", "/app/surplus")
	if there, _, _ := to.Exists("/app/own"); there {
		t.Fatal("/app/own exists in the target after a dry run, want no writes")
	}

	p := startBackground(t, exec.Command(program, append(args, "--follow", "--delete")...))
	p.awaitOutput(t, "following changes")
	create(from, "/app/new", "", 0)
	create(from, "/app/new/deep", "followed", 0)
	poll.Eventually(t, "a change to arrive", func() bool {
		data, _, _ := to.Get("/app/new/deep")
		return string(data) == "followed"
	})
	for i := range 20 {
		must[*zk.Stat](t)(from.Set("/app", fmt.Append(nil, i), -1))
	}
	for _, path := range []string{"/app/old/deep", "/app/old", "/app/again", "/app/queue/n0000000149", "/app/alive"} {
		check(t, from.Delete(path, -1))
	}
	create(from, "/app/again", "second", 0)
	must[*zk.Stat](t)(from.SetACL("/app/new", zk.WorldACL(zk.PermRead|zk.PermAdmin), -1)) // Changing an ACL fires no watch.
	check(t, p.Process.Signal(os.Interrupt))
	p.awaitOutput(t, "import complete")
	<-p.done
	if !p.ProcessState.Success() {
		t.Fatalf("the interrupted import ended with %v, want exit code 0", p.ProcessState)
	}
	if got, want := dumpTree(t, to, "/app"), dumpTree(t, from, "/app"); got != want {
		t.Errorf("the imported tree is\n%s\nwant the source tree\n%s", got, want)
	}
	if other, _, _ := to.Exists("/other"); other {
		t.Error("/other was imported, although it is outside --path /app")
	} else if got := create(to, "/app/queue/n", "", zk.FlagSequence); got != "/app/queue/n0000000150" {
		t.Errorf("the next sequential znode after the import is %s, want /app/queue/n0000000150", got)
	}
}

// TestDocumentedRollbackScriptCopiesZnodesToZooKeeper runs the rollback program from docs/compatibility/zookeeper.md.
func TestDocumentedRollbackScriptCopiesZnodesToZooKeeper(t *testing.T) {
	tier.Require(t, tier.Compat, "runs kazoo and a ZooKeeper server")
	python := programs.Path(t, "python3-kazoo")
	page := must[[]byte](t)(os.ReadFile("../../../docs/compatibility/zookeeper.md"))
	_, program, _ := strings.Cut(string(page), "```python (chaos/compat/zookeeper runs it)\n")
	program, _, _ = strings.Cut(program, "```")
	ours, theirs := joinEndpoints(startConch(t, 1)), startZooKeeper(t)
	from, to := dialZK(t, ours, nil), dialZK(t, theirs, nil)
	for _, path := range []string{"/app", "/app/a", "/app/a/b"} {
		must[string](t)(from.Create(path, []byte(path), 0, openACL))
	}
	must[string](t)(to.Create("/app", []byte("old"), 0, openACL))
	runProgram(t, python, "-c", program, ours, theirs, "/app")
	if data, _, err := to.Get("/app/a/b"); string(data) != "/app/a/b" {
		t.Errorf("after the rollback /app/a/b has the data %q in ZooKeeper (error %v), want %q", data, err, "/app/a/b")
	}
}
