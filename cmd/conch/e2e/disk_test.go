//go:build linux

package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestClusterKeepsLocksAndRecoversWhenDisksFillUp first fills the leader's disk: another node must take over, and clients keep working.
// It then fills all disks: requests must be rejected, and locks stay held. Once space is freed, the cluster must work as before. No
// node is restarted.
func TestClusterKeepsLocksAndRecoversWhenDisksFillUp(t *testing.T) {
	tier.Require(t, tier.CI, "needs root to mount disk images")
	t.Parallel()
	c, disks := startOnDisks(t)
	client := dialCluster(t, c)
	w := &keyWriter{client: client, value: incompressibleBytes(t, 768<<10)}
	w.waitForProgress(t)
	var pids []int
	for _, n := range c.Nodes() {
		pids = append(pids, n.Pid())
	}
	full, err := c.Leader(timeoutContext(t, 30*time.Second))
	must(t, err)
	fillDisk(t, disks[full])
	for leader := full; leader == full; {
		w.waitForProgress(t)
		leader, err = c.Leader(timeoutContext(t, 30*time.Second))
		must(t, err)
	}
	// These writes exceed the space that the log of the full node has preallocated.
	for range 100 {
		w.waitForProgress(t)
	}
	if o := runConch(
		timeoutContext(t, 30*time.Second), "", nil, endpointsFlag(c), "status",
	); !strings.Contains(o.out, "2 of 3 nodes healthy") || !strings.Contains(o.out, "disk-full") {
		t.Errorf("with a full disk, conch status printed %q, want \"2 of 3 nodes healthy\" and \"disk-full\"", o.out+o.errors)
	}
	freeDisk(t, disks[full])
	must(t, c.Healthy(timeoutContext(t, time.Minute)))

	session := cluster.MustOpenSession(t, client)
	held, err := session.Lock(timeoutContext(t, 30*time.Second), "held")
	must(t, err)
	for _, d := range disks {
		fillDisk(t, d)
	}
	for refused := false; !refused; {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		err := w.putNext(ctx)
		cancel()
		refused = errors.Is(err, sdk.ErrOverloaded)
		if err != nil && !refused && !errors.Is(err, sdk.ErrUnknownOutcome) {
			t.Fatalf("a write with full disks returned %v, want no error, ErrOverloaded or ErrUnknownOutcome", err)
		}
	}
	var o commandResult
	pollUntil(t.Context(), func() bool { // On a slow machine, the timeout can pass before a node responds.
		o = runConch(timeoutContext(t, 30*time.Second), "", nil, "--timeout", "1s", endpointsFlag(c), "kv", "put", "k", "v")
		return o.code == 0 || strings.Contains(o.errors, "no disk space is left on n")
	})
	if o.code == 0 || !strings.Contains(o.errors, "no disk space is left on n") {
		t.Errorf("with full disks, conch kv put exited with code %d and printed %q, want a failure with %q",
			o.code, o.errors, "no disk space is left on n")
	}
	o = runConch(timeoutContext(t, time.Minute), "", nil, endpointsFlag(c), "snapshot", "save", filepath.Join(t.TempDir(), "backup"))
	if o.code != 0 {
		t.Errorf("with full disks, conch snapshot save exited with code %d, want 0: %s", o.code, o.errors)
	}
	select {
	case <-held.Done():
		t.Errorf("the lock was lost with %v while the disks were full, want it to stay held", held.Err())
	case <-time.After(15 * time.Second): // longer than the session would survive without the cell
	}
	for _, d := range disks {
		freeDisk(t, d)
	}
	w.waitForProgress(t)
	must(t, held.Unlock(timeoutContext(t, 30*time.Second)))
	must(t, c.Healthy(timeoutContext(t, time.Minute)))
	w.checkKeys(t)
	checkSameState(t, c, client)
	for i, n := range c.Nodes() {
		if n.Pid() != pids[i] {
			t.Errorf("%s has process ID %d, want %d: no node may restart", n.Name, n.Pid(), pids[i])
		}
	}
}

