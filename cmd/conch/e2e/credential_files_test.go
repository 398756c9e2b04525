package e2e

import (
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
	c := prepareCluster(t)
	files := map[string]string{}
	for _, setting := range startSecureCluster(t, c) {
		variable, path, _ := strings.Cut(setting, "=")
		text, err := os.ReadFile(path)
		must(t, err)
		files[variable] = string(text)
	}
	token, authority := strings.TrimSpace(files["CONCH_CREDENTIAL_FILE"]), files["CONCH_CACERT"]
	wide := func(text string) string { return "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00" }
	for _, client := range []struct{ name, script string }{
		{"python3", "import conch; conch.get('k'); print('accepted'.upper())"},
		{"node", "import('./node/conch.mjs').then((c) => c.get('k')).then(() => console.log('accepted'.toUpperCase()))"},
	} {
		t.Run(client.name, func(t *testing.T) {
			programs.Require(t, client.name)
			for _, x := range []struct{ what, token, authority, want string }{
				{"plain text", token + "\n", authority, "ACCEPTED"},
				{"a byte-order mark and CRLF", "\ufeff" + token + " \r\n",
					"\ufeff" + strings.ReplaceAll(authority, "\n", "\r\n"), "ACCEPTED"},
				{"UTF-16", wide(token + "\r\n"), authority, "must be text in UTF-8"},
			} {
				dir := t.TempDir()
				for name, text := range map[string]string{"token": x.token, "ca": x.authority} {
					if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
						t.Fatal(err)
					}
				}
				cmd := exec.CommandContext(t.Context(), client.name, map[string]string{"python3": "-c", "node": "-e"}[client.name],
					client.script)
				cmd.Dir = "../../../clients"
				cmd.Env = append(os.Environ(), "PYTHONPATH=python", "PYTHONDONTWRITEBYTECODE=1",
					"CONCH_ENDPOINTS="+strings.Join(c.Endpoints(), ","),
					"CONCH_CREDENTIAL_FILE="+filepath.Join(dir, "token"), "CONCH_CACERT="+filepath.Join(dir, "ca"), "CONCH_CERT=")
				if out, _ := cmd.CombinedOutput(); !strings.Contains(string(out), x.want) {
					t.Errorf("%s, %s: the client printed %q, want it to contain %q", client.name, x.what, out, x.want)
				}
			}
		})
	}
}
