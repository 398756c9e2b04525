package sso

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/openid"
)

func TestClientSecretServesLoginRenewalAndRevocation(t *testing.T) {
	p := openid.New(t)
	p.ClientSecret = "the secret"
	login := func(secret string) (*Login, error) {
		provider := Provider{URL: p.URL, ClientID: p.ClientID, ClientSecret: secret, CACerts: p.Authorities()}
		return provider.LoginInBrowser(t.Context(), "127.0.0.1:0", func(address string) {
			if strings.Contains(address, "secret") {
				t.Errorf("the browser opens %s, want a URL without the secret", address)
			}
			page, err := p.Client().Get(address)
			if err != nil {
				t.Fatal(err)
			}
			page.Body.Close()
		})
	}
	l, err := login(p.ClientSecret)
	if err != nil {
		t.Fatal(err)
	}
	l.Token, l.Expires = "old", time.Now().Add(-time.Hour)
	r := &Renewer{File: File(filepath.Join(t.TempDir(), "login"))}
	defer r.Close(func() {})
	if err := r.File.Save(t.Context(), l); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Token(); err != nil {
		t.Fatal(err)
	}
	requireRenewedOnce(t, p, r.File)
	if err := l.Revoke(t.Context()); err != nil {
		t.Errorf("the revocation failed: %v", err)
	}
	for _, secret := range []string{"", "wrong"} {
		if _, err := login(secret); !strings.Contains(fmt.Sprint(err), "--client-secret-file") {
			t.Errorf("a login with the secret %q returned the error %v, want one that names --client-secret-file", secret, err)
		}
	}
}
