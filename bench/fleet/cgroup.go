//go:build linux

package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
)

// cpuCgroup is a cgroup that limits CPU time as Kubernetes does, with a quota for each period of 100 ms.
type cpuCgroup struct {
	dir       string
	quotaFile string
	noQuota   string // the value of quotaFile that means no limit
}

// newCPUCgroup creates a cgroup of version 1 or 2, without a limit. It has the highest priority, so that the clients cannot take a
// node's CPU time.
func newCPUCgroup() (g cpuCgroup, err error) {
	parent, weightFile, maxWeight := "/sys/fs/cgroup/cpu", "cpu.shares", "262144"
	g.quotaFile, g.noQuota = "cpu.cfs_quota_us", "-1"
	if _, err := os.Stat("/sys/fs/cgroup/cgroup.controllers"); err == nil {
		parent, weightFile, maxWeight = "/sys/fs/cgroup", "cpu.weight", "10000"
		g.quotaFile, g.noQuota = "cpu.max", "max"
	}
	g.dir, err = os.MkdirTemp(parent, "conch-fleet-")
	if err != nil {
		return g, fmt.Errorf("cannot limit the nodes' CPU: %w; run as root, or with -millicores 0", err)
	}
	if err := os.WriteFile(filepath.Join(g.dir, weightFile), []byte(maxWeight), 0); err != nil {
		return g, errors.Join(fmt.Errorf("cannot use the CPU controller of cgroups: %w; run with -millicores 0", err), g.remove())
	}
	return g, nil
}

// enterCommand returns a command prefix that runs a program in the cgroup.
func (g cpuCgroup) enterCommand() []string {
	return []string{"/bin/sh", "-c", `echo $$ >"$0" && exec "$@"`, filepath.Join(g.dir, "cgroup.procs")}
}

// limit sets the CPU limit. 0 removes the limit.
func (g cpuCgroup) limit(millicores int) error {
	quotaMicros := g.noQuota
	if millicores > 0 {
		quotaMicros = strconv.Itoa(100 * millicores)
	}
	return os.WriteFile(filepath.Join(g.dir, g.quotaFile), []byte(quotaMicros), 0)
}

// remove deletes the cgroup, whose processes must have ended.
func (g cpuCgroup) remove() error { return os.Remove(g.dir) }
