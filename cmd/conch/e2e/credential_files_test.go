package e2e

import (
	"encoding/json"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestPythonAndNodeClientsAcceptBOMAndRejectUTF16InCredentialFiles checks that the clients in other languages read access tokens and
// certificates in the forms that editors, Windows and Kubernetes produce, or report what is wrong.
func TestPythonAndNodeClientsAcceptBOMAndRejectUTF16InCredentialFiles(t *testing.T) {
	tier.Require(t, tier.CI, "runs the clients in other languages")
	t.Parallel()
	s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = json.NewEncoder(w).Encode(map[string]any{"kvs": []any{map[string]string{"value": r.Header.Get("Authorization")}}})
	}))
	defer s.Close()
	authority := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}))
	wide := func(text string) string { return "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00" }
	for _, client := range []struct{ name, script string }{
		{"python3", "import conch; print(conch.Client().get('k'))"},
		{"node", "import('./node/conch.mjs').then(async (c) => console.log(await new c.Client().get('k')))"},
	} {
		t.Run(client.name, func(t *testing.T) {
			programs.Require(t, client.name)
			for _, x := range []struct{ what, token, authority, want string }{
				{"plain text", "conch_secret\n", authority, "Bearer conch_secret"},
				{"a byte-order mark and CRLF", "\ufeffconch_secret \r\n", "\ufeff" +
					strings.ReplaceAll(authority, "\n", "\r\n"), "Bearer conch_secret"},
				{"UTF-16", wide("secret\r\n"), authority, "must be text in UTF-8"},
			} {
				dir := t.TempDir()
				for name, text := range map[string]string{"token": x.token, "ca": x.authority} {
					if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
						t.Fatal(err)
					}
				}
				c := exec.CommandContext(t.Context(), client.name, map[string]string{"python3": "-c", "node": "-e"}[client.name],
					client.script)
				c.Dir = "../../../clients"
				c.Env = append(os.Environ(), "PYTHONPATH=python", "PYTHONDONTWRITEBYTECODE=1",
					"CONCH_ENDPOINTS="+s.Listener.Addr().String(),
					"CONCH_CREDENTIAL_FILE="+filepath.Join(dir, "token"), "CONCH_CACERT="+filepath.Join(dir, "ca"), "CONCH_CERT=")
				if out, _ := c.CombinedOutput(); !strings.Contains(string(out), x.want) {
					t.Errorf("%s, %s: the client printed %q, want it to contain %q", client.name, x.what, out, x.want)
				}
			}
		})
	}
}
