package supervisor

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"testing"
)

// connectToFake returns both ends of a connection to a supervisor.
func connectToFake(t *testing.T) (*Conn, net.Conn) {
	t.Chdir(t.TempDir()) // The path of a socket has a short limit.
	listener, err := net.Listen("unix", "socket")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	c := Connect("socket")
	if c == nil {
		t.Fatal("Connect returned nil, want a connection")
	}
	far, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = far.Close() })
	return c, far
}

func TestLinesThatDoNotFitAreSentLaterInOrder(t *testing.T) {
	const count = 20_000
	c, far := connectToFake(t)
	nonce := []byte("0123456789abcdef")
	for session := range uint64(count) {
		c.Add(session, nonce)
	}
	if len(c.unsent) == 0 {
		t.Fatalf("all %d lines fit into the socket's buffer, want some left", count)
	}
	lines := bufio.NewReader(far)
	for session := range count {
		c.Flush()
		got, err := lines.ReadString('\n')
		if want := fmt.Sprintf("+%d 30313233343536373839616263646566\n", session); got != want {
			t.Fatalf("got the line %q and the error %v, want %q", got, err, want)
		}
	}
}

func TestBacklogIsLimited(t *testing.T) {
	c, _ := connectToFake(t)
	for range 50_000 {
		c.Add(1<<40, make([]byte, 16))
	}
	if len(c.unsent) > maxUnsentBytes+64 {
		t.Errorf("%d bytes wait, want at most about %d", len(c.unsent), maxUnsentBytes)
	}
}

func TestDeadSupervisorRaisesNoSignal(t *testing.T) {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGPIPE, syscall.SIGWINCH)
	defer signal.Stop(signals)
	c, far := connectToFake(t)
	_ = far.Close()
	c.Remove(1)
	c.Remove(2)
	_ = syscall.Kill(os.Getpid(), syscall.SIGWINCH)
	if got := <-signals; got != syscall.SIGWINCH {
		t.Errorf("got the signal %q, want only the test's own", got)
	}
}

func TestMissingSupervisorIsIgnored(t *testing.T) {
	c := Connect(filepath.Join(t.TempDir(), "missing"))
	if c != nil {
		t.Fatal("Connect returned a connection, want nil")
	}
	c.Add(1, nil)
	c.Remove(1)
	c.Flush()
}
