package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/internal/secretfile"
	"github.com/conch-lock/conch/internal/textfile"
)

// maxSecretInput limits what conch join reads from standard input. The two secrets of a rotation have 140 characters.
const maxSecretInput = 4096

// clusterSecret is the secret with which the node will run.
type clusterSecret struct {
	*certificates.Secret
	text    string
	isSaved bool // the machine's file already has the secret
	isNew   bool // this command has created the secret

	replacesSaved bool // the machine's file has another secret, with which a restored node has started
}

// chooseSecret returns the secret that the user has given, or else the machine's, or else a new one if mayCreate is set. A member
// changes its secret this way only after a restore, where no other node could tell that the secret was mistyped.
func (m *machine) chooseSecret(ctx context.Context, a *app.App, mayCreate bool) (clusterSecret, error) {
	saved, err := m.readSavedSecret()
	if err != nil {
		return saved, err
	}
	text, _ := a.Getenv(app.SecretVariable)
	if text == "" && !mayCreate {
		text, err = readSecretInput(ctx, a, saved.isSaved)
		if err != nil {
			return saved, err
		}
	}
	given := clusterSecret{text: strings.TrimSpace(text)}
	switch {
	case given.text != "":
	case saved.isSaved:
		return saved, nil
	case mayCreate:
		given = clusterSecret{text: certificates.NewSecret(), isNew: true}
	default:
		return given, app.UsageErrorf("the cluster secret is missing: enter it at the prompt, or pass it on standard input or in %s; "+
			"each node has it in %s", app.SecretVariable, packagedSecretFile)
	}
	given.Secret, err = certificates.ParseSecret(given.text)
	if err != nil {
		return given, app.UsageErrorf("%v", err)
	}
	switch {
	case saved.isSaved && saved.ClusterKey() == given.ClusterKey():
		return saved, nil
	case saved.isSaved && !mayCreate && m.mayCorrectSecret(a.Now()):
		given.replacesSaved = true
		return given, m.checkStopped(ctx)
	case saved.isSaved && m.data.WasMember:
		return given, app.UsageErrorf("node %s belongs to a cluster with another secret, which is in %s, and nothing was changed. "+
			"To change that secret, see \"Rotate the cluster secret\" in the manual", m.data.Node, m.secretFile)
	}
	return given, nil
}

// secretCorrectionTime is how long after it was saved the secret of a restored node may be replaced. Later, clients depend on that secret.
const secretCorrectionTime = 24 * time.Hour

// mayCorrectSecret reports whether the saved secret was just given to a restored node, which no other node has joined.
func (m *machine) mayCorrectSecret(now time.Time) bool {
	info, err := os.Stat(m.secretFile)
	return err == nil && m.data.IsRestored && now.Sub(info.ModTime()) < secretCorrectionTime
}

// checkStopped fails if the node runs in the foreground, where this command cannot restart it.
func (m *machine) checkStopped(ctx context.Context) error {
	conn, err := coordinator.DialSocket(ctx, m.dataDir)
	if err != nil {
		return nil
	}
	_ = conn.Close()
	if m.ownDir == "" {
		return nil
	}
	return app.UsageErrorf("the node runs with another secret, and nothing was changed: to replace that secret, stop the node first")
}

// readSavedSecret returns the secret in the machine's file, or the zero value if the file is missing.
func (m *machine) readSavedSecret() (clusterSecret, error) {
	text, err := textfile.Read(m.secretFile)
	if errors.Is(err, fs.ErrNotExist) {
		return clusterSecret{}, nil
	}
	if err != nil {
		return clusterSecret{}, fmt.Errorf("cannot read the cluster secret: %w", err)
	}
	if err := secretfile.CheckPrivate(m.secretFile); err != nil {
		return clusterSecret{}, app.UsageErrorf("%v", err)
	}
	secret, err := certificates.ParseSecret(string(text))
	if err != nil {
		return clusterSecret{}, app.UsageErrorf("%s: %v", m.secretFile, err)
	}
	return clusterSecret{Secret: secret, isSaved: true}, nil
}

// readSecretInput reads standard input. On a terminal, it prompts only if the machine has no secret.
func readSecretInput(ctx context.Context, a *app.App, hasSecret bool) (string, error) {
	if in, ok := a.In.(*os.File); ok && app.IsTerminal(in) {
		if hasSecret {
			return "", nil
		}
		return app.PromptWithoutEcho(ctx, in, a.Err, "Cluster secret")
	}
	text, err := io.ReadAll(io.LimitReader(a.In, maxSecretInput))
	if err != nil {
		return "", fmt.Errorf("cannot read the cluster secret from standard input: %w", err)
	}
	return string(textfile.Decode(text)), nil
}

// announceSecret says where a new secret is. It shows the secret only on a terminal, so that the secret reaches no log.
func announceSecret(a *app.App, secret clusterSecret, file string) {
	const advice = "Save it in your password manager: the other nodes and a restore need it."
	if a.ErrTerminal {
		fmt.Fprintf(a.Err, "Cluster secret: %s\n%s It is also in %s.\n", secret.text, advice, file)
	} else {
		fmt.Fprintf(a.Err, "The new cluster secret is in %s. %s\n", file, advice)
	}
}
