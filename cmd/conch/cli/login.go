package cli

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/rights/accesstoken"
	"github.com/conch-lock/conch/sdk"
)

func loginCommand() *cobra.Command {
	input, other, with := passwordInput{}, false, elsewhere{}
	c := &cobra.Command{
		Use: "login IDENTITY", Short: "Log in with a password or single sign-on (OIDC)",
		Long: `Prompts for the password of IDENTITY, and saves an access token in a file that only you can read.
Later commands with the same --endpoints and --cell use that token, unless --credential-file is set.
The login expires after one hour without use, or with conch logout.

--sso logs in through an OpenID Connect provider, in a browser on this machine. Add --code to log in
from another device. If the cluster has several providers, choose one: conch login --sso NAME. A
single sign-on login lasts as long as the provider keeps renewing its token.`,
		Example: "  conch login ann\n  conch login --sso\n  conch auth whoami",
		Args: func(c *cobra.Command, args []string) error {
			if other && len(args) == 0 {
				return nil
			}
			return exactly("IDENTITY")(c, args)
		},
		RunE: action(func(ctx context.Context, a *App, args []string) error {
			if other {
				return with.login(ctx, a, strings.Join(args, ""))
			}
			password, err := input.read(ctx, a, "Password for "+args[0])
			if err != nil {
				return err
			}
			path, err := a.loginFile()
			if err != nil {
				return fmt.Errorf("cannot find a directory to save the login in: %w", err)
			}
			cfg, err := a.clientConfig()
			if err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(ctx, a.global.timeout)
			defer cancel()
			token, err := a.login(ctx, cfg, args[0], password)
			if err != nil {
				return err
			}
			if err := writeSecret(path, token); err != nil {
				return fmt.Errorf("cannot save the login: %w", err)
			}
			if err := a.forgetLogin(ctx, path); err != nil {
				return err
			}
			a.warnOfOther()
			return a.results().Done("logged in as "+args[0], map[string]any{"identity": args[0], "file": path})
		}),
	}
	input.flag(c)
	f := c.Flags()
	f.BoolVar(&other, "sso", false, "log in with single sign-on (OIDC)")
	f.BoolVar(&with.code, "code", false, "with --sso: log in by entering a code on another device")
	f.StringVar(&with.callback, "callback", "127.0.0.1:0", "with --sso: local `HOST:PORT` of the redirect URI, if the provider requires a fixed one")
	return c
}

// warnOfOther says so if a login has no effect.
func (a *App) warnOfOther() {
	if a.global.credential != "" {
		a.say("commands will still use %s instead of this login, because --credential-file or %s is set", report.Text(a.global.credential), credentialVariable)
	}
}

// writeSecret replaces a file that only its owner can read.
func writeSecret(path, text string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), "new-*") // mode 0600
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(f, text)
	if err = cmp.Or(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name()) // the first error counts
	}
	return err
}

func logoutCommand() *cobra.Command {
	return &cobra.Command{
		Use: "logout", Short: "Log out and delete the saved token",
		Example: "  conch logout",
		Args:    exactly(),
		RunE: action(func(ctx context.Context, a *App, _ []string) error {
			path, err := a.loginFile()
			if err != nil {
				return err
			}
			text, err := os.ReadFile(path)
			if errors.Is(err, fs.ErrNotExist) {
				return a.results().Done("not logged in", map[string]any{"done": false})
			}
			if err != nil {
				return err
			}
			a.global.credential = path
			if token, err := accesstoken.Parse(strings.TrimSpace(string(text))); err == nil {
				err = a.ask(ctx, func(ctx context.Context, c *sdk.Client) error {
					return c.ChangeRights(ctx, sdk.RevokeCredential(token.ID()))
				})
				if err != nil && !errors.Is(err, sdk.ErrUnauthenticated) { // it is over
					a.say("cannot revoke the token in the cluster; it expires within an hour: %v", err)
				}
			}
			if err := cmp.Or(a.forgetLogin(ctx, path), os.Remove(path)); err != nil {
				return err
			}
			return a.results().Done("logged out", map[string]any{"done": true})
		}),
	}
}

// loginFile is where the login to a cell is kept. Each cell has its own, since no other one may get
// its secret.
func (a *App) loginFile() (string, error) {
	if a.configDir == nil {
		return "", errors.New("no user configuration directory")
	}
	dir, err := a.configDir()
	if err != nil {
		return "", err
	}
	nodes := slices.Sorted(slices.Values(a.global.endpoints))
	sum := sha256.Sum256([]byte(a.global.cell + "\x00" + strings.Join(nodes, ",")))
	return filepath.Join(dir, "conch", "logins", fmt.Sprintf("%x", sum[:8])), nil
}

// warnOfExpiry says that the access token has to be replaced soon.
func (a *App) warnOfExpiry(at time.Time) {
	a.say("the access token in %s expires soon, at %s: ask an administrator for a new token", report.Text(a.credentialFile()), a.printer(a.Err).Clock(at))
}

// credentialFile is what --credential-file names, or else the file of a login; empty: there is none.
func (a *App) credentialFile() string {
	if a.global.credential != "" {
		return a.global.credential
	}
	path, err := a.loginFile()
	if err != nil {
		return ""
	}
	if _, err := os.Stat(path); err != nil {
		return ""
	}
	return path
}
