package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	rbac "k8s.io/api/rbac/v1"
	podsecurity "k8s.io/pod-security-admission/api"
	podpolicy "k8s.io/pod-security-admission/policy"
	"sigs.k8s.io/yaml"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

func checkZones(t *testing.T, set *apps.StatefulSet, leaderZone string) {
	t.Helper()
	const label = "topology.kubernetes.io/zone"
	pod := set.Spec.Template.Spec
	spread := pod.TopologySpreadConstraints[len(pod.TopologySpreadConstraints)-1]
	if got, want := spread.TopologyKey+" "+string(spread.WhenUnsatisfiable), label+" DoNotSchedule"; got != want {
		t.Errorf("the last topology spread constraint is %q, want %q", got, want)
	}
	env := map[string]string{}
	for _, v := range pod.Containers[0].Env {
		env[v.Name] = v.Value
		if v.ValueFrom != nil {
			env[v.Name] = v.ValueFrom.FieldRef.FieldPath
		}
	}
	for name, want := range map[string]string{"CONCH_ZONE": "metadata.labels['" + label + "']", "CONCH_LEADER_ZONE": leaderZone} {
		if env[name] != want {
			t.Errorf("the pod's environment variable %s is %q, want %q", name, env[name], want)
		}
	}
}

// checkRestricted runs the checks with which Kubernetes admits a pod to a namespace with the pod security level "restricted".
func checkRestricted(t *testing.T, set *apps.StatefulSet) {
	t.Helper()
	evaluator, err := podpolicy.NewEvaluator(podpolicy.DefaultChecks(), nil)
	must(t, err)
	level := podsecurity.LevelVersion{Level: podsecurity.LevelRestricted, Version: podsecurity.LatestVersion()}
	result := podpolicy.AggregateCheckResults(evaluator.EvaluatePod(level, &set.Spec.Template.ObjectMeta, &set.Spec.Template.Spec))
	if !result.Allowed {
		t.Errorf("the Pod Security level \"restricted\" rejects the pods, want them admitted: %s", result.ForbiddenDetail())
	}
}

// TestNodeUnitPassesSystemdSecurityCheck checks that systemd-analyze rates the exposure of the node's unit as low.
func TestNodeUnitPassesSystemdSecurityCheck(t *testing.T) {
	tier.Require(t, tier.Packaging, "runs systemd-analyze")
	analyze := programs.Path(t, "systemd-analyze")
	out, err := exec.Command(analyze, "security", "--offline=true", "--threshold=30", "--no-pager", "files/conch.service").CombinedOutput()
	if err != nil {
		t.Errorf("systemd-analyze security returned %v, want conch.service within the exposure threshold of 30:\n%s", err, out)
	}
}

// TestUnitsRestartAlwaysWithoutStartRateLimit checks that the units disable the start rate limit, after which systemd ignores
// Restart=always.
func TestUnitsRestartAlwaysWithoutStartRateLimit(t *testing.T) {
	for _, name := range []string{"conch.service", "conch-backup.service", "conch-cron.service", "conch-cron-dir.service"} {
		text, err := os.ReadFile(filepath.Join("files", name))
		must(t, err)
		unit, service, _ := strings.Cut(string(text), "\n[Service]\n") // systemd ignores the setting in [Service]
		if !strings.Contains(unit, "\nStartLimitIntervalSec=0\n") {
			t.Errorf("%s lacks StartLimitIntervalSec=0 in [Unit]", name)
		}
		if !strings.Contains(service, "\nRestart=always\n") {
			t.Errorf("%s lacks Restart=always in [Service]", name)
		}
	}
}

// TestKubernetesManifestIsValidAndAllowsSlowStart decodes the manifests as Kubernetes does: no field is unknown or of another type.
func TestKubernetesManifestIsValidAndAllowsSlowStart(t *testing.T) {
	b, err := os.ReadFile("files/kubernetes/conch.yaml")
	must(t, err)
	pod := decodeManifest(t, string(b))["StatefulSet"].(*apps.StatefulSet).Spec.Template.Spec.Containers[0]
	if pod.StartupProbe == nil || pod.StartupProbe.PeriodSeconds*pod.StartupProbe.FailureThreshold < 600 {
		t.Errorf("the startup probe is %+v, want it to allow at least 600 s for loading a large state", pod.StartupProbe)
	}
}

func readYAML(t *testing.T, file string, into any) {
	t.Helper()
	text, err := os.ReadFile(file)
	must(t, err)
	must(t, yaml.Unmarshal(text, into))
}

// decodeManifest returns the objects of a manifest by kind. If a kind occurs several times, the last object is returned.
func decodeManifest(t *testing.T, manifest string) map[string]any {
	t.Helper()
	kinds := map[string]func() any{
		"v1 Service":                               func() any { return &core.Service{} },
		"v1 ServiceAccount":                        func() any { return &core.ServiceAccount{} },
		"policy/v1 PodDisruptionBudget":            func() any { return &policy.PodDisruptionBudget{} },
		"rbac.authorization.k8s.io/v1 Role":        func() any { return &rbac.Role{} },
		"rbac.authorization.k8s.io/v1 RoleBinding": func() any { return &rbac.RoleBinding{} },
		"apps/v1 StatefulSet":                      func() any { return &apps.StatefulSet{} },
	}
	objects := map[string]any{}
	for d := range strings.SplitSeq(manifest, "\n---\n") {
		var head struct{ APIVersion, Kind string }
		must(t, yaml.Unmarshal([]byte(d), &head))
		empty := kinds[head.APIVersion+" "+head.Kind]
		if empty == nil {
			t.Errorf("the manifest has an object of the kind %+v, want only the kinds that decodeManifest lists", head)
			continue
		}
		object := empty()
		if err := yaml.UnmarshalStrict([]byte(d), object); err != nil {
			t.Errorf("the %s in the manifest is invalid: %v", head.Kind, err)
		}
		objects[head.Kind] = object
	}
	return objects
}
