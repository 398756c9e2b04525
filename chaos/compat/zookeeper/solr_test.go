package zookeeper

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// fetchBody returns the body of a response with status 200, or else "". If body is not empty, it is posted as JSON.
func fetchBody(t *testing.T, url, body string) string {
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	q := must[*http.Request](t)(http.NewRequestWithContext(timeoutContext(t), method, url, strings.NewReader(body)))
	q.Header.Set("Content-Type", "application/json")
	r, err := http.DefaultClient.Do(q)
	if err != nil {
		return ""
	}
	defer r.Body.Close()
	if b, _ := io.ReadAll(r.Body); r.StatusCode == http.StatusOK {
		return string(b)
	}
	return ""
}

// TestSolrKeepsIndexingAfterConchLeaderIsKilled creates a collection under a chroot, and keeps writing to and querying it after Conch's
// leader is killed.
func TestSolrKeepsIndexingAfterConchLeaderIsKilled(t *testing.T) {
	tier.Require(t, tier.Compat, "runs Solr, which is a large download")
	condaJDK := filepath.Join(filepath.Dir(programs.Path(t, "solr")), "../lib/jvm")
	if _, err := os.Stat(filepath.Join(condaJDK, "bin/java")); err == nil && os.Getenv("SOLR_JAVA_HOME") == "" {
		t.Setenv("SOLR_JAVA_HOME", condaJDK) // The default JDK may be too old for Solr.
	}
	c, dir := startConch(t, 3), t.TempDir()
	must[string](t)(dialZK(t, joinEndpoints(c), nil).Create("/solr", nil, 0, openACL))
	ports := must[[]int](t)(cluster.FreePorts(2))
	for name, value := range map[string]string{
		"SOLR_HOST_BIND":        "127.0.0.1",
		"TMPDIR":                t.TempDir(),
		"OTEL_TRACES_EXPORTER":  "none",
		"OTEL_METRICS_EXPORTER": "none",
		"SOLR_LOGS_DIR":         dir,
		"SOLR_PID_DIR":          dir,
		"STOP_PORT":             strconv.Itoa(ports[1]),
		"SOLR_ULIMIT_CHECKS":    "false",
	} {
		t.Setenv(name, value)
	}
	base := fmt.Sprint("http://127.0.0.1:", ports[0])
	startBackground(t, exec.Command("solr", "start", "--foreground", "--force", "--host", "127.0.0.1",
		"-p", strconv.Itoa(ports[0]), "--solr-home", dir, "-z", joinEndpoints(c)+"/solr"))
	poll.Eventually(t, "Solr to serve", func() bool {
		return strings.Contains(fetchBody(t, base+"/solr/admin/collections?action=CLUSTERSTATUS", ""), "_solr")
	})
	assertContains(t, fetchBody(t, base+"/solr/admin/zookeeper/status", ""), `"status":"green"`, `"mode":"ensemble"`)
	assertContains(t, fetchBody(t, base+"/solr/admin/collections?action=CREATE&name=books&numShards=2", ""), `"success"`)
	for i, title := range []string{"Before", "After"} {
		poll.Eventually(t, "Solr to take a document", func() bool {
			// A new field changes the schema.
			return fetchBody(t, base+"/solr/books/update?commit=true", fmt.Sprintf(`[{"id":"%d","field%d":"%s"}]`, i, i, title)) != ""
		})
		assertContains(t, fetchBody(t, base+"/solr/books/select?q=*:*", ""), title, fmt.Sprintf(`"numFound":%d`, i+1))
		if i == 0 {
			check(t, must[*cluster.Node](t)(c.Leader(timeoutContext(t))).Kill())
		}
	}
}
