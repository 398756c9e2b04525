//go:build linux

package procs

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conch-lock/conch/chaos/recorder"
)

// outage is an interval in which nodes, a client or the host are impaired.
type outage struct {
	nodes            []string
	cutPeer          string // The only peer that the nodes cannot reach. Empty if several peers are unreachable.
	client           string
	delaysAllClients bool // The outage may delay every client, as when the leader loses packets.
	flapping         bool // The link of nodes[0] flapped.
	hostStall        bool // The host was overloaded. No fault caused the outage.
	from             instant
	to               instant // Zero while the outage lasts.
}

func (o *outage) overlapsInterval(from, to instant) bool {
	return o.from < to && (o.to == 0 || o.to > from)
}

// outageLog records what was impaired and when. It also measures stalls of a busy host, independently of Conch, so that a bug in Conch
// is not blamed on the host.
type outageLog struct {
	mu   sync.Mutex
	list []*outage
}

// recordOutage records the start of an outage. The returned function records the end.
func (o *outageLog) recordOutage(x outage) (end func()) {
	o.mu.Lock()
	o.list = append(o.list, &x)
	o.mu.Unlock()
	return func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		if x.to == 0 {
			x.to = now()
		}
	}
}

func (o *outageLog) listOutages() []outage {
	o.mu.Lock()
	defer o.mu.Unlock()
	out := make([]outage, len(o.list))
	for i, x := range o.list {
		out[i] = *x
	}
	return out
}

const (
	// minSchedulingStall is the scheduling delay above which the host counts as stalled.
	minSchedulingStall = 150 * time.Millisecond
	// minSyncStall is the duration of a small sync above which the host counts as stalled. The nodes share the disk, so a slow sync
	// delays all nodes, and several slow syncs can make a short session expire.
	minSyncStall = 50 * time.Millisecond
	// minLeaderLossStall is how long a node must be stalled before the other nodes may elect a new leader.
	minLeaderLossStall = 500 * time.Millisecond
)

// repeatEvery calls f at intervals until stop is closed.
func repeatEvery(step time.Duration, stop <-chan struct{}, f func()) {
	ticker := time.NewTicker(step)
	defer ticker.Stop()
	for {
		select {
		case <-stop:
			return
		case <-ticker.C:
			f()
		}
	}
}

// watchSelf records intervals in which this process, and therefore its clients, did not run. It returns when stop is closed.
func (o *outageLog) watchSelf(stop <-chan struct{}) {
	const step = 20 * time.Millisecond
	last := now()
	repeatEvery(step, stop, func() {
		t := now()
		if t-last-step > minSchedulingStall {
			o.recordOutage(outage{hostStall: true, from: last, to: t})
		}
		last = t
	})
}

// watchNode records intervals in which a thread of a node waited for a CPU, as counted by the kernel. It returns when stop is closed.
func (o *outageLog) watchNode(name string, pid func() int, stop <-chan struct{}) {
	waited := map[string]time.Duration{} // By thread.
	repeatEvery(100*time.Millisecond, stop, func() {
		t, seen, longest := now(), threadWaits(pid()), time.Duration(0)
		for thread, w := range seen {
			if before, ok := waited[thread]; ok {
				longest = max(longest, w-before)
			}
		}
		waited = seen
		if longest <= minSchedulingStall {
			return
		}
		x := outage{hostStall: true, from: t - longest, to: t}
		if longest > minLeaderLossStall {
			x.nodes = []string{name}
		}
		o.recordOutage(x)
	})
}

// threadWaits returns how long each thread of a process has waited for a CPU. The result is empty if the process has exited or the
// kernel has no scheduler statistics.
func threadWaits(pid int) map[string]time.Duration {
	out := map[string]time.Duration{}
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			continue
		}
		if fields := strings.Fields(string(b)); len(fields) == 3 {
			if n, err := strconv.ParseInt(fields[1], 10, 64); err == nil {
				out[file] = time.Duration(n)
			}
		}
	}
	return out
}

