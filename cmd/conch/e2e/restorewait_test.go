package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

// defaultHold is the default TTL plus the default lock delay.
const defaultHold = 15500 * time.Millisecond

// restoreDrill is a cluster of three nodes whose first node keeps the wait after a restore.
type restoreDrill struct {
	*testing.T
	n1     *cluster.Node
	others []*cluster.Node
	backup string
}

func newRestoreDrill(t *testing.T) restoreDrill {
	t.Parallel()
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: t.TempDir(), Nodes: 3})
	must(t, err)
	closeAtCleanup(t, c)
	must(t, c.Start(timeoutContext(t, time.Minute)))
	d := restoreDrill{t, c.Nodes()[0], c.Nodes()[1:], filepath.Join(t.TempDir(), "backup")}
	d.n1.WaitsAfterRestore = true
	d.expect(0, "", "snapshot", "save", d.backup)
	return d
}

// expect runs conch with the first node as its endpoint, and checks its exit code and output.
func (d restoreDrill) expect(code int, text string, args ...string) {
	d.Helper()
	o := runConch(timeoutContext(d.T, time.Minute), "", []string{"CONCH_ENDPOINTS=" + d.n1.Endpoint}, args...)
	if said := strings.Join(strings.Fields(o.out+o.errors), " "); o.code != code || !strings.Contains(said, text) {
		d.Fatalf("conch %v exited with code %d and printed %q, want code %d and %q", args, o.code, said, code, text)
	}
}

// loseNodes kills all nodes, and empties the data directories of all but the first.
func (d restoreDrill) loseNodes() {
	must(d.T, d.n1.Kill())
	for _, n := range d.others {
		must(d.T, n.Kill())
		must(d.T, os.RemoveAll(n.Data))
		n.Env = append(n.Env, "CONCH_REJOIN=true")
	}
}

// awaitWaitMessage waits until the first node has logged its wait the given number of times.
func (d restoreDrill) awaitWaitMessage(times int) {
	waitFor(d.T, "the log to explain the wait", func() bool { return d.waitMessages() == times })
}

func (d restoreDrill) waitMessages() int {
	log, _ := os.ReadFile(d.n1.LogFile)
	return strings.Count(string(log), "serves no client")
}

func (d restoreDrill) wantWaitedSince(began time.Time) {
	d.Helper()
	if took := time.Since(began); took < defaultHold {
		d.Errorf("clients were served after %v, want at least %v", took, defaultHold)
	}
}

func TestRestoredNodeWaitsForOldHoldersAndWarnsOfMissingVoters(t *testing.T) {
	tier.Require(t, tier.Storage, "its checks must end within the wait for old lock holders")
	d := newRestoreDrill(t)
	d.loseNodes()
	must(t, os.RemoveAll(d.n1.Data))
	d.expect(0, "", "snapshot", "restore", d.backup, "--data-dir", d.n1.Data, "--name", d.n1.Name, "--peer", d.n1.Peer)

	// 1. The node tells its clients why it waits, and a restart does not shorten the wait.
	must(t, d.n1.Start())
	waitForNotReady(t, d.n1, "serves no client for its first 15.5s")
	d.awaitWaitMessage(1)
	d.expect(0, "serves no client", "status")
	d.expect(69, "serves no client", "lock", "x", "--timeout", "2s", "--", "true")
	must(t, d.n1.Kill())
	began := time.Now()
	must(t, d.n1.Start())
	d.awaitWaitMessage(2)
	must(t, d.n1.Ready(timeoutContext(t, time.Minute)))
	d.expect(0, "", "lock", "x", "--", "true")
	d.wantWaitedSince(began)
	d.expect(1, "only 1 of the 3 nodes in initial-cluster: add n2, n3", "status", "--check")

	// 2. A later start does not wait.
	must(t, d.n1.Kill())
	must(t, d.n1.Start())
	must(t, d.n1.Ready(timeoutContext(t, time.Minute)))
	if got := d.waitMessages(); got != 2 {
		t.Errorf("the log announces the wait %d times after a third start, want 2", got)
	}

	// 3. The check passes with all nodes, and also after an operator has removed one.
	awaitCheck := func() {
		waitFor(t, "conch status --check to pass", func() bool {
			return runConch(t.Context(), "", nil, "status", "--check", "--endpoints", d.n1.Endpoint).code == 0
		})
	}
	for _, n := range d.others {
		must(t, n.Start())
	}
	for _, n := range d.others {
		must(t, n.Ready(timeoutContext(t, time.Minute)))
	}
	awaitCheck()
	d.expect(0, "", "members", "remove", "n3", "--force")
	awaitCheck()
}

func TestJoiningNodesDoNotShortenWaitAfterRecovery(t *testing.T) {
	tier.Require(t, tier.CI, "waits for old lock holders in real time")
	d := newRestoreDrill(t)
	d.loseNodes()
	d.expect(0, "", "members", "recover", "--data-dir", d.n1.Data)
	began := time.Now()
	must(t, d.n1.Start())
	for _, n := range d.others {
		must(t, n.Start())
	}
	must(t, d.others[0].Ready(timeoutContext(t, time.Minute)))
	d.wantWaitedSince(began)
}

func TestCellFromBackupAndRecoveredCellWaitForOldHolders(t *testing.T) {
	tier.Require(t, tier.Storage, "its checks must end within the wait for old lock holders")
	d := newRestoreDrill(t)
	began := time.Now()
	d.expect(0, "", "cells", "create", "copy", "--from", d.backup, "--from-cell", "default")
	d.wantWaitedSince(began)
	d.expect(0, "", "--cell", "copy", "lock", "x", "--", "true")

	d.loseNodes()
	d.expect(0, "", "members", "recover", "--data-dir", d.n1.Data, "--cell", "copy")
	must(t, d.n1.Start())
	waitFor(t, "a client of the recovered cell to be told of the wait", func() bool {
		o := runConch(t.Context(), "", nil, "--cell", "copy", "kv", "put", "k", "v", "--timeout", "2s", "--endpoints", d.n1.Endpoint)
		return strings.Contains(o.errors, "cell copy was restored or recovered")
	})
}
