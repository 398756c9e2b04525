//go:build linux

package e2e

import (
	"crypto/ed25519"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/conch-lock/conch/testkit/openid"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestRestartedNodeVerifiesJWTsWithSavedKeysWhileIssuerIsDown checks in two cells that a killed node accepts tokens with its saved
// keys, until the issuer is removed.
func TestRestartedNodeVerifiesJWTsWithSavedKeysWhileIssuerIsDown(t *testing.T) {
	tier.Require(t, tier.CI, "restarts a node several times")
	t.Parallel()
	public, private, err := ed25519.GenerateKey(nil)
	must(t, err)
	var down atomic.Bool
	issuer := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if down.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		_ = json.NewEncoder(w).Encode(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: public}}})
	}))
	defer issuer.Close()
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.EdDSA, Key: private}, nil)
	must(t, err)
	signed, err := signer.Sign(fmt.Appendf(nil, `{"iss":%q,"aud":"conch","sub":"ann","exp":%d}`,
		issuer.URL, time.Now().Add(time.Hour).Unix()))
	must(t, err)
	token, err := signed.CompactSerialize()
	must(t, err)

	f, n := newSingleNodeCluster(t, binary)
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: issuer.Certificate().Raw})
	must(t, os.WriteFile(filepath.Join(f.dir, "ca"), ca, 0o600))
	must(t, os.WriteFile(filepath.Join(f.dir, "ann"), []byte(token), 0o600))
	f.retryUntilAccepted("auth enable --data-dir %s --out default", n.Data)
	f.retryUntilAccepted("--credential-file default cells create team --quota 16MiB --out team")
	add := "--cell %[1]s --credential-file %[1]s auth issuer add ci --audience conch --claim sub --keys-cacert ca --url %[2]s --keys %[2]s/keys"
	const remove, whoami = "--cell %[1]s --credential-file %[1]s auth issuer rm ci", "--cell %s --credential-file ann auth whoami"
	cells := []string{"default", "team"}
	for _, cell := range cells {
		f.mustRun(add, cell, issuer.URL)
		f.mustRun(remove, cell) // replaying this removal must not delete the keys that are fetched later
		f.mustRun(add, cell, issuer.URL)
		f.expectOutput(0, fmt.Sprintf(whoami, cell), "ci/ann")
	}
	restart := func() {
		must(t, n.Kill())
		f.startNodes(n)
	}

	down.Store(true)
	for range 2 {
		restart()
		for _, cell := range cells {
			f.expectOutput(0, fmt.Sprintf(whoami, cell), "ci/ann")
		}
	}

	f.mustRun(remove, "team")
	waitFor(t, "the keys to be deleted", func() bool {
		files, err := filepath.Glob(filepath.Join(n.Data, "cells", "team", "issuer-*"))
		return err == nil && len(files) == 0
	})
	f.mustRun(add, "team", issuer.URL)
	restart()
	f.expectRejected("failed to fetch the issuer's signing keys", whoami+" --timeout 2s", "team")
	f.expectOutput(0, fmt.Sprintf(whoami, "default"), "ci/ann")
}

func TestIssuerAddNamesRemedyIfIssuerRejectsAnonymousRequests(t *testing.T) {
	tier.Require(t, tier.CI, "starts a node")
	t.Parallel()
	working := openid.New(t)
	rejecting := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusUnauthorized)
	}))
	defer rejecting.Close()
	f, n := newSingleNodeCluster(t, binary)
	must(t, os.WriteFile(filepath.Join(f.dir, "ca"), []byte(working.Authorities()), 0o600)) // Test servers share one certificate.
	f.retryUntilAccepted("auth enable --trial --data-dir %s --out admin", n.Data)
	run := func(line string) string {
		cmd := exec.CommandContext(t.Context(), binary, strings.Fields("--credential-file admin auth "+line)...)
		cmd.Dir, cmd.Env = f.dir, f.env
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("conch auth %s failed: %v: %s", line, err, out)
		}
		return string(out)
	}
	for _, nextMode := range []string{"enable --now", "disable", "enable --trial"} {
		if out := run("issuer add k8s --keys-cacert ca --url " + working.URL); strings.Count(out, "\n") != 1 {
			t.Errorf("adding a working issuer printed %q, want no warning", out)
		}
		out := run("issuer add k8s --keys-cacert ca --url " + rejecting.URL)
		if !strings.Contains(out, "but this node failed to fetch") || !strings.Contains(out, "--kubernetes-issuer") {
			t.Errorf("adding an issuer that responds with 401 printed %q, want the failure and the remedy --kubernetes-issuer", out)
		}
		if out := run("issuer ls"); !strings.Contains(out, rejecting.URL) {
			t.Errorf("the issuers are %q, want %s among them", out, rejecting.URL)
		}
		if out := run("report"); strings.Contains(out, "anonymous") {
			t.Errorf("the denials are %q, want none, because a denial prolongs dry-run mode", out)
		}
		run(nextMode)
	}
}
