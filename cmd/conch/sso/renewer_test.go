package sso

import (
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/openid"
	"github.com/conch-lock/conch/testkit/poll"
)

// savedLogin starts a provider, and saves a login whose token "old" was issued five hours ago and expires after validFor.
func savedLogin(t *testing.T, validFor time.Duration) (*openid.Provider, File) {
	t.Parallel()
	p, file := openid.New(t), File(filepath.Join(t.TempDir(), "login"))
	p.Refresh = "first"
	err := file.Save(t.Context(), &Login{
		Provider: Provider{Name: "work", URL: p.URL, ClientID: p.ClientID, CACerts: p.Authorities()},
		Token:    "old", RefreshToken: p.Refresh, Issued: time.Now().Add(-5 * time.Hour), Expires: time.Now().Add(validFor),
	})
	if err != nil {
		t.Fatal(err)
	}
	return p, file
}

// requireRenewedOnce checks that the saved login holds the result of the provider's only renewal.
func requireRenewedOnce(t *testing.T, p *openid.Provider, file File) {
	t.Helper()
	l, err := file.read()
	renewals := p.Count("refresh_token")
	if err != nil {
		t.Fatalf("cannot read the saved login: %v", err)
	}
	if renewals != 1 {
		t.Fatalf("the provider got %d renewals, want 1", renewals)
	}
	if l.Token == "old" {
		t.Fatal("the saved login still has the old token after the renewal, want the renewed token")
	}
	if l.RefreshToken != p.Refresh {
		t.Fatalf("the saved refresh token is %q, want the provider's %q", l.RefreshToken, p.Refresh)
	}
}

func TestConcurrentCommandsShareOneTokenRenewal(t *testing.T) {
	p, file := savedLogin(t, -time.Hour)
	var commands sync.WaitGroup
	for range 8 {
		commands.Go(func() {
			r := &Renewer{File: file}
			defer r.Close(func() {})
			if token, err := r.Token(); err != nil || token == "old" {
				t.Errorf("Token = %q, error %v, want a renewed token and no error", token, err)
			}
		})
	}
	commands.Wait()
	requireRenewedOnce(t, p, file)
}

// TestValidTokenIsUsedWhileProviderHangs checks that a valid token is used at once, and that the next command does not try again.
func TestValidTokenIsUsedWhileProviderHangs(t *testing.T) {
	p, file := savedLogin(t, time.Hour)
	p.Before = func(r *http.Request) { <-r.Context().Done() }
	for _, renews := range []bool{true, false} {
		r := &Renewer{File: file}
		token, err := r.Token()
		r.mu.Lock()
		running := r.running != nil
		r.mu.Unlock()
		if token != "old" || err != nil {
			t.Errorf("Token = %q, error %v, want the old token and no error", token, err)
		}
		if running != renews {
			state := map[bool]string{true: "running", false: "not running"}
			t.Errorf("after Token returned, a renewal is %s, want it %s", state[running], state[renews])
		}
		r.Close(func() { t.Error("Close waits for the renewal, want no wait because no refresh token was sent") })
	}
}

func TestCloseAndProcessExitWaitForInFlightTokenRenewal(t *testing.T) {
	p, file := savedLogin(t, time.Hour)
	received, respond := make(chan struct{}), make(chan struct{})
	p.Before = func(r *http.Request) {
		if r.URL.Path == "/token" {
			close(received)
			<-respond
		}
	}
	var exitDelays atomic.Int32
	r := &Renewer{File: file, DelayExit: func() func() {
		exitDelays.Add(1)
		return func() { exitDelays.Add(-1) }
	}}
	if token, err := r.Token(); token != "old" || err != nil {
		t.Fatalf("Token = %q, error %v, want the old token and no error", token, err)
	}
	<-received
	during := exitDelays.Load()
	r.Close(func() { close(respond) })
	requireRenewedOnce(t, p, file)
	if after := exitDelays.Load(); during != 1 || after != 0 {
		t.Errorf("%d DelayExit calls were outstanding during the renewal request and %d after it, want 1 and 0", during, after)
	}
}

// TestLoginIsRenewedInTheBackground checks that a long-running command keeps its login fresh between two connections.
func TestLoginIsRenewedInTheBackground(t *testing.T) {
	p, file := savedLogin(t, time.Hour)
	p.TokenLifetime = 2 * time.Second
	r := &Renewer{File: file}
	if _, err := r.Token(); err != nil {
		t.Fatal(err)
	}
	poll.Eventually(t, "two renewals", func() bool { return p.Count("refresh_token") >= 2 })
	r.Close(func() {})
	if p.Reused > 0 {
		t.Errorf("the provider received an already used refresh token %d times, want 0", p.Reused)
	}
}

// TestRotatedRefreshTokenIsSavedFromResponseWithoutIDToken checks that a rotated refresh token is saved even if the response is otherwise
// unusable.
func TestRotatedRefreshTokenIsSavedFromResponseWithoutIDToken(t *testing.T) {
	p, file := savedLogin(t, -time.Hour)
	p.Token = func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(`{"refresh_token": "second"}`)) }
	r := &Renewer{File: file}
	_, err := r.Token()
	r.Close(func() {})
	if err == nil || !strings.Contains(err.Error(), "run conch login --sso") {
		t.Errorf("Token of an expired login returned %v, want a hint to run conch login --sso", err)
	}
	if l, err := file.read(); err != nil || l.RefreshToken != "second" {
		t.Errorf("the saved login is %+v, error %v, want the refresh token \"second\" and no error", l, err)
	}
}

// TestLogoutDuringRenewalReturnsRotatedRefreshToken checks that a logout gets the newest refresh token to revoke, and that no login is
// left.
func TestLogoutDuringRenewalReturnsRotatedRefreshToken(t *testing.T) {
	p, file := savedLogin(t, time.Hour)
	received := make(chan struct{})
	p.Before = func(r *http.Request) {
		if r.URL.Path == "/token" {
			close(received)
		}
	}
	r := &Renewer{File: file}
	if _, err := r.Token(); err != nil {
		t.Fatal(err)
	}
	<-received
	removed, err := file.Remove(t.Context())
	r.Close(func() {})
	left, _ := filepath.Glob(string(file) + "*")
	if err != nil {
		t.Fatalf("Remove failed: %v", err)
	}
	if removed.RefreshToken == "first" {
		t.Error("Remove returned the refresh token from before the renewal, want the newest")
	}
	if len(left) > 0 {
		t.Errorf("the files %q remain after the logout, want none", left)
	}
}
