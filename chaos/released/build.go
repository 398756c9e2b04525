package released

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/conch-lock/conch/chaos/overlay"
	"github.com/conch-lock/conch/testkit/testcache"
	"github.com/conch-lock/conch/testkit/tier"
)

// listCommandsVariable names the environment variable that makes a released binary print its commands and flags, and
// exit. With this hook, all tests share one binary of the release.
const listCommandsVariable = "LIST_CONCH_COMMANDS"

const listCommandsHook = `package cli

import (
	"fmt"
	"os"
	"strings"

	"` + module + `/cmd/conch/cli/commandlist"
)

func init() {
	if os.Getenv("` + listCommandsVariable + `") != "" {
		fmt.Println(strings.Join(commandlist.Lines(New().Commands(), false), "\n"))
		os.Exit(0)
	}
}
`

// buildFlags returns the flags for a build with released code in the packages that match pattern. That code is compiled
// without optimization, which is much faster, and the build never has the race detector, whatever GOFLAGS says.
func buildFlags(pattern string) []string {
	return []string{"-buildvcs=false", "-race=false", "-gcflags=" + pattern + "=-N -l -dwarf=false"}
}

// Program returns the path of the released conch binary. The binary is built once for all processes, and stays in .cache
// of the repository.
func (r Release) Program(ctx context.Context) (path string, err error) {
	testcache.Disable()
	source, err := r.Source(ctx)
	if err != nil {
		return "", err
	}
	root, err := findRepositoryRoot(ctx)
	if err != nil {
		return "", err
	}
	commandList, err := os.ReadFile(filepath.Join(root, "chaos", "released", "commandlist", "list.go"))
	if err != nil {
		return "", err
	}
	change := overlay.Source{
		Added: map[string]string{
			"cmd/conch/cli/listcommands.go": listCommandsHook, "cmd/conch/cli/commandlist/list.go": string(commandList),
		},
		Flags: buildFlags(module + "/..."),
	}
	key, err := json.Marshal(change)
	if err != nil {
		return "", err
	}
	path = filepath.Join(filepath.Dir(source), fmt.Sprintf("conch-%s-%.4x", r, sha256.Sum256(key)))
	return createOnce(path, func(fresh string) error { return overlay.Build(ctx, source, "./cmd/conch", fresh, change) })
}

// NeedProgram is like Program, for use in a test. It skips the test in the same cases as NeedSource.
func (r Release) NeedProgram(t testing.TB) (path string) {
	t.Helper()
	tier.Require(t, tier.CI, "it builds a released binary")
	path, err := r.Program(t.Context())
	skipOrFail(t, err)
	return path
}

// NeedUserProgram returns the path of a program that is built from one Go file and the packages of the release, such as its client.
func (r Release) NeedUserProgram(t testing.TB, file string) (path string) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	path = filepath.Join(t.TempDir(), "program")
	change := overlay.Source{Added: map[string]string{"cmd/userprogram/main.go": string(text)}, Flags: buildFlags(module + "/...")}
	if err := overlay.Build(t.Context(), r.NeedSource(t), "./cmd/userprogram", path, change); err != nil {
		t.Fatalf("build %s with the packages of %s: %v", file, r, err)
	}
	return path
}
