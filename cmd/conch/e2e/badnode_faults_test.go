//go:build linux

package e2e

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/faultproxy"
)

// nodeFault is a way in which the first node of a cluster fails.
type nodeFault struct {
	name                  string
	needsDisk, needsProxy bool           // the node has a file system of its own; clients reach the node through a proxy
	needsNameServer       bool           // the test runs in a network of its own, whose name server never responds
	forms                 []endpointForm // how callers reach the cluster; nil stands for commonForms
	inject                func(*testing.T, *faultyCluster)
}

var nodeFaults = []nodeFault{
	{name: "dead", inject: func(t *testing.T, c *faultyCluster) { must(t, c.bad.Kill()) }},
	{name: "hung", inject: hangBadNode},
	{name: "hung-beside-redirect", forms: redirectForms, inject: hangBadNode},
	{name: "slow-name", needsNameServer: true, forms: nodeNameForms, inject: func(t *testing.T, c *faultyCluster) {
		must(t, c.bad.Kill())
		c.writeHostsFile(t, c.bad.Name) // The resolver now asks the name server for the node's name.
	}},
	{name: "cut-off", inject: func(_ *testing.T, c *faultyCluster) { c.peerProxy.SetMode(faultproxy.Drop) }}, // It hears no peer.
	{name: "emptied", inject: func(t *testing.T, c *faultyCluster) {
		must(t, c.bad.Kill())
		must(t, os.RemoveAll(c.bad.Data))
		c.restartBadNode(t)
	}},
	{name: "catching-up", inject: func(t *testing.T, c *faultyCluster) {
		must(t, c.bad.Kill())
		w := &keyWriter{client: c.operator, value: incompressibleBytes(t, 256<<10)}
		for range 16 {
			w.waitForProgress(t)
		}
		c.peerProxy.SetMode(faultproxy.Throttle)
		c.restartBadNode(t)
	}},
	{name: "full-disk", needsDisk: true, inject: func(t *testing.T, c *faultyCluster) {
		fillDisk(t, c.disk)
		w := &keyWriter{client: c.operator, value: incompressibleBytes(t, 768<<10)}
		for range 100 { // more than the log has preallocated
			w.waitForProgress(t)
		}
	}},
	{name: "hung-disk", needsDisk: true, inject: func(t *testing.T, c *faultyCluster) { freezeDisk(t, c.disk) }},
	{name: "closing-proxy", needsProxy: true, inject: func(_ *testing.T, c *faultyCluster) {
		c.clientProxy.SetMode(faultproxy.Disconnect)
	}},
	{name: "502-proxy", needsProxy: true, inject: func(_ *testing.T, c *faultyCluster) {
		c.clientProxy.SetMode(faultproxy.BadGateway)
	}},
}

func hangBadNode(t *testing.T, c *faultyCluster) { must(t, c.bad.Signal(syscall.SIGSTOP)) }

// freezeDisk makes all writes to a disk hang until the test ends.
func freezeDisk(t *testing.T, d *loopDisk) {
	const freeze, thaw = 0xc0045877, 0xc0045878 // FIFREEZE and FITHAW
	dir, err := os.Open(d.mount)
	must(t, err)
	t.Cleanup(func() {
		_ = unix.IoctlSetInt(int(dir.Fd()), thaw, 0)
		dir.Close()
	})
	must(t, unix.IoctlSetInt(int(dir.Fd()), freeze, 0))
}

const (
	clusterName            = "conch.test"
	defaultCell            = "default"
	otherCell              = "other"
	remoteCell             = "remote"                     // runs on the third node alone
	storedKey, storedValue = "stored", "before-the-fault" // storedKey is also the name of a lock that is held
)

