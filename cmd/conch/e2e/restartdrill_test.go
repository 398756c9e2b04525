//go:build linux

package e2e

import (
	"bufio"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/docexamples"
	"github.com/conch-lock/conch/testkit/faultproxy"
	"github.com/conch-lock/conch/testkit/tier"
)

// latentFault is something that is wrong with one node before a rolling restart begins.
type latentFault struct {
	name      string
	needsDisk bool // the node has a file system of its own
	// harmless is set if the loop must finish. Otherwise the loop may stop.
	harmless bool
	// warning is what ok-to-stop must say about the node, if the loop gets as far as that node.
	warning string
	plant   func(*restartDrill)
}

var latentFaults = []latentFault{
	{name: "none", harmless: true, plant: func(*restartDrill) {}},
	{name: "deleted-directory", warning: "was deleted", plant: func(d *restartDrill) { must(d.t, os.RemoveAll(d.bad.Data)) }},
	{name: "replaced-directory", warning: "could not start again", plant: func(d *restartDrill) {
		must(d.t, os.Rename(d.bad.Data, d.bad.Data+".old"))
		must(d.t, os.RemoveAll(filepath.Join(d.bad.Data+".old", "local"))) // The socket cannot be copied.
		waitForSuccess(d.t, "a copy of the directory", func() error {
			must(d.t, os.RemoveAll(d.bad.Data))
			return os.CopyFS(d.bad.Data, os.DirFS(d.bad.Data+".old"))
		})
	}},
	{name: "hung-disk", needsDisk: true, plant: func(d *restartDrill) { freezeDisk(d.t, d.disk) }},
	{name: "rejected-certificate", warning: "could not start again", plant: func(d *restartDrill) {
		must(d.t, os.WriteFile(d.ca.filePath(d.bad.Name+".crt"), []byte("not a certificate"), 0o600))
	}},
	{name: "corrupt-snapshot", plant: func(d *restartDrill) {
		files, err := filepath.Glob(filepath.Join(d.bad.Data, "cells", "*", "snapshots", "*.snap"))
		if len(files) == 0 {
			d.t.Fatalf("%s has no snapshot file (glob error: %v), want at least one", d.bad.Name, err)
		}
		for _, name := range files {
			content, err := os.ReadFile(name)
			must(d.t, err)
			_, _ = rand.Read(content[len(content)/2:][:8])
			must(d.t, os.WriteFile(name, content, 0o600))
		}
	}},
	{name: "few-open-files", plant: func(d *restartDrill) { // the node can open no further file or connection
		must(d.t, unix.Prlimit(d.bad.Pid(), unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 3, Max: 3}, nil))
	}},
	{name: "low-memory", harmless: true, plant: func(d *restartDrill) { d.bad.Env = append(d.bad.Env, "GOMEMLIMIT=8MiB") }},
	{name: "full-disk", needsDisk: true, warning: "its disk is full", plant: func(d *restartDrill) { fillDisk(d.t, d.disk) }},
	{name: "read-only-disk", needsDisk: true, plant: func(d *restartDrill) {
		// A file system with open files cannot be remounted read-only, but ext4 becomes read-only when it aborts.
		must(d.t, unix.Mount("", d.disk.mount, "", unix.MS_REMOUNT, "errors=remount-ro,abort"))
	}},
	{name: "wrong-peer-certificate", plant: func(d *restartDrill) {
		// The files are consistent, so the node loads them, and its established connections go on working.
		other := newTestCA(d.t)
		other.signNode(d.bad.Name)
		for from, to := range map[string]string{"ca.crt": "-ca.crt", d.bad.Name + ".crt": ".crt", d.bad.Name + ".key": ".key"} {
			must(d.t, os.Rename(other.filePath(from), d.ca.filePath(d.bad.Name+to)))
		}
		must(d.t, d.bad.Signal(syscall.SIGHUP))
		waitFor(d.t, "the node to load the certificate", func() bool {
			log, err := os.ReadFile(d.bad.LogFile)
			return err == nil && strings.Contains(string(log), "certificates reloaded")
		})
	}},
	{name: "cut-off", plant: func(d *restartDrill) { d.peerProxy.SetMode(faultproxy.Drop) }},
}

// ciRestartDrillRows are the rows that the gate runs.
var ciRestartDrillRows = []string{"wrong-peer-certificate on n3", "rejected-certificate on n3"}

