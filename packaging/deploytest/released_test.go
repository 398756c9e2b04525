package deploytest

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/internal/testing/programs"
)

// customChartValues changes every value of every released chart.
const customChartValues = `
image: example/conch:custom
imagePullSecrets: [{name: login}]
replicas: 5
zones: {enabled: true, leader: east}
storage: 7Gi
storageClass: fast
resources: {requests: {cpu: 250m, memory: 2Gi}, limits: {memory: 3Gi}}
env: [{name: CONCH_CERT, value: /tls/tls.crt}]
volumes: [{name: tls, secret: {secretName: certificates}}]
volumeMounts: [{name: tls, mountPath: /tls}]
scheme: HTTPS
`

// stableChartFields are the prefixes of the fields that an upgrade must not add, change or remove. Kubernetes rejects a change of most
// of them. The others say where a node finds its data and its peers.
var stableChartFields = []string{
	"StatefulSet/locks.spec.selector", "StatefulSet/locks.spec.serviceName", "StatefulSet/locks.spec.podManagementPolicy",
	"StatefulSet/locks.spec.volumeClaimTemplates", "StatefulSet/locks.spec.template.metadata.labels.app=",
	"Service/locks.spec.selector", "Service/locks.spec.clusterIP", "Service/locks.spec.ports[client]",
	"Service/locks-nodes.spec.selector", "Service/locks-nodes.spec.clusterIP",
	"Service/locks-nodes.spec.ports[client]", "Service/locks-nodes.spec.ports[nodes]",
	"PodDisruptionBudget/locks.spec.selector", "RoleBinding/locks.roleRef",
	chartContainer + ".volumeMounts[data]", chartContainer + ".env[CONCH_DATA_DIR]", chartContainer + ".env[CONCH_NAME]",
	chartContainer + ".env[CONCH_ADVERTISE_PEER]", chartContainer + ".env[CONCH_INITIAL_CLUSTER]",
}

const chartContainer = "StatefulSet/locks.spec.template.spec.containers[locks]"

// TestChartUpgradesInstallationsOfReleasedCharts renders each released chart and today's chart with the same values. Every object and
// every stable field must stay, and every value must keep its effect.
func TestChartUpgradesInstallationsOfReleasedCharts(t *testing.T) {
	for _, r := range released.Since("1.0.0") {
		t.Run(r.Commit, func(t *testing.T) {
			r.RequireTier(t)
			old := filepath.Join(r.NeedSource(t), "packaging", "files", "chart")
			programs.Require(t, "helm")
			custom := writeCustomValues(t, old)
			oldDefault, oldCustom := renderFields(t, old), renderFields(t, old, "--values", custom)

			// With --reuse-values, the defaults of the installed chart replace today's defaults, so newer values are absent.
			reusing := t.TempDir()
			must(t, os.CopyFS(reusing, os.DirFS("../files/chart")))
			copyFile(t, filepath.Join(old, "values.yaml"), filepath.Join(reusing, "values.yaml"))

			for name, chart := range map[string]string{"upgrade": "../files/chart", "upgrade --reuse-values": reusing} {
				t.Run(name, func(t *testing.T) {
					checkStableFields(t, oldDefault, renderFields(t, chart))
					current := renderFields(t, chart, "--values", custom)
					checkStableFields(t, oldCustom, current)
					for field := range oldCustom {
						if !oldDefault[field] && !current[field] {
							t.Errorf("the custom values do not produce %s, want the same effect as in the release", field)
						}
					}
				})
			}
		})
	}
}

// writeCustomValues returns a file with the custom values that a chart supports.
func writeCustomValues(t *testing.T, chart string) (file string) {
	var defaults, custom map[string]any
	values, err := os.ReadFile(filepath.Join(chart, "values.yaml"))
	must(t, err)
	must(t, yaml.Unmarshal(values, &defaults))
	must(t, yaml.Unmarshal([]byte(customChartValues), &custom))
	maps.DeleteFunc(custom, func(name string, _ any) bool { return defaults[name] == nil })
	for name, value := range defaults {
		if custom[name] == nil || reflect.DeepEqual(custom[name], value) {
			t.Errorf("customChartValues leaves the released value %s at its default, want another value", name)
		}
	}
	text, err := yaml.Marshal(custom)
	must(t, err)
	file = filepath.Join(t.TempDir(), "custom.yaml")
	must(t, os.WriteFile(file, text, 0o644))
	return file
}

// manifestFields is a set with an entry for each object, such as "Service/locks", and for each scalar field, such as
// "Service/locks.spec.ports[client].port=7654".
type manifestFields map[string]bool

// renderFields renders a chart with Helm, for an installation named locks.
func renderFields(t *testing.T, chart string, flags ...string) manifestFields {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), "helm", append([]string{"template", "locks", chart}, flags...)...)
	cmd.Stderr = &stderr
	manifest, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v failed: %v\n%s", cmd, err, &stderr)
	}
	fields := manifestFields{}
	for document := range strings.SplitSeq(string(manifest), "\n---\n") {
		var object map[string]any
		must(t, yaml.Unmarshal([]byte(document), &object))
		metadata, _ := object["metadata"].(map[string]any)
		name := fmt.Sprint(object["kind"], "/", metadata["name"])
		fields[name] = true
		fields.add(name, object)
	}
	return fields
}

// add adds the fields of a value. A list element is identified by its name if it has one, so that a new element moves no other.
func (f manifestFields) add(path string, value any) {
	switch value := value.(type) {
	case map[string]any:
		for name, child := range value {
			f.add(path+"."+name, child)
		}
	case []any:
		for i, child := range value {
			var key any = i
			if object, _ := child.(map[string]any); object["name"] != nil {
				key = object["name"]
			}
			f.add(fmt.Sprintf("%s[%v]", path, key), child)
		}
	default:
		f[fmt.Sprint(path, "=", value)] = true
	}
}

// withPrefix returns the sorted entries that begin with a prefix.
func (f manifestFields) withPrefix(prefix string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(f)), func(field string) bool { return !strings.HasPrefix(field, prefix) })
}

func checkStableFields(t *testing.T, old, current manifestFields) {
	t.Helper()
	for entry := range old {
		if !strings.Contains(entry, "=") && !current[entry] {
			t.Errorf("the chart lacks the released object %s, want it kept, because an upgrade would delete it", entry)
		}
	}
	for _, prefix := range stableChartFields {
		got, want := current.withPrefix(prefix), old.withPrefix(prefix)
		if len(want) == 0 && prefix != "Service/locks.spec.clusterIP" { // Kubernetes assigns that address.
			t.Errorf("the released chart has no field %s, want at least one to compare", prefix)
		}
		if !slices.Equal(got, want) {
			t.Errorf("the chart renders %q, want %q as in the release", got, want)
		}
	}
}
