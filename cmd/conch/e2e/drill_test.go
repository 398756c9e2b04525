//go:build linux

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/internal/testing/cluster"
	"github.com/conch-lock/conch/internal/testing/shown"
)

// TestFireDrill runs the commands of the guide's fire drill in one shell, and compares what they
// print with what the guide says. The cluster begins with the newest release.
func TestFireDrill(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("the fire drill mounts a small disk, which needs root")
	}
	for _, program := range []string{"bash", "openssl"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("the fire drill needs %s: %v", program, err)
		}
	}
	dir := t.TempDir()
	var nodes []*cluster.Node
	for _, name := range []string{"n1", "n2", "n3"} {
		nodes = append(nodes, &cluster.Node{Name: name, LogFile: filepath.Join(dir, "drill", name+".log")})
	}
	t.Cleanup(func() {
		judge(t, nodes)
		_ = unix.Unmount(filepath.Join(dir, "drill", "n3"), unix.MNT_DETACH) // it is not mounted if the drill ended early
	})
	must(t, os.Symlink(binary, filepath.Join(dir, "conch")))
	typed(t, dir, []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "OLD=" + released.Newest().NeedProgram(t)}, "", drill(t))
}

// elsewhere moves the nodes to addresses of loopback that no other program uses.
func elsewhere(script string) string {
	pid := os.Getpid()
	return strings.ReplaceAll(script, "127.0.0.", fmt.Sprintf("127.%d.%d.", 1+pid/250%250, 1+pid%250))
}

// drill reads the steps from the guide.
func drill(t *testing.T) (steps []step) {
	t.Helper()
	pages, err := shown.Pages(repository)
	must(t, err)
	for _, p := range pages {
		for _, e := range p.Examples {
			if e.Reason == "TestFireDrill runs it" {
				steps = append(steps, step{example: e, commands: elsewhere(e.Text)})
			}
		}
	}
	if len(steps) < 8 {
		t.Fatalf("the guide has %d steps", len(steps))
	}
	return steps
}
