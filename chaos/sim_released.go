package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"

	"github.com/conch-lock/conch/chaos/overlay"
	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/chaos/released/witness"
	"github.com/conch-lock/conch/chaos/runs"
)

// isPlainBuild reports whether this program was built without the released state machine, build tags or the race detector. A rebuild
// would lose the tags and the race detector.
func isPlainBuild() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && !witness.Available && !slices.ContainsFunc(info.Settings, func(s debug.BuildSetting) bool {
		return s.Key == "-tags" || s.Key == "-race"
	})
}

// rerunWithRelease rebuilds this program with the released state machine, and runs the new binary with the same arguments. It
// returns the exit code.
func rerunWithRelease(args []string) (int, error) {
	ctx, stop := runs.SignalContext()
	defer stop()
	source, err := released.Machine(ctx)
	if err != nil {
		return 0, err
	}
	root, err := overlay.Root(ctx)
	if err != nil {
		return 0, err
	}
	dir, err := os.MkdirTemp("", "simulate")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	program := filepath.Join(dir, "chaos")
	if err := overlay.Build(ctx, root, "./chaos", program, source); err != nil {
		return 0, err
	}
	cmd := exec.Command(program, append([]string{"sim"}, args...)...)
	cmd.Env = simulationEnv()
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	err = runs.Execute(ctx, cmd)
	switch {
	case ctx.Err() != nil:
		return 0, errInterrupted
	case err != nil && (cmd.ProcessState == nil || !cmd.ProcessState.Exited()):
		return 0, fmt.Errorf("run it with the released state machine: %w", err)
	}
	return cmd.ProcessState.ExitCode(), nil
}

// simulationEnv returns the environment for simulation processes. A run has a single goroutine, so preemption by signals is disabled.
func simulationEnv() []string { return append(os.Environ(), "GODEBUG=asyncpreemptoff=1") }
