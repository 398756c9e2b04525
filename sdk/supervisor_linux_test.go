package sdk

import (
	"context"
	"fmt"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conch-lock/conch/sdk/internal/supervisor"
)

// superviseClient gives c a fake supervisor. The returned function checks the lines that have arrived since its last call.
func superviseClient(t *testing.T, c *Client) (wantLines func(when, want string)) {
	t.Chdir(t.TempDir()) // The path of a socket has a short limit.
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	listener, err := syscall.Socket(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	must(err)
	defer syscall.Close(listener)
	must(syscall.Bind(listener, &syscall.SockaddrUnix{Name: "socket"}))
	must(syscall.Listen(listener, 1))
	conn := supervisor.Connect("socket")
	c.sessions.supervisor = func() *supervisor.Conn { return conn }
	far, _, err := syscall.Accept4(listener, syscall.SOCK_NONBLOCK)
	must(err)
	t.Cleanup(func() { _ = syscall.Close(far) })
	return func(when, want string) {
		t.Helper()
		synctest.Wait()
		buffer := make([]byte, 4096)
		n, _ := syscall.Read(far, buffer)
		if got := string(buffer[:max(n, 0)]); got != want {
			t.Errorf("%s, the supervisor got %q, want %q", when, got, want)
		}
	}
}

func additionOf(s *Session) string { return fmt.Sprintf("+%d %x\n", uint64(s.id), s.nonce) }
func removalOf(s *Session) string  { return fmt.Sprintf("-%d\n", uint64(s.id)) }

func TestSupervisorHearsOfEachEndOfASessionOnce(t *testing.T) {
	for name, end := range map[string]func(*testing.T, *fakeCell, *Session){
		"close":    func(t *testing.T, _ *fakeCell, s *Session) { wantError(t, "Close", s.Close(t.Context()), nil) },
		"operator": func(_ *testing.T, f *fakeCell, s *Session) { f.endSession(s.ID()) },
		"detach": func(t *testing.T, _ *fakeCell, s *Session) {
			_, err := mustLock(t, s, "job").Detach(t.Context(), time.Hour)
			wantError(t, "Detach", err, nil)
		},
	} {
		withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
			wantLines := superviseClient(t, c)
			s := mustOpenSession(t, c)
			wantLines("after the opening", additionOf(s))
			end(t, f, s)
			wantLines("after the end by "+name, removalOf(s))
		})
	}
}

func TestSessionStaysListedUntilItsCloseIsAcknowledged(t *testing.T) {
	withFakeCell(t, nil, func(t *testing.T, f *fakeCell, c *Client) {
		wantLines := superviseClient(t, c)
		s := mustOpenSession(t, c)
		f.disconnectAll()
		<-s.Done()
		wantLines("after the client has given the session up", additionOf(s))
		f.restoreNodes()
		time.Sleep(time.Minute)
		wantLines("after the outage", removalOf(s))
	})
}

func TestSessionWithTheUsersLockDelayIsNotListed(t *testing.T) {
	for name, test := range map[string]struct {
		delay    *time.Duration
		isListed bool
	}{"no": {nil, true}, "a zero": {new(time.Duration(0)), true}, "the default": {new(DefaultLockDelay), false}} {
		withFakeCell(t, func(cfg *Config) { cfg.SessionLockDelay = test.delay }, func(t *testing.T, _ *fakeCell, c *Client) {
			wantLines := superviseClient(t, c)
			wantError(t, "Do", c.Do(t.Context(), "job", func(context.Context, Token) error { return nil }), nil)
			want := ""
			if test.isListed {
				want = additionOf(c.shared.session)
			}
			wantLines("with "+name+" delay in the configuration", want)
		})
	}
}
