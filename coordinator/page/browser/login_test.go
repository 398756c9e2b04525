package browser

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestLogin: where rights are on, the page asks who is there, and offers the actions that the person may do.
func TestLogin(t *testing.T) {
	w := newWorld(t)
	w.hold("ci-runner-07", "deploy")
	dir := t.TempDir()
	admin := filepath.Join(dir, "admin")
	w.enableRights(admin)
	secret := map[string]string{}
	for _, role := range []string{"reader", "operator"} {
		file := filepath.Join(dir, role)
		w.must(
			func() error {
				return w.conch("--credential-file", admin, "auth", "credential", "create", "some-"+role, "--out", file)
			},
			func() error { return w.conch("--credential-file", admin, "auth", "grant", "add", role, "some-"+role) },
		)
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		secret[role] = strings.TrimSpace(string(text))
	}
	login := func(tab *Tab, token string) func() error {
		return func() error {
			return do(until(tab, "document.getElementById('token')"),
				func() error { return tab.eval("document.getElementById('token').focus()") }, press(tab, append(strings.Split(token, ""), "Enter")...))
		}
	}
	password := filepath.Join(dir, "password")
	w.must(
		func() error { return os.WriteFile(password, []byte("right-horse\n"), 0o600) },
		func() error {
			return w.conch("--credential-file", admin, "auth", "password", "set", "some-reader", "--password-file", password)
		},
	)
	named := func(tab *Tab, name, password string) func() error {
		return func() error {
			keys := append(append(strings.Split(name, ""), "Tab"), append(strings.Split(password, ""), "Enter")...)
			return do(until(tab, "document.getElementById('identity')"),
				func() error { return tab.eval("document.getElementById('identity').select()") }, press(tab, keys...))
		}
	}
	tab := w.open(0, "#/lock/deploy", desktop)
	w.must(
		sees(tab, "This view requires authentication."), login(tab, "conch_wrong"),
		until(tab, "document.querySelector('.login [role=alert]').textContent.includes('token')"), until(tab, "document.getElementById('token').value === ''"),
		login(tab, secret["reader"]), sees(tab, "Held by ci-runner-07"), sees(tab, "requires the break permission"), until(tab, "!document.querySelector('[data-break]')"),
		press(tab, "4"), sees(tab, "Permission denied"), click(tab, "main button"),
		login(tab, secret["operator"]), sees(tab, "holds deploy"), press(tab, "2"), click(tab, "main td a"),
		press(tab, "Tab"), click(tab, "[data-break]"), press(tab, "Tab", "m", "Tab", "Tab", "Enter"), sees(tab, "Lock broken: ci-runner-07 no longer holds it."),
		click(tab, "#who button"), named(tab, "some-reader", "wrong-horse"), sees(tab, "the name or the password is wrong"),
		named(tab, "some-reader", "right-horse"), sees(tab, "some-reader Log out"),
	)
	cookies, err := value[string](tab, "document.cookie + JSON.stringify(localStorage)")
	if err != nil || strings.Contains(cookies, "conch_") {
		t.Errorf("the access token is kept beyond the tab: %s, %v", cookies, err)
	}
}
