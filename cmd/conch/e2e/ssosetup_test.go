package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/openid"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestSSOSetupAcceptsValuesFromProvidersConsoles follows each row of the manual's provider table against a mock. A URL that cannot work
// must get its remedy from conch auth issuer add.
func TestSSOSetupAcceptsValuesFromProvidersConsoles(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster and logs in five times")
	t.Parallel()
	c, dir, ctx := startCluster(t), t.TempDir(), timeoutContext(t, 5*time.Minute)
	command := func(args ...string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, binary, args...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "XDG_CONFIG_HOME="+dir, "HOME="+dir, "DISPLAY=", "WAYLAND_DISPLAY=",
			"CONCH_ENDPOINTS="+strings.Join(c.Endpoints(), ","), "CONCH_TIMEOUT=30s")
		return cmd
	}
	if out, err := command("auth", "enable", "--now", "--out", "admin.token").CombinedOutput(); err != nil {
		t.Fatalf("conch auth enable failed with %v: %s", err, out)
	}
	const discovery = "/.well-known/openid-configuration"
	const googleFile = `{"installed":{"client_id":"conch-at-work","project_id":"work","client_secret":"GOCSPX-1"}}`
	for _, x := range []struct {
		name, path, url, claim, secret string // HOST in url stands for the mock's address
		identity, remedy               string // exactly one is set
	}{
		{name: "keycloak", path: "/realms/work", url: "https://HOST/realms/work" + discovery, claim: "sub", identity: "4711"},
		{name: "entra", path: "/tenant/v2.0", url: "https://HOST/tenant/v2.0" + discovery, claim: "oid", identity: "0815"},
		{name: "okta", url: "https://HOST", claim: "sub", identity: "4711"},
		{name: "dex", path: "/dex", url: "https://HOST/dex", claim: "sub", identity: "4711"},
		{name: "google", url: "https://HOST", claim: "sub", secret: "GOCSPX-1", identity: "4711"},
		{name: "domain", url: "HOST", claim: "sub", remedy: "must start with https://"},
		{name: "slash", url: "https://HOST/", claim: "sub", remedy: "without the slash"},
		{name: "no-slash", path: "/", url: "https://HOST", claim: "sub", remedy: "with the slash"},
		{name: "authority", path: "/tenant/v2.0", url: "https://HOST", claim: "oid", remedy: "set --url to the field issuer"},
	} {
		p := openid.New(t)
		p.Path, p.ClientSecret = x.path, x.secret
		must(t, os.WriteFile(filepath.Join(dir, "ca.pem"), []byte(p.Authorities()), 0o600))
		url := strings.Replace(x.url, "HOST", p.Listener.Addr().String(), 1)
		out, err := command("--credential-file", "admin.token", "auth", "issuer", "add", x.name, "--url", url,
			"--client-id", p.ClientID, "--claim", x.claim, "--keys-cacert", "ca.pem").CombinedOutput()
		if x.remedy != "" {
			if !strings.Contains(string(out), x.remedy) {
				t.Errorf("adding the issuer %s printed %q, want the remedy %q", x.name, out, x.remedy)
			}
			continue
		}
		if err != nil {
			t.Fatalf("adding the issuer %s failed with %v: %s", x.name, err, out)
		}
		args := []string{"login", "--sso", x.name}
		if x.secret != "" {
			must(t, os.WriteFile(filepath.Join(dir, "client_secret.json"), []byte(googleFile), 0o600))
			args = append(args, "--client-secret-file", "client_secret.json")
		}
		loginInBrowser(ctx, t, p, command(args...), x.name+"/"+x.identity)
	}
}
