package etcd

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/poll"
)

// startRealEtcd starts an etcd server in this process, and returns its address.
func startRealEtcd(t *testing.T) string {
	t.Helper()
	cfg := etcdConfig(t)
	runEtcd(t, cfg)
	return cfg.ListenClientUrls[0].Host
}

// etcdConfig returns the configuration of an etcd server on free ports.
func etcdConfig(t *testing.T) *embed.Config {
	t.Helper()
	cfg := embed.NewConfig()
	cfg.Dir, cfg.UnsafeNoFsync = t.TempDir(), true
	cfg.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.NewNop())
	ports := must[[]int](t)(cluster.FreePorts(2)) // The gateway of etcd dials the configured address, so port 0 would not work.
	at := func(port int) []url.URL { return []url.URL{{Scheme: "http", Host: fmt.Sprintf("127.0.0.1:%d", port)}} }
	cfg.ListenClientUrls, cfg.ListenPeerUrls = at(ports[0]), at(ports[1])
	return cfg
}

// runEtcd runs a server until the test ends or stop is called.
func runEtcd(t *testing.T, cfg *embed.Config) (stop func()) {
	t.Helper()
	server := must[*embed.Etcd](t)(embed.StartEtcd(cfg))
	stop = sync.OnceFunc(server.Close)
	t.Cleanup(stop)
	<-server.Server.ReadyNotify()
	return stop
}

// TestImportWithFollowCopiesWritesMadeUntilItIsInterrupted migrates from etcd to Conch while etcd is being written to.
func TestImportWithFollowCopiesWritesMadeUntilItIsInterrupted(t *testing.T) {
	address := startRealEtcd(t)
	from := dialEtcd(t, address)
	to, endpoint := sharedClient(t)
	putKeys(t, from, "moved/", 2500, 100)
	l := must[*clientv3.LeaseGrantResponse](t)(from.Grant(timeoutContext(t), 600))
	must[*clientv3.PutResponse](t)(from.Put(timeoutContext(t), "moved/leased", "v", clientv3.WithLease(l.ID)))
	must[*clientv3.PutResponse](t)(from.Put(timeoutContext(t), "other", "v"))

	program := must[string](t)(binary())
	var out, said bytes.Buffer
	c := exec.CommandContext(timeoutContext(t), program, "import", "etcd", "--from", address, "--prefix", "moved/",
		"--follow", "--endpoints", endpoint, "-o", "json")
	c.Stdout, c.Stderr = &out, &said
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	poll.Eventually(t, "the first copy", func() bool {
		r, err := to.Get(timeoutContext(t), "moved/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		return err == nil && r.Count == 2500
	})
	for i := range 200 { // Write the same key several times, and delete keys too.
		must[*clientv3.PutResponse](t)(from.Put(timeoutContext(t), fmt.Sprintf("moved/new/%d", i%20), fmt.Sprint(i)))
	}
	must[*clientv3.DeleteResponse](t)(from.Delete(timeoutContext(t), "moved/000", clientv3.WithPrefix()))
	last := must[*clientv3.PutResponse](t)(from.Put(timeoutContext(t), "moved/last", "v")).Header.Revision
	if err := c.Process.Signal(os.Interrupt); err != nil { // Interrupt the import at once. The earlier writes must still be copied.
		t.Fatal(err)
	}
	if err := c.Wait(); err != nil {
		t.Fatalf("conch import etcd failed: %v: %s", err, said.String())
	}
	var result struct {
		Revision, Leased int64
	}
	if err := json.Unmarshal(out.Bytes(), &result); err != nil {
		t.Errorf("the output of the import is not valid JSON: %v: %s", err, out.String())
	}
	if result.Revision < last {
		t.Errorf("the import reports revision %d, want at least %d", result.Revision, last)
	}
	if result.Leased != 1 {
		t.Errorf("the import reports %d keys with a lease, want 1", result.Leased)
	}
	all := func(c *clientv3.Client) (list []string) {
		for _, kv := range must[*clientv3.GetResponse](t)(c.Get(timeoutContext(t), "", clientv3.WithPrefix())).Kvs {
			if key := string(kv.Key); (strings.HasPrefix(key, "moved/") && key != "moved/leased") || key == "other" {
				list = append(list, key+"="+string(kv.Value))
			}
		}
		return list
	}
	want, got := all(from), all(to)
	want = want[:len(want)-1]
	if strings.Join(want, "\n") != strings.Join(got, "\n") { // Every key except "other" is copied.
		t.Errorf("after the import, Conch has %d keys, want the %d keys and values from etcd: %s",
			len(got), len(want), firstDifference(got, want))
	}
}

// importProcess is a running conch import etcd command.
type importProcess struct {
	*exec.Cmd
	stdout, stderr syncBuffer
}

// syncBuffer is a buffer that can be read while another goroutine writes.
type syncBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

// Write implements io.Writer.
func (o *syncBuffer) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(p)
}

// String implements [fmt.Stringer].
func (o *syncBuffer) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

