package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// tlsDrill is a running cluster on which TLS is being enabled.
type tlsDrill struct {
	t       *testing.T
	cluster *cluster.Cluster
	certs   string      // the directory that conch certs create wrote
	moved   atomic.Bool // new commands use TLS
}

// TestTLSCanBeEnabledOnRunningClusterUnderLoad follows the documented procedure while commands update a counter and clients hold locks
// in two cells.
func TestTLSCanBeEnabledOnRunningClusterUnderLoad(t *testing.T) {
	tier.Require(t, tier.CI, "restarts every node three times")
	requireShell(t)
	t.Parallel()
	restarts := documentedTLSRestarts(t)
	d := &tlsDrill{t: t, cluster: startThreeNodes(t), certs: t.TempDir()}
	d.cluster.Disconnect()
	d.run("certs", "create", "--dir", d.certs, "--node", "n1=127.0.0.1", "--node", "n2=127.0.0.1", "--node", "n3=127.0.0.1")
	d.run("cells", "create", "second", endpointsFlag(d.cluster))
	counter := newCounterDir(t)
	stopLoad := startCounterLoad(t, d.cluster, counter, d.clientEnv)
	releasePlain := d.hold("plain", nil)

	d.restartAll(restarts[0])
	d.awaitStatus(`(n\d +accepted, dialed +\d+ connection.*\s+){3}`)
	d.moved.Store(true)
	releaseSecure := d.hold("secure", d.clientTLS())
	d.checkAdvertisedScheme("http")
	d.checkAdvertisedScheme("https")

	d.restartAll(restarts[1])
	d.awaitStatus(`n\d +accepted +[1-9]\d* connections? +127\.0\.0\.1:\d+ at `)
	releasePlain()
	d.awaitStatus(`(n\d +accepted +0 connections.*\s+){3}`)

	d.restartAll(restarts[2])
	releaseSecure()
	succeeded := stopLoad()
	lines, value, err := countUpdates(counter)
	if err != nil {
		t.Errorf("the check of the counter's updates failed: %v", err)
	}
	if lines != succeeded || value != succeeded {
		t.Errorf("the log has %d lines and the counter is %d, want %d for both, the number of successful commands",
			lines, value, succeeded)
	}
	if succeeded == 0 {
		t.Error("no command succeeded during the procedure, want at least one")
	}
	if status := d.run("status", endpointsFlag(d.cluster)); strings.Contains(status, "PLAIN") {
		t.Errorf("conch status still contains \"PLAIN\", want no mention of connections without TLS:\n%s", status)
	}
	plain := runConch(timeoutContext(t, time.Minute), "", nil, "status", endpointsFlag(d.cluster), "--timeout", "1s")
	if plain.code != 69 {
		t.Errorf("conch status without TLS exited with code %d, want 69: %s%s", plain.code, plain.out, plain.errors)
	}
}

// documentedTLSRestarts returns the flags of each rolling restart in the security guide.
func documentedTLSRestarts(t *testing.T) (restarts [][]string) {
	t.Helper()
	page, err := os.ReadFile(filepath.Join("..", "..", "..", "docs", "security.md"))
	must(t, err)
	for _, row := range regexp.MustCompile("(?m)^\\| \\d \\| (?:`(--[^`]+)`|none) \\|").FindAllStringSubmatch(string(page), -1) {
		restarts = append(restarts, strings.Fields(row[1]))
	}
	if len(restarts) != 3 {
		t.Fatalf("docs/security.md lists rolling restarts with the flags %q, want three restarts", restarts)
	}
	return restarts
}

func (d *tlsDrill) caFile() string { return filepath.Join(d.certs, "nodes-ca.pem") }

func (d *tlsDrill) clientEnv() []string {
	if d.moved.Load() {
		return []string{"CONCH_CACERT=" + d.caFile()}
	}
	return nil
}