// faultyCluster has three nodes on one port of three loopback addresses. The fault affects the first node.
type faultyCluster struct {
	fault     nodeFault
	faulty    atomic.Bool // the injection of the fault has begun
	faultyAt  time.Time
	bad       *cluster.Node
	addresses []string // the nodes' client addresses
	port      string
	names     []string    // the nodes' names, in the same order
	hostsFile string      // resolves clusterName to all addresses, and nodeHostName to the address of each node
	caFile    string      // empty without TLS and authentication
	tokenDir  string      // has the access token of each cell's administrator, under the cell's name
	operator  *sdk.Client // uses only the good nodes

	disk                   *loopDisk         // the bad node's disk; nil unless the fault needs a disk
	clientProxy, peerProxy *faultproxy.Proxy // in front of the bad node; clientProxy is nil unless the fault needs it

	probeOnce sync.Once
	probeErr  error
}

// badNodeRow is a fault, and the setting in which it occurs.
type badNodeRow struct {
	fault  nodeFault
	leads  bool // the bad node leads all its cells, and otherwise none
	secure bool // the cluster has TLS and authentication
}

// startFaultyCluster starts a cluster that is still healthy.
func startFaultyCluster(t *testing.T, row badNodeRow) *faultyCluster {
	nodes := prepareCluster(t)
	c := &faultyCluster{fault: row.fault, bad: nodes.Nodes()[0], hostsFile: filepath.Join(t.TempDir(), "hosts"), tokenDir: t.TempDir()}
	_, c.port, _ = net.SplitHostPort(c.bad.Endpoint)
	c.peerProxy = faultproxy.To(t, c.bad.Peer)
	for i, n := range nodes.Nodes() {
		address := net.JoinHostPort(nodeIP(i), c.port)
		c.addresses, c.names = append(c.addresses, address), append(c.names, n.Name)
		n.Members = strings.Replace(n.Members, "="+c.bad.Peer, "="+c.peerProxy.Address(), 1)
		n.Env = []string{"CONCH_ADVERTISE_CLIENT=" + address, "CONCH_ALLOW_HOST=" + clusterName + "," + nodeHostName(n.Name)}
		if n == c.bad && row.fault.needsProxy {
			c.clientProxy = faultproxy.Start(t, faultproxy.Config{Address: address, Backend: faultproxy.RoundRobin(n.Endpoint)})
		} else {
			n.Endpoint = address
		}
	}
	c.writeHostsFile(t, "")
	if row.fault.needsDisk {
		c.disk = newLoopDisk(t, c.bad.Name)
		c.bad.Data = filepath.Join(c.disk.mount, "data")
		t.Cleanup(nodes.Close) // before the disk is unmounted
	}
	if row.secure {
		c.startSecurely(t, nodes)
	} else {
		startAll(t, nodes)
	}

	leader := c.names[1]
	if row.leads {
		leader = c.bad.Name
	}
	c.createCell(t, otherCell)
	c.administer(t, otherCell, "leader", "transfer", leader)
	c.administer(t, defaultCell, "leader", "transfer", leader)
	c.operator = c.storeKeyAndLock(t, defaultCell)
	if slices.ContainsFunc(row.fault.forms, func(form endpointForm) bool { return form.cell == remoteCell }) {
		c.createCell(t, remoteCell, "--on", c.names[2])
		c.storeKeyAndLock(t, remoteCell)
	}
	return c
}

func nodeIP(index int) string { return fmt.Sprintf("127.0.0.%d", index+2) }

func nodeHostName(node string) string { return node + "." + clusterName }

// writeHostsFile writes the names of the cluster and of its nodes, except the node omitted. It keeps the file, which callers have mounted.
func (c *faultyCluster) writeHostsFile(t *testing.T, omitted string) {
	ownName, err := os.Hostname() // Java looks it up.
	must(t, err)
	hosts := "127.0.0.1 localhost " + ownName + "\n"
	for i, name := range c.names {
		hosts += nodeIP(i) + " " + clusterName + "\n"
		if name != omitted {
			hosts += nodeIP(i) + " " + nodeHostName(name) + "\n"
		}
	}
	must(t, os.WriteFile(c.hostsFile, []byte(hosts), 0o644))
}

