package authn

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"
)

// TestPeerUIDIsKnownOnlyForLocalConnections checks that the operating system reports the user of a connection whose peer is on
// this machine, and of no other connection.
func TestPeerUIDIsKnownOnlyForLocalConnections(t *testing.T) {
	for _, address := range []string{"127.0.0.1:0", "[::1]:0", "[::]:0"} {
		l, err := net.Listen("tcp", address)
		if err != nil {
			t.Logf("%s: %v", address, err) // a machine without IPv6
			continue
		}
		defer l.Close()
		to := l.Addr().(*net.TCPAddr)
		if to.IP.IsUnspecified() {
			to.IP = net.IPv4(127, 0, 0, 1) // the listener sees this address as an IPv4-mapped IPv6 address
		}
		client, err := net.DialTCP("tcp", nil, to)
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		server, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer server.Close()
		local, remote := server.LocalAddr().(*net.TCPAddr).AddrPort(), server.RemoteAddr().(*net.TCPAddr).AddrPort()
		if uid, err := peerUID(local, remote); uid != os.Getuid() || err != nil {
			t.Errorf("%s: peerUID returned the UID %d and the error %v, want %d and no error", address, uid, err, os.Getuid())
		}
		if _, err := peerUID(remote, local); err != nil { // look up the local end of the connection
			t.Errorf("%s: peerUID of the server's end failed: %v", address, err)
		}
		if err := client.CloseWrite(); err != nil {
			t.Fatal(err)
		}
		if uid, err := peerUID(local, remote); !strings.Contains(fmt.Sprint(err), "the client closed the connection") {
			t.Errorf("%s: peerUID of a closed connection returned the UID %d and the error %v, want \"the client closed the connection\"",
				address, uid, err)
		}
		if _, err := peerUID(local, netip.MustParseAddrPort("203.0.113.9:40000")); err != errRemoteClient {
			t.Errorf("%s: peerUID of a remote address returned the error %v, want errRemoteClient", address, err)
		}
	}
}