// TestDocumentedRollingRestartKeepsQuorumAndLocksUnderFaults runs the loop from "Restart a node" in the docs, with each fault on each
// node. The loop has to stop before the quorum is lost, or to finish. No lock may be lost.
func TestDocumentedRollingRestartKeepsQuorumAndLocksUnderFaults(t *testing.T) {
	tier.Require(t, tier.CI, "restarts nodes")
	t.Parallel()
	loop := documentedRestartLoop(t)
	for _, fault := range latentFaults {
		for position := range 3 {
			name := fmt.Sprintf("%s on n%d", fault.name, position+1)
			t.Run(name, func(t *testing.T) {
				if !slices.Contains(ciRestartDrillRows, name) {
					tier.Require(t, tier.Nodes, "starts a cluster for each fault and node")
				}
				d := startRestartDrill(t, fault, position)
				fault.plant(d)
				finished, output := d.runLoop(loop)
				t.Logf("finished: %v; restarted: %v\n%s", finished, d.restarted, output)
				if fault.harmless && len(d.restarted) != len(d.Nodes()) {
					t.Errorf("the rolling restart restarted the nodes %v, want all %d nodes, because the fault is harmless",
						d.restarted, len(d.Nodes()))
				}
				unwrapped := strings.Join(strings.Fields(output), " ") // Line breaks depend on the length of the temporary path.
				if slices.Contains(d.restarted, d.bad.Name) && !strings.Contains(unwrapped, fault.warning) {
					t.Errorf("the rolling restart restarted the faulty node %s and printed %q, want the warning %q",
						d.bad.Name, output, fault.warning)
				}
				d.checkLocks()
			})
		}
	}
}

func documentedRestartLoop(t *testing.T) string {
	pages, err := docexamples.Pages(filepath.Join(repository, "docs"))
	must(t, err)
	for _, p := range pages {
		for _, e := range p.Examples {
			if p.Name == "operations.md" && strings.Contains(e.Text, "ok-to-stop") && strings.Contains(e.Text, "systemctl restart") {
				return e.Text
			}
		}
	}
	t.Fatal("docs/operations.md has no loop for a rolling restart")
	return ""
}

// restartDrill is a cluster with TLS between its nodes, two cells, and a held lock in each cell.
type restartDrill struct {
	*cluster.Cluster
	t         *testing.T
	fault     latentFault
	bad       *cluster.Node
	ca        *testCA
	disk      *loopDisk         // the bad node's disk; nil unless the fault needs a disk
	peerProxy *faultproxy.Proxy // in front of the bad node
	holders   []drillHolder
	restarted []string
}

type drillHolder struct {
	cell    string
	client  *sdk.Client
	session *sdk.Session
	lock    *sdk.Lock
}

func startRestartDrill(t *testing.T, fault latentFault, position int) *restartDrill {
	d := &restartDrill{Cluster: prepareCluster(t), t: t, fault: fault, ca: newTestCA(t)}
	d.bad = d.Nodes()[position]
	d.peerProxy = faultproxy.To(t, d.bad.Peer)
	for _, n := range d.Nodes() {
		d.ca.signNode(n.Name)
		must(t, os.Link(d.ca.filePath("ca.crt"), d.ca.filePath(n.Name+"-ca.crt")))
		n.Members = strings.Replace(n.Members, "="+d.bad.Peer, "="+d.peerProxy.Address(), 1)
		n.Env = []string{
			"CONCH_PEER_CERT=" + d.ca.filePath(n.Name+".crt"), "CONCH_PEER_KEY=" + d.ca.filePath(n.Name+".key"),
			"CONCH_PEER_CACERT=" + d.ca.filePath(n.Name+"-ca.crt"),
		}
	}
	if fault.needsDisk {
		d.disk = newLoopDisk(t, d.bad.Name)
		d.bad.Data = filepath.Join(d.disk.mount, "data")
		t.Cleanup(d.Close) // before the disk is unmounted
	}
	startAll(t, d.Cluster)
	ctx := timeoutContext(t, 2*time.Minute)
	for _, args := range [][]string{{"cells", "create", otherCell, "--quota", "16MiB"}, {"status", "--check"}} {
		waitForSuccess(t, fmt.Sprint("conch ", args), func() error {
			return runConch(ctx, "", nil, append(args, endpointsFlag(d.Cluster))...).err()
		})
	}
	for _, cell := range []string{"default", otherCell} {
		client, err := sdk.Dial(ctx, sdk.Config{Endpoints: d.Endpoints(), Cell: cell})
		must(t, err)
		t.Cleanup(func() { client.Close() })
		h := drillHolder{cell: cell, client: client}
		h.session, err = client.NewSession(ctx, sdk.WithTTL(time.Minute)) // the drill tests the quorum, not the speed of the machine
		must(t, err)
		h.lock, err = h.session.Lock(ctx, "held")
		must(t, err)
		d.holders = append(d.holders, h)
	}
	return d
}

