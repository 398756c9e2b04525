package browser

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/cdproto/security"
	"github.com/chromedp/chromedp"

	"github.com/conch-lock/conch/internal/testing/openid"
	"github.com/conch-lock/conch/internal/testing/poll"
)

// TestAccount: a person logs in with the account at a provider, comes back to the view that was left, and stays logged in
// until the login is ended here and there.
func TestAccount(t *testing.T) {
	w, p, dir := newWorld(t), openid.New(t), t.TempDir()
	w.beside = []string{p.URL}
	w.hold("ci-runner-07", "deploy")
	p.TokenLifetime, p.OfflineAccess = 4*time.Second, true
	authorities := filepath.Join(dir, "ca.pem")
	if err := os.WriteFile(authorities, []byte(p.Authorities()), 0o600); err != nil {
		t.Fatal(err)
	}
	admin := filepath.Join(dir, "admin")
	w.enableRights(admin)
	w.must(
		func() error {
			return w.conch("--credential-file", admin, "auth", "issuer", "add", "work", "--url", p.URL, "--client-id", p.ClientID, "--claim", "email", "--keys-cacert", authorities)
		},
		func() error {
			return w.conch("--credential-file", admin, "auth", "grant", "add", "operator", "work/ann@work.example")
		},
	)
	tab := w.open(0, "#/lock/deploy", desktop)
	renewed := func() error {
		before := p.Count("refresh_token")
		poll.Eventually(t, "two renewals of the login", func() bool { return p.Count("refresh_token") >= before+2 })
		return nil
	}
	w.must(
		func() error {
			_, err := chromedp.Call(tab.ctx, security.SetIgnoreCertificateErrors, security.SetIgnoreCertificateErrorsParams{Ignore: true}) // of the provider
			return err
		},
		click(tab, ".login [type=button]"), sees(tab, "Held by ci-runner-07"), sees(tab, "work/ann@work.example Log out"),
		until(tab, "location.hash === '#/lock/deploy' && !location.search"),
		renewed, sees(tab, "work/ann@work.example Log out"),
		click(tab, "#who button"), sees(tab, "Log in to Conch"), until(tab, "sessionStorage.length === 0"),
		func() error { return tab.eval("location.href = '/?code=the-code&state=foreign'") }, sees(tab, "it was not started in this tab"),
	)
}
