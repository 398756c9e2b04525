package cluster

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"os"
	"time"

	"github.com/conch-lock/conch/sdk"
)

// These durations outlast the stalls of a busy machine.
const (
	sessionTTL     = 3 * time.Minute
	requestTimeout = 3 * time.Minute
)

// UseCredentials makes Dial, Status and the methods that wait for a status use TLS and an access token.
func (c *Cluster) UseCredentials(secure *tls.Config, credentialFile string) {
	c.mu.Lock()
	c.tls, c.credentialFile = secure, credentialFile
	c.mu.Unlock()
	c.Disconnect()
}

// UnsetUserSettings removes the settings of the user's real cluster from this process's environment. An example calls it before it
// starts a temporary cluster, so that neither the nodes nor their clients get those settings.
func UnsetUserSettings() {
	for _, name := range []string{"URL", "SECRET", "CELL", "CACERT", "CERT", "KEY", "CREDENTIAL_FILE"} {
		_ = os.Unsetenv("CONCH_" + name) // the name is valid
	}
}

// Dial connects a client, by default to all nodes. The session of Do and Lead has a long TTL, unless cfg sets a TTL.
func (c *Cluster) Dial(ctx context.Context, cfg sdk.Config) (*sdk.Client, error) {
	if len(cfg.Endpoints) == 0 {
		cfg.Endpoints = c.Endpoints()
	}
	cfg.SessionTTL = cmp.Or(cfg.SessionTTL, sessionTTL)
	c.mu.Lock()
	cfg.TLS, cfg.CredentialFile = cmp.Or(cfg.TLS, c.tls), cmp.Or(cfg.CredentialFile, c.credentialFile)
	c.mu.Unlock()
	return sdk.Dial(ctx, cfg)
}

// RetryUnknown calls write until its outcome is known or the context ends. An outcome is unknown if the node stops, or if the
// client leaves a node that a busy machine has stalled. The write must be safe to repeat.
func RetryUnknown(ctx context.Context, write func() error) error {
	for {
		if err := write(); !errors.Is(err, sdk.ErrUnknownOutcome) || ctx.Err() != nil {
			return err
		}
	}
}

// Put writes a key with [RetryUnknown].
func Put(ctx context.Context, client *sdk.Client, key string, value []byte) error {
	return RetryUnknown(ctx, func() error {
		_, err := client.Put(ctx, key, value)
		return err
	})
}

// Test is the part of testing.TB that this package needs. The demonstrations link this package, but not package testing.
type Test interface {
	Context() context.Context
	Fatalf(format string, args ...any)
	Helper()
}

// MustOpenSession opens a session with a long TTL. A test about expiry calls NewSession with its own TTL instead.
func MustOpenSession(t Test, client *sdk.Client) *sdk.Session {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), requestTimeout)
	defer cancel()
	session, err := client.NewSession(ctx, sdk.WithTTL(sessionTTL))
	if err != nil {
		t.Fatalf("open a session: %v", err)
	}
	return session
}

// MustPut is [Put] for a write that must succeed.
func MustPut(t Test, client *sdk.Client, key string, value []byte) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), requestTimeout)
	defer cancel()
	if err := Put(ctx, client, key, value); err != nil {
		t.Fatalf("put %q: %v", key, err)
	}
}
