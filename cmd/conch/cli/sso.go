package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/cmd/conch/sso"
	"github.com/conch-lock/conch/sdk"
)

const (
	// typing is how long a person has to log in at a provider.
	typing = 10 * time.Minute
	// renewal is how long it may take to renew a login.
	renewal = 10 * time.Second
	// renewable ends the name of the file with what renews the login beside it.
	renewable = ".sso"
)

// elsewhere is how a person logs in with the account at a provider.
type elsewhere struct {
	code     bool   // on another device
	callback string // where the browser comes back to
}

// login logs in at the provider of a name; empty: there is only one.
func (e elsewhere) login(ctx context.Context, a *App, name string) error {
	path, err := a.loginFile()
	if err != nil {
		return fmt.Errorf("cannot find a directory to save the login in: %w", err)
	}
	provider, err := a.provider(ctx, name)
	if err != nil {
		return err
	}
	at, cancel := context.WithTimeout(ctx, typing)
	defer cancel()
	var l *sso.Login
	if e.code {
		l, err = provider.ByCode(at, func(address, code string) {
			a.insist("open %s on any device, and enter the code %s", report.Text(address), report.Text(code))
		})
	} else {
		l, err = provider.InBrowser(at, e.callback, func(address string) {
			a.insist("log in at %s", address)
			go func() { // it may last as long as the browser
				if err := a.browse(context.WithoutCancel(ctx), address); err != nil {
					a.say("cannot open a browser (%v): open the URL on this machine, or use --code", err)
				}
			}()
		})
	}
	if err != nil {
		return err
	}
	me, err := a.whoIs(ctx, l.Token)
	if err != nil {
		return fmt.Errorf("the cluster rejected the account: %w", err)
	}
	if err := keepLogin(path, l); err != nil {
		return fmt.Errorf("cannot save the login: %w", err)
	}
	a.warnOfOther()
	return a.results().Done("logged in as "+report.Text(me.Name), map[string]any{"identity": me.Name, "file": path})
}

// whoIs asks the cell for the identity of a credential; empty: none is shown.
func (a *App) whoIs(ctx context.Context, credential string) (me sdk.Identity, err error) {
	cfg, err := a.clientConfig()
	if err != nil {
		return me, err
	}
	cfg.CredentialFile, cfg.GetCredential = "", func() (string, error) { return credential, nil }
	ctx, cancel := context.WithTimeout(ctx, a.global.timeout)
	defer cancel()
	c, err := a.dial(ctx, cfg)
	if err != nil {
		return me, err
	}
	defer c.Close()
	return c.WhoAmI(ctx)
}

// provider asks the cell where people log in.
func (a *App) provider(ctx context.Context, name string) (sso.Provider, error) {
	me, err := a.whoIs(ctx, "")
	if err != nil {
		return sso.Provider{}, err
	}
	var names []string
	for _, p := range me.Providers {
		names = append(names, p.Name)
	}
	i := slices.Index(names, name)
	switch {
	case len(names) == 0:
		return sso.Provider{}, errors.New("single sign-on is not configured: an administrator can add a provider with conch auth issuer add --client-id")
	case name == "" && len(names) == 1:
		i = 0
	case i < 0:
		return sso.Provider{}, usage("choose a provider with conch login --sso NAME; available: %s", report.Text(strings.Join(names, ", ")))
	}
	p := me.Providers[i]
	return sso.Provider{Name: p.Name, URL: p.URL, Client: p.Client, Authorities: p.Authorities}, nil
}

// keepLogin writes a login: the credential to the file that all commands read, and beside it what renews it.
func keepLogin(path string, l *sso.Login) error {
	more, err := json.Marshal(l)
	if err == nil {
		err = writeSecret(path+renewable, string(more))
	}
	if err == nil {
		err = writeSecret(path, l.Token)
	}
	return err
}

func readLogin(path string) (*sso.Login, error) {
	more, err := os.ReadFile(path + renewable)
	if err != nil {
		return nil, err
	}
	l := &sso.Login{}
	if err := json.Unmarshal(more, l); err != nil {
		return nil, fmt.Errorf("%s: %w", path+renewable, err)
	}
	token, err := os.ReadFile(path)
	l.Token = strings.TrimSpace(string(token))
	return l, err
}

// forgetLogin removes what keepLogin wrote, but for the credential, and has the provider forget it, too.
func (a *App) forgetLogin(ctx context.Context, path string) error {
	l, err := readLogin(path)
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, renewal)
		defer cancel()
		if err := l.End(ctx); err != nil {
			a.say("cannot revoke the login at %s: %v", report.Text(l.Provider.URL), err)
		}
	}
	if err := os.Remove(path + renewable); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// renewing returns what reads the credential of the login at path, and renews it before it expires; nil: the login
// is of another kind.
func (a *App) renewing(path string) func() (string, error) {
	if path == "" || a.global.credential != "" {
		return nil
	}
	if _, err := os.Stat(path + renewable); err != nil {
		return nil
	}
	return func() (string, error) {
		l, err := readLogin(path) // another command may have renewed it
		if err != nil {
			return "", err
		}
		if !l.Due(time.Now()) {
			return l.Token, nil
		}
		ctx, cancel := context.WithTimeout(context.Background(), renewal)
		defer cancel()
		next, err := l.Renew(ctx)
		if err == nil {
			return next.Token, keepLogin(path, next)
		}
		if other, err2 := readLogin(path); err2 == nil && other.Token != l.Token { // it has been faster
			return other.Token, nil
		}
		if time.Now().After(l.Expires) {
			return "", fmt.Errorf("the login has expired; run conch login --sso again: %w", err)
		}
		return l.Token, nil
	}
}
