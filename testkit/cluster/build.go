package cluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/conch-lock/conch/testkit/testcache"
)

// BinaryVariable names the environment variable with the path of a prebuilt conch binary, such as a build with the race
// detector. If the variable is set, tests use that binary and build none.
const BinaryVariable = "CONCH_BINARY"

// Build builds the conch binary into a directory, and returns the binary's path. Build uses the source of the module that
// contains this package, and works in every module that depends on that module.
func Build(ctx context.Context, dir string) (string, error) {
	testcache.Disable()
	if path := os.Getenv(BinaryVariable); path != "" {
		return path, nil
	}
	out, err := exec.CommandContext(ctx, "go", "list", "-m", "-f", "{{.Dir}}", "github.com/conch-lock/conch").Output()
	if err != nil {
		return "", fmt.Errorf("find the source of conch: %w", err)
	}
	path := filepath.Join(dir, "conch")
	build := exec.CommandContext(ctx, "go", "build", "-o", path, "./cmd/conch")
	build.Dir = strings.TrimSpace(string(out))
	if said, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build conch: %w\n%s", err, said)
	}
	return path, nil
}
