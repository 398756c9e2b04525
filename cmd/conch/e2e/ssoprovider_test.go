package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/oauth2"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// realProvider is the npm package oidc-provider, behind a TLS proxy that can count and hold back requests.
type realProvider struct {
	*httptest.Server
	silent        atomic.Bool            // requests get no response
	tokenRequests atomic.Int32           // the number of responses from the token endpoint
	beforeTokens  atomic.Pointer[func()] // is called before the next response from the token endpoint is passed on
}

func startRealProvider(ctx context.Context, t *testing.T, webUI string) *realProvider {
	t.Helper()
	dir := t.TempDir()
	install := exec.CommandContext(ctx, "npm", "install", "--prefix", dir, "--ignore-scripts", "--no-audit",
		"--no-fund", "oidc-provider@9.18.0")
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("npm install failed: %v\n%s", err, out)
	}
	script, err := os.ReadFile("testdata/oidc-provider.mjs")
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, "main.mjs"), script, 0o600))

	p := &realProvider{Server: httptest.NewUnstartedServer(nil)}
	node := exec.Command("node", filepath.Join(dir, "main.mjs"), "https://"+p.Listener.Addr().String(), webUI)
	node.Stderr = t.Output()
	out, err := node.StdoutPipe()
	must(t, err)
	must(t, node.Start())
	t.Cleanup(func() {
		_ = node.Process.Kill()
		_ = node.Wait()
	})
	backend := &url.URL{Scheme: "http", Host: "127.0.0.1:" + awaitLine(t, out, `listening on (\d+)`)[1]}
	proxy := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(backend)
			r.SetXForwarded()
		},
		ModifyResponse: func(r *http.Response) error {
			if r.Request.URL.Path == "/token" {
				p.tokenRequests.Add(1)
				if f := p.beforeTokens.Swap(nil); f != nil {
					(*f)()
				}
			}
			return nil
		},
	}
	p.Config.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if p.silent.Load() {
			<-r.Context().Done()
			return
		}
		proxy.ServeHTTP(w, r)
	})
	p.StartTLS()
	t.Cleanup(p.Close)
	return p
}

// newBrowser returns an HTTP client with an empty cookie jar.
func (p *realProvider) newBrowser() *http.Client {
	jar, _ := cookiejar.New(nil) // New cannot fail.
	return &http.Client{Transport: p.Client().Transport, Jar: jar}
}

// awaitLine reads lines until one matches pattern, and returns the submatches. The rest of the output is discarded.
func awaitLine(t *testing.T, out io.Reader, pattern string) []string {
	t.Helper()
	var seen []string
	for lines := bufio.NewScanner(out); lines.Scan(); seen = append(seen, lines.Text()) {
		if match := regexp.MustCompile(pattern).FindStringSubmatch(lines.Text()); match != nil {
			go func() { _, _ = io.Copy(io.Discard, out) }() // ends with the process
			return match
		}
	}
	t.Fatalf("the output ended after the lines %q, want a line that matches %q", seen, pattern)
	return nil
}

