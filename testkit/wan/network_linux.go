package wan

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// Local is the endpoint of this process's own namespace. The sites are numbered from 0.
const Local = -1

const (
	maxSites = 16
	// mtu is the size of the largest packet, as on Ethernet.
	mtu = 1500
	// tunPath is the file through which TUN devices are created.
	tunPath = "/dev/net/tun"
	// threadNamespacePath names the network namespace of the calling thread.
	threadNamespacePath = "/proc/thread-self/ns/net"
)

// Config describes a network.
type Config struct {
	Sites int
	// Link is the initial link between any two sites.
	Link Link
	// CongestionControl names the TCP algorithm of all endpoints, such as cubic or bbr. If it is empty, the system's default applies.
	CongestionControl string
}

// Network is a set of sites, and the links between them. The methods are safe for concurrent use.
type Network struct {
	endpoints []*endpoint // Local, and then the sites
	stop      context.CancelFunc
	running   sync.WaitGroup
}

// endpoint is a network namespace with its TUN device.
type endpoint struct {
	address           netip.Addr
	namespace, device *os.File
	outgoing          []*shaper // in the order of Network.endpoints
}

// Check returns why this process cannot create a network, or nil.
func Check() error {
	if os.Geteuid() != 0 {
		return errors.New("emulated sites need root, to create network namespaces")
	}
	if _, err := os.Stat(tunPath); err != nil {
		return fmt.Errorf("emulated sites need TUN devices: %w", err)
	}
	for _, program := range []string{"ip", "nsenter"} {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("emulated sites need iproute2 and util-linux: %w", err)
		}
	}
	return nil
}

// New creates a network. The caller must close the network after everything that uses it has stopped.
func New(cfg Config) (*Network, error) {
	if cfg.Sites < 1 || cfg.Sites > maxSites {
		return nil, fmt.Errorf("the number of sites must be between 1 and %d, got %d", maxSites, cfg.Sites)
	}
	if err := Check(); err != nil {
		return nil, err
	}
	subnet, err := unusedSubnet()
	if err != nil {
		return nil, err
	}
	ctx, stop := context.WithCancel(context.Background())
	n := &Network{stop: stop}
	address := subnet.Addr()
	for site := Local; site < cfg.Sites; site++ {
		address = address.Next()
		e := &endpoint{address: address}
		n.endpoints = append(n.endpoints, e)
		if err := e.create(site != Local, subnet, cfg.CongestionControl); err != nil {
			n.Close()
			return nil, fmt.Errorf("create an emulated site: %w", err)
		}
	}
	for _, from := range n.endpoints {
		for _, to := range n.endpoints {
			s := newShaper()
			from.outgoing = append(from.outgoing, s)
			n.running.Go(func() {
				s.run(ctx, func(data []byte) { _, _ = to.device.Write(data) }) // A failed write is a lost packet.
			})
		}
		n.running.Go(func() { n.forwardPackets(from) })
	}
	for a := range cfg.Sites {
		for b := range a {
			n.SetLink(a, b, cfg.Link)
		}
	}
	return n, nil
}

// subnetsTaken counts the subnets that this process has considered.
var subnetsTaken atomic.Int64

// unusedSubnet returns a private /24 that no interface of this machine uses. The search starts at a place that depends on the PID,
// so that processes which start together choose different subnets.
func unusedSubnet() (netip.Prefix, error) {
	const candidates = 50 * 256
	used, err := net.InterfaceAddrs()
	if err != nil {
		return netip.Prefix{}, err
	}
	for range candidates {
		i := (16*int64(os.Getpid()) + subnetsTaken.Add(1)) % candidates
		subnet := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(200 + i/256), byte(i), 0}), 24)
		if !slices.ContainsFunc(used, func(a net.Addr) bool {
			p, err := netip.ParsePrefix(a.String())
			return err == nil && p.Overlaps(subnet)
		}) {
			return subnet, nil
		}
	}
	return netip.Prefix{}, errors.New("emulated sites need a free subnet between 10.200.0.0 and 10.249.255.0, but all are in use")
}

