package clientport

import (
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestSilenceTimeoutIsSetAsTCPUserTimeout(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if err := (&Conn{raw: client}).EndAfterSilence(7 * time.Second); err != nil {
		t.Fatal(err)
	}
	raw, err := client.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	_ = raw.Control(func(fd uintptr) {
		if ms, err := unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT); ms != 7000 || err != nil {
			t.Errorf("TCP_USER_TIMEOUT is %d ms with the error %v, want 7000 and no error", ms, err)
		}
	})
}
