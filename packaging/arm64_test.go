//go:build linux

package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestARM64ClusterKeepsLockAndKeyAcrossRestart runs the ARM64 binary of a release under QEMU: a cluster of three nodes keeps a
// lock and a key when it is killed and restarted. The Go client takes the lock, because QEMU cannot run the supervisor of conch lock.
func TestARM64ClusterKeepsLockAndKeyAcrossRestart(t *testing.T) {
	tier.Require(t, tier.Packaging, "builds for another architecture")
	qemu := programs.Path(t, "qemu-aarch64")
	built, err := buildBinary(target{"linux", "arm64"}, t.TempDir(), testVersion)
	must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	c := &emulatedCluster{t: t, ctx: ctx, qemu: qemu, binary: filepath.Join(built.dir, built.file), dataDir: t.TempDir()}
	ports, err := cluster.FreePorts(6)
	must(t, err)
	for i := range 3 {
		c.endpoints = append(c.endpoints, fmt.Sprint("127.0.0.1:", ports[i]))
		c.peers = append(c.peers, fmt.Sprint("127.0.0.1:", ports[3+i]))
	}
	defer c.kill()

	c.start()
	client, err := sdk.Dial(ctx, sdk.Config{Endpoints: c.endpoints})
	must(t, err)
	defer client.Close()
	holder, err := client.NewSession(ctx, sdk.WithTTL(time.Hour))
	must(t, err)
	held, err := holder.Lock(ctx, "held")
	must(t, err)
	c.runClient("kv", "put", "color", "blue")

	c.kill()
	c.start()
	if got := c.runClient("kv", "get", "color"); got != "blue" {
		t.Errorf("the key color has the value %q after the restart, want \"blue\"", got)
	}
	rival, err := client.NewSession(ctx, sdk.WithTTL(time.Hour))
	must(t, err)
	if _, err := rival.TryLock(ctx, "held"); !errors.Is(err, sdk.ErrHeld) {
		t.Errorf("taking the held lock after the restart returned %v, want %v", err, sdk.ErrHeld)
	}
	must(t, held.Unlock(ctx))
	next, err := rival.Lock(ctx, "held")
	must(t, err)
	if next.Token() <= held.Token() {
		t.Errorf("the token after the restart is %v, want more than %v", next.Token(), held.Token())
	}
}

// emulatedCluster is a cluster whose nodes and client commands run under QEMU.
type emulatedCluster struct {
	t                     *testing.T
	ctx                   context.Context
	qemu, binary, dataDir string
	endpoints, peers      []string
	nodes                 []*exec.Cmd
}

func (c *emulatedCluster) command(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(c.ctx, c.qemu, append([]string{c.binary}, args...)...)
	cmd.Stderr = c.t.Output()
	return cmd
}

// start starts all nodes, and waits for their ready lines.
func (c *emulatedCluster) start() {
	var outputs []*bufio.Reader
	for i := range c.peers {
		name := fmt.Sprint("n", i+1)
		node := c.command("serve", "--name", name, "--data-dir", filepath.Join(c.dataDir, name), "--log-level", "error",
			"--listen-client", c.endpoints[i], "--listen-peer", c.peers[i],
			"--initial-cluster", fmt.Sprintf("n1=%s,n2=%s,n3=%s", c.peers[0], c.peers[1], c.peers[2]))
		out, err := node.StdoutPipe()
		must(c.t, err)
		must(c.t, node.Start())
		c.nodes, outputs = append(c.nodes, node), append(outputs, bufio.NewReader(out))
	}
	for i, out := range outputs {
		if _, err := out.ReadString('\n'); err != nil {
			c.t.Fatalf("node n%d did not become ready: %v", i+1, err)
		}
	}
}

func (c *emulatedCluster) kill() {
	for _, node := range c.nodes {
		_ = node.Process.Kill()
		_ = node.Wait()
	}
	c.nodes = nil
}

// runClient runs a client command, and returns its output.
func (c *emulatedCluster) runClient(args ...string) string {
	out, err := c.command(append(args, "--timeout", "1m", "--endpoints", strings.Join(c.endpoints, ","))...).Output()
	must(c.t, err)
	return strings.TrimSpace(string(out))
}
