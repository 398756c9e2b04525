package coordinator

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"golang.org/x/oauth2"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/internal/authn"
	"github.com/conch-lock/conch/testkit/openid"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/testnet"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestSSOLoginSucceedsOnlyWithValidCodeAndWorkingProvider checks that the node exchanges an authorization code for tokens only at the
// issuer, and reports failures promptly.
func TestSSOLoginSucceedsOnlyWithValidCodeAndWorkingProvider(t *testing.T) {
	tier.Require(t, tier.CI, "it waits for the timeout of a provider that hangs")
	p := openid.New(t)
	c := newTestCluster(t, 1, nil)
	atNewestLevel(t, c.nodes[0])
	issuer := func(name string, login bool) *api.RightsChange {
		return &api.RightsChange{Item: &api.RightsItem{Item: &api.RightsItem_Issuer{Issuer: &api.RightsIssuer{
			Name: name, Url: p.URL, Audience: p.ClientID, Claim: "email", Authorities: p.Authorities(), Login: login,
		}}}}
	}
	changePermissions(t, c.nodes[0], issuer("work", true))
	home := "http://" + c.addressOf(0)
	ask := func(origin, body string) (int, string) {
		t.Helper()
		q, err := http.NewRequestWithContext(t.Context(), http.MethodPost, home+"/page/account", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		if origin != "" {
			q.Header.Set("Origin", origin)
		}
		answer, err := testnet.HTTPClient(t).Do(q)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		text, err := io.ReadAll(answer.Body)
		if err != nil {
			t.Fatal(err)
		}
		return answer.StatusCode, string(text)
	}

	// enter makes the provider redirect a browser to an address, which issues the authorization code in the request body
	// good.
	verifier := oauth2.GenerateVerifier()
	good := fmt.Sprintf(`{"provider":"work","code":"the-code","verifier":%q}`, verifier)
	enter := func(redirect string) {
		t.Helper()
		browser := p.Client()
		browser.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
		answer, err := browser.Get(p.URL + "/authorize?" + url.Values{
			"client_id": {p.ClientID}, "scope": {"openid email"}, "redirect_uri": {redirect},
			"code_challenge_method": {"S256"}, "code_challenge": {oauth2.S256ChallengeFromVerifier(verifier)},
		}.Encode())
		if err != nil {
			t.Fatal(err)
		}
		answer.Body.Close()
		if answer.StatusCode != http.StatusFound {
			t.Fatalf("the provider's /authorize responded with status %d, want 302", answer.StatusCode)
		}
	}
	says := func(status int, text string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			_, _ = io.WriteString(w, text)
		}
	}
	for _, x := range []struct {
		what, redirect, origin, body string
		token                        http.HandlerFunc // the provider's token endpoint; nil for a working endpoint
		status                       int
		want                         string
	}{
		{"where to log in", home, home, `{"provider":"work"}`, nil, 200, `"address":"` + p.URL + `/authorize"`},
		{"the code", home, home, good, nil, 200, `"id_token":"ey`},
		{"a wrong code", home, home, `{"provider":"work","code":"x","verifier":"y"}`, nil, 401, "rejected the login"},
		{"a code that was sent elsewhere", "https://elsewhere.example", home, good, nil, 401, "rejected the login"},
		{
			"a page of another site", "https://elsewhere.example", "https://elsewhere.example", good, nil,
			403, "cross-origin request detected",
		},
		{"no page", home, "", good, nil, 400, "conch login --sso"},
		{"another provider", home, home, `{"provider":"https://127.0.0.1"}`, nil, 400, "single sign-on is not configured"},
		{"no JSON", home, home, `x`, nil, 400, "invalid JSON"},
		{"too large", home, home, `{"provider":"` + strings.Repeat("x", authn.MaxSSORequestBytes) + `"}`, nil, 400, "too large"},
		{"a provider that demands a secret", home, home, good, says(401, `{"error":"invalid_client"}`), 401, "as a public client"},
		{
			"an oversized provider response", home, home, good, says(200, `{"id_token":"`+strings.Repeat("x", 1<<20)+`"}`),
			503, "no valid response",
		},
		{
			"a provider that redirects", home, home, good,
			func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/keys", http.StatusFound) }, 503, "no valid response",
		},
		{
			"a provider that hangs", home, home, good, func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
			503, "no valid response",
		},
	} {
		p.Lock()
		p.Token = x.token
		p.Unlock()
		enter(x.redirect + "/")
		if status, text := ask(x.origin, x.body); status != x.status || !strings.Contains(text, x.want) {
			t.Errorf("case %q: POST /page/account got status %d and the body %.300s, want %d and %s in the body",
				x.what, status, text, x.status, x.want)
		}
	}
	p.Lock() // block the provider, so that only the request beyond the limit gets a response
	ctx, cancel := context.WithCancel(t.Context())
	answers := make(chan int, authn.MaxSSORequestsPerAddress+1)
	for range cap(answers) {
		go func() {
			status := 0
			// The request is well formed, so NewRequestWithContext cannot fail.
			q, _ := http.NewRequestWithContext(ctx, http.MethodPost, home+"/page/account", strings.NewReader(`{"provider":"work"}`))
			if answer, err := testnet.HTTPClient(t).Do(q); err == nil {
				status = answer.StatusCode
				answer.Body.Close()
			}
			answers <- status
		}()
	}
	if status := <-answers; status != http.StatusTooManyRequests {
		t.Errorf("of %d concurrent logins from one address, the first response has status %d, want 429", cap(answers), status)
	}
	cancel()
	for range authn.MaxSSORequestsPerAddress {
		<-answers
	}
	p.Unlock()
	p.Close()
	var status int
	var text string
	poll.Eventually(t, "the end of the canceled logins on the node", func() bool {
		status, text = ask(home, good)
		return status != http.StatusTooManyRequests
	})
	if status != 503 || !strings.Contains(text, "no valid response") {
		t.Errorf("a login while the provider is down got %d %s, want 503 with \"no valid response\"", status, text)
	}
	changePermissions(t, c.nodes[0], issuer("work", false))
	if status, text := ask(home, good); status != 400 {
		t.Errorf("a login at an issuer without single sign-on got %d %s, want status 400", status, text)
	}
}
