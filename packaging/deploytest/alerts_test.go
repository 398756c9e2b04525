package deploytest

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

const alertsFile = "../files/monitoring/alerts.yaml"

// rule is an alerting rule or a recording rule of Prometheus.
type rule struct{ Alert, Record, Expr string }

// alertRules returns the alerting rules. In each expression, the expression of a recording rule replaces the rule's name.
func alertRules(t *testing.T) (alerts []rule) {
	t.Helper()
	var file struct{ Groups []struct{ Rules []rule } }
	readYAML(t, alertsFile, &file)
	var recorded []string // pairs of name and expression
	for _, group := range file.Groups {
		for _, r := range group.Rules {
			r.Expr = strings.NewReplacer(recorded...).Replace(r.Expr)
			if r.Record != "" {
				recorded = append(recorded, r.Record, r.Expr)
			} else {
				alerts = append(alerts, r)
			}
		}
	}
	if len(alerts) == 0 {
		t.Fatalf("%s has no alerts, want at least one", alertsFile)
	}
	return alerts
}

func readYAML(t *testing.T, file string, into any) {
	t.Helper()
	text, err := os.ReadFile(file)
	must(t, err)
	must(t, yaml.Unmarshal(text, into))
}

func alertTestFiles(t *testing.T) []string {
	t.Helper()
	files, err := filepath.Glob("testdata/alerts*.yaml")
	must(t, err)
	return files
}

// TestAlertsPassPromtoolUnitTests runs the unit tests of the alerts with Prometheus.
func TestAlertsPassPromtoolUnitTests(t *testing.T) {
	tier.Require(t, tier.Packaging, "runs promtool")
	programs.Require(t, "promtool")
	dir := t.TempDir()
	copyFile(t, alertsFile, filepath.Join(dir, "alerts.yaml"))
	for _, file := range alertTestFiles(t) {
		copyFile(t, file, filepath.Join(dir, "test-"+filepath.Base(file)))
	}
	runBash(t, dir, "promtool check rules alerts.yaml && promtool test rules test-*.yaml")
}

// TestEveryAlertIsDocumentedAndTestedFiringAndNotFiring requires for each alert a unit test in which it fires, a unit test in which
// it does not, and a row in the docs. A test in which the alert does not fire counts only if its input has all metrics of the alert.
func TestEveryAlertIsDocumentedAndTestedFiringAndNotFiring(t *testing.T) {
	type unitTest struct {
		Input  []series `json:"input_series"`
		Checks []struct {
			AlertName string
			Firing    []any `json:"exp_alerts"`
		} `json:"alert_rule_test"`
	}
	var tests []unitTest
	for _, name := range alertTestFiles(t) {
		var file struct{ Tests []unitTest }
		readYAML(t, name, &file)
		tests = append(tests, file.Tests...)
	}
	docs, err := os.ReadFile("../../docs/monitoring.md")
	must(t, err)
	metricName := regexp.MustCompile(`\bconch_\w+`)
	for _, rule := range alertRules(t) {
		metrics := metricName.FindAllString(strings.ReplaceAll(rule.Expr, "conch_cluster", ""), -1) // conch_cluster is a label
		var fires, quiet bool
		for _, test := range tests {
			lacksMetric := slices.ContainsFunc(metrics, func(metric string) bool {
				return !slices.ContainsFunc(test.Input, func(s series) bool { return strings.HasPrefix(s.Series, metric+"{") })
			})
			for _, check := range test.Checks {
				if check.AlertName == rule.Alert {
					fires = fires || len(check.Firing) > 0
					quiet = quiet || (len(check.Firing) == 0 && !lacksMetric)
				}
			}
		}
		if !fires {
			t.Errorf("testdata has no case in which the alert %s fires, want one", rule.Alert)
		}
		if !quiet {
			t.Errorf("testdata has no case with the metrics %v in which the alert %s does not fire, want one", metrics, rule.Alert)
		}
		if !strings.Contains(string(docs), "`"+rule.Alert+"`") {
			t.Errorf("docs/monitoring.md does not list the alert %s, want every alert listed", rule.Alert)
		}
	}
}

// TestAlertAggregationsKeepLabelsThatIdentifyCluster checks that no aggregation merges the series of two clusters that share a scrape job.
func TestAlertAggregationsKeepLabelsThatIdentifyCluster(t *testing.T) {
	aggregation := regexp.MustCompile(`\b(?:max|min|sum|avg|count|group)\b\s*(\w*)\s*\(([^)]*)\)`)
	for _, rule := range alertRules(t) {
		for _, m := range aggregation.FindAllStringSubmatch(rule.Expr, -1) {
			for _, label := range []string{"job", "namespace", "kubernetes_namespace", "app", "conch_cluster"} {
				listed := slices.Contains(strings.Split(m[2], ", "), label)
				if kept := (m[1] == "by" && listed) || (m[1] == "without" && !listed); !kept {
					t.Errorf("alert %s: the aggregation %q drops the label %s, want it kept so that clusters are not merged",
						rule.Alert, m[0], label)
				}
			}
		}
	}
}
