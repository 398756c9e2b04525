package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/tier"
)

// TestDataDirectoryMovedUnderRunningNodeIsReported moves the data directory of a running node away and back, and checks that the damage
// is reported everywhere that an operator would look.
func TestDataDirectoryMovedUnderRunningNodeIsReported(t *testing.T) {
	tier.Require(t, tier.CI, "waits for the node's periodic check")
	t.Parallel()
	c := startThreeNodes(t)
	bad, other := c.Nodes()[2], c.Nodes()[0]
	awaitPage := func(path string, status int, text string) {
		t.Helper()
		waitForSuccess(t, path+" to contain "+text, func() error {
			response, err := http.Get("http://" + bad.Endpoint + path)
			if err != nil {
				return err
			}
			defer response.Body.Close()
			body, err := io.ReadAll(response.Body)
			if err != nil || response.StatusCode != status || !strings.Contains(string(body), text) {
				return fmt.Errorf("GET %s returned status %d, read error %v and the body %.300q, want status %d, no error and %q",
					path, response.StatusCode, err, body, status, text)
			}
			return nil
		})
	}
	awaitCheck := func(code int, text string) {
		t.Helper()
		waitForSuccess(t, "the check of another node to say "+text, func() error {
			got := runConch(timeoutContext(t, time.Minute), "", nil, "status", "--check", "--endpoints="+other.Endpoint)
			if got.code != code || !strings.Contains(got.out+got.errors, text) {
				return fmt.Errorf("conch status --check returned %+v, want exit code %d and output that contains %q", got, code, text)
			}
			return nil
		})
	}
	awaitCheck(0, "")
	awaitPage("/metrics", http.StatusOK, `conch_node_damaged{kind="data-directory"} 0`)

	must(t, os.Rename(bad.Data, bad.Data+".moved"))
	awaitPage("/readyz", http.StatusServiceUnavailable, "damaged: data-directory: "+bad.Data+" was deleted")
	awaitPage("/metrics", http.StatusOK, `conch_node_damaged{kind="data-directory"} 1`)
	awaitCheck(1, "the data directory of "+bad.Name+" is DAMAGED")
	waitFor(t, "the damage in the log", func() bool {
		log, err := os.ReadFile(bad.LogFile)
		return err == nil && strings.Contains(string(log), "this node is damaged")
	})

	must(t, os.Rename(bad.Data+".moved", bad.Data))
	awaitPage("/readyz", http.StatusOK, "ok")
	awaitCheck(0, "")
}
