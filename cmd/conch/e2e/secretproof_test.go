//go:build linux

package e2e

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/internal/clusterurl"
)

// withSecretFile is the setting of a machine that has the secret of a secureNode.
const withSecretFile = "CONCH_SECRET_FILE=a/secret"

// endpoint returns the node's client address.
func (n secureNode) endpoint() string { return fmt.Sprint("127.0.0.2:", n.ports[0]) }

// expectRemote is like expect, for a script with explicit endpoints and its own home directory.
func (n secureNode) expectRemote(setting, script string, wantCode int, want string) {
	n.t.Helper()
	n.expect(setting, n.asRemote(script), wantCode, want)
}

func (n secureNode) asRemote(script string) string {
	return "export HOME=$PWD XDG_CONFIG_HOME= CONCH_ENDPOINTS=" + n.endpoint() + "; " + script
}

// awaitRemoteFailure repeats a script that must never succeed until it names the wanted cause. On a slow machine, a short timeout can
// pass before the node responds.
func (n secureNode) awaitRemoteFailure(setting, script, want string) {
	n.t.Helper()
	var code int
	var output string
	pollUntil(n.t.Context(), func() bool {
		code, output = n.sh(setting, n.asRemote(script))
		return code == 0 || strings.Contains(output, want)
	})
	if code == 0 || !strings.Contains(output, want) {
		n.t.Errorf("%s ends with exit code %d and %q, want a failure with %q", script, code, output, want)
	}
}

func TestClusterSecretAdministersEveryCellOverNetwork(t *testing.T) {
	t.Parallel()
	n := startSecureNode(t)
	n.expectRemote(withSecretFile, "conch auth whoami -o json", 0, `"identity":"admin"`)
	n.expectRemote("CONCH_SECRET="+n.secretOf("a"), "CONCH_URL=$(conch access app/web) conch lock app/x -- echo held", 0, "held")
	n.expectRemote(withSecretFile, "conch cells create team --out team.token && conch auth grant add client ann --cell team", 0, "")
	if t.Failed() {
		return // The next commands would wait for the cell.
	}
	n.expectRemote(withSecretFile, "conch auth report && conch auth report --cell team", 0, "")
	n.expectRemote("CONCH_SECRET_FILE=/dev/stdin", "cat a/secret | conch auth report", 0, "")
	n.expectRemote(withSecretFile, "conch snapshot save --all-cells all.snapshot && conch snapshot verify all.snapshot", 0, "team")
}

func TestClusterSecretIsNoCredentialOfApplicationsAndNoFallback(t *testing.T) {
	t.Parallel()
	n := startSecureNode(t)
	app := n.newURL("app/web")
	n.expect(asNodeOwner, `conch certs ca >ca.pem && echo a-long-password | conch auth password set ann &&
		conch auth credential create old --out revoked && conch auth credential revoke "$(cut -d_ -f2 revoked)"`, 0, "")
	for _, command := range []string{"lock x -- true", "elect x --once -- true", "once x --every 1h -- true", "locks acquire x"} {
		n.expectRemote(withSecretFile, "! conch --cacert ca.pem "+command, 0, "anonymous")
	}
	both := "CONCH_SECRET=$(cat a/secret) " + withSecretFile
	n.expect(app, both+` conch lock app/x -- sh -c 'echo "<$CONCH_SECRET$CONCH_SECRET_FILE>"'`, 0, "<>")
	n.expect(app, both+" conch auth whoami -o json", 0, `"identity":"app/web"`)
	n.expectRemote(withSecretFile, "! conch --cacert ca.pem --credential-file revoked auth grant ls", 0, "invalid, expired or revoked")
	n.expectRemote(withSecretFile, "cp a/secret open; chmod 644 open; CONCH_SECRET_FILE=open conch status", 64, "chmod 600 open")
	n.expectRemote(withSecretFile, "export CONCH_CACERT=ca.pem; echo a-long-password | conch login ann && conch auth whoami -o json", 0,
		`"identity":"ann"`)
}

