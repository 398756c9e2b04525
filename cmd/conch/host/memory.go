package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/internal/memorybudget"
	"github.com/conch-lock/conch/internal/physicalmemory"
)

const (
	// memoryPollInterval is how often a node reads its cgroup's limit and its machine's memory, which may change while the node runs.
	memoryPollInterval = 2 * time.Second
	// unlimitedBytes is the value from which a limit means none. Version 1 of cgroups shows no limit as a number near 2^63.
	unlimitedBytes = 1 << 62
)

// memoryLimiter keeps the Go runtime's memory limit at the node's budget, which follows the cgroup's limit or the machine's memory,
// whichever is lower. The runtime then collects garbage more often, and a node notices a memory shortage in time. GOMEMLIMIT replaces
// the machine's memory, but not a lower limit of the cgroup.
type memoryLimiter struct {
	root          fs.FS
	ignoreMachine bool   // GOMEMLIMIT is set
	configured    int64  // the runtime's limit at the start, from GOMEMLIMIT
	cgroupBytes   int64  // the last limit that could be read; 0 if there is none
	machineBytes  uint64 // the last size of the machine's memory that could be read; 0 if it is unknown or ignored
}

func newMemoryLimiter(root fs.FS) *memoryLimiter {
	// The runtime's limit does not tell GOMEMLIMIT=off from no setting.
	return &memoryLimiter{root: root, ignoreMachine: os.Getenv("GOMEMLIMIT") != "", configured: debug.SetMemoryLimit(-1)}
}

// apply sets the runtime's limit, and reports whether it has changed.
func (m *memoryLimiter) apply() (budget int64, changed bool) {
	if limit, err := cgroupMemoryLimit(m.root); err == nil {
		m.cgroupBytes = limit
	}
	if !m.ignoreMachine {
		m.machineBytes = cmp.Or(physicalmemory.Bytes(m.root), m.machineBytes)
	}
	available := uint64(m.cgroupBytes)
	if m.machineBytes != 0 && (available == 0 || m.machineBytes < available) {
		available = m.machineBytes
	}
	budget = m.configured
	if available != 0 && available <= uint64(m.configured) {
		budget = int64(memorybudget.Of(available))
	}
	return budget, debug.SetMemoryLimit(budget) != budget
}

// run applies changes of the available memory until ctx ends.
func (m *memoryLimiter) run(ctx context.Context, log *zerolog.Logger) {
	ticker := time.NewTicker(memoryPollInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		switch budget, changed := m.apply(); {
		case changed && budget >= unlimitedBytes:
			log.Info().Msg("memory limit removed")
		case changed:
			log.Info().Int64("limit_bytes", budget).Msg("memory limit changed")
		}
	}
}

// cgroupMemoryLimit returns the lowest memory limit of this process's cgroup and its ancestors, in bytes. It returns 0 if there is
// no limit.
func cgroupMemoryLimit(root fs.FS) (limit int64, err error) {
	groups, err := readIfVisible(root, "proc/self/cgroup")
	if err != nil {
		return 0, err
	}
	for _, name := range memoryLimitFiles(groups) {
		n, err := readMemoryLimit(root, name)
		if err != nil {
			return 0, err
		}
		if n > 0 && (limit == 0 || n < limit) {
			limit = n
		}
	}
	return limit, nil
}

// memoryLimitFiles lists the files that may limit a process, given its /proc/self/cgroup. A container may see its own cgroup at the
// top of the hierarchy, which the list therefore always includes.
func memoryLimitFiles(groups string) (files []string) {
	for line := range strings.Lines(groups) {
		fields := strings.SplitN(strings.TrimSpace(line), ":", 3) // the hierarchy's ID, its controllers, and the group
		if len(fields) < 3 {
			continue
		}
		var names []string
		switch {
		case fields[0] == "0": // version 2: above memory.high the kernel slows the process down, above memory.max it kills
			names = []string{"memory.max", "memory.high"}
		case slices.Contains(strings.Split(fields[1], ","), "memory"): // version 1
			names = []string{"memory.limit_in_bytes", "memory.stat"}
		}
		for group := fields[2]; ; group = path.Dir(group) {
			for _, name := range names {
				files = append(files, path.Join("sys/fs/cgroup", fields[1], group, name))
			}
			if group == "/" || group == "." {
				break
			}
		}
	}
	return files
}

// readMemoryLimit returns the limit in one file of a cgroup, or 0 if the file sets none.
func readMemoryLimit(root fs.FS, name string) (int64, error) {
	text, err := readIfVisible(root, name)
	if path.Base(name) == "memory.stat" { // has the limit of ancestors that a container cannot see
		_, text, _ = strings.Cut(text, "hierarchical_memory_limit ")
	}
	text, _, _ = strings.Cut(text, "\n")
	if err != nil || text == "" || text == "max" {
		return 0, err
	}
	limit, err := strconv.ParseUint(strings.TrimSpace(text), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", name, err)
	}
	if limit >= unlimitedBytes {
		return 0, nil
	}
	return int64(limit), nil
}

// readIfVisible returns the content of a file, or "" if the file does not exist or is hidden from this process.
func readIfVisible(root fs.FS, name string) (string, error) {
	content, err := fs.ReadFile(root, name)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return "", nil
	}
	return string(content), err
}
