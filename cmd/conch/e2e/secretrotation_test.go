//go:build unix

package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/internal/clusterurl"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// secretRotation is a running cluster whose secret is being replaced.
type secretRotation struct {
	t       *testing.T
	cluster *cluster.Cluster
}

// onNode repeats a command in a node's environment until it succeeds, and returns its output.
func (r secretRotation) onNode(n *cluster.Node, args ...string) (out string) {
	r.t.Helper()
	env := append([]string{"CONCH_DATA_DIR=" + n.Data, "CONCH_LISTEN_CLIENT=" + n.Endpoint}, n.Env...)
	waitForSuccess(r.t, "conch "+strings.Join(args, " ")+" on "+n.Name, func() error {
		got := runConch(timeoutContext(r.t, time.Minute), "", env, args...)
		out = strings.TrimSpace(got.out)
		return got.err()
	})
	return out
}

// restartAll does a rolling restart with a new secret.
func (r secretRotation) restartAll(secret string) {
	r.t.Helper()
	r.restartAllWith(func(*cluster.Node) []string { return []string{"CONCH_SECRET=" + secret} })
}

// restartAllWith does a rolling restart that gives each node a new environment.
func (r secretRotation) restartAllWith(env func(*cluster.Node) []string) {
	r.t.Helper()
	for _, n := range r.cluster.Nodes() {
		r.onNode(n, "members", "ok-to-stop", n.Name)
		must(r.t, n.Signal(syscall.SIGTERM))
		_, err := n.Ended(timeoutContext(r.t, time.Minute))
		must(r.t, err)
		n.Env = env(n)
		must(r.t, n.Start())
	}
	r.onNode(r.cluster.Nodes()[0], "status", "--check")
}

// hold acquires a lock with a URL. release fails the test if the lock was lost.
func (r secretRotation) hold(url, name string) (release func()) {
	r.t.Helper()
	ctx := timeoutContext(r.t, time.Minute)
	client, err := sdk.Dial(ctx, sdk.Config{Endpoints: []string{url}})
	must(r.t, err)
	r.t.Cleanup(func() { client.Close() })
	session, err := client.NewSession(ctx, sdk.WithTTL(testenv.Timeout))
	must(r.t, err)
	lock, err := session.Lock(ctx, name)
	must(r.t, err)
	return func() {
		r.t.Helper()
		must(r.t, lock.Context().Err())
		must(r.t, lock.Unlock(timeoutContext(r.t, time.Minute)))
	}
}

// checkLibrariesLock checks that every client library accepts the nodes' certificates, whose chain is longer during a rotation.
func (r secretRotation) checkLibrariesLock(url string) {
	r.t.Helper()
	for _, d := range availableDrivers(r.t, drivers, filepath.Join(repository, "clients")) {
		if got := lockWith(r.t, d, nil, nil, "CONCH_URL="+url); got != "granted" {
			r.t.Errorf("the %s client responded %q, want granted", d.client, got)
		}
	}
}

// documentedSecrets returns the contents of the secret's file for each rolling restart in the security guide.
func documentedSecrets(t *testing.T, old, next string) (contents []string) {
	page, err := os.ReadFile(filepath.Join(repository, "docs", "security.md"))
	must(t, err)
	for _, row := range regexp.MustCompile("(?m)^\\| \\w+ \\| `((?:OLD|NEW)[^`]*)` \\|").FindAllStringSubmatch(string(page), -1) {
		contents = append(contents, strings.NewReplacer("OLD", old, "NEW", next).Replace(row[1]))
	}
	if len(contents) != 3 {
		t.Fatalf("docs/security.md lists %d rolling restarts for a rotation, want 3", len(contents))
	}
	return contents
}

func TestClusterSecretCanBeRotatedUnderLoad(t *testing.T) {
	tier.Require(t, tier.Nodes, "restarts every node three times")
	requireShell(t)
	t.Parallel()
	old := certificates.NewSecret()
	stages, r := documentedSecrets(t, old, certificates.NewSecret()), secretRotation{t, prepareCluster(t)}
	for _, n := range r.cluster.Nodes() {
		n.Env = []string{"CONCH_SECRET=" + old}
		must(t, n.Start())
	}
	first := r.cluster.Nodes()[0]
	r.onNode(first, "status", "--check")
	oldURL := r.onNode(first, "access", "app", "--role", "client")
	adminURL := r.onNode(first, "access", "ann", "--role", "admin")
	var url atomic.Value
	url.Store(oldURL)
	counter := newCounterDir(t)
	load := func() []string { return []string{"CONCH_URL=" + url.Load().(string)} }
	stopLoad, release := startCounterLoad(t, r.cluster, counter, load), r.hold(oldURL, "old")

	r.restartAll(stages[0])
	r.restartAll(stages[1])
	workstation := runConch(t.Context(), "", []string{"CONCH_URL=" + adminURL}, "access", "app") // This caller has the old key.
	must(t, workstation.err())
	newURL := strings.TrimSpace(workstation.out)
	url.Store(newURL)
	r.checkLibrariesLock(oldURL)
	r.checkLibrariesLock(newURL)
	release()
	release = r.hold(newURL, "new")
	r.restartAll(stages[2])
	release()

	succeeded := stopLoad()
	lines, value, err := countUpdates(counter)
	must(t, err)
	if lines != succeeded || value != succeeded {
		t.Errorf("the log has %d lines and the counter is %d, want %d, the number of successful commands", lines, value, succeeded)
	}
	t.Logf("%d commands have succeeded during the rotation", succeeded)
	got := runConch(t.Context(), "", []string{"CONCH_URL=" + oldURL}, "status")
	if !strings.Contains(got.errors, clusterurl.ErrWrongKey.Error()) {
		t.Errorf("after the rotation, the old URL gives %v, want %q", got, clusterurl.ErrWrongKey)
	}
}
