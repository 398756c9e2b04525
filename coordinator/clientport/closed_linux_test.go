package clientport

import (
	"net"
	"testing"

	"github.com/conch-lock/conch/testkit/poll"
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
	if _, err := client.Write([]byte("request")); err != nil {
		t.Errorf("Write on an open connection failed: %v", err)
	} else if peerClosed(server) {
		t.Error("peerClosed = true for an open connection with unread data, want false")
	}
	_ = client.Close()
	poll.Eventually(t, "peerClosed to report the close", func() bool { return peerClosed(server) })
}
