package deploytest

import (
	"cmp"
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
	"github.com/conch-lock/conch/testkit/programs"
)

// customChartValues are installations that together change every value of the released chart. Values that hide each other's effect
// are in different installations.
var customChartValues = map[string]string{
	"nodes": `
image: example/conch:custom
imagePullSecrets: [{name: login}]
insecure: true
replicas: 5
minReadySeconds: 20
zones: {enabled: true, leader: east}
storage: 7Gi
storageClass: fast
resources: {requests: {cpu: 250m, memory: 2Gi}, limits: {memory: 3Gi}}
env: [{name: CONCH_CERT, value: /tls/tls.crt}]
volumes: [{name: tls, secret: {secretName: certificates}}]
volumeMounts: [{name: tls, mountPath: /tls}]
scheme: HTTPS
quota: 512MiB
nodeSelector: {pool: locks}
tolerations: [{key: dedicated, operator: Exists}]
affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: rack}]}}
priorityClassName: critical
podLabels: {team: platform}
podAnnotations: {owner: platform}
podSecurityContext: {runAsUser: 1000, fsGroup: ""}
podMonitor: {enabled: true, labels: {release: prometheus}}
`,
	"TLS and backups on a volume": `
fullnameOverride: renamed
tls: {secretName: certificates}
metrics: {enabled: true}
backup: {every: 1h, keep: 12, storage: 9Gi, secretName: backup-token}
`,
	"a certificate for browsers, and backups with the cluster secret": `
secretName: cluster-secret
tls: {secretName: certificates}
backup: {every: 1h}
`,
	"restore from S3": `
secretName: cluster-secret
replicas: 1
maintenance: true
backup: {every: 2h, secretName: backup-url, url: "s3://backups/conch/", env: [{name: AWS_REGION, value: east}]}
`,
	"backups and a restore with a role and a private CA": `
secretName: cluster-secret
maintenance: true
backup: {every: 2h, secretName: backup-url, url: "s3://backups/conch/", caSecretName: store-ca,
  serviceAccount: {create: true, annotations: {role: backups}}}
`,
}

// stableChartFields are the prefixes of the fields that an upgrade must not add, change or remove. Kubernetes rejects a change of most
// of them. The others say where a node finds its data and its peers.
var stableChartFields = []string{
	"StatefulSet/locks.spec.selector", "StatefulSet/locks.spec.serviceName", "StatefulSet/locks.spec.podManagementPolicy",
	"StatefulSet/locks.spec.volumeClaimTemplates", "StatefulSet/locks.spec.template.metadata.labels.app=",
	"Service/locks.spec.selector", "Service/locks.spec.ports[client]",
	"Service/locks-nodes.spec.selector", "Service/locks-nodes.spec.clusterIP",
	"Service/locks-nodes.spec.ports[client]", "Service/locks-nodes.spec.ports[nodes]",
	"PodDisruptionBudget/locks.spec.selector", "RoleBinding/locks.roleRef",
	chartContainer + ".volumeMounts[data]", chartContainer + ".env[CONCH_DATA_DIR]", chartContainer + ".env[CONCH_NAME]",
	chartContainer + ".env[CONCH_ADVERTISE_PEER]", chartContainer + ".env[CONCH_INITIAL_CLUSTER]",
}

// optionalStableChartFields are like stableChartFields, but an installation may lack them.
var optionalStableChartFields = []string{
	"Service/locks.spec.clusterIP", // Kubernetes assigns that address.
	"Deployment/locks-backup.spec.selector", "PersistentVolumeClaim/locks-backup.spec",
}

const chartContainer = "StatefulSet/locks.spec.template.spec.containers[locks]"

