package e2e

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestNodeWithBadDataOrSettingsExitsWithReasonAtStartup checks that a node that is started with invalid data, ports or settings reports the
// problem and exits, while the other nodes keep working.
func TestNodeWithBadDataOrSettingsExitsWithReasonAtStartup(t *testing.T) {
	tier.Require(t, tier.CI, "starts a node with twelve wrong configurations")
	requireShell(t)
	t.Parallel()
	c := startThreeNodes(t)
	client := dialCluster(t, c)
	s, err := client.NewSession(timeoutContext(t, 10*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	for i := range 20 { // so that there is a log to damage
		lock, err := s.Lock(timeoutContext(t, 10*time.Second), fmt.Sprint("before", i))
		if err != nil {
			t.Fatal(err)
		}
		if err := lock.Unlock(timeoutContext(t, 10*time.Second)); err != nil {
			t.Fatal(err)
		}
	}
	n1, n2, n3 := c.Nodes()[0], c.Nodes()[1], c.Nodes()[2]
	if err := n3.Signal(os.Interrupt); err != nil {
		t.Fatal(err)
	}
	if code, err := n3.Ended(timeoutContext(t, time.Minute)); code != 0 || err != nil {
		t.Fatalf("after SIGINT, %s ended with exit code %d and error %v, want 0 and no error", n3.Name, code, err)
	}
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()

	log := filepath.Join("cells", "default", "log", "0000000000000001.wal")
	snapshots := filepath.Join("cells", "default", "snapshots")
	for _, x := range []struct {
		name string
		code int
		// change modifies the settings, or dir, which is a copy of the third node's data directory.
		change func(t *testing.T, dir string, settings map[string]string)
		want   []string
	}{
		{"lost log", 1, func(t *testing.T, dir string, _ map[string]string) {
			must(t, os.RemoveAll(filepath.Join(dir, "cells")))
		}, []string{"votes and acknowledged entries are lost", "conch members replace NAME"}},
		{"lost identity", 1, func(t *testing.T, dir string, _ map[string]string) {
			must(t, os.Remove(filepath.Join(dir, "identity")))
		}, []string{`identity file "identity" is missing`}},
		{"data of another node", 1, func(t *testing.T, dir string, settings map[string]string) {
			settings["name"] = n2.Name
		}, []string{"belongs to another node", `("` + n3.Name + `")`, `("` + n2.Name + `")`, "nothing was changed"}},
		{"data of another cluster", 1, func(t *testing.T, dir string, settings map[string]string) {
			settings["cluster"] = "other"
		}, []string{"belongs to another node", "of cluster ", "nothing was changed"}},
		{"data in use", 1, func(t *testing.T, _ string, settings map[string]string) {
			settings["name"], settings["data-dir"] = n1.Name, n1.Data
		}, []string{"cannot use data directory " + n1.Data, "locked by another process"}},
		{"flipped bit in the log", 1, func(t *testing.T, dir string, _ map[string]string) {
			flipBit(t, filepath.Join(dir, log), 500)
		}, []string{log, "is corrupt at byte ", "nothing was changed", "restore it from an intact copy"}},
		{"flipped bit in the snapshot", 1, func(t *testing.T, dir string, _ map[string]string) {
			files, err := filepath.Glob(filepath.Join(dir, snapshots, "*.snap"))
			if err != nil || len(files) == 0 {
				t.Fatalf("the node has no snapshot file, want at least one (error: %v)", err)
			}
			for _, f := range files {
				flipBit(t, f, 150)
			}
		}, []string{snapshots, "is corrupt at byte ", "nothing was changed", "restore it from an intact copy"}},
		{"flipped bit in the identity", 1, func(t *testing.T, dir string, _ map[string]string) {
			flipBit(t, filepath.Join(dir, "identity"), 20)
		}, []string{"identity is corrupt", "restore the file from a copy"}},
		{"client port in use", 1, func(t *testing.T, _ string, settings map[string]string) {
			settings["listen-client"] = taken.Addr().String()
		}, []string{"cannot open the client port on " + taken.Addr().String(), "address already in use"}},
		{"peer port in use", 1, func(t *testing.T, _ string, settings map[string]string) {
			settings["listen-peer"] = taken.Addr().String()
		}, []string{"cannot open the peer port on " + taken.Addr().String(), "address already in use"}},
		{"duplicate node name", 64, func(t *testing.T, _ string, settings map[string]string) {
			settings["initial-cluster"] += ",n1=127.0.0.1:1"
		}, []string{"--initial-cluster", `the name "n1" is used twice`}},
		{"data directory is a file", 1, func(t *testing.T, dir string, _ map[string]string) {
			must(t, os.RemoveAll(dir))
			must(t, os.WriteFile(dir, nil, 0o600))
		}, []string{"create data directory", "not a directory"}},
	} {
		t.Run(x.name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "data")
			if out, err := exec.Command("cp", "-a", n3.Data, dir).CombinedOutput(); err != nil {
				t.Fatalf("copying the data directory failed: %v: %s", err, out)
			}
			settings := map[string]string{
				"name": n3.Name, "data-dir": dir, "listen-client": n3.Endpoint, "listen-peer": n3.Peer,
				"initial-cluster": initialClusterFlag(c),
			}
			x.change(t, dir, settings)
			args := []string{"serve"}
			for k, v := range settings {
				args = append(args, "--"+k, v)
			}
			o := runConch(timeoutContext(t, 30*time.Second), "", nil, args...)
			if o.code != x.code {
				t.Errorf("conch serve exited with code %d, want %d", o.code, x.code)
			}
			for _, w := range x.want {
				if !strings.Contains(o.errors, w) {
					t.Errorf("the stderr of conch serve does not contain %q", w)
				}
			}
			if strings.Contains(o.out, "ready") {
				t.Errorf("conch serve printed %q, want it to exit before it is ready", o.out)
			}
			if t.Failed() {
				t.Logf("the stderr of conch serve:\n%s", o.errors)
			}
			if o := runConch(timeoutContext(t, 30*time.Second), "", nil, "lock", "meanwhile", endpointsFlag(c), "--", "true"); o.code != 0 {
				t.Errorf("conch lock on the two other nodes exited with code %d, want 0: %s", o.code, o.errors)
			}
		})
	}

	// With its original data, the node rejoins normally.
	startAll(t, c)
	checkSameState(t, c, client)
}

