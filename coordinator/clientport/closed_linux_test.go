package clientport

import (
	"net"
	"testing"

	"github.com/conch-lock/conch/internal/testing/poll"
)

func TestPeerCloseIsDetectedDespiteUnreadData(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = server.Close() }()
	if _, err := client.Write([]byte("request")); err != nil || peerClosed(server) {
		t.Errorf("Write on an open connection = %v, want no error, and peerClosed to be false", err)
	}
	_ = client.Close()
	poll.Eventually(t, "peerClosed to report the close", func() bool { return peerClosed(server) })
}
