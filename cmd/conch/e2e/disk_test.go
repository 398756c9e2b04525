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

	"github.com/conch-lock/conch/internal/testing/cluster"
	"github.com/conch-lock/conch/internal/testing/tier"
	"github.com/conch-lock/conch/sdk"
)

// TestDiskFull fills the leader's disk: another node leads, and clients go on. Then all
// disks: requests are refused, and locks stay held. With room again, all is as before. No
// node is restarted.
func TestDiskFull(t *testing.T) {
	tier.Require(t, tier.CI, "needs root to mount disk images")
	t.Parallel()
	c, disks := onDisks(t)
	client := dial(t, c)
	w := &register{client: client, value: incompressible(t, 768<<10)}
	w.goesOn(t)
	var pids []int
	for _, n := range c.Nodes() {
		pids = append(pids, n.Pid())
	}
	full, err := c.Leader(within(t, 30*time.Second))
	must(t, err)
	fill(t, disks[full])
	for leader := full; leader == full; {
		w.goesOn(t)
		leader, err = c.Leader(within(t, 30*time.Second))
		must(t, err)
	}
	// These writes exceed the space that the log of the full node has preallocated.
	for range 100 {
		w.goesOn(t)
	}
	if o := conch(within(t, 30*time.Second), "", nil, endpoints(c), "status"); !strings.Contains(o.out, "2 of 3 nodes healthy") || !strings.Contains(o.out, "disk-full") {
		t.Errorf("with a full disk, conch status says: %s%s", o.out, o.errors)
	}
	empty(t, disks[full])
	allHealthy(t, endpoints(c))

	session, err := client.NewSession(within(t, 30*time.Second))
	must(t, err)
	held, err := session.Lock(within(t, 30*time.Second), "held")
	must(t, err)
	for _, d := range disks {
		fill(t, d)
	}
	for refused := false; !refused; {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		err := w.put(ctx)
		cancel()
		refused = errors.Is(err, sdk.ErrOverloaded)
		if err != nil && !refused && !errors.Is(err, sdk.ErrUnknownOutcome) {
			t.Fatalf("with full disks: %v", err)
		}
	}
	o := conch(within(t, 30*time.Second), "", nil, "--timeout", "1s", endpoints(c), "kv", "put", "k", "v")
	if o.code == 0 || !strings.Contains(o.errors, "no disk space is left on n") {
		t.Errorf("with full disks: exit status %d: %s", o.code, o.errors)
	}
	o = conch(within(t, time.Minute), "", nil, endpoints(c), "snapshot", "save", filepath.Join(t.TempDir(), "backup"))
	if o.code != 0 {
		t.Errorf("a backup with full disks: exit status %d: %s", o.code, o.errors)
	}
	select {
	case <-held.Done():
		t.Errorf("a lock was lost: %v", held.Err())
	case <-time.After(15 * time.Second): // longer than its session lives without the cell
	}
	for _, d := range disks {
		empty(t, d)
	}
	w.goesOn(t)
	must(t, held.Unlock(within(t, 30*time.Second)))
	allHealthy(t, endpoints(c))
	w.check(t)
	sameState(t, c, client)
	for i, n := range c.Nodes() {
		if n.Pid() != pids[i] {
			t.Errorf("%s was restarted", n.Name)
		}
	}
}

// TestDiskThatFails: the leader's disk fails: its process ends, says so, and is
// replaced; what it had acknowledged is there.
func TestDiskThatFails(t *testing.T) {
	tier.Require(t, tier.CI, "needs root to mount disk images")
	t.Parallel()
	c, disks := onDisks(t)
	w := &register{client: dial(t, c), value: []byte("x")}
	for range 50 {
		must(t, w.put(within(t, 10*time.Second)))
	}
	leader, err := c.Leader(within(t, 30*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	must(t, disks[leader].cut()) // from here on every operation on it is an I/O error
	for range 20 {
		if err := w.put(within(t, 20*time.Second)); err != nil && !errors.Is(err, sdk.ErrUnknownOutcome) {
			t.Error(err)
		}
	}
	if code, err := leader.Ended(within(t, 30*time.Second)); code != 1 || err != nil {
		t.Errorf("%s with a broken disk: exit status %d, %v", leader.Name, code, err)
	}
	said(t, leader, "the node stopped", "input/output error", leader.Data)
	w.check(t)
	must(t, disks[leader].remount())
	startAll(t, c)
	w.check(t)
	sameState(t, c, w.client)
}

// onDisks starts three nodes, each on a file system of its own.
func onDisks(t *testing.T) (*cluster.Cluster, map[*cluster.Node]*disk) {
	t.Helper()
	c := prepare(t)
	disks := make(map[*cluster.Node]*disk)
	for _, n := range c.Nodes() {
		disks[n] = newDisk(t, n.Name)
		n.Data = filepath.Join(disks[n].mount, "data")
	}
	t.Cleanup(c.Close) // before the disks are taken down
	startAll(t, c)
	return c, disks
}

// fill leaves no room on a disk.
func fill(t *testing.T, d *disk) {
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
			t.Fatalf("fill %s: %v", d.mount, err)
		}
	}
}

// empty gives back what fill took.
func empty(t *testing.T, d *disk) {
	t.Helper()
	must(t, os.Remove(filepath.Join(d.mount, "fill")))
}

// register writes a few keys again and again and knows what was acknowledged.
type register struct {
	client *sdk.Client
	value  []byte
	next   int
	acked  map[string]int // key to the write that was acknowledged last
}

func (w *register) key() string { return fmt.Sprint("key", w.next%5) }

func (w *register) put(ctx context.Context) error {
	w.next++
	key := w.key()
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

// goesOn waits until a write is acknowledged.
func (w *register) goesOn(t *testing.T) {
	t.Helper()
	ctx := within(t, 30*time.Second)
	for {
		err := w.put(ctx)
		if err == nil {
			return
		}
		if ctx.Err() != nil || !errors.Is(err, sdk.ErrUnknownOutcome) {
			t.Fatalf("nothing is acknowledged: %v", err)
		}
	}
}

// check fails the test when a key is older than its last acknowledged write.
func (w *register) check(t *testing.T) {
	t.Helper()
	for key, acked := range w.acked {
		got, err := w.client.Get(within(t, 20*time.Second), key)
		if err != nil {
			t.Errorf("%s: %v", key, err)
			continue
		}
		number, _, _ := bytes.Cut(got.Value, []byte(" "))
		var n int
		if _, err := fmt.Sscan(string(number), &n); err != nil || n < acked {
			t.Errorf("%s has write %q: write %d was acknowledged", key, number, acked)
		}
	}
}
