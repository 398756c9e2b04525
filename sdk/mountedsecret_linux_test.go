package sdk

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/testenv"
)

// TestWorldReadableCredentialIsAcceptedAsMountedSecret covers the ways in which Docker, Compose and Kubernetes provide a secret.
func TestWorldReadableCredentialIsAcceptedAsMountedSecret(t *testing.T) {
	const mounted = "CONCH_TEST_MOUNTED"
	if dir := os.Getenv(mounted); dir != "" {
		for file, ok := range map[string]bool{
			dir + "/fixed/token": true, dir + "/single": true, "/run/secrets/token": true,
			dir + "/changing/token": false, dir + "/writable": false, "/run/token": false,
		} {
			c := Config{CredentialFile: file}
			_, err := c.Credential(nil)
			if (err == nil) != ok {
				t.Errorf("%s: Credential returned the error %v, want %s",
					file, err, map[bool]string{true: "no error", false: "an error"}[ok])
			}
			if err != nil && !strings.Contains(fmt.Sprint(err), "by all users") {
				t.Errorf("%s: the error is %q, want it to say \"by all users\"", file, err)
			}
		}
		return
	}
	const script = `set -e; cd "$1"
for d in fixed changing; do mkdir $d; mount -t tmpfs none $d; echo conch_secret >$d/token; chmod 644 $d/token; done
cp changing/token source; chmod 644 source; touch single writable; mount --bind source writable; mount --bind -o ro source single
mount -t tmpfs none /run; mkdir /run/secrets; cp -p source /run/token; cp -p source /run/secrets/token
mount -o remount,ro none fixed; echo mounted; exec "$2" -test.run '^TestWorldReadableCredentialIsAcceptedAsMountedSecret$'`
	dir := t.TempDir()
	c := exec.Command("unshare", "--map-root-user", "--mount", "sh", "-c", script, "sh", dir, os.Args[0])
	c.Env = append(os.Environ(), mounted+"="+dir)
	out, err := c.CombinedOutput()
	if !strings.Contains(string(out), "mounted") {
		testenv.RequireRoot(t, "this system denies user namespaces to other users")
		t.Skipf("file systems cannot be mounted here: %v: %s", err, out)
	}
	if err != nil {
		t.Errorf("the test in the mount namespace failed with %v:\n%s", err, out)
	}
}
