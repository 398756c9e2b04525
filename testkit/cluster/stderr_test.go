package cluster

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
)

// TestOutputReachesLogUnlessNodeIsMuted checks that a node's output reaches its log, except while the node is muted and nobody reads the
// output. After the node has exited, the log has all its output, whether or not it was muted.
func TestOutputReachesLogUnlessNodeIsMuted(t *testing.T) {
	programs.Require(t, "sh")
	dir := t.TempDir()
	program := filepath.Join(dir, "talker")
	script := "#!/bin/sh\necho ready to talk\ni=0\nwhile :; do i=$((i+1)); echo a line to read $i >&2; done\n"
	if err := os.WriteFile(program, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	c, err := New(Config{Binary: program, Dir: dir, Nodes: 1, Piped: true})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	n := c.Nodes()[0]
	size := func() int64 {
		info, err := os.Stat(n.LogFile)
		if err != nil {
			t.Fatal(err)
		}
		return info.Size()
	}
	grows := func() {
		t.Helper()
		for since, was := time.Now(), size(); size() == was; time.Sleep(time.Millisecond) {
			if time.Since(since) > testenv.Timeout {
				t.Fatalf("timed out after %v waiting for the node's log to grow", testenv.Timeout)
			}
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	for _, muted := range []bool{false, true} {
		if err := n.Start(); err != nil {
			t.Fatal(err)
		}
		if err := n.Ready(ctx); err != nil {
			t.Fatal(err)
		}
		grows()
		if err := n.Mute(); err != nil {
			t.Fatal(err)
		}
		still := 0
		for was := size(); still < 100; time.Sleep(time.Millisecond) {
			if now := size(); now != was {
				was, still = now, 0
			}
			still++
			if ctx.Err() != nil {
				t.Fatal("timed out waiting for the log of a muted node to stop growing")
			}
		}
		if !muted {
			n.Unmute()
			grows()
		}
		if err := n.Kill(); err != nil {
			t.Fatal(err)
		}
		n.Unmute()
	}
	b, err := os.ReadFile(n.LogFile)
	if err != nil {
		t.Fatal(err)
	}
	for i, l := range strings.Split(strings.TrimSuffix(string(b), "\n"), "\n") {
		if !strings.HasPrefix(l, "a line to read ") {
			t.Fatalf("line %d of the log is %q, want it to start with \"a line to read \"", i, l)
		}
	}
	if err := (&Node{}).Mute(); !strings.Contains(fmt.Sprint(err), "does not write to a pipe") {
		t.Errorf("Mute of a node without a pipe = %v, want an error that contains \"does not write to a pipe\"", err)
	}
}
