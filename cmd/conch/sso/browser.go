package sso

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"
)

// LoginInBrowser runs the authorization code flow in a browser on this machine. The provider redirects the browser to callback,
// a loopback address such as 127.0.0.1:0. show must open the login URL.
func (p Provider) LoginInBrowser(ctx context.Context, callback string, show func(address string)) (*Login, error) {
	s, err := p.discover(ctx)
	if err != nil {
		return nil, err
	}
	host, _, err := net.SplitHostPort(callback)
	if ip := net.ParseIP(host); err != nil || (host != "localhost" && (ip == nil || !ip.IsLoopback())) {
		return nil, fmt.Errorf("--callback must be a loopback address such as 127.0.0.1:0 or localhost:8000, got %q", callback)
	}
	listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", callback)
	if err != nil {
		return nil, fmt.Errorf("cannot listen for the browser's redirect: %w", err)
	}
	_, port, _ := net.SplitHostPort(listener.Addr().String())
	s.oauth.RedirectURL = "http://" + net.JoinHostPort(host, port) + "/"

	state, nonce, verifier := rand.Text(), rand.Text(), oauth2.GenerateVerifier()
	type answer struct {
		code string
		err  error
	}
	answers := make(chan answer, 1)
	server := &http.Server{ReadHeaderTimeout: requestTimeout, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		q := r.URL.Query()
		if q.Get("state") != state {
			http.Error(w, "This response does not belong to the current conch login.", http.StatusBadRequest)
			return
		}
		a, text := answer{code: q.Get("code")}, "You are logged in. Close this window and return to the terminal."
		if a.code == "" {
			a.err = fmt.Errorf("%s rejected the login: %.100q %.300q", p.URL, q.Get("error"), q.Get("error_description"))
			text = "The login was rejected. See the terminal for details."
		}
		select {
		case answers <- a:
		default: // the browser repeated the request, and the first result is kept
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		fmt.Fprintln(w, text)
	})}
	served := make(chan error, 1)
	go func() { served <- server.Serve(listener) }()
	defer func() {
		ending, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_ = server.Shutdown(ending) // let the server finish its response to the browser
		_ = server.Close()
		<-served
	}()

	show(s.oauth.AuthCodeURL(state, append(s.authorizationOptions(verifier), oidc.Nonce(nonce))...))
	select {
	case a := <-answers:
		if a.err != nil {
			return nil, a.err
		}
		form := url.Values{
			"grant_type":    {"authorization_code"},
			"code":          {a.code},
			"code_verifier": {verifier},
			"redirect_uri":  {s.oauth.RedirectURL},
		}
		tokens, err := s.requestTokens(ctx, form, nil)
		if err != nil {
			return nil, fmt.Errorf("cannot get the ID token from %s: %w", p.URL, err)
		}
		return s.verifyLogin(tokens, nonce)
	case <-ctx.Done():
		return nil, errors.Join(errors.New("the login was not completed in the browser"), context.Cause(ctx))
	}
}
