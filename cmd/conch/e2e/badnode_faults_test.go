//go:build linux

package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conch-lock/conch/internal/testing/cluster"
	"github.com/conch-lock/conch/sdk"
)

// nodeFault is a way in which the first node of a cluster fails.
type nodeFault struct {
	name                  string
	needsDisk, needsProxy bool // the node has a file system of its own; clients reach the node through a proxy
	inject                func(*testing.T, *faultyCluster)
}

var nodeFaults = []nodeFault{
	{name: "dead", inject: func(t *testing.T, c *faultyCluster) { must(t, c.bad.Kill()) }},
	{name: "hung", inject: func(t *testing.T, c *faultyCluster) { must(t, c.bad.Signal(syscall.SIGSTOP)) }},
	{name: "cut-off", inject: func(_ *testing.T, c *faultyCluster) { c.peerProxy.setMode(proxyDrops) }}, // It hears no peer.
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
		c.peerProxy.setMode(proxyThrottles)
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
	{name: "closing-proxy", needsProxy: true, inject: func(_ *testing.T, c *faultyCluster) { c.clientProxy.setMode(proxyCloses) }},
	{name: "502-proxy", needsProxy: true, inject: func(_ *testing.T, c *faultyCluster) { c.clientProxy.setMode(proxyAnswers502) }},
}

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
	otherCell              = "other"
	storedKey, storedValue = "stored", "before-the-fault" // storedKey is also the name of a lock that is held
)

// faultyCluster has three nodes on one port of three loopback addresses. The fault affects the first node.
type faultyCluster struct {
	fault     nodeFault
	faultyAt  time.Time
	bad       *cluster.Node
	addresses []string // the nodes' client addresses
	port      string
	hostsFile string      // resolves clusterName to all addresses
	operator  *sdk.Client // uses only the good nodes

	disk                   *loopDisk   // the bad node's disk; nil unless the fault needs a disk
	clientProxy, peerProxy *faultProxy // in front of the bad node; clientProxy is nil unless the fault needs it

	probeOnce sync.Once
	probeErr  error
}

// startFaultyCluster starts a cluster that is still healthy. The bad node leads all cells, or none.
func startFaultyCluster(t *testing.T, fault nodeFault, badNodeLeads bool) *faultyCluster {
	nodes := prepareCluster(t)
	c := &faultyCluster{fault: fault, bad: nodes.Nodes()[0], hostsFile: filepath.Join(t.TempDir(), "hosts")}
	_, c.port, _ = net.SplitHostPort(c.bad.Endpoint)
	c.peerProxy = startFaultProxy(t, "127.0.0.1:0", c.bad.Peer)
	hosts := "127.0.0.1 localhost\n"
	for i, n := range nodes.Nodes() {
		host := fmt.Sprintf("127.0.0.%d", i+2)
		hosts += host + " " + clusterName + "\n"
		address := net.JoinHostPort(host, c.port)
		c.addresses = append(c.addresses, address)
		n.Members = strings.Replace(n.Members, "="+c.bad.Peer, "="+c.peerProxy.address, 1)
		n.Env = []string{"CONCH_ADVERTISE_CLIENT=" + address, "CONCH_ALLOW_HOST=" + clusterName}
		if n == c.bad && fault.needsProxy {
			c.clientProxy = startFaultProxy(t, address, n.Endpoint)
		} else {
			n.Endpoint = address
		}
	}
	must(t, os.WriteFile(c.hostsFile, []byte(hosts), 0o644))
	if fault.needsDisk {
		c.disk = newLoopDisk(t, c.bad.Name)
		c.bad.Data = filepath.Join(c.disk.mount, "data")
		t.Cleanup(nodes.Close) // before the disk is unmounted
	}
	startAll(t, nodes)

	ctx, leader := timeoutContext(t, time.Minute), nodes.Nodes()[1].Name
	if badNodeLeads {
		leader = c.bad.Name
	}
	for _, args := range [][]string{
		{"cells", "create", otherCell}, {"leader", "transfer", leader, "--cell", otherCell}, {"leader", "transfer", leader},
		{"kv", "put", storedKey, storedValue},
	} {
		waitForSuccess(t, fmt.Sprint("conch ", args), func() error {
			return runConch(ctx, "", nil, append(args, endpointsFlag(nodes))...).err()
		})
	}
	var err error
	c.operator, err = sdk.Dial(ctx, sdk.Config{Endpoints: c.addresses[1:], IgnoreLeader: true})
	must(t, err)
	t.Cleanup(func() { c.operator.Close() })
	session, err := c.operator.NewSession(ctx, sdk.WithTTL(time.Hour))
	must(t, err)
	_, err = session.Lock(ctx, storedKey)
	must(t, err)
	return c
}

