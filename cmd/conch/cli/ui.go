package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os/exec"
	"runtime"
	"slices"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/internal/failover"
)

func uiCommand() *cobra.Command {
	print := false
	c := &cobra.Command{
		Use: "ui", Short: "Open the web UI",
		Long: `Opens the web UI of the first reachable node in --endpoints, and prints its URL. If no browser is
available, such as over SSH, conch only prints the URL. The web UI shows locks with their holders and
waiters, elections, sessions, nodes and warnings.`,
		Example: "  conch ui\n  conch ui --endpoints 10.0.0.1:7654 --print",
		Args:    exactArgs(),
		RunE: runWithApp(func(ctx context.Context, a *App, _ []string) error {
			ctx, cancel := context.WithTimeout(ctx, a.global.timeout)
			defer cancel()
			address, err := a.webUIAddress(ctx)
			if err != nil {
				return err
			}
			if err := a.stdoutPrinter().Done(address, map[string]any{"url": address}); err != nil || print {
				return err
			}
			if err := a.openURL(ctx, address); err != nil {
				a.notify("cannot open a browser: %v", err)
			}
			return nil
		}),
	}
	c.Flags().BoolVar(&print, "print", false, "print the URL without opening a browser")
	setEnvVarName(c.Flags(), "print", "CONCH_UI_PRINT")
	return c
}

var errWebUIUnreachable = errors.New("cannot reach the web UI on any node")

// webUIAddress returns the URL of the web UI on the first endpoint that serves it. It prefers a node that is ready.
func (a *App) webUIAddress(ctx context.Context) (string, error) {
	secure, err := a.clientTLS()
	if err != nil {
		return "", err
	}
	failures := map[string]error{}
	cfg := failover.HTTPConfig{Endpoints: a.global.endpoints, Failed: func(endpoint string, err error) { failures[endpoint] = err }}
	if secure != nil {
		cfg.TLS = secure()
	}
	if a.global.cell != defaultCell {
		cfg.CellPath = "/cells/" + url.PathEscape(a.global.cell)
	}
	for len(cfg.Endpoints) > 0 {
		node := cfg.FindReady(ctx)
		if node == nil {
			break
		}
		address := node.URL.String() + cfg.CellPath + "/"
		err := probeWebUI(ctx, node, address)
		node.Close()
		if err == nil {
			return address, nil
		}
		failures[node.Endpoint] = err
		cfg.Endpoints = slices.DeleteFunc(slices.Clone(cfg.Endpoints), func(e string) bool { return e == node.Endpoint })
	}
	var reasons []error
	for _, endpoint := range a.global.endpoints {
		reasons = append(reasons, fmt.Errorf("%s: %w", endpoint, cmp.Or(failures[endpoint], ctx.Err())))
	}
	return "", exitWith(exitNoCluster, fmt.Errorf("%w: %w", errWebUIUnreachable, errors.Join(reasons...)))
}

// probeWebUI checks that a node serves the web UI, or redirects to a node that hosts the cell.
func probeWebUI(ctx context.Context, node *failover.Node, address string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return err
	}
	resp, err := node.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, resp.Body) // only the HTTP status matters
	if resp.StatusCode != http.StatusOK && resp.StatusCode != http.StatusTemporaryRedirect {
		return fmt.Errorf("unexpected HTTP status %s: check that this is a Conch node of the same version", resp.Status)
	}
	return nil
}

// openBrowser returns a function that opens a URL in the user's default browser.
func openBrowser(getenv func(string) (string, bool)) func(context.Context, string) error {
	return func(ctx context.Context, address string) error {
		with := []string{"xdg-open"}
		switch runtime.GOOS {
		case "darwin":
			with = []string{"open"}
		case "windows":
			with = []string{"rundll32", "url.dll,FileProtocolHandler"}
		default:
			_, x := getenv("DISPLAY")
			_, wayland := getenv("WAYLAND_DISPLAY")
			if !x && !wayland {
				return errors.New("no graphical display")
			}
		}
		return exec.CommandContext(ctx, with[0], append(with[1:], address)...).Run()
	}
}