func TestOnlyCurrentClusterSecretIsAccepted(t *testing.T) {
	t.Parallel()
	f, current, previous := newForegroundNodes(t), certificates.NewSecret(), certificates.NewSecret()
	stop := f.start("join", "a", "n1", current, "127.0.0.2")
	f.awaitHealthy("a", 1)
	stop()
	must(t, os.WriteFile(filepath.Join(f.dir, "a", "secret"), []byte(current+" previous="+previous), 0o600))
	f.start("init", "a", "n1", "", "127.0.0.2")
	f.awaitHealthy("a", 1)
	must(t, os.Symlink(binary, filepath.Join(f.dir, "conch")))
	n := secureNode{f}

	n.expectRemote(withSecretFile, "conch auth grant ls", 0, "admin")
	for _, command := range []string{"auth grant ls", "snapshot save --timeout 2s x.snapshot"} {
		n.awaitRemoteFailure("CONCH_SECRET="+previous+" next="+current, "conch "+command, "not this node's current secret")
		n.awaitRemoteFailure("CONCH_SECRET="+certificates.NewSecret(), "conch --timeout 2s "+command, clusterurl.ErrWrongSecret.Error())
	}
}

// During the second rolling restart of a rotation, the file already has the new secret, while some nodes still run with the old one.
func TestSecretFileIsCredentialAtNodeThatAwaitsItsSecondRestart(t *testing.T) {
	t.Parallel()
	n, old, next := secureNode{newForegroundNodes(t)}, certificates.NewSecret(), certificates.NewSecret()
	n.start("join", "a", "n1", old+" next="+next, "127.0.0.2")
	n.awaitHealthy("a", 1)
	must(t, os.Symlink(binary, filepath.Join(n.dir, "conch")))
	must(t, os.WriteFile(filepath.Join(n.dir, "a", "secret"), []byte(next+" previous="+old), 0o600))

	n.expectRemote(withSecretFile, "conch auth whoami -o json", 0, `"identity":"admin"`)
	n.expect(asNodeOwner, "conch auth report", 0, "")
	for _, secret := range []string{next, next + " previous=" + certificates.NewSecret()} {
		n.awaitRemoteFailure("CONCH_SECRET="+secret, "conch auth grant ls", "not this node's current secret")
	}
}

func TestNoOtherCertificatePassesAsProofOfClusterSecret(t *testing.T) {
	t.Parallel()
	n := secureNode{newForegroundNodes(t)}
	stop := n.start("init", "a", "n1", "", "127.0.0.2")
	n.awaitHealthy("a", 1)
	stop()
	must(t, runConch(t.Context(), n.dir, nil, strings.Fields("certs create --dir pki --node n1=127.0.0.2 --client admin")...).err())
	pki := filepath.Join(n.dir, "pki")
	settings := strings.ReplaceAll("cert = 'DIR/n1.pem'\nkey = 'DIR/n1.key'\nclient-cacert = 'DIR/clients-ca.pem'\n", "DIR", pki)
	must(t, os.WriteFile(filepath.Join(n.dir, "a", "conch.toml"), []byte(settings+fileText(n.dir, "a", "conch.toml")), 0o600))
	n.start("init", "a", "n1", "", "127.0.0.2")
	n.awaitHealthy("a", 1)
	ofClient, err := tls.LoadX509KeyPair(filepath.Join(pki, "admin.pem"), filepath.Join(pki, "admin.key"))
	must(t, err)
	secret, err := certificates.ParseSecret(n.secretOf("a"))
	must(t, err)
	issued, err := secret.IssueNode("conch", "admin", nil)
	must(t, err)
	ofNode, err := tls.X509KeyPair(issued.Chain, issued.Key)
	must(t, err)
	for name, x := range map[string]struct {
		change   func(*tls.Config)
		accepted bool
	}{
		"the proof":                            {func(*tls.Config) {}, true},
		"a node's certificate":                 {func(c *tls.Config) { c.Certificates[0] = ofNode }, false},
		"a certificate from the operator's CA": {func(c *tls.Config) { c.Certificates[0] = ofClient }, false},
		"the proof's certificate after another one": {func(c *tls.Config) {
			c.Certificates[0].Certificate = [][]byte{ofNode.Certificate[0], c.Certificates[0].Certificate[0]}
			c.Certificates[0].PrivateKey = ofNode.PrivateKey
		}, false},
		"a node's certificate without the protocol": {func(c *tls.Config) {
			c.Certificates[0], c.NextProtos, c.VerifyConnection = ofNode, nil, nil
		}, false},
	} {
		cfg, err := secret.ProofConfig()
		must(t, err)
		x.change(cfg)
		client := http.Client{Transport: &http.Transport{TLSClientConfig: cfg, DisableKeepAlives: true}}
		response, err := client.Get("https://" + n.endpoint() + "/metrics")
		must(t, err)
		must(t, response.Body.Close())
		if accepted := response.StatusCode == http.StatusOK; accepted != x.accepted {
			t.Errorf("%s gets the status %q, want acceptance to be %v", name, response.Status, x.accepted)
		}
	}
}
