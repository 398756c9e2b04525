package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os/exec"
	"runtime"

	"github.com/spf13/cobra"
)

func uiCommand() *cobra.Command {
	print := false
	c := &cobra.Command{
		Use: "ui", Short: "Open the page that shows the cluster in a browser",
		Long: `Ui opens the page of the first node of --endpoints that answers. It shows locks with their holders
and waiters, elections, sessions, nodes and problems. Ui prints the address, too, and only that
where there is no browser, as over SSH.`,
		Example: "  conch ui\n  conch ui --endpoints 10.0.0.1:7654 --print",
		Args:    exactly(),
		RunE: action(func(ctx context.Context, a *App, _ []string) error {
			ctx, cancel := context.WithTimeout(ctx, a.global.timeout)
			defer cancel()
			address, err := a.pageAddress(ctx)
			if err != nil {
				return err
			}
			if err := a.results().Done(address, map[string]any{"url": address}); err != nil || print {
				return err
			}
			if err := a.browse(ctx, address); err != nil {
				a.say("no browser was opened: %v", err)
			}
			return nil
		}),
	}
	c.Flags().BoolVar(&print, "print", false, "print the address alone")
	setEnv(c.Flags(), "print", "CONCH_UI_PRINT")
	return c
}

var errNoPage = errors.New("no node shows a page")

// pageAddress returns the page of the first endpoint that has one.
func (a *App) pageAddress(ctx context.Context) (string, error) {
	secure, err := a.clientTLS()
	if err != nil {
		return "", err
	}
	transport, scheme := &http.Transport{DisableKeepAlives: true}, "http"
	if secure != nil {
		transport.TLSClientConfig, scheme = secure(), "https"
	}
	var failures []error
	for _, endpoint := range a.global.endpoints {
		address := scheme + "://" + endpoint + "/"
		if a.global.cell != defaultCell {
			address += "cells/" + url.PathEscape(a.global.cell) + "/"
		}
		if err := hasPage(ctx, &http.Client{Transport: transport, Timeout: a.global.timeout}, address); err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", endpoint, err))
			continue
		}
		return address, nil
	}
	return "", exitWith(exitNoCluster, fmt.Errorf("%w: %w", errNoPage, errors.Join(failures...)))
}

func hasPage(ctx context.Context, client *http.Client, address string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return err
	}
	resp, err := client.Do(req)
	if err != nil {
		return errors.Unwrap(err) // the rest repeats the address
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, resp.Body) // the status says enough
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("it answers %s: is it a node of this version?", resp.Status)
	}
	return nil
}

// openBrowser shows an address in the browser of the person at this machine.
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
				return errors.New("there is no display")
			}
		}
		return exec.CommandContext(ctx, with[0], append(with[1:], address)...).Run()
	}
}
