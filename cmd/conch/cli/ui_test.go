package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
)

// TestUIOpensFirstNodeWithWebUI checks that conch opens the web UI of the first node that serves it, and prints the URL if
// there is no browser.
func TestUIOpensFirstNodeWithWebUI(t *testing.T) {
	page := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer page.Close()
	old := httptest.NewServer(http.NotFoundHandler())
	defer old.Close()
	with, without := strings.TrimPrefix(page.URL, "http://"), strings.TrimPrefix(old.URL, "http://")
	for _, x := range []struct {
		what, args  string
		browser     error
		code        int
		opens, says string
	}{
		{"the first node with a web UI", "--endpoints " + without + "," + with, nil, app.ExitSuccess, page.URL + "/", ""},
		{"another cell", "--cell billing --endpoints " + with, nil, app.ExitSuccess, page.URL + "/cells/billing/", ""},
		{"the address alone", "--print --endpoints " + with, nil, app.ExitSuccess, "", ""},
		{"without a browser", "--endpoints " + with, errors.New("there is no display"), app.ExitSuccess, page.URL +
			"/", "cannot open a browser: there is no display"},
		{"an older node", "--endpoints " + without, nil, app.ExitNoCluster, "", "404 Not Found"},
	} {
		t.Run(x.what, func(t *testing.T) {
			var out, messages strings.Builder
			opened := ""
			a := app.New()
			a.Out, a.Err, a.Getenv = &out, &messages, func(string) (string, bool) { return "", false }
			a.OpenURL = func(_ context.Context, address string) error {
				opened = address
				return x.browser
			}
			code := runCommandLine(a, append([]string{"ui"}, strings.Fields(x.args)...))
			checkExit(t, "ui", commandResult{code, out.String(), messages.String()}, x.code, x.says)
			if opened != x.opens {
				t.Errorf("the browser opened %q, want %q", opened, x.opens)
			}
			if url := cmp.Or(x.opens, page.URL+"/"); (code == app.ExitSuccess) != (out.String() == url+"\n") {
				t.Errorf("ui: got exit code %d and stdout %q, want the line %s as stdout on success and not on failure",
					code, out.String(), url)
			}
		})
	}
}

// TestUnreachableWebUIErrorSuggestsEndpointsFlag checks that the error explains how to set other endpoints if no node is reachable.
func TestUnreachableWebUIErrorSuggestsEndpointsFlag(t *testing.T) {
	var messages strings.Builder
	a := app.New()
	a.Err, a.Getenv = &messages, func(string) (string, bool) { return "", false }
	a.Global.Endpoints = []string{app.DefaultEndpoint}
	a.PrintError(fmt.Errorf("%w: connection refused", app.ErrWebUIUnreachable), "conch ui")
	if !strings.Contains(
		messages.String(),
		"cannot reach the web UI on any node: connection refused; if the cluster runs elsewhere, set CONCH_URL, --endpoints or CONCH_ENDPOINTS",
	) {
		t.Errorf("the error is %q, want the cause and a hint to set --endpoints or CONCH_ENDPOINTS", messages.String())
	}
}
