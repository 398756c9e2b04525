//go:build linux

package e2e

import (
	"crypto/ed25519"
	"crypto/rand"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/conch-lock/conch/coordinator/issuers"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// jwtAcceptedFor is how long a node accepts the short JWTs of a jwtCluster. They are within the allowed clock skew from the start.
const jwtAcceptedFor = 20 * time.Second

// jwtCluster is a node with authentication, and a local issuer that plays Kubernetes and GitHub Actions.
type jwtCluster struct {
	*multiCellCluster
	issuer *httptest.Server
	key    atomic.Pointer[jose.JSONWebKey]
}

func startJWTCluster(t *testing.T) *jwtCluster {
	programs.Require(t, "bash", "curl", "jq")
	t.Parallel()
	f, n := newSingleNodeCluster(t, binary)
	c := &jwtCluster{multiCellCluster: f}
	c.rotateKey()
	c.issuer = httptest.NewTLSServer(http.HandlerFunc(c.serveIssuer))
	t.Cleanup(c.issuer.Close)
	ca := c.writeFile("ca", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.issuer.Certificate().Raw})))
	c.retryUntilAccepted("auth enable --data-dir %s --out admin", n.Data)
	c.env = append(c.env, pathWithConch(t), "CONCH_CREDENTIAL_FILE=admin", "CURL_CA_BUNDLE="+ca)
	return c
}

func (c *jwtCluster) serveIssuer(w http.ResponseWriter, r *http.Request) {
	var response any
	switch {
	case r.URL.Path == "/.well-known/openid-configuration":
		response = map[string]string{"issuer": "https://" + r.Host, "jwks_uri": "https://" + r.Host + "/openid/v1/jwks"}
	case r.URL.Path == "/openid/v1/jwks":
		response = jose.JSONWebKeySet{Keys: []jose.JSONWebKey{c.key.Load().Public()}}
	case r.Header.Get("Authorization") == "Bearer runner" && r.FormValue("audience") == "conch":
		response = map[string]string{"value": c.newJWT(jwtAcceptedFor)}
	default:
		w.WriteHeader(http.StatusForbidden)
	}
	_ = json.NewEncoder(w).Encode(response)
}

func (c *jwtCluster) rotateKey() {
	_, key, err := ed25519.GenerateKey(nil)
	must(c.t, err)
	c.key.Store(&jose.JSONWebKey{Key: key, KeyID: rand.Text()})
}

func (c *jwtCluster) newJWT(acceptedFor time.Duration) string {
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.EdDSA, Key: c.key.Load()}, nil)
	must(c.t, err)
	const claims = `{"iss":%q,"aud":"conch","sub":"system:serviceaccount:team-a:cron","repository":"acme/shop","exp":%d}`
	signed, err := signer.Sign(fmt.Appendf(nil, claims, c.issuer.URL, time.Now().Add(acceptedFor-issuers.Leeway).Unix()))
	must(c.t, err)
	token, err := signed.CompactSerialize()
	must(c.t, err)
	return token
}

func (c *jwtCluster) writeFile(name, content string) string {
	path := filepath.Join(c.dir, name)
	must(c.t, os.WriteFile(path, []byte(content), 0o700))
	return path
}

// runScript runs a script whose background processes last until the end of the test, as they last until the end of a CI job.
func (c *jwtCluster) runScript(script string) {
	c.t.Helper()
	cmd := exec.CommandContext(timeoutContext(c.t, 2*time.Minute), "bash", "-ec", script)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = c.dir, c.env, &syscall.SysProcAttr{Setpgid: true}
	out, err := cmd.CombinedOutput()
	if cmd.Process != nil && strings.Contains(script, "&\n") {
		c.t.Cleanup(func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) })
	}
	if err != nil {
		c.t.Fatalf("the script failed: %v\n%s\nIts output:\n%s", err, script, out)
	}
}

// trustAsGitHub runs the documented commands of the administrator, with the local issuer in place of GitHub's.
func (c *jwtCluster) trustAsGitHub() {
	const github = "https://token.actions.githubusercontent.com"
	c.runScript(strings.ReplaceAll(exampleWith(c.t, "docs/pipelines.md", github), github, c.issuer.URL+" --keys-cacert ca"))
}