// watchDisk records intervals in which a small sync on the nodes' shared disk was slow. It returns when stop is closed.
func (o *outageLog) watchDisk(dir string, stop <-chan struct{}) (err error) {
	f, err := os.Create(filepath.Join(dir, "sync-probe"))
	if err != nil {
		return err
	}
	defer f.Close()
	repeatEvery(20*time.Millisecond, stop, func() { // The interval is short, so that most of a stall is measured.
		if err != nil {
			return
		}
		t := now()
		_, err = f.WriteAt([]byte("x"), 0)
		if err == nil {
			err = unix.Fdatasync(int(f.Fd()))
		}
		if took := now() - t; took > minSyncStall {
			o.recordOutage(outage{hostStall: true, from: t, to: t + took})
		}
	})
	return err
}

// hostStallTime returns how long the host was stalled between from and to.
func hostStallTime(outages []outage, from, to instant) time.Duration {
	sum, upto := time.Duration(0), from
	for { // Stalls may overlap, so the loop sums their union from left to right.
		next := to
		for i := range outages {
			if o := &outages[i]; o.hostStall && o.to > upto {
				next = min(next, max(o.from, upto))
			}
		}
		if next >= to {
			return sum
		}
		end := next
		for i := range outages {
			if o := &outages[i]; o.hostStall && o.from <= next {
				end = max(end, o.to)
			}
		}
		end = min(end, to)
		sum += end - next
		upto = end
	}
}

// shortTTL is the TTL below which any fault excuses the loss of a session, because a single failover may take the whole TTL.
const shortTTL = 4 * time.Second

// recoveryTime is how long the consequences of a fault may last after the fault has healed.
const recoveryTime = 3 * time.Second

// maxStepDownTime is how long a leader stays in office at most after it has lost its quorum.
const maxStepDownTime = 1200 * time.Millisecond

// failoverTime is how long a leader failover takes. The old leader steps down within maxStepDownTime, and the other nodes start an
// election at most 1.2 s later. Both maximums together are too rare to allow for.
const failoverTime = maxStepDownTime + time.Second

// toleratedOutage returns the longest interruption that a session is sure to survive. The client gives the session up after 90 % of
// the TTL, and the next keep-alive may be due a third of the TTL after the last acknowledged keep-alive.
func toleratedOutage(ttl time.Duration) time.Duration { return ttl*9/10 - ttl/3 }

// checkLosses returns a violation for each session that was lost although the client and a quorum were healthy whenever a keep-alive
// was possible. It also returns the number of losses that outages excuse.
func checkLosses(losses []recorder.Loss, outages []outage, nodes int) (out []string, excuses int) {
	for _, l := range losses {
		if isLossExcused(l, outages, nodes) {
			excuses++
			continue
		}
		out = append(out,
			fmt.Sprintf("session %d of %s (TTL %v) was lost at %v without a fault that explains it; the host stalled for %v of its TTL: %s",
				l.Session, l.Client, l.TTL, l.At, hostStallTime(outages, l.At-l.TTL, l.At).Round(time.Millisecond), l.Reason))
	}
	return out, excuses
}

func isLossExcused(l recorder.Loss, outages []outage, nodes int) bool {
	from, to := l.At-l.TTL-recoveryTime, l.At
	left := toleratedOutage(l.TTL) // The time that host stalls may take.
	var edges []instant
	for i := range outages {
		o := &outages[i]
		end := o.to
		if end != 0 {
			end += recoveryTime
		}
		if (&outage{from: o.from, to: end}).overlapsInterval(from, to) {
			if o.delaysAllClients || o.client == l.Client || (l.TTL < shortTTL && o.client == "") ||
				(l.Pinned != "" && (slices.Contains(o.nodes, l.Pinned) || o.cutPeer == l.Pinned)) {
				// This includes a client that is pinned to the far end of a cut link. The client cannot reach a leader at the near
				// end, and that leader keeps its leadership.
				return true
			}
			if len(o.nodes) > 0 {
				left = toleratedOutage(l.TTL) - failoverTime
			}
			edges = append(edges, max(from, o.from))
		}
	}
	if hostStallTime(outages, l.At-l.TTL, l.At) > left {
		return true
	}
	for _, t := range edges { // The number of impaired nodes peaks right after a fault begins.
		impaired := map[string]bool{}
		for i := range outages {
			o := &outages[i]
			if o.from <= t && (o.to == 0 || o.to+recoveryTime > t) {
				for _, n := range o.nodes {
					impaired[n] = true
				}
			}
		}
		if nodes-len(impaired) <= nodes/2 {
			return true
		}
	}
	return false
}
