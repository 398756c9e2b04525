//go:build linux

package kubetest

import (
	"path/filepath"
	"testing"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/testkit/tier"
)

const (
	releasedChart  = `"$OLD_CHART" --set image=conch:old`
	upgradeToToday = upgrade + "--set image=conch "
	showImages     = "kubectl get pods -l app=conch -o 'jsonpath={..spec.containers[0].image}'; echo ."
)

// startWithRelease starts Kubernetes with the image and the chart of the previous release.
func startWithRelease(t *testing.T) *kubernetes {
	requireMachine(t)
	old := released.Newest()
	k := startKubernetes(t, append(baseImages(t), conchImage("old", old.NeedProgram(t)))...)
	k.env = append(k.env, "OLD_CHART="+filepath.Join(old.NeedSource(t), "packaging/files/chart"))
	return k
}

// installWithCertificate creates the Secret conch-tls, and installs a chart. It does not wait for the pods.
func installWithCertificate(t testing.TB, k *kubernetes, arguments string) {
	k.createNamespace(t)
	k.createCertificate(t)
	k.run(t, `kubectl create secret generic conch-tls --from-file tls.crt --from-file tls.key --from-file ca.crt
helm install conch `+arguments)
}

// enableAuthentication works with this release and the previous one. It starts holders that have an access token.
func enableAuthentication(t testing.TB, k *kubernetes) *holders {
	k.await(t, "kubectl exec conch-0 -- conch auth enable >admin.token")
	k.run(t, `admin() { kubectl exec -i conch-0 -- conch --credential-file /dev/stdin "$@" <admin.token; }
kubectl rollout status statefulset conch
admin auth grant add client app/web --under app
admin auth credential create app/web >app.token
kubectl create secret generic client-files --from-file app.token --from-file ca.crt`)
	return startHolders(t, k, viaService, withCA, withAccessToken)
}

func TestUpgradeOfClusterWithSecretKeepsLocks(t *testing.T) {
	tier.Require(t, tier.KubernetesUpgrades, "it runs a Kubernetes cluster for minutes")
	k := startWithRelease(t)
	k.createNamespace(t)
	k.run(t, createSecret+"helm install conch --wait --set secretName=conch "+releasedChart)
	h := startHolders(t, k, withNewURL)

	k.run(t, upgradeToToday+"--wait")
	k.expect(t, showImages, "conch conch conch.")
	h.checkUndisturbed(t)
	checkInstallation(t, k)
}

func TestUpgradeOfClusterWithCertificateKeepsLocksAndMetrics(t *testing.T) {
	tier.Require(t, tier.KubernetesUpgrades, "it runs a Kubernetes cluster for minutes")
	k := startWithRelease(t)
	installWithCertificate(t, k, releasedChart+" --set tls.secretName=conch-tls,metrics.enabled=true")
	h := enableAuthentication(t, k)

	const rename = "! " + upgrade + "--set fullnameOverride=other"
	k.expect(t, rename, "cannot rename the StatefulSet conch")
	k.run(t, upgradeToToday+"--wait")
	k.expect(t, showImages, "conch conch conch.")
	h.checkUndisturbed(t)
	k.expect(t, rename, "cannot rename the StatefulSet conch")
	k.await(t, "kubectl exec conch-0 -- conch status --check")
	k.expect(t, `curl -sS "$(kubectl get pod conch-0 -o 'jsonpath={.status.podIP}'):7854/metrics"`, "conch_raft_has_leader")
}

func TestUpgradeOfOpenClusterKeepsLocks(t *testing.T) {
	tier.Require(t, tier.KubernetesUpgrades, "it runs a Kubernetes cluster for minutes")
	k := startWithRelease(t)
	k.createNamespace(t)
	k.run(t, "helm install conch --wait --set insecure=true "+releasedChart)
	h := startHolders(t, k, viaService)

	k.run(t, upgradeToToday+"--wait")
	k.expect(t, showImages, "conch conch conch.")
	h.checkUndisturbed(t)

	t.Run("securing it", func(t *testing.T) { secureOpenCluster(t, k, h) })
}

// secureOpenCluster follows "Secure an open cluster" in docs/security.md. The holders get a URL before the third restart.
func secureOpenCluster(t *testing.T, k *kubernetes, h *holders) {
	const (
		restart = upgrade + "--wait --set secretName=conch --set-json "
		accept  = `{"name": "CONCH_ACCEPT_PLAIN_CLIENTS", "value": "true"}, {"name": "CONCH_ACCEPT_PLAIN_PEERS", "value": "true"}`
	)
	k.run(t, createSecret+restart+`'env=[`+accept+`, {"name": "CONCH_DIAL_PLAIN_PEERS", "value": "true"}]'`)
	k.run(t, restart+`'env=[`+accept+`]'`)
	k.run(t, "admin auth enable --trial")
	h.checkUndisturbed(t)
	h = startHolders(t, k, withNewURL)
	k.run(t, "admin auth enable --now")
	k.run(t, restart+"'env=[]' --set insecure=false")
	h.checkUndisturbed(t)
	checkInstallation(t, k)
}

// TestUpgradeFromCertificateInEnvKeepsPeerAddresses moves a certificate to tls.secretName during the upgrade.
func TestUpgradeFromCertificateInEnvKeepsPeerAddresses(t *testing.T) {
	tier.Require(t, tier.KubernetesUpgrades, "it runs a Kubernetes cluster for minutes")
	k := startWithRelease(t)
	installWithCertificate(t, k, releasedChart+" --wait --set insecure=true -f packaging/kubetest/testdata/old-values.yaml")
	k.run(t, "kubectl create secret generic client-files --from-file ca.crt")
	h := startHolders(t, k, viaService, withCA)

	k.run(t, `helm upgrade conch "$CHART" --set tls.secretName=conch-tls,insecure=true --wait`)
	k.expect(t, showImages, "conch conch conch.")
	k.expect(t, "admin members ls", "conch-0.conch-nodes:7754") // A new cluster with tls.secretName would have other addresses.
	h.checkUndisturbed(t)
}
