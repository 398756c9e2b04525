package deploytest

import (
	"flag"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/programs"
)

var update = flag.Bool("update", false, "regenerate files/kubernetes/conch.yaml from the chart")

const (
	chartDir        = "../files/chart"
	chartPod        = "StatefulSet/locks.spec.template"
	backupPod       = "Deployment/locks-backup.spec.template"
	backupContainer = backupPod + ".spec.containers[backup]"
)

func TestHelmRendersDefaultChartAsManifest(t *testing.T) {
	programs.Require(t, "helm")
	runBash(t, chartDir, "helm lint --strict --set secretName=conch .")
	const file = "../files/kubernetes/conch.yaml"
	// The manifest must fit any namespace.
	helmOnly := regexp.MustCompile(`(?m)\A---\n|^(# Source: .*|  namespace: .*|)\n`)
	want := "# This is the output of the Helm chart with secretName=conch; see docs/kubernetes.md. Create that Secret first:\n" +
		"#   openssl rand -hex 32 | kubectl create secret generic conch --from-file secret=/dev/stdin\n" +
		helmOnly.ReplaceAllString(runBash(t, chartDir, "helm template conch . --set secretName=conch"), "")
	if *update {
		must(t, os.WriteFile(file, []byte(want), 0o644))
	}
	got, err := os.ReadFile(file)
	must(t, err)
	if string(got) != want {
		t.Errorf("%s differs from the chart's output, want them equal: run this test with -update", file)
	}
}

