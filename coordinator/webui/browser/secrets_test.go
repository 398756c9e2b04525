package browser

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/internal/clusterurl"
)

// addOperator enables authentication, and returns an access token of the operator ann. Her password is right-horse.
func (w *uiHarness) addOperator() string {
	w.t.Helper()
	dir := w.t.TempDir()
	admin, ann, password := filepath.Join(dir, "admin"), filepath.Join(dir, "ann"), filepath.Join(dir, "password")
	w.enableAuth(admin)
	w.runSteps(
		func() error { return os.WriteFile(password, []byte("right-horse\n"), 0o600) },
		w.conch("--credential-file", admin, "auth", "credential", "create", "ann", "--out", ann),
		w.conch("--credential-file", admin, "auth", "grant", "add", "operator", "ann"),
		w.conch("--credential-file", admin, "auth", "password", "set", "ann", "--password-file", password),
	)
	token, err := os.ReadFile(ann)
	if err != nil {
		w.t.Fatal(err)
	}
	return strings.TrimSpace(string(token))
}

// submitLogin fills in the login form, whose fields must be empty, and submits the form.
func submitLogin(tab *Tab, name, secret string) func() error {
	return func() error {
		return runInOrder(
			click(tab, "#identity", ""), typeText(tab, name), pressKeys(tab, "Tab"), paste(tab, secret),
			click(tab, ".login button", "Log in"),
		)
	}
}

func TestLogOutEndsLogin(t *testing.T) {
	w := newUIHarness(t)
	w.holdLock("ci-runner-07", "deploy")
	w.addOperator()
	// logInAndCopy logs in with a password, and returns a step that checks that a copy of the tab is logged out.
	logInAndCopy := func(w *uiHarness, tab *Tab) func() error {
		w.runSteps(submitLogin(tab, "ann", "right-horse"), waitForText(tab, "Held by ci-runner-07"))
		storage, err := evalValue[string](tab, "JSON.stringify(sessionStorage)")
		if err != nil {
			w.t.Fatal(err)
		}
		return func() error {
			duplicate := w.openTab(0, "#/lock/deploy", desktop)
			return runInOrder(
				waitForText(duplicate, "Log in to Conch"), runScript(duplicate, "Object.assign(sessionStorage, "+storage+")"),
				click(duplicate, "nav a", "Locks"), waitForText(duplicate, "is invalid, expired or revoked"),
			)
		}
	}
	const showsNothingOfAnn = "!/ann Log out|ci-runner-07|Locks\\s1/.test(document.body.innerText)"
	w.run("the token is revoked", func(w *uiHarness) {
		tab := w.openTab(0, "#/lock/deploy", desktop)
		checkCopy := logInAndCopy(w, tab)
		w.runSteps(
			interceptCalls(tab, "/ChangeRights", "send().finally(() => { window.hasResponse = true; })"),
			click(tab, "#who button", ""), waitForText(tab, "Log in to Conch"), waitUntil(tab, "window.hasResponse"), checkCopy,
			waitUntil(tab, showsNothingOfAnn),
		)
	})
	w.run("without a connection", func(w *uiHarness) {
		tab := w.openTab(0, "#/lock/deploy", desktop)
		checkCopy := logInAndCopy(w, tab)
		w.runSteps(
			interceptCalls(tab, "", "Promise.reject(new TypeError('offline'))"), click(tab, "#who button", ""),
			waitUntil(tab, showsNothingOfAnn), waitForText(tab, "has not confirmed the logout"),
			runScript(tab, "window.intercept = false"), waitForText(tab, "Log in to Conch"),
			waitForNoText(tab, "has not confirmed"), checkCopy,
		)
	})
	w.run("a failover leaves no login at the first node", func(w *uiHarness) {
		first := w.nodes.Nodes()[0]
		isAtFirst := fmt.Sprintf("location.host === %q", first.Endpoint)
		tab := w.openTab(0, "#/cluster", desktop)
		w.runSteps(
			submitLogin(tab, "ann", "right-horse"), waitForText(tab, "(3 of 3 up)"), first.Kill, waitUntil(tab, "!("+isAtFirst+")"),
			first.Start, submitLogin(tab, "ann", "right-horse"), waitForText(tab, "(3 of 3 up)"),
			click(tab, "#who button", ""), waitForText(tab, "Log in to Conch"),
			runScript(tab, "history.back()"), waitUntil(tab, isAtFirst+" && document.querySelector('.login') && !sessionStorage.length"),
		)
	})
}

func TestLoginFormExplainsWrongSecretsAndAcceptsOutputOfAccess(t *testing.T) {
	w := newUIHarness(t)
	token := w.addOperator()
	address := clusterurl.URL{Token: token, Endpoints: w.nodes.Endpoints()}.Text()
	asJSON := fmt.Sprintf("{\n  \"identity\": \"ann\",\n  \"token\": %q,\n  \"url\": %q\n}\n", token, address)
	mistyped := token[:len(token)-7] + "aaaaaaa"
	for name, c := range map[string]struct{ secret, message string }{
		"not ASCII": {"my€pass", "This is not an access token"}, "a password alone": {"right-horse", "enter your user name too"},
		"truncated": {address[:40], "missing or incomplete"}, "mistyped": {mistyped, "incomplete or mistyped"},
	} {
		w.run(name, func(w *uiHarness) {
			tab := w.openTab(0, "", desktop)
			w.runSteps(
				submitLogin(tab, "", c.secret), waitUntil(tab, element(".login [role=alert]", c.message)),
				waitUntil(tab, "!/file|CONCH_/.test(document.querySelector('.login').innerText) && !sessionStorage.length"),
				submitLogin(tab, "", token), waitForText(tab, "ann Log out"),
			)
		})
	}
	for name, fields := range map[string][2]string{
		"URL": {"", address}, "JSON": {"", asJSON}, "URL beside a name": {"bob", address}, "URL as the name": {address, "x"},
	} {
		w.run(name, func(w *uiHarness) {
			tab := w.openTab(0, "", desktop)
			w.runSteps(
				submitLogin(tab, fields[0], fields[1]), waitForText(tab, "ann Log out"),
				click(tab, "#search", ""), paste(tab, address), pressKeys(tab, "Enter"), click(tab, "#who button", ""),
				waitUntil(tab, fmt.Sprintf("document.querySelector('.login') && !location.href.includes(%q)", token)),
			)
			if urls := strings.Join(tab.requestURLs(), " "); strings.Contains(urls, token) {
				w.t.Errorf("the browser requested %s, want no address with the token", urls)
			}
		})
	}
}
