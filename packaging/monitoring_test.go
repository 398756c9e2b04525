package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/conch-lock/conch/internal/testing/cluster"
)

// TestMonitoring has Prometheus evaluate the alerts and the queries of the dashboard against
// the metrics of a real cluster: no alert fires, and each query finds something. The cases in
// testdata/alerts.yaml show that each alert can fire.
func TestMonitoring(t *testing.T) {
	promtool, err := exec.LookPath("promtool")
	if err != nil {
		t.Skipf("promtool is missing, which Debian's package prometheus has: %v", err)
	}
	dir := t.TempDir()
	write := func(name string, content any) {
		t.Helper()
		b, err := yaml.Marshal(content)
		must(t, err)
		must(t, os.WriteFile(filepath.Join(dir, name), b, 0o600))
	}
	alerts, err := os.ReadFile("files/monitoring/alerts.yaml")
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, "alerts.yaml"), alerts, 0o600))
	cases, err := os.ReadFile("testdata/alerts.yaml")
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, "sick.yaml"), cases, 0o600))

	type object = map[string]any
	var missing, quiet []object // alerts that fire when a query finds nothing; what is expected of all
	expect := func(alert string) {
		quiet = append(quiet, object{"alertname": alert, "eval_time": "20m", "exp_alerts": []object{}})
	}
	for _, m := range regexp.MustCompile(`- alert: (\w+)`).FindAllStringSubmatch(string(alerts), -1) {
		expect(m[1])
		if !strings.Contains(string(cases), "alertname: "+m[1]+"\n") {
			t.Errorf("testdata/alerts.yaml has no case for %s", m[1])
		}
	}
	for i, query := range queries(t) {
		name := fmt.Sprintf("Query%d", i)
		missing = append(missing, object{"alert": name, "expr": "absent(" + query + ")", "annotations": object{"query": query}})
		expect(name)
	}
	write("queries.yaml", object{"groups": []object{{"name": "queries", "rules": missing}}})
	write("well.yaml", object{
		"rule_files": []string{"alerts.yaml", "queries.yaml"},
		"tests":      []object{{"interval": "10s", "input_series": metrics(t), "alert_rule_test": quiet}},
	})
	for _, args := range [][]string{{"check", "rules", "alerts.yaml"}, {"test", "rules", "sick.yaml"}, {"test", "rules", "well.yaml"}} {
		cmd := exec.Command(promtool, args...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
}

// queries are those of the dashboard, with its variables set.
func queries(t *testing.T) (all []string) {
	t.Helper()
	b, err := os.ReadFile("files/monitoring/dashboard.json")
	must(t, err)
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	must(t, json.Unmarshal(b, &dashboard))
	for _, p := range dashboard.Panels {
		for _, q := range p.Targets {
			all = append(all, strings.NewReplacer("$job", "conch", "$__rate_interval", "1m").Replace(q.Expr))
		}
	}
	if len(all) < 10 {
		t.Fatalf("the dashboard has %d queries", len(all))
	}
	return all
}

// series is a time series in the form of `promtool test rules`.
type series struct {
	Series string `json:"series"`
	Values string `json:"values"`
}

// metrics are those of a cluster that has refused a request and has a memory limit.
func metrics(t *testing.T) (all []series) {
	t.Helper()
	c, err := cluster.New(cluster.Config{Binary: filepath.Join(unpacked(t), "conch"), Dir: t.TempDir()})
	must(t, err)
	t.Cleanup(c.Close)
	for _, n := range c.Nodes() {
		n.Env = []string{"GOMEMLIMIT=4GiB"}
	}
	must(t, c.Start(t.Context()))
	must(t, c.Healthy(t.Context()))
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
		target := `{job="conch",instance="` + endpoint + `"`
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