// TestChartValuesReachTheirFields covers the values that TestChartUpgradesInstallationsOfReleasedCharts does not.
func TestChartValuesReachTheirFields(t *testing.T) {
	programs.Require(t, "helm")
	const privateS3 = "backup.url=s3://a/b/,backup.caSecretName=ca," +
		"backup.serviceAccount.create=true,backup.serviceAccount.annotations.role=a"
	// Each value is the prefix of a field. After "!", no field may have the prefix.
	for settings, wants := range map[string][]string{
		"replicas=1":             {chartContainer + ".args[0]=serve", "!" + chartContainer + ".args[1]"},
		"fullnameOverride=other": {"Service/other-nodes.spec.selector.app=other", "!Service/locks", "!ServiceAccount/locks"},
		"quota=1GiB":             {chartContainer + ".env[CONCH_QUOTA].value=1GiB"},
		"minReadySeconds=60":     {"StatefulSet/locks.spec.minReadySeconds=60"},
		"insecure=true": {
			chartContainer + ".env[CONCH_INSECURE].value=true", "!" + chartContainer + ".readinessProbe.httpGet.scheme",
			chartContainer + ".env[CONCH_LISTEN_METRICS]",
		},
		"insecure=false,secretName=mine": {
			chartPod + ".spec.volumes[cluster-secret].secret.secretName=mine", chartContainer + ".readinessProbe.httpGet.scheme=HTTPS",
			chartContainer + ".env[CONCH_SECRET_FILE].value=/etc/conch/cluster/secret",
			chartContainer + ".env[CONCH_HOSTS].value=locks.$(NAMESPACE).svc", "!" + chartContainer + ".env[CONCH_INSECURE]",
			"!" + chartContainer + ".env[CONCH_LISTEN_METRICS]", "!" + chartContainer + ".ports[metrics]",
			"!" + chartPod + ".metadata.annotations",
		},
		"secretName=mine,metrics.enabled=true": {
			chartContainer + ".env[CONCH_LISTEN_METRICS]", chartPod + ".metadata.annotations.prometheus.io/port=7854",
		},
		"secretName=mine,podMonitor.enabled=true": {chartContainer + ".env[CONCH_LISTEN_METRICS]", chartContainer + ".ports[metrics]"},
		"insecure=false,tls.secretName=cert":      {"!" + chartContainer + ".env[CONCH_LISTEN_METRICS]"},
		"insecure=true,metrics.enabled=false":     {"!" + chartContainer + ".env[CONCH_LISTEN_METRICS]"},
		"insecure=false,secretName=mine,tls.secretName=cert,backup.every=1h": {
			backupContainer + ".env[CONCH_SECRET_FILE].value=/etc/conch/cluster/secret", backupContainer + ".env[CONCH_ENDPOINTS]",
			backupContainer + ".volumeMounts[cluster-secret]", backupPod + ".spec.volumes[cluster-secret].secret.secretName=mine",
			"!" + backupContainer + ".env[CONCH_CACERT]", "!" + backupPod + ".spec.volumes[ca]",
		},
		"secretName=mine,backup.every=1h,backup.secretName=access": {
			backupContainer + ".env[CONCH_URL].valueFrom.secretKeyRef.name=access", "!" + backupContainer + ".env[CONCH_ENDPOINTS]",
			"!" + backupPod + ".spec.volumes[credential]", "!" + backupPod + ".spec.volumes[cluster-secret]",
		},
		"secretName=mine,tls.secretName=cert": {chartContainer + ".env[CONCH_CERT]", "!" + chartContainer + ".env[CONCH_CACERT]"},
		"secretName=mine,tls.secretName=cert,backup.every=1h,backup.secretName=access": {
			backupContainer + ".env[CONCH_URL].valueFrom.secretKeyRef.name=access", backupPod + ".spec.volumes[ca].secret.optional=true",
		},
		"tls.secretName=cert": {
			chartContainer + ".env[CONCH_ADVERTISE_PEER].value=$(CONCH_NAME).locks-nodes.$(NAMESPACE).svc:7754",
			chartContainer + ".livenessProbe.httpGet.scheme=HTTPS", chartPod + ".spec.volumes[node-certificate].secret.secretName=cert",
		},
		"env[0].name=CONCH_ALLOW_HOST,env[0].value=mine": {
			chartContainer + ".env[CONCH_ALLOW_HOST].value=mine", "!" + chartContainer + ".env[CONCH_ALLOW_HOST].value=locks",
		},
		"nodeSelector.pool=a,tolerations[0].key=b,priorityClassName=c,affinity.nodeAffinity.d=e,backup.every=1h": {
			chartPod + ".spec.nodeSelector.pool=a", chartPod + ".spec.tolerations[0].key=b", chartPod + ".spec.priorityClassName=c",
			chartPod + ".spec.affinity.nodeAffinity.d=e", backupPod + ".spec.nodeSelector.pool=a",
		},
		`podLabels.team=a,podLabels.app=b,podAnnotations.prometheus\.io/scrape=false`: {
			chartPod + ".metadata.labels.team=a", chartPod + ".metadata.labels.app=locks",
			chartPod + ".metadata.annotations.prometheus.io/scrape=false",
		},
		"podSecurityContext.runAsUser=1000,podSecurityContext.fsGroup=": {
			chartPod + ".spec.securityContext.runAsUser=1000", chartPod + ".spec.securityContext.runAsNonRoot=true",
			"!" + chartPod + ".spec.securityContext.fsGroup",
		},
		"podMonitor.enabled=true,podMonitor.labels.release=a": {
			"PodMonitor/locks.metadata.labels.release=a", "PodMonitor/locks.spec.selector.matchLabels.app=locks",
		},
		// A restore deletes the claims with the nodes' label, and the Service and the disruption budget select the pods with it.
		"backup.every=1h": {
			"PersistentVolumeClaim/locks-backup.metadata.labels.app=locks-backup", backupPod + ".metadata.labels.app=locks-backup",
			backupPod + ".spec.serviceAccountName=default", "!ServiceAccount/locks-backup",
		},
		privateS3 + ",backup.every=1h": {
			"ServiceAccount/locks-backup.metadata.annotations.role=a", backupPod + ".spec.serviceAccountName=locks-backup",
			backupPod + ".spec.volumes[s3-ca].secret.secretName=ca", backupContainer + ".volumeMounts[s3-ca].mountPath=/etc/conch/s3",
			backupContainer + ".env[SSL_CERT_FILE].value=/etc/conch/s3/ca.crt",
			"!" + chartPod + ".spec.serviceAccountName=locks-backup", "!" + chartContainer + ".env[SSL_CERT_FILE]",
		},
		privateS3 + ",maintenance=true,replicas=1": {
			"ServiceAccount/locks-backup", chartPod + ".spec.serviceAccountName=locks-backup",
			chartPod + ".spec.volumes[s3-ca].secret.secretName=ca", chartContainer + ".volumeMounts[s3-ca].mountPath=/etc/conch/s3",
			chartContainer + ".env[SSL_CERT_FILE].value=/etc/conch/s3/ca.crt",
		},
		"backup.every=1h,backup.url=s3://a/b/,backup.env[0].name=AWS_REGION,maintenance=true,replicas=1": {
			backupContainer + ".args[2]=s3://a/b/", backupContainer + ".env[AWS_REGION]", chartContainer + ".env[AWS_REGION]",
			"!PersistentVolumeClaim/", "!" + chartPod + ".spec.volumes",
		},
	} {
		fields := renderFields(t, chartDir, "--set", "insecure=true", "--set", settings)
		for _, want := range wants {
			prefix, absent := strings.CutPrefix(want, "!")
			if got := fields.withPrefix(prefix); (len(got) == 0) != absent {
				t.Errorf("with %s, the matching fields are %q, want %s", settings, got, want)
			}
		}
	}
}

