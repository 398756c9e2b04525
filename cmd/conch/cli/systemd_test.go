package cli

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"
)

// fakeSystemd is a service manager that receives the notifications of conch serve.
type fakeSystemd struct {
	t    *testing.T
	conn *net.UnixConn
	env  map[string]string
}

func newFakeSystemd(t *testing.T) *fakeSystemd {
	t.Helper()
	dir, err := os.MkdirTemp("", "") // On macOS, t.TempDir is too long for the path of a socket.
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	address := filepath.Join(dir, "notify")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: address, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return &fakeSystemd{t, conn, map[string]string{"NOTIFY_SOCKET": address}}
}

// nextMessage returns the next notification, or "" if none arrives within the timeout.
func (m *fakeSystemd) nextMessage(timeout time.Duration) string {
	m.t.Helper()
	b := make([]byte, 1000)
	if err := m.conn.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		m.t.Fatal(err)
	}
	n, err := m.conn.Read(b)
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		m.t.Fatalf("cannot read from the notification socket: %v", err)
	}
	return string(b[:n])
}

// TestSIGHUPReloadsLogLevel sends SIGHUP to a node that a service manager has started.
func TestSIGHUPReloadsLogLevel(t *testing.T) {
	file := filepath.Join(t.TempDir(), "conch.toml")
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("log-level = \"warn\"\n")
	m := newFakeSystemd(t)
	a, _, errs := newTestApp(nil, nil, m.env)
	var nodes []*fakeNode
	useFakeNodes(a, &nodes, func(*fakeNode) error { return nil })
	ended := make(chan int, 1)
	go func() { ended <- runCommandLine(a, []string{"serve", "--data-dir", "/d", "--config", file}) }()
	hear := func(want string) {
		t.Helper()
		if got := m.nextMessage(10 * time.Second); !strings.HasPrefix(got, want) {
			t.Fatalf("systemd received %q, want the prefix %q; stderr: %s", got, want, errs)
		}
	}
	hangup := func() {
		t.Helper()
		if err := syscall.Kill(os.Getpid(), syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
		hear("RELOADING=1\nMONOTONIC_USEC=")
		hear("READY=1")
	}
	hear("READY=1")
	write("log-level = \"debug\"\nlisten-client = \"127.0.0.1:1\"\n")
	hangup()
	n := nodes[0]
	if level := zerolog.Level(n.level.Load()); level != zerolog.DebugLevel {
		t.Errorf("the log level after the reload is %v, want debug", level)
	}
	write("log-level = \"loud\"\n")
	hangup()
	if level := zerolog.Level(n.level.Load()); level != zerolog.DebugLevel {
		t.Errorf("the log level after reloading an invalid file is %v, want debug as before", level)
	}
	if err := syscall.Kill(os.Getpid(), syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	hear("STOPPING=1")
	if code := <-ended; code != 0 {
		t.Errorf("serve after SIGTERM: got exit code %d and stderr %q, want exit code 0", code, errs)
	}
}

// TestNodeWaitingForPeersSendsStatusAndReadyToSystemd checks that the first of three nodes tells systemd what it is waiting for and
// counts as started, so that `systemctl enable --now` returns and the operator can go on to the next machine.
func TestNodeWaitingForPeersSendsStatusAndReadyToSystemd(t *testing.T) {
	t.Parallel()
	m := newFakeSystemd(t)
	port := freePort(t)
	node := conchCommand("serve", "--data-dir", t.TempDir(), "--name", "n1", "--listen-client", fmt.Sprintf("127.0.0.1:%d", port),
		"--listen-peer", "127.0.0.1:"+strconv.Itoa(port+100),
		"--initial-cluster", fmt.Sprintf("n1=127.0.0.1:%d,n2=127.0.0.1:1,n3=127.0.0.1:2", port+100))
	node.Env = append(node.Env, "NOTIFY_SOCKET="+m.env["NOTIFY_SOCKET"])
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = node.Process.Kill()
		_ = node.Wait()
	}()
	heard := ""
	for !strings.Contains(heard, "READY=1") {
		next := m.nextMessage(waitTimeout)
		if next == "" {
			t.Fatalf("systemd received only %q and then nothing for %v, want READY=1", heard, waitTimeout)
		}
		heard += next + "\n"
	}
	if !strings.Contains(heard, "STATUS=starting: ") ||
		!strings.Contains(heard, "waiting for n2 at 127.0.0.1:1: unreachable, n3 at 127.0.0.1:2") {
		t.Errorf("systemd received %q, want a starting status that lists n2 and n3 as awaited", heard)
	}
}

// TestSystemdWatchdogNotificationsPauseWhileNodeIsStalled checks that a node whose main loop is stalled sends no watchdog notifications.
func TestSystemdWatchdogNotificationsPauseWhileNodeIsStalled(t *testing.T) {
	m := newFakeSystemd(t)
	m.env["WATCHDOG_USEC"] = "60000"
	a, _, errs := newTestApp(nil, nil, m.env)
	var nodes []*fakeNode
	useFakeNodes(a, &nodes, func(*fakeNode) error { return nil })
	ended := make(chan int, 1)
	go func() { ended <- runCommandLine(a, []string{"serve", "--data-dir", "/d"}) }()
	got := m.nextMessage(10 * time.Second)
	for strings.HasPrefix(got, "READY=1") {
		got = m.nextMessage(10 * time.Second)
	}
	if got != "WATCHDOG=1" {
		t.Fatalf("systemd received %q, want WATCHDOG=1", got)
	}
	nodes[0].hangs.Store(true)
	for m.nextMessage(200*time.Millisecond) != "" { // Drain the messages that were already in flight.
	}
	nodes[0].hangs.Store(false)
	if got := m.nextMessage(10 * time.Second); got != "WATCHDOG=1" {
		t.Errorf("systemd received %q after the main loop resumed, want WATCHDOG=1", got)
	}
	if err := syscall.Kill(os.Getpid(), syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if code := <-ended; code != 0 {
		t.Errorf("serve after SIGTERM: got exit code %d and stderr %q, want exit code 0", code, errs)
	}
}