// TestLeaderWithFailedDiskIsReplaced makes the leader's disk fail. The leader must exit with an error message and be replaced, and every
// write that it acknowledged must survive.
func TestLeaderWithFailedDiskIsReplaced(t *testing.T) {
	tier.Require(t, tier.CI, "needs root to mount disk images")
	t.Parallel()
	c, disks := startOnDisks(t)
	w := &keyWriter{client: dialCluster(t, c), value: []byte("x")}
	for range 50 {
		must(t, w.putNext(timeoutContext(t, 10*time.Second)))
	}
	leader, err := c.Leader(timeoutContext(t, 30*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	must(t, disks[leader].cutPower()) // From here on, every operation on the disk returns an I/O error.
	for range 20 {
		if err := w.putNext(timeoutContext(t, 20*time.Second)); err != nil && !errors.Is(err, sdk.ErrUnknownOutcome) {
			t.Errorf("a write after the leader's disk failed returned %v, want no error or ErrUnknownOutcome", err)
		}
	}
	if code, err := leader.Ended(timeoutContext(t, 30*time.Second)); code != 1 || err != nil {
		t.Errorf("%s with a broken disk ended with exit code %d and error %v, want 1 and no error", leader.Name, code, err)
	}
	checkStderr(t, leader, "the node stopped", "input/output error", leader.Data)
	w.checkKeys(t)
	must(t, disks[leader].remount())
	startAll(t, c)
	w.checkKeys(t)
	checkSameState(t, c, w.client)
}

// startOnDisks starts three nodes, each on its own file system.
func startOnDisks(t *testing.T) (*cluster.Cluster, map[*cluster.Node]*loopDisk) {
	t.Helper()
	c := prepareCluster(t)
	disks := make(map[*cluster.Node]*loopDisk)
	for _, n := range c.Nodes() {
		disks[n] = newLoopDisk(t, n.Name)
		n.Data = filepath.Join(disks[n].mount, "data")
	}
	t.Cleanup(c.Close) // This runs before the disks are unmounted.
	startAll(t, c)
	return c, disks
}

// fillDisk uses up all free space of a disk.
func fillDisk(t *testing.T, d *loopDisk) {
	t.Helper()
	f, err := os.Create(filepath.Join(d.mount, "fill"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	size := int64(0)
	for step := int64(64 << 20); step >= 4<<10; {
		switch err := unix.Fallocate(int(f.Fd()), 0, size, step); {
		case err == nil:
			size += step
		case errors.Is(err, unix.ENOSPC):
			step /= 2
		case !errors.Is(err, unix.EINTR):
			t.Fatalf("filling the disk at %s failed: %v", d.mount, err)
		}
	}
}

// freeDisk frees the space that fillDisk used.
func freeDisk(t *testing.T, d *loopDisk) {
	t.Helper()
	must(t, os.Remove(filepath.Join(d.mount, "fill")))
}

// keyWriter overwrites a few keys repeatedly, and records the acknowledged writes.
type keyWriter struct {
	client *sdk.Client
	value  []byte
	next   int
	acked  map[string]int // the last acknowledged write of each key
}

func (w *keyWriter) nextKey() string { return fmt.Sprint("key", w.next%5) }

func (w *keyWriter) putNext(ctx context.Context) error {
	w.next++
	key := w.nextKey()
	_, err := w.client.Put(ctx, key, append(fmt.Appendf(nil, "%d ", w.next), w.value...))
	if err != nil {
		return fmt.Errorf("write %d: %w", w.next, err)
	}
	if w.acked == nil {
		w.acked = make(map[string]int)
	}
	w.acked[key] = w.next
	return nil
}

// waitForProgress waits until a write is acknowledged.
func (w *keyWriter) waitForProgress(t *testing.T) {
	t.Helper()
	ctx := timeoutContext(t, 30*time.Second)
	for {
		err := w.putNext(ctx)
		if err == nil {
			return
		}
		if ctx.Err() != nil || !errors.Is(err, sdk.ErrUnknownOutcome) {
			t.Fatalf("Put returned %v (context error: %v), want an acknowledged write before the timeout", err, ctx.Err())
		}
	}
}

// checkKeys fails the test if a key is older than its last acknowledged write.
func (w *keyWriter) checkKeys(t *testing.T) {
	t.Helper()
	for key, acked := range w.acked {
		got, err := w.client.Get(timeoutContext(t, 20*time.Second), key)
		if err != nil {
			t.Errorf("reading the acknowledged key %s failed: %v", key, err)
			continue
		}
		number, _, _ := bytes.Cut(got.Value, []byte(" "))
		var n int
		if _, err := fmt.Sscan(string(number), &n); err != nil || n < acked {
			t.Errorf("key %s has the value of write number %q, want the acknowledged write %d or a later one", key, number, acked)
		}
	}
}
