package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
)

// memoryCgroup is a cgroup of version 1 or 2 with a memory limit.
type memoryCgroup struct {
	dir        string
	eventsFile string // has the number of processes that the kernel has killed
}

// newMemoryCgroup creates a cgroup, and removes it at the end of the test. Its processes must have ended by then.
func newMemoryCgroup(t *testing.T, limitMiB int) memoryCgroup {
	t.Helper()
	// In version 2, a cgroup that has processes cannot limit the memory of its children, so the new cgroup is a child of the root.
	parent, limitFile, eventsFile := "/sys/fs/cgroup", "memory.max", "memory.events"
	own, _ := os.ReadFile("/proc/self/cgroup")
	if _, after, isV1 := strings.Cut(string(own), ":memory:"); isV1 {
		parent, limitFile, eventsFile = "/sys/fs/cgroup/memory", "memory.limit_in_bytes", "memory.oom_control"
		group, _, _ := strings.Cut(after, "\n")
		if _, err := os.Stat(parent + group); err == nil { // A container may see its own cgroup as the root.
			parent += group
		}
	}
	dir, err := os.MkdirTemp(parent, "conch-test-")
	if err != nil {
		testenv.SkipMissing(t, "a writable memory cgroup: %v", err)
	}
	t.Cleanup(func() { must(t, os.Remove(dir)) })
	if err := os.WriteFile(filepath.Join(dir, limitFile), fmt.Append(nil, limitMiB<<20), 0); err != nil {
		testenv.SkipMissing(t, "the memory controller of cgroups: %v", err)
	}
	return memoryCgroup{dir: dir, eventsFile: filepath.Join(dir, eventsFile)}
}

// checkNoKills fails the test if the kernel has killed a process of the cgroup for lack of memory.
func (g memoryCgroup) checkNoKills(t *testing.T) {
	t.Helper()
	events, err := os.ReadFile(g.eventsFile)
	must(t, err)
	if !strings.Contains(string(events), "oom_kill 0\n") {
		t.Errorf("%s has %q, want oom_kill 0", g.eventsFile, events)
	}
}

// startClusterInCgroups starts three nodes with default flags, each in a cgroup of its own.
func startClusterInCgroups(t *testing.T, limitMiB int) *cluster.Cluster {
	t.Helper()
	testenv.RequireRoot(t, "it creates cgroups")
	groups := []memoryCgroup{newMemoryCgroup(t, limitMiB), newMemoryCgroup(t, limitMiB), newMemoryCgroup(t, limitMiB)}
	enter := filepath.Join(t.TempDir(), "conch")
	must(t, os.WriteFile(enter, []byte("#!/bin/sh -e\necho $$ >\"$CGROUP/cgroup.procs\"\nexec \"$PROGRAM\" \"$@\"\n"), 0o755))
	c := prepareCluster(t)
	for i, n := range c.Nodes() {
		n.Binary, n.Env = enter, []string{"CGROUP=" + groups[i].dir, "PROGRAM=" + binary}
		t.Cleanup(func() { groups[i].checkNoKills(t) })
	}
	startAll(t, c)
	return c
}
