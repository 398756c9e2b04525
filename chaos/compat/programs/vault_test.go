package programs

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestVaultKeepsSecretsAfterConchLeaderAndActiveVaultAreKilled checks that secrets survive, and that one server is active, when first
// Conch's leader and then the active Vault server are killed.
func TestVaultKeepsSecretsAfterConchLeaderAndActiveVaultAreKilled(t *testing.T) {
	tier.Require(t, tier.Compat, "runs Vault through two failovers")
	programs.Require(t, "vault")
	for _, backend := range []string{"etcd", "zookeeper", "consul"} {
		t.Run(backend, func(t *testing.T) {
			t.Parallel() // The test mostly waits.
			c := startConch(t)
			storage := map[string]string{
				"etcd":      `ha_enabled = "true", address = "http://` + strings.Join(c.Endpoints(), ",http://") + `"`,
				"zookeeper": `address = "` + strings.Join(c.Endpoints(), ",") + `"`,
				"consul":    `disable_registration = "true", address = "` + c.balancer + `"`,
			}[backend]
			storage = fmt.Sprintf("storage %q { %s }", backend, storage)
			v := &vaultPair{t: t, servers: []*server{startVault(t, storage), startVault(t, storage)}}
			v.initialize()
			v.callActive(http.MethodPost, "/v1/sys/mounts/secret", `{"type":"kv"}`)

			v.callActive(http.MethodPut, "/v1/secret/first", `{"value":"before the failover"}`)
			check(t, c.leader.Kill())
			v.callActive(http.MethodPut, "/v1/secret/second", `{"value":"after the failover"}`)

			killed := v.awaitActive()
			check(t, killed.Process.Kill())
			poll.Eventually(t, "the killed server to stop answering", func() bool { return !killed.passesCheck("/v1/sys/health") })
			for name, want := range map[string]string{"first": "before the failover", "second": "after the failover"} {
				if got := v.callActive(http.MethodGet, "/v1/secret/"+name, ""); !strings.Contains(got, want) {
					t.Errorf("reading the secret %s returned %s, want it to contain %q", name, got, want)
				}
			}
		})
	}
}

func startVault(t *testing.T, storage string) *server {
	ports, err := cluster.FreePorts(2)
	check(t, err)
	cmd := exec.Command("vault", "server", "-config", "vault.hcl")
	cmd.Dir, cmd.SysProcAttr = t.TempDir(), cluster.ProcessAttributes()
	// Libraries that are linked into Vault would otherwise probe cloud metadata services and start a D-Bus daemon.
	cmd.Env = []string{"SNOWFLAKE_DISABLE_PLATFORM_DETECTION=true", "AWS_EC2_METADATA_DISABLED=true", "DBUS_SESSION_BUS_ADDRESS=disabled:"}
	check(t, os.WriteFile(filepath.Join(cmd.Dir, "vault.hcl"), fmt.Appendf(nil, `
%[1]s
listener "tcp" { address = "127.0.0.1:%[2]d", cluster_address = "127.0.0.1:%[3]d", tls_disable = true }
api_addr = "http://127.0.0.1:%[2]d"
cluster_addr = "https://127.0.0.1:%[3]d"
disable_mlock = true
`, storage, ports[0], ports[1]), 0o600))
	s := startServer(t, cmd, fmt.Sprint("http://127.0.0.1:", ports[0]))
	poll.Eventually(t, "Vault to listen", func() bool { return s.passesCheck("/v1/sys/seal-status") })
	return s
}

// vaultPair is a pair of Vault servers that share their storage.
type vaultPair struct {
	t       *testing.T
	servers []*server
	token   string
}

// initialize initializes the storage and unseals both servers.
func (v *vaultPair) initialize() {
	text, _ := v.servers[0].call(http.MethodPut, "/v1/sys/init", "", `{"secret_shares":1,"secret_threshold":1}`)
	var secrets struct {
		Keys      []string
		RootToken string `json:"root_token"`
	}
	if json.Unmarshal([]byte(text), &secrets) != nil || len(secrets.Keys) != 1 {
		v.t.Fatalf("initializing Vault returned %q, want JSON with one unseal key", text)
	}
	v.token = secrets.RootToken
	for _, s := range v.servers {
		if text, ok := s.call(http.MethodPut, "/v1/sys/unseal", "", `{"key":"`+secrets.Keys[0]+`"}`); !ok {
			v.t.Fatalf("unsealing Vault failed: %s", text)
		}
	}
}

// awaitActive waits for an active server, and fails the test if both servers are active at once.
func (v *vaultPair) awaitActive() (active *server) {
	const path = "/v1/sys/health" // a standby responds with 429
	poll.Eventually(v.t, "an active server", func() bool {
		for i, s := range v.servers {
			if s.passesCheck(path) {
				if v.servers[1-i].passesCheck(path) && s.passesCheck(path) {
					v.t.Fatal("both Vault servers are active at once, want only one")
				}
				active = s
			}
		}
		return active != nil
	})
	return active
}

// callActive repeats a request until the active server accepts the request.
func (v *vaultPair) callActive(method, path, body string) (response string) {
	poll.Eventually(v.t, method+" "+path, func() (ok bool) {
		response, ok = v.awaitActive().call(method, path, v.token, body)
		return ok
	})
	return response
}
