package browser

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestUIOffersOnlyPermittedActionsAfterLogin checks that the web UI asks for a login when access control is enabled, and offers the actions
// that the user is permitted to perform.
func TestUIOffersOnlyPermittedActionsAfterLogin(t *testing.T) {
	w := newUIHarness(t)
	w.holdLock("ci-runner-07", "deploy")
	dir := t.TempDir()
	admin := filepath.Join(dir, "admin")
	w.enableAuth(admin)
	secret := map[string]string{}
	for _, role := range []string{"reader", "operator"} {
		file := filepath.Join(dir, role)
		w.runSteps(
			func() error {
				return w.runConch("--credential-file", admin, "auth", "credential", "create", "some-"+role, "--out", file)
			},
			func() error {
				return w.runConch("--credential-file", admin, "auth", "grant", "add", role, "some-"+role)
			},
		)
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		secret[role] = strings.TrimSpace(string(text))
	}
	login := func(tab *Tab, token string) func() error {
		return func() error {
			return runInOrder(waitUntil(tab, "document.getElementById('token')"),
				func() error { return tab.eval("document.getElementById('token').focus()") },
				pressKeys(tab, append(strings.Split(token, ""), "Enter")...))
		}
	}
	password := filepath.Join(dir, "password")
	w.runSteps(
		func() error { return os.WriteFile(password, []byte("right-horse\n"), 0o600) },
		func() error {
			return w.runConch("--credential-file", admin, "auth", "password", "set", "some-reader", "--password-file", password)
		},
	)
	named := func(tab *Tab, name, password string) func() error {
		return func() error {
			keys := append(append(strings.Split(name, ""), "Tab"), append(strings.Split(password, ""), "Enter")...)
			return runInOrder(waitUntil(tab, "document.getElementById('identity')"),
				func() error { return tab.eval("document.getElementById('identity').select()") }, pressKeys(tab, keys...))
		}
	}
	tab := w.openTab(0, "#/lock/deploy", desktop)
	w.runSteps(
		waitForText(tab, "This view requires authentication."), login(tab, "conch_wrong"),
		waitUntil(tab, "document.querySelector('.login [role=alert]').textContent.includes('token')"),
		waitUntil(tab, "document.getElementById('token').value === ''"),
		login(tab, secret["reader"]), waitForText(tab, "Held by ci-runner-07"), waitForText(tab, "requires the break permission"),
		waitUntil(tab, "!document.querySelector('[data-break]')"),
		switchView(tab, "4"), waitForText(tab, "Permission denied"), clickElement(tab, "main button"),
		login(tab, secret["operator"]), waitForText(tab, "holds deploy"), switchView(tab, "2"), clickElement(tab, "main td a"),
		pressKeys(tab, "Tab"), clickElement(tab, "[data-break]"), confirmDialog(tab, "m"),
		waitForText(tab, "Lock broken: ci-runner-07 no longer holds it."),
		clickElement(tab, "#who button"), named(tab, "some-reader", "wrong-horse"), waitForText(tab, "the name or the password is wrong"),
		named(tab, "some-reader", "right-horse"), waitForText(tab, "some-reader Log out"),
	)
	cookies, err := evalValue[string](tab, "document.cookie + JSON.stringify(localStorage)")
	if err != nil || strings.Contains(cookies, "conch_") {
		t.Errorf("cookies and localStorage contain %q, error %v, want no access token and no error", cookies, err)
	}
}