func TestChartAcceptsNumbersAndEmptyValuesFromFile(t *testing.T) {
	programs.Require(t, "helm")
	const values = `{"insecure": true, "quota": 1073741824, "podLabels": {"cost": 12345678, "removed": null},
"zones": false, "scheme": "", "env": "", "imagePullSecrets": {}, "volumes": {}, "volumeMounts": {}}`
	manifest := runBash(t, chartDir, "helm template locks . -f - <<<'"+values+"'")
	for text, want := range map[string]bool{`value: "1073741824"`: true, `cost: "12345678"`: true, "removed:": false} {
		if got := strings.Contains(manifest, text); got != want {
			t.Errorf("the manifest contains %q: %v, want %v", text, got, want)
		}
	}
}

// Kubernetes expands only the references to earlier variables.
func TestReplacedVariablesFollowThoseThatTheyReferTo(t *testing.T) {
	programs.Require(t, "helm")
	const settings = "insecure=true,env[0].name=ZONE,env[1].name=CONCH_ALLOW_HOST,env[2].name=NAMESPACE"
	manifest := runBash(t, chartDir, "helm template locks . --set '"+settings+"'")
	got := regexp.MustCompile(`(?m)(ZONE|ALLOW_HOST|NAMESPACE|ADVERTISE_CLIENT)$`).FindAllString(manifest, -1)
	if want := []string{"NAMESPACE", "ADVERTISE_CLIENT", "ZONE", "ALLOW_HOST"}; !slices.Equal(got, want) {
		t.Errorf("the variables have the order %q, want %q", got, want)
	}
}

func TestChartReportsWrongValues(t *testing.T) {
	programs.Require(t, "helm")
	const install = "KUBECONFIG=/dev/null helm install locks . --dry-run=client --set secretName=conch"
	if out := runBash(t, chartDir, install); strings.Contains(out, "WARNING") {
		t.Errorf("with only a secret, Helm printed\n%s\nwant no warning", out)
	}
	for settings, want := range map[string]string{
		"replicaCount=5,tls.enabled=true":               "have no effect: replicaCount, tls.enabled",
		"tolerations=infra":                             "/tolerations",
		"backup.url=s3://a/file":                        "/backup/url",
		"backup.every=1h,scheme=HTTPS":                  "backup.every requires tls.secretName",
		"secretName=":                                   "openssl rand -hex 32 | kubectl -n default create secret generic conch",
		"insecure=true":                                 "WARNING: insecure is true",
		"podMonitor.enabled=true,metrics.enabled=false": "podMonitor.enabled requires metrics.enabled=true",

		"secretName=,insecure=true,backup.every=1h,backup.secretName=a": "backup.secretName requires secretName or tls.secretName",

		"backup.serviceAccount.annotations.a=b": "requires backup.serviceAccount.create=true",
		"zones.leader=east":                     "zones.leader requires zones.enabled=true",
	} {
		if out := runBash(t, chartDir, install+" --set "+settings+" 2>&1 || true"); !strings.Contains(out, want) {
			t.Errorf("with %s, Helm printed\n%s\nwant %q", settings, out, want)
		}
	}
}