// drillShell replaces the commands around conch with requests to the test, which answers each request with an exit code.
const drillShell = `
ask() { echo "$*" >&3; read -r code; return $code; }
ssh() { ask "$@"; }
sleep() { command sleep "$@"; ask retry || exit 1; }
`

// maxDrillRetries is how often in a row the loop may wait before it counts as stopped. The limit does not apply to a harmless fault.
const maxDrillRetries = 4

// runLoop runs the loop, and reports whether it has finished.
func (d *restartDrill) runLoop(loop string) (finished bool, output string) {
	t := d.t
	requireShell(t)
	requests, requestsEnd, err := os.Pipe()
	must(t, err)
	defer requests.Close()
	var printed strings.Builder
	shell := exec.CommandContext(timeoutContext(t, 5*time.Minute), "sh", "-c", drillShell+loop)
	shell.Env = append(shell.Environ(), pathWithConch(t), "CONCH_ENDPOINTS="+strings.Join(d.Endpoints(), ","))
	shell.Stdout, shell.Stderr, shell.ExtraFiles = &printed, &printed, []*os.File{requestsEnd}
	answers, err := shell.StdinPipe()
	must(t, err)
	must(t, shell.Start())
	must(t, requestsEnd.Close())
	retries := 0
	for lines := bufio.NewScanner(requests); lines.Scan(); {
		code := 0
		if node, isRestart := strings.CutSuffix(lines.Text(), " systemctl restart conch"); isRestart {
			retries = 0
			d.restartNode(node)
		} else if lines.Text() == "retry" {
			retries++
			if retries >= maxDrillRetries && !(d.fault.harmless && len(d.restarted) < len(d.Nodes())) {
				code = 1
			}
		} else {
			t.Fatalf("the restart loop runs \"ssh %s\", want \"ssh NODE systemctl restart conch\"", lines.Text())
		}
		_, err := fmt.Fprintln(answers, code)
		must(t, err)
	}
	err = shell.Wait()
	return err == nil, printed.String()
}

// restartNode stops a node, checks that the other nodes still grant locks, and starts the node without waiting for it.
func (d *restartDrill) restartNode(name string) {
	t := d.t
	n := d.Nodes()[slices.IndexFunc(d.Nodes(), func(n *cluster.Node) bool { return n.Name == name })]
	d.restarted = append(d.restarted, name)
	must(t, n.Signal(syscall.SIGTERM))
	if n == d.bad && d.fault.name == "hung-disk" { // the process cannot end, so it is never started again
		d.checkLocks()
		return
	}
	_, err := n.Ended(timeoutContext(t, 2*time.Minute))
	must(t, err)
	d.checkLocks()
	must(t, n.Start())
}

// checkLocks checks that every cell grants a lock now, and that its holder has kept the earlier lock.
func (d *restartDrill) checkLocks() {
	for _, h := range d.holders {
		ctx := timeoutContext(d.t, 50*time.Second)
		granted, err := h.session.Lock(ctx, "new")
		if err == nil {
			err = granted.Unlock(ctx)
		} else if d.fault.name == "low-memory" && strings.Contains(err.Error(), "memory limit") {
			_, err = h.client.ShowLock(ctx, "held") // new locks are rejected by design, but a linearizable read needs the quorum too
		}
		if err != nil {
			d.t.Fatalf("after the restart loop stopped the nodes %v, a lock request in cell %s failed: %v", d.restarted, h.cell, err)
		}
		if err := context.Cause(h.lock.Context()); err != nil {
			d.t.Fatalf("after the restart loop stopped the nodes %v, the lock in cell %s was lost with %v, want it still held",
				d.restarted, h.cell, err)
		}
	}
}
