package cli

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/rs/zerolog"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/cmd/conch/host"
)

// fakeNode is a node that is ready immediately, and ends on request or by itself.
type fakeNode struct {
	spec  host.Spec
	ready chan struct{}
	done  chan struct{}
	err   error
	log   zerolog.Logger
	level atomic.Int32
	hangs atomic.Bool // simulates a stuck event loop
}

func (n *fakeNode) ClientAddress() string            { return n.spec.ListenClient }
func (n *fakeNode) Ready() <-chan struct{}           { return n.ready }
func (n *fakeNode) Done() <-chan struct{}            { return n.done }
func (n *fakeNode) Err() error                       { return n.err }
func (n *fakeNode) Log() *zerolog.Logger             { return &n.log }
func (n *fakeNode) SetLogLevel(l zerolog.Level)      { n.level.Store(int32(l)) }
func (n *fakeNode) Stop(context.Context) error       { return n.Close() }
func (n *fakeNode) CheckReady(context.Context) error { return nil }
func (n *fakeNode) Leave(context.Context) error      { return n.Close() }
func (n *fakeNode) Leader() string                   { return "n1" }
func (n *fakeNode) CheckAlive(ctx context.Context) error {
	if n.hangs.Load() {
		<-ctx.Done()
	}
	return ctx.Err()
}
func (n *fakeNode) Close() error {
	if n.err == nil {
		close(n.done)
	}
	return nil
}

// useFakeNodes makes an App start fake nodes, and collects the nodes.
func useFakeNodes(a *app.App, nodes *[]*fakeNode, then func(*fakeNode) error) {
	a.StartNode = func(s host.Spec) (host.Node, error) {
		n := &fakeNode{spec: s, ready: make(chan struct{}), done: make(chan struct{})}
		close(n.ready)
		*nodes = append(*nodes, n)
		if err := then(n); err != nil {
			return nil, err
		}
		return n, nil
	}
}

// interruptOnOutput signals the process to stop when the App prints something.
func interruptOnOutput(a *app.App) {
	out := a.Out
	a.Out = writerFunc(func(p []byte) (int, error) {
		defer func() { _ = syscall.Kill(os.Getpid(), syscall.SIGTERM) }()
		return out.Write(p)
	})
}

func TestServeFlagOverridesEnvironmentWhichOverridesConfigFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "conch.toml")
	text := `
name = "n2"
data-dir = "/from/file"
listen-client = "127.0.0.1:1"
listen-peer = "127.0.0.1:2"
log-level = "debug"
zone = "a"
leader-zone = "b"
[initial-cluster]
n1 = "127.0.0.1:2"
n2 = "127.0.0.1:3"
`
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	a, out, errs := newTestApp(nil, nil, map[string]string{"CONCH_DATA_DIR": "/from/env", "CONCH_NAME": "n3", "CONCH_CONFIG": file})
	var nodes []*fakeNode
	useFakeNodes(a, &nodes, func(*fakeNode) error { return nil })
	interruptOnOutput(a)
	if code := runCommandLine(a, []string{"serve", "--name", "n1"}); code != 0 {
		t.Fatalf("serve: got exit code %d and stderr %q, want exit code 0", code, errs)
	}
	if out.String() != "ready 127.0.0.1:1\n" {
		t.Errorf("serve: stdout is %q, want the line \"ready 127.0.0.1:1\"", out)
	}
	s := nodes[0].spec
	if s.Name != "n1" {
		t.Errorf("the node name is %q, want n1 from the flag", s.Name)
	}
	if s.DataDir != "/from/env" {
		t.Errorf("the data directory is %q, want /from/env from the environment", s.DataDir)
	}
	if s.ListenPeer != "127.0.0.1:2" {
		t.Errorf("the peer address is %q, want 127.0.0.1:2 from the file", s.ListenPeer)
	}
	if s.LogLevel != "debug" {
		t.Errorf("the log level is %q, want debug from the file", s.LogLevel)
	}
	if s.LogFormat != "json" {
		t.Errorf("the log format is %q, want the default json", s.LogFormat)
	}
	if s.Zone != "a" || s.LeaderZone != "b" {
		t.Errorf("the zone is %q and the leader zone %q, want a and b from the file", s.Zone, s.LeaderZone)
	}
	if want := []config.Node{{Name: "n1", Peer: "127.0.0.1:2"}, {Name: "n2", Peer: "127.0.0.1:3"}}; !slices.Equal(s.InitialCluster, want) {
		t.Errorf("the initial cluster is %v, want %v", s.InitialCluster, want)
	}
}

