package e2e

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/openid"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestSSOLoginIsRenewedUntilLogout logs a user in at an OIDC provider, with a browser and with a device code. The login must be renewed
// before it expires, until the user logs out.
func TestSSOLoginIsRenewedUntilLogout(t *testing.T) {
	tier.Require(t, tier.CI, "waits for logins to be renewed")
	requireShell(t)
	t.Parallel()
	c, p, dir := startCluster(t), openid.New(t), t.TempDir()
	p.OfflineAccess = true
	ctx := timeoutContext(t, 3*time.Minute)
	if err := os.WriteFile(filepath.Join(dir, "ca.pem"), []byte(p.Authorities()), 0o600); err != nil {
		t.Fatal(err)
	}
	env := append(os.Environ(), "XDG_CONFIG_HOME="+dir, "HOME="+dir, "DISPLAY=", "WAYLAND_DISPLAY=",
		"CONCH_ENDPOINTS="+strings.Join(c.Endpoints(), ","), "CONCH_TIMEOUT=30s")
	command := func(args ...string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, binary, args...)
		cmd.Dir, cmd.Env = dir, env
		return cmd
	}
	run := func(want string, args ...string) {
		t.Helper()
		if out, err := command(args...).CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
			t.Fatalf("conch %q printed %q and ended with error %v, want output that contains %q and no error", args, out, err, want)
		}
	}
	run("", "auth", "enable", "--now", "--out", "admin.token")
	run("", "--credential-file", "admin.token", "auth", "issuer", "add", "work", "--url", p.URL,
		"--client-id", p.ClientID, "--claim", "email", "--keys-cacert", "ca.pem")
	run("", "--credential-file", "admin.token", "auth", "grant", "add", "client", "work/ann@work.example")

	loginInBrowser(ctx, t, p, command("login", "--sso"), "work/ann@work.example")
	run("work/ann@work.example", "auth", "whoami")
	run("", "lock", "job", "--", "true")
	if n := p.Count("refresh_token"); n != 0 {
		t.Errorf("the fresh login was renewed %d times, want 0", n)
	}

	p.Lock()
	p.TokenLifetime = 4 * time.Second
	p.ClientSecret = "the-secret"
	p.Unlock()
	if err := os.WriteFile(filepath.Join(dir, "secret"), []byte("the-secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	run("logged in as work/ann@work.example", "login", "--sso", "--code", "work", "--client-secret-file", "secret")
	waitFor(t, "two renewals of the login", func() bool {
		run("work/ann@work.example", "auth", "whoami")
		return p.Count("refresh_token") > 1
	})
	run("logged out", "logout")
	run("anonymous", "auth", "whoami")
	if p.Revoked == "" || p.Revoked != p.Refresh {
		t.Errorf("after the logout, the provider has revoked %q and its refresh token is %q, want them equal and not empty",
			p.Revoked, p.Refresh)
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "conch", "logins", "*")); len(left) > 0 {
		t.Errorf("the saved logins after the logout are %q, want none", left)
	}
}

// browseTo follows a login address as a browser does, and checks that the login succeeds.
func browseTo(ctx context.Context, t *testing.T, client *http.Client, address string) {
	t.Helper()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		t.Fatal(err)
	}
	answer, err := client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	if text, _ := io.ReadAll(answer.Body); !strings.Contains(string(text), "You are logged in") {
		t.Errorf("the browser shows %q, want it to contain \"You are logged in\"", text)
	}
}

// loginInBrowser runs a conch login --sso, follows its address, and checks the identity that it prints.
func loginInBrowser(ctx context.Context, t *testing.T, p *openid.Provider, login *exec.Cmd, identity string) {
	t.Helper()
	out := &strings.Builder{}
	login.Stdout = out
	says, err := login.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := login.Start(); err != nil {
		t.Fatal(err)
	}
	lines, said := bufio.NewScanner(says), ""
	for lines.Scan() {
		said += lines.Text() + "\n"
		if _, address, ok := strings.Cut(lines.Text(), "log in at "); ok {
			browseTo(ctx, t, p.Client(), address)
		}
	}
	if err := login.Wait(); err != nil || !strings.Contains(out.String(), "logged in as "+identity) {
		t.Fatalf("conch login --sso printed %q and ended with error %v, want a login as %s and no error; stderr: %s",
			out, err, identity, said)
	}
}