func (d *tlsDrill) clientTLS() *tls.Config {
	text, err := os.ReadFile(d.caFile())
	must(d.t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(text)
	return &tls.Config{RootCAs: roots}
}

// run runs a command that must succeed, and returns its output.
func (d *tlsDrill) run(args ...string) string {
	d.t.Helper()
	got := runConch(timeoutContext(d.t, time.Minute), "", d.clientEnv(), args...)
	must(d.t, got.err())
	return got.out
}

// await repeats a command until it succeeds.
func (d *tlsDrill) await(args ...string) {
	d.t.Helper()
	waitForSuccess(d.t, "conch "+strings.Join(args, " ")+" to succeed", func() error {
		return runConch(timeoutContext(d.t, time.Minute), "", d.clientEnv(), append(args, endpointsFlag(d.cluster))...).err()
	})
}

func (d *tlsDrill) awaitStatus(pattern string) {
	d.t.Helper()
	want := regexp.MustCompile(pattern)
	waitForSuccess(d.t, "a status that matches "+pattern, func() error {
		status := d.run("status", endpointsFlag(d.cluster))
		if !want.MatchString(status) {
			return errors.New(status)
		}
		return nil
	})
}

// restartAll does a rolling restart with certificates and the given boolean flags.
func (d *tlsDrill) restartAll(flags []string) {
	d.t.Helper()
	for _, n := range d.cluster.Nodes() {
		d.await("members", "ok-to-stop", n.Name)
		must(d.t, n.Signal(syscall.SIGTERM))
		_, err := n.Ended(timeoutContext(d.t, time.Minute))
		must(d.t, err)
		own := filepath.Join(d.certs, n.Name)
		n.Env = []string{"CONCH_CERT=" + own + ".pem", "CONCH_KEY=" + own + ".key", "CONCH_CACERT=" + d.caFile()}
		for _, flag := range flags {
			n.Env = append(n.Env, "CONCH_"+strings.ToUpper(strings.ReplaceAll(flag[2:], "-", "_"))+"=true")
		}
		must(d.t, n.Start())
	}
	d.await("status", "--check")
}

// hold acquires a lock in both cells. release fails the test if a lock was lost, and closes the clients.
func (d *tlsDrill) hold(name string, secure *tls.Config) (release func()) {
	d.t.Helper()
	var clients []*sdk.Client
	var locks []*sdk.Lock
	for _, cell := range []string{"default", "second"} {
		ctx := timeoutContext(d.t, time.Minute)
		client, err := sdk.Dial(ctx, sdk.Config{Endpoints: d.cluster.Endpoints(), Cell: cell, TLS: secure})
		must(d.t, err)
		d.t.Cleanup(func() { client.Close() })
		session, err := client.NewSession(ctx, sdk.WithTTL(testenv.Timeout))
		must(d.t, err)
		lock, err := session.Lock(ctx, name)
		must(d.t, err)
		clients, locks = append(clients, client), append(locks, lock)
	}
	return func() {
		d.t.Helper()
		for i, lock := range locks {
			must(d.t, lock.Context().Err())
			must(d.t, lock.Unlock(timeoutContext(d.t, time.Minute)))
			clients[i].Close()
		}
	}
}

// checkAdvertisedScheme checks that an etcd client that discovers the nodes keeps its kind of connection.
func (d *tlsDrill) checkAdvertisedScheme(scheme string) {
	d.t.Helper()
	client := http.Client{Transport: &http.Transport{TLSClientConfig: d.clientTLS(), DisableKeepAlives: true}}
	node := scheme + "://" + d.cluster.Endpoints()[0]
	response, err := client.Post(node+"/v3/cluster/member/list", "application/json", strings.NewReader("{}"))
	must(d.t, err)
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	must(d.t, err)
	if want := `"` + node + `"`; !strings.Contains(string(body), want) {
		d.t.Errorf("the member list is %s, want the client URL %s", body, want)
	}
}