// TestServeDefaultsToSingleNodeButRejectsEmptyNodeList checks that a single node needs neither a name nor a node list. An empty list,
// as from an unset shell variable, must not start a single-node cluster.
func TestServeDefaultsToSingleNodeButRejectsEmptyNodeList(t *testing.T) {
	for _, tt := range []struct{ args, cluster string }{
		{"--data-dir /d", "n1=127.0.0.1:7754"},
		{"--data-dir /d --name solo --listen-peer 127.0.0.1:2", "solo=127.0.0.1:2"},
		{"--data-dir /d --initial-cluster=", ""},
		{"--data-dir /d --name=", ""},
		{"--data-dir /d --join", "n1=127.0.0.1:7754"},
		{"--name n1", ""},
	} {
		a, _, errs := newTestApp(nil, nil, nil)
		var nodes []*fakeNode
		useFakeNodes(a, &nodes, func(*fakeNode) error { return nil })
		interruptOnOutput(a)
		code, cluster := runCommandLine(a, append([]string{"serve"}, strings.Fields(tt.args)...)), ""
		for _, n := range nodes {
			for _, m := range n.spec.InitialCluster {
				cluster += m.Name + "=" + m.Peer
			}
		}
		if cluster != tt.cluster {
			t.Errorf("serve %s: the initial cluster is %q, want %q", tt.args, cluster, tt.cluster)
		}
		wantCode := 0
		if tt.cluster == "" {
			wantCode = 64
		}
		if code != wantCode {
			t.Errorf("serve %s: got exit code %d, want %d; stderr: %s", tt.args, code, wantCode, errs)
		}
	}
}

// TestServeStartsWithEmptyZoneVariable checks that a pod without a zone label starts, although the Helm chart sets a leader zone.
func TestServeStartsWithEmptyZoneVariable(t *testing.T) {
	a, _, errs := newTestApp(nil, nil, map[string]string{"CONCH_ZONE": "", "CONCH_LEADER_ZONE": "a"})
	var nodes []*fakeNode
	useFakeNodes(a, &nodes, func(*fakeNode) error { return nil })
	interruptOnOutput(a)
	if code := runCommandLine(a, []string{"serve", "--data-dir", "/d"}); code != 0 {
		t.Errorf("serve with an empty CONCH_ZONE: got exit code %d, want 0; stderr: %s", code, errs)
	}
}

func TestServeErrorNamesFlagVariableOrFileOfInvalidSetting(t *testing.T) {
	file := filepath.Join(t.TempDir(), "conch.toml")
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	base := []string{"serve", "--data-dir", "/d", "--initial-cluster", "n1=127.0.0.1:2", "--config", file}
	tests := []struct {
		name, file string
		env        map[string]string
		args       []string
		says       string
	}{
		{"flag", "", nil, []string{"--name", "n4"}, `--name: "n4": must be one of the nodes in initial-cluster (n1=127.0.0.1:2)`},
		{"environment", "", map[string]string{"CONCH_NAME": "n5"}, nil, `CONCH_NAME: "n5": must be one of the nodes in`},
		{"file", `name = "n6"`, nil, nil, file + `: name: "n6": must be one of the nodes in`},
		{"missing", "", nil, nil, "--name: the node name must not be empty"},
		{"unknown key", `nmae = "n1"`, nil, nil, file + `: unknown key "nmae": did you mean "name"?`},
		{"wrong type", `join = "perhaps"`, nil, nil, file + `: join: "perhaps": must be`},
		{"bootstrap without an unknown node", "", nil, []string{"--name", "n1", "--bootstrap-without", "n4"},
			`--bootstrap-without: "n4": must be another node in initial-cluster`},
		{"bootstrap without itself", "", map[string]string{"CONCH_BOOTSTRAP_WITHOUT": "n1"}, []string{"--name", "n1"},
			`CONCH_BOOTSTRAP_WITHOUT: "n1": must be another node`},
		{"bootstrap without quorum", "", nil, []string{"--name", "n1", "--initial-cluster", "n1=a:1,n2=b:1", "--bootstrap-without", "n2"},
			"a majority of the 2 nodes"},
		{"invalid zone", `zone = "eu/1"`, nil, []string{"--name", "n1"}, file + `: zone: "eu/1": a zone name must be 1 to 64 letters`},
		{"invalid leader zone", "", map[string]string{"CONCH_LEADER_ZONE": "a,b"}, []string{"--name", "n1", "--zone", "a"},
			`CONCH_LEADER_ZONE: "a,b": a zone name must be`},
		{"leader zone without a zone", "", nil, []string{"--name", "n1", "--leader-zone", "a"}, `--leader-zone: "a": requires --zone`},
		{"duplicate name", "", nil, []string{"--name", "n1", "--initial-cluster", "n1=a:1,n1=b:1"}, "node names must be unique"},
		{"not a list of nodes", "", nil, []string{"--name", "n1", "--initial-cluster", "n1"},
			"--initial-cluster: \"n1\": \"n1\" must be NAME=HOST:PORT"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			write(tt.file)
			a, _, errs := newTestApp(nil, nil, tt.env)
			a.StartNode = func(host.Spec) (host.Node, error) { return nil, errors.New("the node was started unexpectedly") }
			if code := runCommandLine(a, append(slices.Clone(base), tt.args...)); code != 64 || !strings.Contains(errs.String(), tt.says) {
				t.Errorf("serve: got exit code %d and stderr %q, want exit code 64 and %q in stderr", code, errs, tt.says)
			}
		})
	}
}

