package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/internal/failover"
)

// UICommand returns the command conch ui.
func UICommand() *cobra.Command {
	print := false
	c := &cobra.Command{
		Use: "ui", Short: "Open the web UI",
		Long: `Opens the web UI of the first reachable node in --endpoints, and prints its URL. If no browser is
available, such as over SSH, conch only prints the URL.`,
		Example: "  conch ui\n  conch ui --endpoints 10.0.0.1:7654 --print",
		Args:    app.ExactArgs(),
		RunE: app.RunWithApp(func(ctx context.Context, a *app.App, _ []string) error {
			ctx, cancel := context.WithTimeout(ctx, a.Global.Timeout)
			defer cancel()
			address, err := webUIAddress(ctx, a)
			if err != nil {
				return err
			}
			if err := a.StdoutPrinter().Done(address, map[string]any{"url": address}); err != nil || print {
				return err
			}
			if err := a.OpenURL(ctx, address); err != nil {
				a.Notify("cannot open a browser: %v", err)
			}
			return nil
		}),
	}
	c.Flags().BoolVar(&print, "print", false, "print the URL without opening a browser")
	return c
}

// webUIAddress returns the URL of the web UI on the first endpoint that serves it. It prefers a node that is ready.
func webUIAddress(ctx context.Context, a *app.App) (string, error) {
	secure, err := a.ClientTLS()
	if err != nil {
		return "", err
	}
	failures := map[string]error{}
	cfg := failover.HTTPConfig{Endpoints: a.Global.Endpoints, Failed: func(endpoint string, err error) { failures[endpoint] = err }}
	if secure != nil {
		cfg.TLS = secure()
	}
	if a.Global.Cell != app.DefaultCell {
		cfg.CellPath = "/cells/" + url.PathEscape(a.Global.Cell)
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
	for _, endpoint := range a.Global.Endpoints {
		reasons = append(reasons, fmt.Errorf("%s: %w", endpoint, cmp.Or(failures[endpoint], ctx.Err())))
	}
	return "", app.ExitWith(app.ExitNoCluster, fmt.Errorf("%w: %w", app.ErrWebUIUnreachable, errors.Join(reasons...)))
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
