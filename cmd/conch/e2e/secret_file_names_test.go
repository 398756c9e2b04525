//go:build unix

package e2e

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/javaclient"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestNoClientShowsSecretGivenInPlaceOfItsFile puts a secret into each variable that names a file, and reads each client's error.
func TestNoClientShowsSecretGivenInPlaceOfItsFile(t *testing.T) {
	tier.Require(t, tier.CI, "runs the clients in other languages")
	endpoints, certs := strings.Join(startCluster(t).Endpoints(), ","), filepath.Join(t.TempDir(), "certs")
	mustRunProgram(t, ".", nil, binary, "certs", "create", "--dir", certs, "--node", "n1=127.0.0.1", "--client", "app")
	const marker = "s3cret"
	secret := strings.Repeat(marker, 10)
	key := "-----BEGIN EC PRIVATE KEY-----\n" + secret + "\n-----END EC PRIVATE KEY-----"
	mistakes := []struct{ variable, value string }{
		{"CONCH_CREDENTIAL_FILE", "conch_" + secret},
		{"CONCH_CREDENTIAL_FILE", ` "eyJ` + strings.Repeat(secret, 20) + `"`}, // too long for a file name
		{"CONCH_CREDENTIAL_FILE", "Bearer conch_" + secret},
		{"CONCH_CREDENTIAL_FILE", "conch://:conch_" + secret + "@127.0.0.1:1"},
		{"CONCH_KEY", key},
		{"CONCH_TLS_KEY", "LS0tLS1CRUdJTiB" + secret},
		{"CONCH_CERT", "-----BEGIN CERTIFICATE-----\n-----END CERTIFICATE-----\n" + key},
		{"CONCH_CACERT", key},
	}
	check := func(client string, failure func(t *testing.T) string) {
		t.Run(client, func(t *testing.T) {
			for _, mistake := range mistakes {
				env := map[string]string{
					"CONCH_ENDPOINTS": endpoints, "PYTHONPATH": "python",
					"CONCH_CREDENTIAL_FILE": "", "CONCH_CACERT": "", "CONCH_CERT": "", "CONCH_KEY": "", "CONCH_TLS_KEY": "",
				}
				if mistake.variable != "CONCH_CREDENTIAL_FILE" {
					maps.Copy(env, map[string]string{"CONCH_CERT": certs + "/app.pem", "CONCH_KEY": certs + "/app.key"})
				}
				env[mistake.variable] = mistake.value
				for name, value := range env {
					t.Setenv(name, value)
					if value == "" {
						must(t, os.Unsetenv(name))
					}
				}
				message := failure(t)
				if !strings.Contains(message, "expected a file name") || strings.Contains(message, marker) {
					t.Errorf("with a secret in %s, the error is %q, want it to ask for a file name and omit the secret", mistake.variable, message)
				}
			}
		})
	}
	check("go", func(t *testing.T) string {
		cfg, err := sdk.ConfigFromEnv()
		if err == nil {
			_, err = sdk.Dial(timeoutContext(t, time.Minute), cfg)
		}
		return fmt.Sprint(err)
	})
	check("conch", outputOfFailure(binary, "kv", "get", "key"))
	check("python", outputOfFailure("python3", "-Bc", "import conch; conch.get('key')"))
	check("node", outputOfFailure("node", "-e", "require('./node/conch.cjs').get('key')"))
	if includesJava(t) {
		check("java", outputOfFailure(javaclient.Command(".", "Driver")...))
	}
}

// outputOfFailure returns a function that runs a command in the clients' directory, and returns all that the failing command prints.
func outputOfFailure(command ...string) func(t *testing.T) string {
	return func(t *testing.T) string {
		if !filepath.IsAbs(command[0]) {
			programs.Require(t, command[0])
		}
		cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
		cmd.Dir = filepath.Join(repository, "clients")
		out, err := cmd.CombinedOutput()
		if err == nil {
			t.Errorf("%s succeeded with the output %q, want it to fail", command[0], out)
		}
		return string(out)
	}
}
