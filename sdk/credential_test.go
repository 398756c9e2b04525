package sdk

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/bubble"
)

// remoteConn is a connection whose addresses make the peer look like another machine.
type remoteConn struct {
	net.Conn
	from net.IP
}

func (f remoteConn) LocalAddr() net.Addr { return &net.TCPAddr{IP: f.from, Port: 40000} }
func (remoteConn) RemoteAddr() net.Addr  { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 7654} }

func TestCredentialFileMustBePrivateAndWellFormed(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	write := func(text string, mode os.FileMode) {
		t.Helper()
		_ = os.Remove(file)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(file, mode); err != nil { // Chmod sets the mode regardless of the umask.
			t.Fatal(err)
		}
	}
	c := Config{CredentialFile: file}
	for _, x := range []struct {
		text string
		mode os.FileMode
		want string // expected in the error message
	}{
		{"conch_first\n", 0o600, ""},
		{"conch_second", 0o440, ""},
		{"\ufeffconch_third\r\n", 0o600, ""},
		{"conch_secret", 0o644, "chmod 600"},
		{" \n", 0o600, "one credential"},
		{strings.Repeat("x", maxCredentialBytes+1), 0o600, "at most"},
	} {
		write(x.text, x.mode)
		text, err := c.Credential(nil)
		if x.want == "" || (x.mode == 0o644 && runtime.GOOS == "windows") { // Windows has no permission bits.
			if want := strings.Trim(x.text, "\ufeff\r\n"); err != nil || text != want {
				t.Errorf("file %.10q: Credential returned %q and the error %v, want %q and no error", x.text, text, err, want)
			}
			continue
		}
		if err == nil || !strings.Contains(err.Error(), x.want) {
			t.Errorf("file %.10q, mode %o: Credential returned %v, want an error that says %q", x.text, x.mode, err, x.want)
		}
		if err != nil && strings.Contains(err.Error(), "secret") {
			t.Errorf("file %.10q, mode %o: the error %q reveals the credential", x.text, x.mode, err)
		}
	}
	write("\xff\xfee\x00y\x00.\x00a\x00.\x00\r\x00\n\x00", 0o600)
	if text, err := c.Credential(nil); err != nil || text != "ey.a." {
		t.Errorf("UTF-16 file: Credential returned %q and the error %v, want \"ey.a.\" and no error", text, err)
	}
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Credential(nil); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Credential with a missing file returned %v, want os.ErrNotExist", err)
	}
	for _, secret := range []string{"conch_" + strings.Repeat("a", 77), "eyJ" + strings.Repeat("a", 77)} {
		c := Config{CredentialFile: secret}
		_, err := c.Credential(nil)
		if err == nil || !strings.Contains(err.Error(), "write it to a file") {
			t.Errorf("with a token as CredentialFile, Credential returned the error %v, want one that says \"write it to a file\"", err)
		}
		if err != nil && strings.Contains(err.Error(), secret) {
			t.Errorf("with a token as CredentialFile, the error is %q, want it not to contain the token", err)
		}
	}
}

// TestWorldReadableCredentialIsAcceptedFromKubernetesMount checks that a world-readable credential file is accepted only if Kubernetes
// mounted it. Kubernetes lets all users of a container read a mounted Secret.
func TestWorldReadableCredentialIsAcceptedFromKubernetesMount(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows has no permission bits")
	}
	for _, x := range []struct {
		folder string
		mode   os.FileMode
		ok     bool
	}{
		{"..2026_01_31_08_15_00.123", 0o644, true},
		{"..2026_01_31_08_15_00.123", 0o646, false},
		{"..data", 0o444, true},
		{"..mine", 0o644, false},
		{"data", 0o644, false},
	} {
		dir := t.TempDir()
		t.Chdir(dir)
		file := filepath.Join(dir, x.folder, "token")
		err := errors.Join(os.Mkdir(x.folder, 0o700), os.WriteFile(file, []byte("conch_secret"), 0o600),
			os.Chmod(file, x.mode), os.Symlink(x.folder+"/token", "token"))
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range []string{"token", file, "../" + filepath.Base(dir) + "/token"} {
			c := Config{CredentialFile: path}
			_, err := c.Credential(nil)
			if (err == nil) != x.ok {
				t.Errorf("%s in %s, mode %o: Credential returned the error %v, want %s",
					path, x.folder, x.mode, err, map[bool]string{true: "no error", false: "an error"}[x.ok])
			}
			if want := "readable or writable by all users"; err != nil && !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%s in %s, mode %o: the error is %q, want it to say %q", path, x.folder, x.mode, err, want)
			}
		}
	}
}