func TestServeReportsWhyNodeFailed(t *testing.T) {
	args := []string{"serve", "--name", "n1", "--data-dir", "/d", "--initial-cluster", "n1=127.0.0.1:2"}
	a, _, errs := newTestApp(nil, nil, nil)
	var nodes []*fakeNode
	useFakeNodes(a, &nodes, func(n *fakeNode) error {
		n.err = errors.New("the disk is full")
		close(n.done)
		return nil
	})
	if code := runCommandLine(a, args); code != 1 || !strings.Contains(errs.String(), "the node stopped: the disk is full") {
		t.Errorf("serve with a node that stops: got exit code %d and stderr %q, want exit code 1 and %q in stderr",
			code, errs, "the node stopped: the disk is full")
	}
	a, _, errs = newTestApp(nil, nil, nil)
	useFakeNodes(a, &nodes, func(*fakeNode) error { return errors.New("the data is another node's") })
	if code := runCommandLine(a, args); code != 1 || !strings.Contains(errs.String(), "the data is another node's") {
		t.Errorf("serve with a node that cannot start: got exit code %d and stderr %q, want exit code 1 and %q in stderr",
			code, errs, "the data is another node's")
	}
}

func TestDevPrintsEndpointsThenStopsNodesAndDeletesDataOnSIGTERM(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	a, out, errs := newTestApp(nil, nil, nil)
	var nodes []*fakeNode
	useFakeNodes(a, &nodes, func(n *fakeNode) error { return os.MkdirAll(n.spec.DataDir, 0o700) })
	interruptOnOutput(a)
	if code := runCommandLine(a, []string{"dev", "--nodes", "2", "--listen", "127.0.0.1:0"}); code != 0 {
		t.Fatalf("dev: got exit code %d and stderr %q, want exit code 0", code, errs)
	}
	if want := "ready " + nodes[0].spec.ListenClient + "," + nodes[1].spec.ListenClient + "\n"; out.String() != want {
		t.Errorf("dev: stdout is %q, want %q", out, want)
	}
	if left, _ := os.ReadDir(os.Getenv("TMPDIR")); len(left) > 0 {
		t.Errorf("dev left the temporary files %v, want none", left)
	}
	for _, n := range nodes {
		select {
		case <-n.done:
		default:
			t.Errorf("node %s is still running after conch dev exited, want it stopped", n.spec.Name)
		}
	}
}

// TestDevStopsStartedNodesWhenLaterNodeFails checks that the nodes that have started are stopped if a later node fails, and that nothing is
// left behind.
func TestDevStopsStartedNodesWhenLaterNodeFails(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	a, out, errs := newTestApp(nil, nil, nil)
	var nodes []*fakeNode
	useFakeNodes(a, &nodes, func(n *fakeNode) error {
		if n.spec.Name == "n2" {
			return errors.New("no room")
		}
		return os.MkdirAll(n.spec.DataDir, 0o700)
	})
	code := runCommandLine(a, []string{"dev", "--listen", "127.0.0.1:0"})
	if code != 1 {
		t.Errorf("dev with a node that cannot start: got exit code %d, want 1; stderr: %s", code, errs)
	}
	if !strings.Contains(errs.String(), "start node n2: no room") {
		t.Errorf("dev with a node that cannot start: stderr is %q, want %q in it", errs, "start node n2: no room")
	}
	if out.Len() > 0 {
		t.Errorf("dev with a node that cannot start: stdout is %q, want none", out)
	}
	<-nodes[0].done
	if left, _ := os.ReadDir(os.Getenv("TMPDIR")); len(left) > 0 {
		t.Errorf("dev left the temporary files %v, want none", left)
	}
}

func TestDevFailsIfPortIsInUse(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	a, _, errs := newTestApp(nil, nil, nil)
	if code := runCommandLine(a, []string{"dev", "--listen", l.Addr().String()}); code != 1 ||
		!strings.Contains(errs.String(), "dev: node n1: listen tcp "+l.Addr().String()+": bind: address already in use") {
		t.Errorf("dev: got exit code %d and stderr %q, want 1 and an error that %s is in use", code, errs, l.Addr())
	}
}

func TestDevCommandExitsWithErrorWhenOneOfItsNodesFails(t *testing.T) {
	a, _, errs := newTestApp(nil, nil, nil)
	var nodes []*fakeNode
	useFakeNodes(a, &nodes, func(n *fakeNode) error {
		if n.spec.Name == "n3" {
			n.err = errors.New("fsync failed")
			close(n.done)
		}
		return nil
	})
	code := runCommandLine(a, []string{"dev", "--listen", "127.0.0.1:0"})
	if code != 1 || !strings.Contains(errs.String(), "stopped: fsync failed") {
		t.Errorf("dev with a node that stops: got exit code %d and stderr %q, want exit code 1 and %q in stderr",
			code, errs, "stopped: fsync failed")
	}
}