func TestGitHubJWTRecipeKeepsLockBeyondFirstJWT(t *testing.T) {
	tier.Require(t, tier.Clients, "waits for JWTs and signing keys to expire")
	c := startJWTCluster(t)
	c.trustAsGitHub()
	c.env = append(c.env, "CONCH_CREDENTIAL_FILE=", "RUNNER_TEMP="+c.dir, "GITHUB_ENV=job.env",
		"ACTIONS_ID_TOKEN_REQUEST_TOKEN=runner", "ACTIONS_ID_TOKEN_REQUEST_URL="+c.issuer.URL+"/token?job=1")
	c.runScript(strings.ReplaceAll(exampleWith(t, "docs/pipelines.md", "ACTIONS_ID_TOKEN_REQUEST_URL"), "sleep 60", "sleep 4"))
	c.runScript(fmt.Sprint("set -a; . ./job.env; conch lock deploy -- sleep ", jwtAcceptedFor.Seconds()+15))
}

func TestKubernetesJWTRecipeSurvivesKeyRotation(t *testing.T) {
	tier.Require(t, tier.Clients, "waits for JWTs and signing keys to expire")
	c := startJWTCluster(t)
	kubectl := "kubectl() { curl -fsS " + c.issuer.URL + "$3; }\n"
	c.writeFile("backup.sh", "#!/bin/sh\n")
	c.writeFile("pod", c.newJWT(time.Hour))
	recipe := func(text string) string {
		return kubectl + strings.ReplaceAll(exampleWith(t, "docs/security.md", text), "https://oidc.example.com", c.issuer.URL)
	}
	localize := strings.NewReplacer("/var/run/secrets/tokens/conch", "pod", "issuer add", "issuer add --keys-cacert ca")
	c.runScript(localize.Replace(recipe("# in a pod")))
	const lock = "--credential-file pod --timeout 2s lock team-a/backup -- true"
	c.rotateKey()
	c.writeFile("pod", c.newJWT(time.Hour))
	c.retryUntilAccepted(lock)

	pin := recipe("/openid/v1/jwks")
	c.runScript(pin)
	c.mustRun(lock)
	c.rotateKey()
	c.writeFile("pod", c.newJWT(time.Hour))
	c.expectRejected("may have rotated its keys", lock)
	c.runScript(pin)
	c.mustRun(lock)
}

// TestEveryClientWarnsOfExpiringJWTAndNamesItAtTheLoss holds a lock in each client with default settings, and does not renew the JWT.
func TestEveryClientWarnsOfExpiringJWTAndNamesItAtTheLoss(t *testing.T) {
	tier.Require(t, tier.Clients, "waits for JWTs and signing keys to expire")
	c := startJWTCluster(t)
	c.trustAsGitHub()
	c.mustRun("auth grant add client github/acme/shop --under deploy")
	const python = `import conch
with conch.lock("deploy/python") as lock: lock.wait_lost()`
	const node = `require("./node/conch.cjs").lock("deploy/node", (lock) => require("events").once(lock.signal, "abort"))`
	holders := []clientDriver{
		{"conch", []string{binary, "lock", "deploy/conch", "--", "sleep", "600"}, ""},
		{"python", []string{"python3", "-Bc", python}, "PYTHONPATH=python"},
		{"node", []string{"node", "-e", node}, ""},
	}
	for _, d := range drivers {
		if d.client == "go" || (d.client == "java" && includesJava(t)) {
			holders = append(holders, d)
		}
	}
	programs.Require(t, "python3", "node")
	credential := "CONCH_CREDENTIAL_FILE=" + c.writeFile("job", c.newJWT(jwtAcceptedFor))
	for _, d := range holders {
		log := c.writeFile(d.client+".log", "")
		command := slices.Concat([]string{"env", credential, "DRIVER_WARNINGS=1", "sh", "-c", `exec "$@" 2>"$0"`, log}, d.command)
		p := startDriverProcess(t, c.Endpoints(), filepath.Join(repository, "clients"), d.client, command, d.env)
		must(t, p.sendRequest("call", map[string]any{"do": "lock", "name": "deploy/" + d.client}))
	}
	awaitLog := func(client, pattern string) {
		waitForSuccess(t, "the log of "+client, func() error {
			log, err := os.ReadFile(filepath.Join(c.dir, client+".log"))
			if err == nil && !regexp.MustCompile(pattern).Match(log) {
				err = fmt.Errorf("the log is %q, want a match of %q", log, pattern)
			}
			return err
		})
	}
	for _, d := range holders {
		awaitLog(d.client, "expires (soon|in)")
		c.expectOutput(75, "lock deploy/"+d.client+" --try -- true")
	}
	for _, d := range holders {
		if d.client != "go" { // Its driver prints no messages, but conch lock prints the Go client's error.
			awaitLog(d.client, "(?i)lost.*the cluster rejects.*the token expired at")
		}
	}
}
