//go:build unix && (!linux || portable_supervisor)

package child

import (
	"context"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const psPath = "/bin/ps"

var (
	groupScans batcher[time.Duration, map[int][]proc]
	psLock     = scanLock{path: psPath}
)

// runPS returns the output of ps, the only interface to the process table that all these systems share. The supervisor needs ps
// for messages and job control, but never to stop the command.
func runPS(ctx context.Context, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, scanTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, psPath, args...).Output()
	return string(out), err
}

// queryProcesses returns the processes that the given options of ps select.
func queryProcesses(ctx context.Context, selection ...string) ([]proc, error) {
	out, err := runPS(ctx, append(selection, "-o", "pid=", "-o", "ppid=", "-o", "pgid=", "-o", "stat=", "-o", "comm=")...)
	return parseProcesses(out), err
}

// queryGroup returns the living members of a process group. No option of ps selects a group on all systems, so it reads the whole table.
func queryGroup(group int, timeout time.Duration) ([]proc, error) {
	byGroup, err := groupScans.do(timeout, func(timeouts []time.Duration) (map[int][]proc, error) {
		ctx, cancel := context.WithTimeout(context.Background(), slices.Min(timeouts))
		defer cancel()
		release, err := psLock.acquire(ctx)
		if err != nil {
			return nil, err
		}
		defer release()
		all, err := queryProcesses(ctx, "-A")
		byGroup := make(map[int][]proc)
		for _, p := range all {
			if !p.zombie {
				byGroup[p.group] = append(byGroup[p.group], p)
			}
		}
		return byGroup, err
	})
	return byGroup[group], err
}

// parseProcesses parses lines of the form "PID PARENT GROUP STATE NAME", and skips all other lines.
func parseProcesses(text string) (out []proc) {
	for line := range strings.Lines(text) {
		f := strings.Fields(line)
		if len(f) < 5 {
			continue
		}
		pid, _ := strconv.Atoi(f[0])
		parent, _ := strconv.Atoi(f[1])
		group, _ := strconv.Atoi(f[2])
		if pid > 0 {
			name := filepath.Base(strings.Join(f[4:], " ")) // macOS prints the whole path.
			out = append(out, proc{pid: pid, parent: parent, group: group, zombie: f[3][0] == 'Z', stopped: f[3][0] == 'T', name: name})
		}
	}
	return out
}

// findProcess looks up a process by its ID. ok is false if the process no longer exists.
func findProcess(pid int) (p proc, ok bool) {
	found, _ := queryProcesses(context.Background(), "-p", strconv.Itoa(pid))
	if len(found) == 0 {
		return proc{}, false
	}
	return found[0], true
}

// effectiveUserID returns the numeric ID of a process's effective user, or "" if it is unknown.
func effectiveUserID(pid int) string {
	out, _ := runPS(context.Background(), "-p", strconv.Itoa(pid), "-o", "uid=")
	return strings.TrimSpace(out)
}

// sendSignal sends sig to p. It returns EPERM if signaling p is not permitted, and ESRCH if p has exited.
func (p proc) sendSignal(sig unix.Signal) error { return unix.Kill(p.pid, sig) }
