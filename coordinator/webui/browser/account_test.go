package browser

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/cdproto/security"
	"github.com/chromedp/chromedp"

	"github.com/conch-lock/conch/testkit/openid"
	"github.com/conch-lock/conch/testkit/poll"
)

// TestSingleSignOnLoginIsRenewedUntilLogout checks that a user logs in through a single sign-on provider, returns to the previous view,
// and stays logged in across renewals until the user logs out.
func TestSingleSignOnLoginIsRenewedUntilLogout(t *testing.T) {
	w, p, dir := newUIHarness(t), openid.New(t), t.TempDir()
	w.allowedHosts = []string{p.URL}
	w.holdLock("ci-runner-07", "deploy")
	p.TokenLifetime, p.OfflineAccess = 4*time.Second, true
	authorities := filepath.Join(dir, "ca.pem")
	if err := os.WriteFile(authorities, []byte(p.Authorities()), 0o600); err != nil {
		t.Fatal(err)
	}
	admin := filepath.Join(dir, "admin")
	w.enableAuth(admin)
	w.runSteps(
		func() error {
			return w.runConch("--credential-file", admin, "auth", "issuer", "add", "work", "--url", p.URL,
				"--client-id", p.ClientID, "--claim", "email", "--keys-cacert", authorities)
		},
		func() error {
			return w.runConch("--credential-file", admin, "auth", "grant", "add", "operator", "work/ann@work.example")
		},
	)
	tab := w.openTab(0, "#/lock/deploy", desktop)
	renewed := func() error {
		before := p.Count("refresh_token")
		poll.Eventually(t, "two renewals of the login", func() bool { return p.Count("refresh_token") >= before+2 })
		return nil
	}
	w.runSteps(
		func() error {
			// The certificate of the provider is not trusted.
			_, err := chromedp.Call(tab.ctx, security.SetIgnoreCertificateErrors, security.SetIgnoreCertificateErrorsParams{Ignore: true})
			return err
		},
		clickElement(tab, ".login [type=button]"), waitForText(tab, "Held by ci-runner-07"),
		waitForText(tab, "work/ann@work.example Log out"),
		waitUntil(tab, "location.hash === '#/lock/deploy' && !location.search"),
		renewed, waitForText(tab, "work/ann@work.example Log out"),
		clickElement(tab, "#who button"), waitForText(tab, "Log in to Conch"), waitUntil(tab, "sessionStorage.length === 0"),
		func() error { return tab.eval("location.href = '/?code=the-code&state=foreign'") },
		waitForText(tab, "it was not started in this tab"),
	)
}