// TestCredentialForRemoteHostRequiresTLSByDefault checks that a credential is sent without TLS only to the local machine, unless
// the configuration allows more.
func TestCredentialForRemoteHostRequiresTLSByDefault(t *testing.T) {
	get := func() (string, error) { return "secret", nil }
	for _, x := range []struct {
		what   string
		config Config
		sent   bool
	}{
		{"plain text", Config{GetCredential: get}, false},
		{"TLS", Config{GetCredential: get, TLS: &tls.Config{}}, true},
		{"no TLS at this time", Config{GetCredential: get, GetTLS: func() *tls.Config { return nil }}, false},
		{"allowed", Config{GetCredential: get, PlainCredential: true}, true},
	} {
		text, err := x.config.Credential(remoteConn{})
		if (err == nil) != x.sent || (text != "") != x.sent {
			want := "no credential and an error"
			if x.sent {
				want = "the credential and no error"
			}
			t.Errorf("%s: Credential returned %q and the error %v, want %s", x.what, text, err, want)
		}
		if err != nil && !strings.Contains(err.Error(), "in plain text") {
			t.Errorf("%s: the error is %q, want it to say \"in plain text\"", x.what, err)
		}
	}
	plain := Config{GetCredential: get}
	if text, err := plain.Credential(remoteConn{from: net.IPv4(192, 0, 2, 1)}); text == "" || err != nil {
		t.Errorf("for a local address, Credential returned %q and the error %v, want \"secret\" and no error", text, err)
	}
}

// TestDialFailsAtOnceWithWrongCredential checks that Dial fails at once, not after its timeout, if the credential is rejected.
func TestDialFailsAtOnceWithWrongCredential(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFakeCell(t, "n1:1", "n2:1", "n3:1")
		f.credential = "right"
		cfg := f.clientConfig()
		cfg.GetCredential = func() (string, error) { return "wrong", nil }
		began := time.Now()
		if _, err := Dial(t.Context(), cfg); !errors.Is(err, ErrUnauthenticated) || time.Since(began) > time.Second {
			t.Errorf("Dial returned %v after %v, want ErrUnauthenticated within 1s", err, time.Since(began))
		}
		f.wg.Wait()
	})
}

// TestLocksSurviveCredentialReplacement checks that the client reads a new credential when it next connects, and keeps its sessions and
// locks until their deadlines while it waits for that credential.
func TestLocksSurviveCredentialReplacement(t *testing.T) {
	shown := atomic.Value{}
	shown.Store("old")
	withCredential := func(c *Config) { c.GetCredential = func() (string, error) { return shown.Load().(string), nil } }
	withFakeCell(t, withCredential, func(t *testing.T, f *fakeCell, c *Client) {
		l := mustLock(t, mustOpenSession(t, c), "job")
		f.mu.Lock()
		f.credential = "new"
		f.mu.Unlock()
		f.disconnectAll()
		f.restoreNodes()
		time.Sleep(3 * time.Second) // virtual time
		if l.Err() != nil {
			t.Fatalf("the lock ended with %v while the old credential was rejected, want it held until its deadline", l.Err())
		}
		shown.Store("new")
		time.Sleep(30 * time.Second)
		if l.Err() != nil {
			t.Errorf("the lock ended with %v, want it to stay held because the credential was replaced in time", l.Err())
		}
	})
}

// TestRejectedCredentialFailsWatchesAndSessions checks that if the cell keeps rejecting the credential, watches fail with that error,
// and the error of a lost session mentions it.
func TestRejectedCredentialFailsWatchesAndSessions(t *testing.T) {
	withCredential := func(c *Config) { c.GetCredential = func() (string, error) { return "old", nil } }
	withFakeCell(t, withCredential, func(t *testing.T, f *fakeCell, c *Client) {
		l := mustLock(t, mustOpenSession(t, c), "job")
		ended := make(chan error, 1)
		go func() {
			for _, err := range c.Watch(t.Context(), One("k")) {
				ended <- err
			}
		}()
		time.Sleep(time.Second) // virtual time
		f.mu.Lock()
		f.credential = "new"
		f.mu.Unlock()
		f.disconnectAll()
		f.restoreNodes()
		time.Sleep(credentialRetryTimeout - time.Second)
		if len(ended) > 0 {
			t.Errorf("the watch ended with %v before credentialRetryTimeout, want it to keep retrying", <-ended)
		}
		if err := l.Err(); !errors.Is(err, ErrSessionExpired) || !strings.Contains(err.Error(), "rejects the client") {
			t.Errorf("the lock has the error %v, want ErrSessionExpired with \"rejects the client\"", err)
		}
		time.Sleep(5 * time.Second)
		if len(ended) == 0 {
			t.Error("the watch still waits after credentialRetryTimeout, want ErrUnauthenticated")
		} else if err := <-ended; !errors.Is(err, ErrUnauthenticated) {
			t.Errorf("the watch ended with %v, want ErrUnauthenticated", err)
		}
	})
}