// fetchBody sends a request, and returns the final response with its body.
func fetchBody(
	ctx context.Context, t *testing.T, client *http.Client, method, address, body string, header http.Header,
) (*http.Response, []byte) {
	t.Helper()
	r, err := http.NewRequestWithContext(ctx, method, address, strings.NewReader(body))
	must(t, err)
	if header != nil {
		r.Header = header
	}
	response, err := client.Do(r)
	must(t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	must(t, err)
	return response, text
}

// TestSSOLoginSurvivesRefreshTokenRotationOfRealOIDCProvider runs single sign-on against oidc-provider, which rotates refresh tokens and
// revokes a login if one is reused.
func TestSSOLoginSurvivesRefreshTokenRotationOfRealOIDCProvider(t *testing.T) {
	tier.Require(t, tier.Frameworks, "installs oidc-provider from npm")
	requireShell(t)
	programs.Require(t, "npm")
	t.Parallel()
	c, dir, ctx := startThreeNodes(t), t.TempDir(), timeoutContext(t, 8*time.Minute)
	webUI := "http://" + c.Endpoints()[0]
	p := startRealProvider(ctx, t, webUI+"/")
	must(t, os.WriteFile(filepath.Join(dir, "ca.pem"),
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: p.Certificate().Raw}), 0o600))
	env := []string{
		"XDG_CONFIG_HOME=" + dir, "HOME=" + dir, "DISPLAY=", "WAYLAND_DISPLAY=",
		"CONCH_ENDPOINTS=" + strings.Join(c.Endpoints(), ","), "CONCH_TIMEOUT=30s",
	}
	run := func(args ...string) error { return runConch(ctx, dir, env, args...).err() }
	// background starts a command, and returns its standard error.
	background := func(args ...string) (*exec.Cmd, io.Reader) {
		cmd := exec.CommandContext(ctx, binary, args...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
		messages, err := cmd.StderrPipe()
		must(t, err)
		must(t, cmd.Start())
		return cmd, messages
	}
	// ageLogin makes the saved login due for renewal. If expired is set, the token also looks expired.
	ageLogin := func(expired bool) {
		files, _ := filepath.Glob(filepath.Join(dir, "conch", "logins", "*.sso"))
		if len(files) != 1 {
			t.Fatalf("the saved logins are %q, want one", files)
		}
		text, err := os.ReadFile(files[0])
		must(t, err)
		var login map[string]any
		must(t, json.Unmarshal(text, &login))
		delete(login, "failed")
		login["issued"] = time.Now().Add(-5 * time.Hour)
		if expired {
			login["expires"] = time.Now().Add(-time.Hour)
		}
		text, _ = json.Marshal(login)
		must(t, os.WriteFile(files[0], text, 0o600))
	}
	// requireSharedRenewal runs concurrent commands that all need a renewal, which works only if the login was not revoked.
	requireSharedRenewal := func() {
		t.Helper()
		ageLogin(true)
		before := p.tokenRequests.Load()
		var commands sync.WaitGroup
		for range 4 {
			commands.Go(func() {
				if err := run("locks", "ls"); err != nil {
					t.Errorf("conch locks ls failed while the login was due for renewal: %v", err)
				}
			})
		}
		commands.Wait()
		if n := p.tokenRequests.Load() - before; n != 1 {
			t.Fatalf("four concurrent commands renewed the login %d times, want once", n)
		}
		if t.Failed() {
			t.FailNow()
		}
	}
	must(t, run("auth", "enable", "--now", "--out", "admin"))
	must(t, run("--credential-file", "admin", "auth", "issuer", "add", "work", "--url", p.URL,
		"--client-id", "conch", "--claim", "sub", "--keys-cacert", "ca.pem"))
	must(t, run("--credential-file", "admin", "auth", "grant", "add", "client", "work/ann"))

	t.Log("the web UI's login")
	checkWebLogin(ctx, t, p, webUI)

	t.Log("login with a device code")
	login, messages := background("login", "--sso", "--code")
	prompt, browser := awaitLine(t, messages, `open (\S+) on any device, and enter the code (\S+)`), p.newBrowser()
	_, page := fetchBody(ctx, t, browser, http.MethodGet, prompt[1], "", nil)
	form := url.Values{
		"user_code": {prompt[2]},
		"confirm":   {"yes"},
		"xsrf":      {string(regexp.MustCompile(`name="xsrf" value="([^"]+)"`).FindSubmatch(page)[1])},
	}
	fetchBody(ctx, t, browser, http.MethodPost, prompt[1], form.Encode(), http.Header{
		"Content-Type": {"application/x-www-form-urlencoded"},
	})
	must(t, login.Wait())
	requireSharedRenewal()

	t.Log("login in a browser")
	login, messages = background("login", "--sso")
	browseTo(ctx, t, p.newBrowser(), awaitLine(t, messages, `log in at (\S+)`)[1])
	must(t, login.Wait())
	requireSharedRenewal()
	requireSharedRenewal()

	for _, args := range [][]string{{"locks", "ls"}, {"kv", "put", "offset", "-1"}, {"lock", "job", "--", "true"}} {
		t.Logf("%q is terminated after it has sent the refresh token", args)
		ageLogin(true)
		rotated, respond := make(chan struct{}), make(chan struct{})
		p.beforeTokens.Store(new(func() {
			close(rotated)
			<-respond
		}))
		terminated, _ := background(args...)
		<-rotated
		must(t, terminated.Process.Signal(syscall.SIGTERM))
		close(respond)
		_ = terminated.Wait() // the command may finish before the signal is raised again
		requireSharedRenewal()
	}

	t.Log("a lock survives the loss of the leader while the provider is silent")
	ageLogin(false)
	p.silent.Store(true)
	holder, messages := background("lock", "job", "--", "sh", "-c", "echo held >&2; until [ -e finish ]; do sleep 0.1; done")
	awaitLine(t, messages, "held")
	killLeaderWithAuth(ctx, t, c, filepath.Join(dir, "admin"))
	must(t, run("lock", "other", "--", "sleep", "11")) // longer than the holder's TTL
	must(t, os.WriteFile(filepath.Join(dir, "finish"), nil, 0o600))
	must(t, holder.Wait())
	p.silent.Store(false)
	requireSharedRenewal()
	must(t, run("logout"))
}

// checkWebLogin sends the requests of the web UI's login, and renews the login from two tabs.
func checkWebLogin(ctx context.Context, t *testing.T, p *realProvider, webUI string) {
	t.Helper()
	account := func(wantStatus int, fields string, args ...any) (result map[string]string) {
		t.Helper()
		body := `{"provider": "work"` + fmt.Sprintf(fields, args...) + "}"
		response, text := fetchBody(ctx, t, p.Client(), http.MethodPost, webUI+"/page/account", body, http.Header{"Origin": {webUI}})
		if response.StatusCode != wantStatus {
			t.Fatalf("POST /page/account returned status %d, want %d: %s", response.StatusCode, wantStatus, text)
		}
		_ = json.Unmarshal(text, &result) // an error response has other types
		return result
	}
	at, verifier := account(http.StatusOK, ""), oauth2.GenerateVerifier()
	response, _ := fetchBody(ctx, t, p.newBrowser(), http.MethodGet, at["address"]+"?"+url.Values{
		"response_type": {"code"}, "client_id": {at["client"]}, "redirect_uri": {webUI + "/"},
		"scope": {at["scope"]}, "prompt": {at["prompt"]},
		"code_challenge": {oauth2.S256ChallengeFromVerifier(verifier)}, "code_challenge_method": {"S256"},
	}.Encode(), "", nil)
	refresh := account(http.StatusOK, `, "code": %q, "verifier": %q`, response.Request.URL.Query().Get("code"), verifier)["refresh_token"]
	for range 2 {
		first, second := account(http.StatusOK, `, "refresh": %q`, refresh), account(http.StatusOK, `, "refresh": %q`, refresh)
		if first["refresh_token"] == refresh || first["refresh_token"] != second["refresh_token"] {
			t.Fatalf("two renewals with the refresh token %q returned %q and %q, want one new token for both",
				refresh, first["refresh_token"], second["refresh_token"])
		}
		refresh = first["refresh_token"]
	}
	account(http.StatusOK, `, "forget": %q`, refresh)
	account(http.StatusUnauthorized, `, "refresh": %q`, refresh)
}
