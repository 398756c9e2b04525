package zookeeper

import (
	"context"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

const (
	noReconfig = "members are changed with conch members"
	noSASL     = "clients show a certificate, or a password with the scheme digest"
)

// excludedKazooTests lists the name prefixes of kazoo's tests that do not apply to Conch, with the reasons.
var excludedKazooTests = map[string]string{
	"test_sasl.py":                         noSASL,
	"test_client.py::TestReconfig":         noReconfig,
	"test_build.py":                        "it builds kazoo",
	"test_eventlet_handler.py":             "the same tests with another library for threads",
	"test_gevent_handler.py":               "the same tests with another library for threads",
	"test_connection.py::TestReadOnlyMode": "a node without a majority serves no client",
}

// TestKazooTestSuitePassesAgainstConch runs the tests of Debian's kazoo package against three nodes, which the tests may stop and start.
// Many of the tests wait for fractions of a second, so the suite needs an idle machine. A failed test is not retried.
func TestKazooTestSuitePassesAgainstConch(t *testing.T) {
	tier.Require(t, tier.ThirdParty, "runs a third-party suite that needs an idle machine")
	programs.Require(t, "python3-kazoo", "debian-pytest", "python3-objgraph")
	const python, kazoo = "/usr/bin/python3", "/usr/lib/python3/dist-packages/kazoo/tests" // The exclusions fit Debian's version.
	c := startConch(t, 3)
	control := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		i, _ := strconv.Atoi(r.FormValue("node"))
		var err error
		if n := c.Nodes()[i]; r.URL.Path == "/stop" {
			err = n.Kill()
		} else {
			err = n.Start()
			if err == nil {
				err = n.Ready(r.Context())
			}
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	}))
	defer control.Close()
	pytest := func(args ...string) map[string]string {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
		defer cancel()
		cmd := exec.CommandContext(ctx, python,
			append([]string{"-B", "-m", "pytest", "-p", "conchplugin", "-p", "no:cacheprovider", "-v", "--tb=short", "--rootdir", kazoo},
				args...)...)
		cmd.Dir = kazoo
		cmd.Env = append(os.Environ(), "PYTHONPATH="+must[string](t)(filepath.Abs("testdata")),
			"NODES="+joinEndpoints(c), "CONTROL="+control.URL, "ZOOKEEPER_VERSION=3.9.3", "TMPDIR="+t.TempDir())
		out, err := cmd.CombinedOutput()
		if _, failures, _ := strings.Cut(string(out), "\n====="); err != nil {
			t.Logf("%v:\n%s", err, failures[max(0, len(failures)-8000):])
		}
		outcomes := map[string]string{}
		for _, m := range regexp.MustCompile(`(?m)^(test_\S+::\S+) ([A-Z]+)`).FindAllStringSubmatch(string(out), -1) {
			outcomes[m[1]] = m[2]
		}
		return outcomes
	}
	var args []string
	for name, reason := range excludedKazooTests {
		if strings.Contains(name, "::") {
			args = append(args, "--deselect", name)
		} else {
			args = append(args, "--ignore", name)
		}
		t.Run(name, func(t *testing.T) { t.Skip("does not apply to Conch: " + reason) })
	}
	outcomes := pytest(args...)
	if len(outcomes) < 250 {
		t.Errorf("%d of kazoo's tests ran, want at least 250", len(outcomes))
	}
	for _, name := range slices.Sorted(maps.Keys(outcomes)) {
		t.Run(name, func(t *testing.T) {
			if outcome := outcomes[name]; outcome == "SKIPPED" {
				t.Skip("kazoo skips it")
			} else if outcome != "PASSED" {
				t.Errorf("pytest reports %s for %s, want PASSED", outcome, name)
			}
		})
	}
}
