package deploytest

import (
	"os"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/conch-lock/conch/internal/testing/programs"
)

func TestHelmRendersDefaultChartAsManifest(t *testing.T) {
	programs.Require(t, "helm")
	runBash(t, "../files", "helm lint --strict ./chart")
	manifest, err := os.ReadFile("../files/kubernetes/conch.yaml")
	must(t, err)
	got, want := normalizeManifest(t, runBash(t, "../files", "helm template conch ./chart")), normalizeManifest(t, string(manifest))
	if got != want {
		t.Errorf("Helm renders\n%s\nwant the objects of kubernetes/conch.yaml:\n%s", got, want)
	}
}

func TestHelmAppliesChartSettings(t *testing.T) {
	programs.Require(t, "helm")
	wants := map[string]string{
		"replicas=5":                             "replicas: 5",
		"scheme=HTTPS":                           "scheme: HTTPS",
		"storageClass=fast":                      "storageClassName: fast",
		"imagePullSecrets[0].name=login":         "name: login",
		"env[0].name=CONCH_CERT":                 "name: CONCH_CERT",
		"volumes[0].secret.secretName=conch-tls": "secretName: conch-tls",
		"volumeMounts[0].mountPath=/tls":         "mountPath: /tls",
		"zones.enabled=true":                     "name: CONCH_ZONE",
		"zones.leader=eu-1a":                     "value: eu-1a",
	}
	command := "helm template conch ./chart"
	for setting := range wants {
		command += " --set '" + setting + "'"
	}
	manifest := normalizeManifest(t, runBash(t, "../files", command))
	for setting, want := range wants {
		if !strings.Contains(manifest, want+"\n") {
			t.Errorf("with %s, Helm renders no line %q:\n%s", setting, want, manifest)
		}
	}
}

// normalizeManifest removes the comments of a manifest, and sorts its objects and their fields.
func normalizeManifest(t *testing.T, manifest string) string {
	t.Helper()
	var objects []string
	for document := range strings.SplitSeq(manifest, "\n---\n") {
		var object map[string]any
		must(t, yaml.UnmarshalStrict([]byte(document), &object))
		text, err := yaml.Marshal(object)
		must(t, err)
		objects = append(objects, string(text))
	}
	slices.Sort(objects)
	return strings.Join(objects, "---\n")
}