// TestChartUpgradesInstallationsOfReleasedChart renders the newest release's chart and today's chart with the same values. Every object
// and every stable field must stay, and every value must keep its effect.
func TestChartUpgradesInstallationsOfReleasedChart(t *testing.T) {
	old := filepath.Join(released.Newest().NeedSource(t), "packaging", "files", "chart")
	programs.Require(t, "helm")
	const withSecret = "secretName=conch" // The chart needs a choice of how it is secured.
	oldDefault := renderFields(t, old, "--set", withSecret)

	// With --reuse-values, the defaults of the installed chart replace today's defaults, so newer values are absent.
	reusing := t.TempDir()
	must(t, os.CopyFS(reusing, os.DirFS("../files/chart")))
	copyFile(t, filepath.Join(old, "values.yaml"), filepath.Join(reusing, "values.yaml"))
	upgrades := map[string]string{"upgrade": "../files/chart", "upgrade --reuse-values": reusing}

	for upgrade, chart := range upgrades {
		t.Run("defaults/"+upgrade, func(t *testing.T) {
			checkStableFields(t, "locks", oldDefault, renderFields(t, chart, "--set", withSecret))
		})
	}
	for installation, values := range parseCustomValues(t, old) {
		file := writeValues(t, values)
		oldCustom := renderFields(t, old, "--values", file)
		name, _ := values["fullnameOverride"].(string)
		for upgrade, chart := range upgrades {
			t.Run(installation+"/"+upgrade, func(t *testing.T) {
				current := renderFields(t, chart, "--values", file)
				checkStableFields(t, cmp.Or(name, "locks"), oldCustom, current)
				checkSameEffect(t, oldDefault, oldCustom, current)
			})
		}
	}
}

// checkSameEffect checks that custom values add and remove the same fields as in the release.
func checkSameEffect(t *testing.T, oldDefault, oldCustom, current manifestFields) {
	t.Helper()
	for field := range oldCustom {
		if !oldDefault[field] && !current[field] {
			t.Errorf("the custom values do not produce %s, want the same effect as in the release", field)
		}
	}
	for field := range oldDefault {
		if !oldCustom[field] && current[field] {
			t.Errorf("the custom values do not remove %s, want the same effect as in the release", field)
		}
	}
}

// parseCustomValues returns the installations of customChartValues, and checks that they change every value of a chart.
func parseCustomValues(t *testing.T, chart string) map[string]map[string]any {
	var defaults map[string]any
	text, err := os.ReadFile(filepath.Join(chart, "values.yaml"))
	must(t, err)
	must(t, yaml.Unmarshal(text, &defaults))
	installations := map[string]map[string]any{}
	for installation, text := range customChartValues {
		var custom map[string]any
		must(t, yaml.Unmarshal([]byte(text), &custom))
		installations[installation] = custom
	}
	checkEveryValueChanged(t, "", defaults, slices.Collect(maps.Values(installations)))
	return installations
}

// checkEveryValueChanged fails unless each default, at any depth, has another value in at least one installation.
func checkEveryValueChanged(t *testing.T, path string, defaults map[string]any, installations []map[string]any) {
	for name, value := range defaults {
		var groups []map[string]any
		isChanged := false
		for _, custom := range installations {
			group, _ := custom[name].(map[string]any)
			groups = append(groups, group)
			isChanged = isChanged || (custom[name] != nil && !reflect.DeepEqual(custom[name], value))
		}
		if !isChanged {
			t.Errorf("customChartValues leaves the released value %s at its default, want another value", path+name)
		} else if group, ok := value.(map[string]any); ok {
			checkEveryValueChanged(t, path+name+".", group, groups)
		}
	}
}

func writeValues(t *testing.T, values map[string]any) (file string) {
	text, err := yaml.Marshal(values)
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

// checkStableFields compares two manifests whose objects have the given name in place of locks.
func checkStableFields(t *testing.T, name string, old, current manifestFields) {
	t.Helper()
	for entry := range old {
		if !strings.Contains(entry, "=") && !current[entry] {
			t.Errorf("the chart lacks the released object %s, want it kept, because an upgrade would delete it", entry)
		}
	}
	for _, field := range slices.Concat(stableChartFields, optionalStableChartFields) {
		prefix := strings.ReplaceAll(field, "locks", name)
		got, want := current.withPrefix(prefix), old.withPrefix(prefix)
		if len(want) == 0 && !slices.Contains(optionalStableChartFields, field) {
			t.Errorf("the released chart has no field %s, want at least one to compare", prefix)
		}
		if !slices.Equal(got, want) {
			t.Errorf("the chart renders %q, want %q as in the release", got, want)
		}
	}
}