// startImport starts a command that copies the keys of an etcd server to the shared cluster.
func startImport(t *testing.T, from string, args ...string) *importProcess {
	t.Helper()
	_, endpoint := sharedClient(t)
	i := &importProcess{}
	i.Cmd = exec.CommandContext(timeoutContext(t), must[string](t)(binary()),
		append([]string{"import", "etcd", "--from", from, "--endpoints", endpoint}, args...)...)
	i.Stdout, i.Stderr = &i.stdout, &i.stderr
	if err := i.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = i.Process.Kill() })
	return i
}

// awaitMessage waits until the command has printed a text to stderr.
func (i *importProcess) awaitMessage(t *testing.T, text string) {
	t.Helper()
	poll.Eventually(t, fmt.Sprintf("the import to print %q", text), func() bool { return strings.Contains(i.stderr.String(), text) })
}

// expectExit waits for the command to exit, and checks its exit code and output.
func (i *importProcess) expectExit(t *testing.T, status int, text string) {
	t.Helper()
	_ = i.Wait() // The exit code is checked below.
	if all := i.stdout.String() + i.stderr.String(); i.ProcessState.ExitCode() != status || !strings.Contains(all, text) {
		t.Errorf("the import ended with exit code %d, want %d and output with %q:\n%s", i.ProcessState.ExitCode(), status, text, all)
	}
}

// interrupt sends SIGINT to the command, as Ctrl-C does.
func (i *importProcess) interrupt(t *testing.T) {
	t.Helper()
	if err := i.Process.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
}

// TestSecondImportRemovesKeysDeletedInEtcd checks that a second import deletes the keys that were deleted in etcd since the first
// import, and no other keys.
func TestSecondImportRemovesKeysDeletedInEtcd(t *testing.T) {
	address := startRealEtcd(t)
	from := dialEtcd(t, address)
	to, _ := sharedClient(t)
	set := func(c *clientv3.Client, key, value string, opts ...clientv3.OpOption) int64 {
		t.Helper()
		return must[*clientv3.PutResponse](t)(c.Put(timeoutContext(t), "again/"+key, value, opts...)).Header.Revision
	}
	remove := func(key string) {
		t.Helper()
		must[*clientv3.DeleteResponse](t)(from.Delete(timeoutContext(t), "again/"+key))
	}
	have := func(want string) {
		t.Helper()
		var list []string
		for _, kv := range must[*clientv3.GetResponse](t)(to.Get(timeoutContext(t), "again/", clientv3.WithPrefix())).Kvs {
			list = append(list, strings.TrimPrefix(string(kv.Key), "again/"))
		}
		if got := strings.Join(list, " "); got != want {
			t.Errorf("after the import, Conch has the keys %q under again/, want %q", got, want)
		}
	}
	run := func(text string, args ...string) {
		t.Helper()
		startImport(t, address, append(args, "--prefix", "again/")...).expectExit(t, 0, text)
	}
	for _, key := range []string{"a", "changed", "deleted", "leased", "rewritten", "twice", "z-last"} {
		set(from, key, "old")
	}
	run("7 keys")
	// 1. Other clients already use the cell. One key gets a lease, one is changed before it is deleted, and one is deleted twice.
	set(from, "rewritten", "new")
	set(to, "changed", "here")
	set(to, "ours", "v")
	owned := must[*clientv3.LeaseGrantResponse](t)(to.Grant(timeoutContext(t), 600)).ID
	set(to, "owned", "v", clientv3.WithLease(owned))
	for _, key := range []string{"changed", "deleted", "rewritten", "twice", "z-last"} {
		remove(key)
	}
	set(from, "twice", "new")
	remove("twice")
	set(from, "leased", "v", clientv3.WithLease(must[*clientv3.LeaseGrantResponse](t)(from.Grant(timeoutContext(t), 600)).ID))
	run("deleted 5", "--dry-run")
	have("a changed deleted leased ours owned rewritten twice z-last")
	run("kept 2 keys that are not in etcd, such as again/changed")
	have("a changed ours owned")
	// 2. etcd has compacted its history, so it no longer knows which keys it had.
	set(from, "compacted", "v")
	run("2 keys of")
	remove("compacted")
	must[*clientv3.CompactResponse](t)(from.Compact(timeoutContext(t), set(from, "a", "new")))
	run("compacted its history")
	have("a changed compacted ours owned")
	run("deleted 3", "--delete")
	have("a owned")
}

// TestImportCopiesLongestKeyAndReportsOversizedKey checks that the longest key that fits is copied, and that a longer key is reported
// for as long as etcd has it.
func TestImportCopiesLongestKeyAndReportsOversizedKey(t *testing.T) {
	address := startRealEtcd(t)
	from := dialEtcd(t, address)
	to, _ := sharedClient(t)
	longest := "long/" + strings.Repeat("k", 4096-len("long/"))
	for _, key := range []string{longest, longest + "k"} {
		must[*clientv3.PutResponse](t)(from.Put(timeoutContext(t), key, "v"))
	}
	follow := func() *importProcess {
		i := startImport(t, address, "--prefix", "long/", "--follow")
		i.awaitMessage(t, "following changes")
		return i
	}
	i := follow()
	i.interrupt(t)
	i.expectExit(t, 1, "import incomplete: some keys exceed the size limits")
	if got := must[*clientv3.GetResponse](t)(to.Get(timeoutContext(t), longest)); got.Count != 1 {
		t.Errorf("Get of the longest allowed key found %d keys after the import, want 1", got.Count)
	}
	i = follow()
	must[*clientv3.DeleteResponse](t)(from.Delete(timeoutContext(t), longest+"k"))
	i.interrupt(t)
	i.expectExit(t, 0, "import complete: all writes to etcd were copied")
}

