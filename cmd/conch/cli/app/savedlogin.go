package app

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/cmd/conch/sso"
	"github.com/conch-lock/conch/internal/clusterurl"
	"github.com/conch-lock/conch/sdk"
)

// SaveTokenAndCreate writes an access token to a new private file, and then calls create to register the token. This order
// ensures that no token becomes valid without being saved.
func SaveTokenAndCreate(flag, out, secret string, create func() error) error {
	f, err := os.OpenFile(out, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return fmt.Errorf("%s: %w", flag, err)
	}
	_, err = fmt.Fprintln(f, secret)
	if err2 := f.Close(); err == nil {
		err = err2
	}
	if err == nil {
		err = create()
	}
	if errors.Is(err, sdk.ErrUnknownOutcome) || (errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, sdk.ErrUnreachable)) {
		return fmt.Errorf("%w; kept %s because its access token may be valid", err, out)
	}
	if err != nil {
		_ = os.Remove(out) // the original error is more useful
	}
	return err
}

// LoginFile returns the path of the saved login for the selected cluster and cell. Each cell has its own file, so that a token
// is never sent to another cell.
func (a *App) LoginFile() (string, error) {
	if a.ConfigDir == nil {
		return "", errors.New("no user configuration directory")
	}
	dir, err := a.ConfigDir()
	if err != nil {
		return "", err
	}
	nodes := slices.Sorted(slices.Values(a.Global.Endpoints))
	sum := sha256.Sum256([]byte(a.Global.Cell + "\x00" + cmp.Or(a.Global.clusterKey, strings.Join(nodes, ","))))
	return filepath.Join(dir, "conch", "logins", fmt.Sprintf("%x", sum[:8])), nil
}

// warnOfExpiry warns that the access token or the client certificate expires soon.
func (a *App) warnOfExpiry(at time.Time) {
	source := a.credentialFile()
	if a.Global.urlToken() != "" {
		source = clusterurl.Variable
	}
	if source == "" && a.Global.Cert != "" {
		Warn(a, "the client certificate in %s expires soon, at %s: renew it, for example with conch certs renew",
			report.Escape(a.Global.Cert), a.Printer(a.Err).FormatTime(at))
		return
	}
	Warn(a, "the access token in %s expires soon, at %s: renew it, or ask an administrator for a new token",
		report.Escape(source), a.Printer(a.Err).FormatTime(at))
}

// CredentialFile returns the file given by --credential-file, or else the file of a saved login. It returns "" if there is
// neither, if CONCH_URL has a token, or if the command proves the cluster secret.
func (a *App) credentialFile() string {
	if a.Global.CredentialFile != "" || a.Global.token != "" || a.Global.provesSecret {
		return a.Global.CredentialFile
	}
	path, err := a.LoginFile()
	if err != nil {
		return ""
	}
	if _, err := os.Stat(path); err != nil {
		return ""
	}
	return path
}

// ssoRenewers holds the renewers of the single sign-on logins that a command uses. Each cell has its own login.
type ssoRenewers struct {
	mu     sync.Mutex
	byFile map[sso.File]*sso.Renewer
}

// ssoTokenSource returns a function that supplies the saved token at path, and keeps the token renewed. It returns nil if the
// login is not a single sign-on login.
func ssoTokenSource(a *App, path string) func() (string, error) {
	file := sso.File(path)
	if path == "" || a.Global.CredentialFile != "" || !file.IsSSO() {
		return nil
	}
	a.renewers.mu.Lock()
	defer a.renewers.mu.Unlock()
	if a.renewers.byFile == nil {
		a.renewers.byFile = map[sso.File]*sso.Renewer{}
	}
	if a.renewers.byFile[file] == nil {
		renewer := &sso.Renewer{File: file}
		// A command that runs a child process handles signals itself.
		if a.Cmd != nil && !(TakesCommand(a.Cmd) && a.Cmd.ArgsLenAtDash() >= 0) {
			renewer.DelayExit = delayFatalSignals
		}
		a.renewers.byFile[file] = renewer
	}
	return a.renewers.byFile[file].Token
}

// FinishSSORenewals waits until the responses to all refresh tokens that were sent are saved. It must precede the exit.
func (a *App) FinishSSORenewals() {
	a.renewers.mu.Lock()
	defer a.renewers.mu.Unlock()
	for _, renewer := range a.renewers.byFile {
		if renewer.DelayExit == nil { // the child process has ended, and its signal handlers are gone
			defer delayFatalSignals()()
		}
		renewer.Close(func() { a.Notify("waiting for the single sign-on provider to finish renewing the login") })
	}
	clear(a.renewers.byFile)
}
