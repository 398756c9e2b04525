package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestDocumentedMaintenanceWorksOnMultiCellClusterUnderLoad follows the documented procedures on four nodes with three cells under
// load. The operator goes on as soon as a documented signal allows it, and waits for nothing else.
func TestDocumentedMaintenanceWorksOnMultiCellClusterUnderLoad(t *testing.T) {
	tier.Require(t, tier.Cells, "replaces every node several times")
	t.Parallel()
	f := newMultiCellCluster(t, cluster.Config{Nodes: 4})
	f.mustRun("cells create team")
	f.mustRun("cells create batch --on n2,n3,n4")
	var writers []*fencedWriter
	for _, cell := range []string{"default", "team", "batch"} {
		writers = append(writers, startFencedWriter(f, cell))
	}
	checkWrites := func(writers ...*fencedWriter) {
		t.Helper()
		for _, w := range writers {
			w.checkWrites()
		}
	}
	wipe := func(names ...string) {
		for _, name := range names {
			must(t, f.nodeNamed(name).Kill())
		}
		for _, name := range names {
			must(t, os.RemoveAll(f.nodeNamed(name).Data))
		}
	}
	checkWrites(writers...)

	t.Log("docs/operations.md: replace all disks")
	for _, n := range f.Nodes() {
		f.retryUntilAccepted("status --check")
		f.mustRun("members ok-to-stop %s", n.Name)
		wipe(n.Name)
		must(t, n.Start())
		f.mustRun("members replace %s", n.Name)
	}
	checkWrites(writers...)

	t.Log("docs/operations.md: rolling restart")
	for _, n := range f.Nodes() {
		f.retryUntilAccepted("members ok-to-stop %s", n.Name)
		stopNode(t, n)
		must(t, n.Start())
	}
	f.retryUntilAccepted("status --check")
	checkWrites(writers...)

	t.Log("docs/cells.md: recover another cell")
	replicated := writers[2].acknowledgedCount()
	f.waitCellsHealthy("batch") // not a step of the procedure: it shows which writes the surviving replica must have
	wipe("n3", "n4")
	if f.runCommand("status --check").code == 0 {
		t.Fatal("conch status --check exited with code 0 after a cell lost its quorum, want a failure")
	}
	n2 := f.nodeNamed("n2")
	stopNode(t, n2)
	writers[2].keepWrites(replicated)
	f.mustRun("--cell batch members recover --data-dir %s", n2.Data)
	must(t, n2.Start())
	for _, name := range []string{"n3", "n4"} {
		must(t, f.nodeNamed(name).Start())
		f.mustRun("members replace %s", name)
	}
	f.retryUntilAccepted("status --check")
	checkWrites(writers...)

	t.Log("docs/backup.md: restore the cluster")
	backup, saved := filepath.Join(f.dir, "cluster.snapshot"), make([]int, len(writers))
	for i, w := range writers {
		saved[i] = w.acknowledgedCount()
	}
	f.mustRun("snapshot save --all-cells %s", backup)
	f.mustRun("snapshot verify %s", backup)
	wipe("n1", "n2", "n3", "n4")
	for i, w := range writers {
		w.keepWrites(saved[i])
	}
	n1 := f.nodeNamed("n1")
	f.mustRun("snapshot restore %s --data-dir %s --name n1 --peer %s", backup, n1.Data, n1.Peer)
	must(t, n1.Start())
	for i, n := range f.Nodes()[1:] {
		must(t, n.Start())
		f.mustRun("members add %s %s --learner=%v", n.Name, n.Peer, i == 2)
	}
	f.retryUntilAccepted("status --check")
	checkWrites(writers...)

	t.Log("every cell is back on three nodes, and survives the loss of one")
	must(t, n2.Kill())
	checkWrites(writers...)
}

func stopNode(t *testing.T, n *cluster.Node) {
	t.Helper()
	must(t, n.Signal(syscall.SIGTERM))
	if code, err := n.Ended(timeoutContext(t, time.Minute)); code != 0 || err != nil {
		t.Fatalf("after SIGTERM, %s ended with exit code %d and error %v, want 0 and no error", n.Name, code, err)
	}
}

// fencedWriter repeatedly acquires a lock in one cell, and writes a new key under the lock. The test fails if a fencing
// token does not increase.
type fencedWriter struct {
	f      *multiCellCluster
	cell   string
	client *sdk.Client

	mu   sync.Mutex
	keys []string // the acknowledged writes that the cell must have
}

func startFencedWriter(f *multiCellCluster, cell string) *fencedWriter {
	w := &fencedWriter{f: f, cell: cell, client: f.dialCell(cell)}
	ctx, cancel := context.WithCancel(f.t.Context())
	var running sync.WaitGroup
	f.t.Cleanup(func() {
		cancel()
		running.Wait()
	})
	running.Go(func() {
		for last := sdk.Token(0); ctx.Err() == nil; sleepContext(ctx, 10*time.Millisecond) {
			last = w.tryWrite(ctx, last)
		}
	})
	return w
}

// tryWrite tries to write once, and returns the newest fencing token. Failures are expected during an outage.
func (w *fencedWriter) tryWrite(ctx context.Context, last sdk.Token) sdk.Token {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	session, err := w.client.NewSession(ctx, sdk.WithTTL(3*time.Second))
	if err != nil {
		return last
	}
	defer session.Close(ctx)
	lock, err := session.Lock(ctx, "writer")
	if err != nil {
		return last
	}
	if lock.Token() <= last {
		w.f.t.Errorf("cell %s issued fencing token %v, want more than the previous token %v", w.cell, lock.Token(), last)
	}
	key := fmt.Sprint("written/", lock.Token())
	if _, err := w.client.Put(ctx, key, make([]byte, 4<<10)); err == nil {
		w.mu.Lock()
		w.keys = append(w.keys, key)
		w.mu.Unlock()
	}
	return lock.Token()
}

func (w *fencedWriter) acknowledgedCount() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.keys)
}

// keepWrites stops expecting all but the first n acknowledged writes. The cell must be down.
func (w *fencedWriter) keepWrites(n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.keys = w.keys[:n]
}

// checkWrites waits for new writes, and then checks that the cell has every acknowledged write.
func (w *fencedWriter) checkWrites() {
	t := w.f.t
	t.Helper()
	before := w.acknowledgedCount()
	w.f.waitUntil("writes to "+w.cell, func() bool { return w.acknowledgedCount() >= before+10 })
	w.mu.Lock()
	keys := w.keys
	w.mu.Unlock()
	for _, key := range keys {
		if _, err := w.client.Get(timeoutContext(t, time.Minute), key); err != nil {
			t.Fatalf("cell %s: reading the acknowledged write %s failed: %v", w.cell, key, err)
		}
	}
	t.Logf("cell %s has all %d acknowledged writes", w.cell, len(keys))
}
