package sdk

import (
	"crypto/tls"
	"sync/atomic"
	"testing"
	"time"
)

// TestCredentialIsRenewedBeforeItExpires checks that the client rereads a credential before it expires, and presents the new credential
// on the same connection.
func TestCredentialIsRenewedBeforeItExpires(t *testing.T) {
	read := atomic.Int64{}
	withCredential := func(c *Config) {
		c.GetCredential = func() (string, error) {
			read.Add(1)
			return "token", nil
		}
	}
	withFakeCell(t, withCredential, func(t *testing.T, f *fakeCell, c *Client) {
		f.mu.Lock()
		f.credential, f.credentialMillis = "token", 600_000
		f.mu.Unlock()
		f.disconnectAll()
		f.restoreNodes()
		time.Sleep(5 * time.Second) // virtual time
		before := read.Load()
		time.Sleep(7 * time.Minute)
		if n := read.Load(); n != before {
			t.Errorf("the credential was reread %d times in the first 7 of its 10 minutes, want 0", n-before)
		}
		time.Sleep(12 * time.Minute)
		f.mu.Lock()
		renewals := f.renewals
		f.credential = "another" // The cell rejects the following credentials.
		f.mu.Unlock()
		if n := read.Load() - before; n != 2 || renewals != 2 {
			t.Errorf("in 19 minutes the credential was read %d times and renewed %d times, want 2 each", n, renewals)
		}
		time.Sleep(8*time.Minute + 30*time.Second)
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.renewals < 4 {
			t.Errorf("the client sent %d credential renewals, want at least 4, because a rejected renewal is retried", f.renewals)
		}
	})
}

// TestCredentialExpiryWarnsOncePerToken checks that the application is warned once that its access token expires soon, and is warned
// again after the token was replaced.
func TestCredentialExpiryWarnsOncePerToken(t *testing.T) {
	told := make(chan time.Time, 9)
	withHook := func(c *Config) { c.CredentialExpires = func(at time.Time) { told <- at } }
	withFakeCell(t, withHook, func(t *testing.T, f *fakeCell, c *Client) {
		for i, x := range []struct {
			soon bool
			want int
		}{{true, 1}, {true, 1}, {false, 1}, {true, 2}} {
			f.mu.Lock()
			f.credentialMillis, f.expiresSoon = 24*3600*1000, x.soon
			f.mu.Unlock()
			f.disconnectAll()
			f.restoreNodes()
			time.Sleep(5 * time.Second) // virtual time
			if len(told) != x.want {
				t.Errorf("after connection %d, CredentialExpires was called %d times, want %d", i+1, len(told), x.want)
			}
		}
		if left := time.Until(<-told); left < 23*time.Hour || left > 24*time.Hour {
			t.Errorf("CredentialExpires reported an expiry in %v, want 23h to 24h", left)
		}
	})
}

func TestOnlyUnrenewedJWTCausesWarning(t *testing.T) {
	var warnings atomic.Int64
	withHook := func(c *Config) { c.CredentialExpires = func(time.Time) { warnings.Add(1) } }
	withFakeCell(t, withHook, func(t *testing.T, f *fakeCell, c *Client) {
		setLifetime := func(millis uint64) {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.credentialMillis = millis
		}
		setLifetime(20_000)
		f.disconnectAll()
		f.restoreNodes()
		time.Sleep(time.Minute) // virtual time
		if n := warnings.Load(); n != 0 {
			t.Errorf("a JWT that is renewed caused %d warnings, want none", n)
		}
		setLifetime(1)
		time.Sleep(time.Minute)
		if n := warnings.Load(); n != 1 {
			t.Errorf("a JWT at its end caused %d warnings, want 1", n)
		}
	})
}

func TestOnlyUnrenewedClientCertificateCausesWarning(t *testing.T) {
	for isRenewed, want := range map[bool]int64{false: 1, true: 0} {
		var warnings atomic.Int64
		var secure atomic.Pointer[tls.Config] // The fake cell has no TLS, so the certificate appears after the handshake.
		configure := func(c *Config) { c.GetTLS, c.CredentialExpires = secure.Load, func(time.Time) { warnings.Add(1) } }
		withFakeCell(t, configure, func(t *testing.T, f *fakeCell, c *Client) {
			f.withLock(func() { f.credentialMillis = 60_000 })
			f.disconnectAll()
			f.restoreNodes()
			time.Sleep(5 * time.Second) // virtual time
			f.withLock(func() { f.credentialMillis = 1 })
			if isRenewed {
				secure.Store(&tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{[]byte("new")}}}})
			}
			time.Sleep(time.Minute)
			if n := warnings.Load(); n != want {
				t.Errorf("a certificate (renewed: %v) caused %d warnings, want %d", isRenewed, n, want)
			}
		})
	}
}