// restartBadNode returns as soon as the node accepts connections.
func (c *faultyCluster) restartBadNode(t *testing.T) {
	must(t, c.bad.Start())
	waitFor(t, "the node listens", func() bool {
		conn, err := net.Dial("tcp", c.bad.Endpoint)
		return err == nil && conn.Close() == nil
	})
}

// probeHostsFile returns an error if the command wrapper cannot replace /etc/hosts.
func (c *faultyCluster) probeHostsFile(wrapper []string) error {
	c.probeOnce.Do(func() { _, c.probeErr = route{wrapper: wrapper}.runCaller(context.Background(), []string{"true"}) })
	return c.probeErr
}

// proxyMode is what a faultProxy does with connections.
type proxyMode int32

const (
	proxyForwards  proxyMode = iota
	proxyDrops               // connections stay open and carry nothing
	proxyThrottles           // connections carry 40 KiB/s
	proxyCloses
	proxyAnswers502
)

// badGateway has a JSON body, as the errors of API gateways do.
const badGateway = "HTTP/1.1 502 Bad Gateway\r\nContent-Type: application/json\r\nConnection: close\r\nContent-Length: 25\r\n\r\n" +
	`{"message":"Bad Gateway"}`

// faultProxy is a round-robin TCP load balancer without health checks. With one backend it is a proxy that can fail.
type faultProxy struct {
	address string
	mode    atomic.Int32

	forwarding     context.Context // ends when the forwarded connections have to be closed
	stopForwarding context.CancelFunc
}

func startFaultProxy(t *testing.T, address string, backends ...string) *faultProxy {
	listener, err := net.Listen("tcp", address)
	must(t, err)
	p := &faultProxy{address: listener.Addr().String()}
	p.forwarding, p.stopForwarding = context.WithCancel(t.Context())
	var running sync.WaitGroup
	t.Cleanup(func() {
		listener.Close()
		running.Wait()
	})
	running.Go(func() {
		for i := 0; ; i++ {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			running.Go(func() { p.serveConn(client, backends[i%len(backends)]) })
		}
	})
	return p
}

func (p *faultProxy) setMode(mode proxyMode) {
	p.mode.Store(int32(mode))
	if mode == proxyCloses || mode == proxyAnswers502 {
		p.stopForwarding()
	}
}

func (p *faultProxy) serveConn(client net.Conn, backend string) {
	defer client.Close()
	switch proxyMode(p.mode.Load()) {
	case proxyCloses:
		return
	case proxyAnswers502:
		_ = client.SetDeadline(time.Now().Add(5 * time.Second))
		_, _ = client.Read(make([]byte, 4<<10))
		_, _ = io.WriteString(client, badGateway)
		_, _ = io.Copy(io.Discard, client) // Closing with unread data would reset the connection.
		return
	}
	node, err := net.Dial("tcp", backend)
	if err != nil {
		return
	}
	closeBoth := func() {
		client.Close()
		node.Close()
	}
	defer context.AfterFunc(p.forwarding, closeBoth)()
	var directions sync.WaitGroup
	for from, to := range map[net.Conn]net.Conn{client: node, node: client} {
		directions.Go(func() {
			p.forwardData(from, to)
			closeBoth()
		})
	}
	directions.Wait()
}

func (p *faultProxy) forwardData(from, to net.Conn) {
	for buffer := make([]byte, 32<<10); ; {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		switch proxyMode(p.mode.Load()) {
		case proxyDrops:
			continue
		case proxyThrottles:
			time.Sleep(time.Duration(n) * time.Second / (40 << 10))
		}
		if _, err := to.Write(buffer[:n]); err != nil {
			return
		}
	}
}
