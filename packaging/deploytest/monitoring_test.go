package deploytest

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestHealthyClusterFiresNoAlertAndFillsEveryDashboardQuery has Prometheus evaluate the alerts and the queries of the
// dashboard against the metrics of a real cluster: no alert fires, and each query finds something.
func TestHealthyClusterFiresNoAlertAndFillsEveryDashboardQuery(t *testing.T) {
	tier.Require(t, tier.Packaging, "runs promtool")
	programs.Require(t, "promtool")
	dir := t.TempDir()
	write := func(name string, content any) {
		t.Helper()
		b, err := yaml.Marshal(content)
		must(t, err)
		must(t, os.WriteFile(filepath.Join(dir, name), b, 0o600))
	}
	copyFile(t, alertsFile, filepath.Join(dir, "alerts.yaml"))

	type object = map[string]any
	var missing, quiet []object // alerts that fire when a query finds nothing; what is expected of all
	expect := func(alert string) {
		quiet = append(quiet, object{"alertname": alert, "eval_time": "20m", "exp_alerts": []object{}})
	}
	for _, rule := range alertRules(t) {
		expect(rule.Alert)
	}
	for i, query := range dashboardQueries(t) {
		name := fmt.Sprintf("Query%d", i)
		missing = append(missing, object{"alert": name, "expr": "absent(" + query + ")", "annotations": object{"query": query}})
		expect(name)
	}
	write("queries.yaml", object{"groups": []object{{"name": "queries", "rules": missing}}})
	write("well.yaml", object{
		"rule_files": []string{"alerts.yaml", "queries.yaml"},
		"tests":      []object{{"interval": "10s", "input_series": scrapeMetrics(t), "alert_rule_test": quiet}},
	})
	runBash(t, dir, "promtool test rules well.yaml")
}

// dashboardQueries returns the dashboard's queries, with the variables substituted.
func dashboardQueries(t *testing.T) (all []string) {
	t.Helper()
	b, err := os.ReadFile("../files/monitoring/dashboard.json")
	must(t, err)
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	must(t, json.Unmarshal(b, &dashboard))
	for _, p := range dashboard.Panels {
		for _, q := range p.Targets {
			all = append(all, strings.NewReplacer("$job", "conch", "$namespace", "prod", "$app", "locks", "$__rate_interval", "1m").
				Replace(q.Expr))
		}
	}
	if len(all) < 10 {
		t.Fatalf("the dashboard has %d queries, want at least 10", len(all))
	}
	return all
}

// series is a time series in the form of `promtool test rules`.
type series struct {
	Series string `json:"series"`
	Values string `json:"values"`
}

// scrapeMetrics returns the metrics of a cluster that has rejected a request and has a memory limit.
func scrapeMetrics(t *testing.T) (all []series) {
	t.Helper()
	binary, err := cluster.Build(t.Context(), t.TempDir())
	must(t, err)
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: t.TempDir()})
	must(t, err)
	t.Cleanup(c.Close)
	for _, n := range c.Nodes() {
		n.Env = []string{"GOMEMLIMIT=4GiB"}
	}
	must(t, c.Start(t.Context()))
	get := func(url string) string {
		t.Helper()
		r, err := http.Get("http://" + url)
		must(t, err)
		defer r.Body.Close()
		text, err := io.ReadAll(r.Body)
		must(t, err)
		return string(text)
	}
	for _, endpoint := range c.Endpoints() {
		get(endpoint + "/locks/unknown")
		poll.Eventually(t, "the node's first measurement of its memory", func() bool {
			return !strings.Contains(get(endpoint+"/metrics"), "\nconch_memory_limit_bytes 0\n")
		})
		target := `{job="conch",namespace="prod",app="locks",instance="` + endpoint + `"`
		all = append(all, series{Series: "up" + target + "}", Values: "1x120"})
		for _, m := range regexp.MustCompile(`(?m)^(\w+)(?:\{(.*)\})? (\S+)$`).FindAllStringSubmatch(get(endpoint+"/metrics"), -1) {
			labels := target
			if m[2] != "" {
				labels += "," + m[2]
			}
			all = append(all, series{Series: m[1] + labels + "}", Values: m[3] + "x120"})
		}
	}
	return all
}