// startSecurely starts the nodes with TLS, and enables authentication.
func (c *faultyCluster) startSecurely(t *testing.T, nodes *cluster.Cluster) {
	ctx, dir := timeoutContext(t, time.Minute), t.TempDir()
	c.caFile = filepath.Join(dir, "nodes-ca.pem")
	create := []string{"certs", "create", "--dir", dir}
	for i, n := range nodes.Nodes() {
		create = append(create, "--node", n.Name+"="+strings.Join([]string{"127.0.0.1", nodeIP(i), clusterName, nodeHostName(n.Name)}, ","))
		file := filepath.Join(dir, n.Name)
		n.Env = append(n.Env, "CONCH_CERT="+file+".pem", "CONCH_KEY="+file+".key", "CONCH_CACERT="+c.caFile)
	}
	must(t, runConch(ctx, "", nil, create...).err())
	must(t, nodes.Launch(ctx))
	env := []string{"CONCH_ENDPOINTS=" + strings.Join(c.addresses, ","), "CONCH_CACERT=" + c.caFile}
	waitForSuccess(t, "a healthy cluster", func() error { return runConch(ctx, "", env, "status", "--check").err() })
	must(t, runConch(ctx, "", env, "auth", "enable", "--now", "--data-dir", c.bad.Data, "--out", c.tokenFile(defaultCell)).err())
}

// tokenFile returns the path of the access token for a cell, or "" without authentication.
func (c *faultyCluster) tokenFile(cell string) string {
	if c.caFile == "" {
		return ""
	}
	return filepath.Join(c.tokenDir, cell)
}

// cellEnv returns the variables with which a caller uses a cell.
func (c *faultyCluster) cellEnv(cell string) []string {
	env := []string{"CONCH_CELL=" + cell}
	if c.caFile != "" {
		env = append(env, "CONCH_CACERT="+c.caFile, "CONCH_CREDENTIAL_FILE="+c.tokenFile(cell))
	}
	return env
}

// administer repeats a command until it succeeds.
func (c *faultyCluster) administer(t *testing.T, cell string, args ...string) {
	ctx, env := timeoutContext(t, time.Minute), append(c.cellEnv(cell), "CONCH_ENDPOINTS="+strings.Join(c.addresses, ","))
	waitForSuccess(t, fmt.Sprint("conch ", args), func() error { return runConch(ctx, "", env, args...).err() })
}

func (c *faultyCluster) createCell(t *testing.T, cell string, flags ...string) {
	if token := c.tokenFile(cell); token != "" {
		flags = append(flags, "--out", token)
	}
	c.administer(t, defaultCell, append([]string{"cells", "create", cell}, flags...)...)
}

// storeKeyAndLock writes storedKey in a cell, and holds the lock of that name. It returns a client that uses only the good nodes.
func (c *faultyCluster) storeKeyAndLock(t *testing.T, cell string) *sdk.Client {
	c.administer(t, cell, "kv", "put", storedKey, storedValue)
	ctx := timeoutContext(t, time.Minute)
	secure, err := trustCAFile(c.caFile)
	must(t, err)
	client, err := sdk.Dial(ctx, sdk.Config{
		Endpoints: c.addresses[1:], IgnoreLeader: true, Cell: cell, TLS: secure, CredentialFile: c.tokenFile(cell),
	})
	must(t, err)
	t.Cleanup(func() { client.Close() })
	session, err := client.NewSession(ctx, sdk.WithTTL(time.Hour))
	must(t, err)
	_, err = session.Lock(ctx, storedKey)
	must(t, err)
	return client
}

// restartBadNode returns as soon as the node accepts connections.
func (c *faultyCluster) restartBadNode(t *testing.T) {
	must(t, c.bad.Start())
	waitFor(t, "the restarted node to accept connections", func() bool {
		conn, err := net.Dial("tcp", c.bad.Endpoint)
		return err == nil && conn.Close() == nil
	})
}
