//go:build !linux || portable_supervisor

package supervisor

import (
	"context"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/run"
)

// Run only runs the program cmd, because this system cannot prove that all its processes have exited.
func Run(_ context.Context, _ *run.Program, cmd []string) error {
	path, err := child.Lookup(cmd[0])
	if err != nil {
		return run.WithStartExitCode(err)
	}
	return runAlone(path, cmd)
}
