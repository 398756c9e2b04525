package archtest

import (
	"go/ast"
	"go/types"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// raftDriverFiles are the files of raftnode that may use clocks, goroutines and locks, each with its reason. They drive a
// replica from outside. Every other file of the package, including any new file, follows the rules of the step function.
var raftDriverFiles = map[string]string{
	"async_writer.go":    "it is the Writer that a Group passes to its replica",
	"bootstrap_probe.go": "it probes peers before the replica exists",
	"datadir.go":         "all groups of a host share the identity file",
	"duplicate_nodes.go": "it probes peers on behalf of the host",
	"group.go":           "it has the goroutine and the timer that run the turns",
	"group_start.go":     "it creates the group's timer, and bootstraps in the background",
	"host.go":            "it has the clock, and starts the groups",
	"inbox.go":           "other goroutines queue the inputs of the next turn",
	"join.go":            "it retries invitations on behalf of the host",
	"monitor.go":         "it checks the group periodically, outside the turns",
	"peer_registry.go":   "the transport's goroutines share the registry",
	"split_check.go":     "it probes peers before the first turn",
	"transport.go":       "Transport.Request takes a context",
}

// TestRaftReplicaCodeUsesNoClockOrGoroutine checks that raftnode.Replica gets the time and all concurrency from its caller.
// Otherwise a seed would not repeat a simulation.
func TestRaftReplicaCodeUsesNoClockOrGoroutine(t *testing.T) {
	all := packages(t)
	i := slices.IndexFunc(all, func(p pkg) bool { return p.path() == "raftnode" })
	if i < 0 {
		t.Fatal("go list did not list the package raftnode, want it listed")
	}
	p := all[i]
	c := newChecker(p.path(), exportData(t))
	for _, name := range p.GoFiles {
		if err := c.parse(filepath.Join(p.Dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	findings, err := c.check(p.ImportPath)
	if err != nil {
		t.Fatal(err)
	}
	unused := maps.Clone(raftDriverFiles)
	for _, f := range findings {
		if !usesClockOrGoroutine(f) {
			continue
		}
		file := filepath.Base(f.at.Filename)
		delete(unused, file)
		if raftDriverFiles[file] == "" {
			t.Errorf("%s: %s in the step function: use the time that Turn receives, and ReplicaConfig.Background or Writer; "+
				"if the file only drives a replica, add it to raftDriverFiles", f.at, f.what)
		}
	}
	for _, file := range slices.Sorted(maps.Keys(unused)) {
		t.Errorf("raftDriverFiles lists %s, which is missing or uses no clock or goroutine: remove it from the list", file)
	}
	for i, name := range p.GoFiles {
		if raftDriverFiles[name] != "" && slices.ContainsFunc(c.parsed[i].Decls, isReplicaMethod) {
			t.Errorf("%s is in raftDriverFiles, but declares a method of Replica: move the method to a file of the step function", name)
		}
	}
}

// usesClockOrGoroutine selects the purity findings that apply to the step function, which may log and use its disk. Package
// sync counts because WaitGroup.Go starts a goroutine without a go statement.
func usesClockOrGoroutine(f finding) bool {
	return strings.HasPrefix(f.what, "time.") ||
		slices.Contains([]string{"go statement", "import of context", "import of runtime", "import of sync"}, f.what)
}

func isReplicaMethod(d ast.Decl) bool {
	fn, ok := d.(*ast.FuncDecl)
	return ok && fn.Recv != nil && strings.TrimPrefix(types.ExprString(fn.Recv.List[0].Type), "*") == "Replica"
}