// TestInterruptedImportReportsWhetherAllWritesWereCopied checks that an import with --follow ends when it is interrupted, and reports
// whether all writes were copied.
func TestInterruptedImportReportsWhetherAllWritesWereCopied(t *testing.T) {
	t.Parallel() // The test mostly waits.
	const all, some = "import complete: all writes to etcd were copied", "import incomplete"
	t.Run("idle", func(t *testing.T) {
		address := startRealEtcd(t)
		i := startImport(t, address, "--prefix", "idle/", "--follow")
		i.awaitMessage(t, "following changes")
		i.interrupt(t)
		i.expectExit(t, 0, all)
	})
	t.Run("writes elsewhere", func(t *testing.T) {
		address := startRealEtcd(t)
		i := startImport(t, address, "--prefix", "idle/", "--follow")
		i.awaitMessage(t, "following changes")
		putKeys(t, dialEtcd(t, address), "elsewhere/", 10, 10)
		i.interrupt(t)
		i.expectExit(t, 0, all)
	})
	t.Run("a user of one prefix, whose login expires", func(t *testing.T) {
		address := startRealEtcd(t)
		for _, q := range [][2]string{
			{"user/add", `{"name":"root","password":"secret"}`}, {"user/grant", `{"user":"root","role":"root"}`},
			{"user/add", `{"name":"ann","password":"secret"}`}, {"role/add", `{"name":"r"}`}, {"user/grant", `{"user":"ann","role":"r"}`},
			{"role/grant", `{"name":"r","perm":{"permType":"READ","key":"` + b64("user/") + `","range_end":"` + b64("user0") + `"}}`},
			{"enable", `{}`},
		} {
			if code, answer := postJSON(t, address, "/v3/auth/"+q[0], q[1]); code != 200 {
				t.Fatalf("the auth request %s returned status %d, want 200: %v", q, code, answer)
			}
		}
		secret := filepath.Join(t.TempDir(), "password")
		if err := os.WriteFile(secret, []byte("secret\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		i := startImport(t, address, "--prefix", "user/", "--follow", "--from-user", "ann", "--from-password-file", secret)
		i.awaitMessage(t, "following changes")
		// Setting a password, even the same password, ends all logins of the user.
		_, root := postJSON(t, address, "/v3/auth/authenticate", `{"name":"root","password":"secret"}`)
		change := httpCase{
			path:  "/v3/auth/user/changepw",
			body:  `{"name":"ann","password":"secret"}`,
			token: map[string]string{address: root["token"].(string)},
		}
		if code, answer := change.sendTo(t, address); code != 200 {
			t.Fatalf("the password change returned status %d, want 200: %s", code, answer)
		}
		i.interrupt(t)
		i.expectExit(t, 0, all)
	})
	t.Run("etcd is unreachable", func(t *testing.T) {
		cfg := etcdConfig(t)
		stop := runEtcd(t, cfg)
		address := cfg.ListenClientUrls[0].Host
		i := startImport(t, address, "--prefix", "away/", "--follow", "--timeout", "1s")
		i.awaitMessage(t, "following changes")
		stop()
		i.awaitMessage(t, "etcd does not respond")
		stop = runEtcd(t, cfg)
		to, _ := sharedClient(t)
		putKeys(t, dialEtcd(t, address), "away/", 1, 10)
		poll.Eventually(t, "a key that was written after the restart", func() bool {
			r, err := to.Get(timeoutContext(t), "away/", clientv3.WithPrefix())
			return err == nil && r.Count == 1
		})
		stop()
		i.interrupt(t)
		i.expectExit(t, 1, some)
	})
}

// TestImportFromEtcdWithAuthRequiresFromUserFlag checks that an import without a user name reports what is missing if etcd has
// authentication enabled.
func TestImportFromEtcdWithAuthRequiresFromUserFlag(t *testing.T) {
	address := startRealEtcd(t)
	from := dialEtcd(t, address)
	must[*clientv3.AuthUserAddResponse](t)(from.UserAdd(timeoutContext(t), "root", "secret"))
	must[*clientv3.AuthUserGrantRoleResponse](t)(from.UserGrantRole(timeoutContext(t), "root", "root"))
	must[*clientv3.AuthEnableResponse](t)(from.AuthEnable(timeoutContext(t)))
	_, endpoint := sharedClient(t)
	program := must[string](t)(binary())
	out, err := exec.CommandContext(timeoutContext(t), program, "import", "etcd", "--from", address, "--endpoints", endpoint).
		CombinedOutput()
	if err == nil || !strings.Contains(string(out), "--from-user") {
		t.Errorf("the import without a user returned the error %v and printed %q, want a failure that names --from-user", err, out)
	}
}
