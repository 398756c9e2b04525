//go:build linux && !portable_supervisor

package child

import (
	"bytes"
	"context"
	"os"
	"slices"
	"strconv"
	"strings"
)

var (
	daemonScans batcher[*Spec, map[*Spec][]Process]
	procLock    = scanLock{path: "/proc"}
)

// daemonStartedProcesses lists the processes that a daemon started for CMD: they are not descendants, but their environment
// marks them as its work. Only root can see such processes of other users.
func daemonStartedProcesses(spec *Spec) ([]Process, error) {
	if len(spec.MarkerVariables) == 0 {
		return nil, nil
	}
	found, err := daemonScans.do(spec, scanEnvironments)
	return found[spec], err
}

// scanEnvironments reads the environment of every process once, and returns the processes that daemons started for each command.
func scanEnvironments(specs []*Spec) (map[*Spec][]Process, error) {
	ctx, cancel := context.WithTimeout(context.Background(), scanTimeout)
	defer cancel()
	release, err := procLock.acquire(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	byFirstMarker := make(map[string][]*Spec)
	for _, spec := range specs {
		byFirstMarker[spec.MarkerVariables[0]] = append(byFirstMarker[spec.MarkerVariables[0]], spec)
	}
	found, pids := make(map[*Spec][]Process), listIDs("/proc")
	slices.Sort(pids)
	var env []byte
	for _, pid := range pids {
		env, _ = readProcFile("/proc/"+strconv.Itoa(pid)+"/environ", env) // The process may have exited, or belong to another user.
		for entry := range bytes.SplitSeq(env, []byte{0}) {
			for _, spec := range byFirstMarker[string(entry)] {
				if p, ok := readProc(pid); ok && !p.zombie && isMarkedFor(spec, env) && p.isOutsideTree() {
					found[spec] = append(found[spec], p.asUnstoppable(StartedByDaemon))
				}
			}
		}
	}
	return found, nil
}

// isOutsideTree reports whether p is certainly not a descendant of this process. It returns false if an ancestor of p exits
// during the check.
func (p proc) isOutsideTree() bool {
	for known := true; known; p, known = readProc(p.parent) {
		switch {
		case p.pid == os.Getpid():
			return false
		case p.parent == 0:
			return true
		}
	}
	return false
}

// isMarkedFor reports whether the text of /proc/PID/environ has all marker variables of spec, and no foreign entry.
func isMarkedFor(spec *Spec, text []byte) bool {
	env := strings.Split(string(text), "\x00")
	for _, mark := range spec.MarkerVariables {
		if !slices.Contains(env, mark) {
			return false
		}
	}
	return spec.IsForeignEntry == nil || !slices.ContainsFunc(env, spec.IsForeignEntry)
}
