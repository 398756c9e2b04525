//go:build linux && !portable_supervisor

package child

import (
	"os"
	"slices"
	"strconv"
	"strings"
)

// daemonStartedProcesses lists the processes that a daemon started for CMD: they are not descendants, but their environment
// marks them as its work. Only root can see such processes of other users.
func daemonStartedProcesses(spec Spec) []Process {
	if len(spec.MarkerVariables) == 0 {
		return nil
	}
	var out []Process
	for _, children := range processesByParent() {
		for _, p := range children {
			if !p.zombie && p.isMarkedFor(spec) && p.isOutsideTree() {
				out = append(out, p.asUnstoppable(StartedByDaemon))
			}
		}
	}
	slices.SortFunc(out, func(a, b Process) int { return a.PID - b.PID })
	return out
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

// isMarkedFor reports whether the environment that p was started with has all marker variables of spec, and no foreign entry.
func (p proc) isMarkedFor(spec Spec) bool {
	text, err := os.ReadFile("/proc/" + strconv.Itoa(p.pid) + "/environ")
	if err != nil {
		return false
	}
	env := strings.Split(string(text), "\x00")
	for _, mark := range spec.MarkerVariables {
		if !slices.Contains(env, mark) {
			return false
		}
	}
	return spec.IsForeignEntry == nil || !slices.ContainsFunc(env, spec.IsForeignEntry)
}