// create opens the endpoint's namespace, which is new if isolated is set, and configures a TUN device in the namespace.
func (e *endpoint) create(isolated bool, subnet netip.Prefix, congestionControl string) error {
	var name string
	err := onOwnThread(func() (err error) {
		if isolated {
			if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
				return fmt.Errorf("new network namespace: %w", err)
			}
		}
		e.namespace, err = os.Open(threadNamespacePath)
		if err != nil {
			return err
		}
		e.device, name, err = openTUN()
		return err
	})
	if err != nil {
		return err
	}
	route := fmt.Sprintf("route add %v dev %s", subnet, name)
	if congestionControl != "" {
		route += " congctl " + congestionControl
	}
	script := []string{
		fmt.Sprintf("address add %v/32 dev %s", e.address, name),
		fmt.Sprintf("link set %s mtu %d txqueuelen %d up", name, mtu, maxPacketsInFlight),
		route,
	}
	if isolated {
		script = append(script, "link set lo up")
	}
	args := append(e.enter(), "ip", "-batch", "-")
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdin = strings.NewReader(strings.Join(script, "\n") + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("ip %q: %w: %s", script, err, out)
	}
	return nil
}

func (e *endpoint) enter() []string {
	return []string{"nsenter", fmt.Sprintf("--net=/proc/%d/fd/%d", os.Getpid(), e.namespace.Fd())}
}

// openTUN creates a TUN device in the namespace of the calling thread.
func openTUN() (device *os.File, name string, err error) {
	request, err := unix.NewIfreq("conchwan%d")
	if err != nil {
		return nil, "", err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	fd, err := unix.Open(tunPath, unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, "", fmt.Errorf("open %s: %w", tunPath, err)
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		_ = unix.Close(fd)
		return nil, "", fmt.Errorf("create a TUN device: %w", err)
	}
	return os.NewFile(uintptr(fd), tunPath), request.Name(), nil
}

// onOwnThread calls f, which may change the thread's network namespace, and then restores the namespace. Ending the thread instead
// would kill the child processes that the thread has started with a parent-death signal.
func onOwnThread(f func() error) error {
	runtime.LockOSThread()
	original, err := os.Open(threadNamespacePath)
	if err != nil {
		runtime.UnlockOSThread()
		return err
	}
	defer original.Close()
	err = f()
	if stuck := unix.Setns(int(original.Fd()), unix.CLONE_NEWNET); stuck != nil {
		return errors.Join(err, fmt.Errorf("leave a network namespace: %w", stuck)) // No other goroutine may use this thread.
	}
	runtime.UnlockOSThread()
	return err
}

// forwardPackets passes each IPv4 packet of an endpoint to the link to its destination, until the device is closed.
func (n *Network) forwardPackets(from *endpoint) {
	const headerBytes, destinationOffset = 20, 16
	buffer := make([]byte, mtu)
	for {
		size, err := from.device.Read(buffer)
		if err != nil {
			return
		}
		if size < headerBytes || buffer[0]>>4 != 4 {
			continue
		}
		destination := netip.AddrFrom4([4]byte(buffer[destinationOffset:]))
		if to := slices.IndexFunc(n.endpoints, func(e *endpoint) bool { return e.address == destination }); to >= 0 {
			from.outgoing[to].send(slices.Clone(buffer[:size]))
		}
	}
}

func (n *Network) endpoint(site int) *endpoint { return n.endpoints[site-Local] }

// SetLink sets both directions between two endpoints. Each direction has the link's full bandwidth.
func (n *Network) SetLink(a, b int, l Link) {
	n.endpoint(a).outgoing[b-Local].setLink(l)
	n.endpoint(b).outgoing[a-Local].setLink(l)
}

// Address returns the IP address of a site.
func (n *Network) Address(site int) string { return n.endpoint(site).address.String() }

// Enter returns the command prefix that runs a program at a site.
func (n *Network) Enter(site int) []string { return n.endpoint(site).enter() }

// Dial opens a TCP connection from a site to an IP address with a port.
func (n *Network) Dial(ctx context.Context, site int, address string) (conn net.Conn, err error) {
	if _, err := netip.ParseAddrPort(address); err != nil { // With a host name, other threads would create the socket.
		return nil, fmt.Errorf("dial %q from site %d: %w", address, site, err)
	}
	err = onOwnThread(func() (err error) {
		if err := unix.Setns(int(n.endpoint(site).namespace.Fd()), unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("enter site %d: %w", site, err)
		}
		var dialer net.Dialer
		conn, err = dialer.DialContext(ctx, "tcp", address)
		return err
	})
	return conn, err
}

// Close removes the network. A site's namespace disappears with its last process and socket.
func (n *Network) Close() {
	n.stop()
	for _, e := range n.endpoints {
		_ = e.device.Close() // Close accepts a nil file.
		_ = e.namespace.Close()
	}
	n.running.Wait()
}