// TestClientReportsUnreachableEndpoints checks that a client that cannot reach any node promptly reports which endpoints it tried
// and why each failed.
func TestClientReportsUnreachableEndpoints(t *testing.T) {
	tier.Require(t, tier.Failover, "waits for timeouts")
	testenv.RequireSpareCPU(t, "commands must end soon after their --timeout")
	silent, err := net.Listen("tcp", "127.0.0.1:0") // This listener accepts connections and never responds.
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	ports, err := cluster.FreePorts(1) // The reservation keeps parallel tests from listening there.
	must(t, err)
	closed := fmt.Sprintf("127.0.0.1:%d", ports[0])
	for _, command := range [][]string{
		{"locks", "ls"}, {"status"}, {"lock", "x", "--", "true"}, {"lock", "x", "--try"}, {"token", "check", "x", "1"},
	} {
		began := time.Now()
		o := runConch(timeoutContext(t, 30*time.Second), "", nil,
			append([]string{"--timeout", "1s", "--endpoints", closed + "," + silent.Addr().String()}, command...)...)
		testenv.CheckElapsed(t, began, 2*time.Second, fmt.Sprint(command, ", with a --timeout of 1s,"))
		if o.code != 69 || o.out != "" {
			t.Errorf("conch %v exited with code %d and printed %q, want 69 and no output", command, o.code, o.out)
		}
		for _, want := range []string{closed, "connection refused", silent.Addr().String()} {
			if !strings.Contains(o.errors, want) {
				t.Errorf("the error of conch %v is %q, want it to contain %q", command, o.errors, want)
			}
		}
	}
}

// initialClusterFlag returns the value of --initial-cluster.
func initialClusterFlag(c *cluster.Cluster) string {
	var parts []string
	for _, n := range c.Nodes() {
		parts = append(parts, n.Name+"="+n.Peer)
	}
	return strings.Join(parts, ",")
}

// flipBit changes one bit of a file.
func flipBit(t *testing.T, file string, at int64) {
	t.Helper()
	f, err := os.OpenFile(file, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	b := make([]byte, 1)
	if _, err := f.ReadAt(b, at); err != nil {
		t.Fatalf("reading byte %d of %s failed: %v", at, file, err)
	}
	b[0] ^= 1
	if _, err := f.WriteAt(b, at); err != nil {
		t.Fatal(err)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
