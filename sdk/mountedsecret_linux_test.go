package sdk

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/testenv"
)

// TestWorldReadableCredentialIsAcceptedOnReadOnlyTmpfs covers credential files on a read-only in-memory mount, which is how Docker
// secrets and single files of a Kubernetes Secret are mounted.
func TestWorldReadableCredentialIsAcceptedOnReadOnlyTmpfs(t *testing.T) {
	const mounted = "CONCH_TEST_MOUNTED"
	if dir := os.Getenv(mounted); dir != "" {
		for file, ok := range map[string]bool{"/fixed/token": true, "/changing/token": false} {
			c := Config{CredentialFile: dir + file}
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
mount -o remount,ro none fixed; echo mounted; exec "$2" -test.run '^TestWorldReadableCredentialIsAcceptedOnReadOnlyTmpfs$'`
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
