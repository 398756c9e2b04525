//go:build linux

package kubetest

import (
	"testing"

	"github.com/conch-lock/conch/testkit/tier"
)

const upgrade = `helm upgrade conch "$CHART" --reuse-values `

const createSecret = "openssl rand -hex 32 | kubectl create secret generic conch --from-file secret=/dev/stdin\n"

// TestFaults grows a cluster from one replica, and then causes one fault after another.
func TestFaults(t *testing.T) {
	tier.Require(t, tier.KubernetesFaults, "it runs a Kubernetes cluster for minutes")
	requireMachine(t)
	k := startKubernetes(t, baseImages(t)...)
	k.createNamespace(t)
	k.run(t, createSecret+`helm install conch "$CHART" --wait --set secretName=conch,replicas=1`)
	h := startHolders(t, k, withNewURL)
	k.run(t, upgrade+"--set replicas=3 --wait")
	k.await(t, "admin status --check | grep '3 of 3 nodes healthy'")
	h.checkUndisturbed(t)

	t.Run("scaling to one replica is rejected", func(t *testing.T) {
		k.expect(t, "! "+upgrade+"--set replicas=1", "cannot scale down to one replica")
	})
	t.Run("all pods deleted", func(t *testing.T) {
		k.run(t, "kubectl delete pods -l app=conch")
		k.await(t, "admin status --check")
		h.checkSafe(t)
	})
	t.Run("members without pods", func(t *testing.T) {
		k.run(t, upgrade+"--set replicas=5 --wait")
		k.await(t, "admin status --check | grep '5 of 5 nodes healthy'")
		k.run(t, upgrade+"--set replicas=0; kubectl wait --for delete --timeout 2m pods -l app=conch")
		k.expect(t, upgrade+"--set replicas=3 --wait", "conch members remove conch-4")
		k.await(t, "admin status | grep '3 of 5 nodes healthy'")
		k.expect(t, "! admin status --check", "conch members remove conch-4")
		k.follow(t, "Remove members that have no pod")
		h.checkSafe(t)

		k.run(t, `evict() {
	echo '{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "'$1'"}}' |
		kubectl create --raw /api/v1/namespaces/locks/pods/$1/eviction -f -
}`)
		k.expect(t, "evict conch-1; ! evict conch-2", "disruption budget")
		k.await(t, "kubectl rollout status statefulset conch && admin status --check")
		h.checkUndisturbed(t)
	})
	t.Run("lost Kubernetes node", func(t *testing.T) {
		k.run(t, `admin leader transfer conch-2
node=$(kubectl get pod conch-2 -o 'jsonpath={.spec.nodeName}')
kill -KILL "$(cat "$node.pid")"
kubectl wait --for condition=Ready=Unknown --timeout 3m "node/$node"`)
		k.follow(t, "Replace a lost Kubernetes node")
		h.checkUndisturbed(t)
	})
}

// TestPlainManifestsRestoreAndScale also restores from standard input, and scales further down than the chart allows.
func TestPlainManifestsRestoreAndScale(t *testing.T) {
	tier.Require(t, tier.KubernetesFaults, "it runs a Kubernetes cluster for minutes")
	requireMachine(t)
	k := startKubernetes(t, baseImages(t)...)
	k.run(t, createSecret+`conch() { kubectl exec -i conch-0 -- conch "$@"; }
kubectl apply -f packaging/files/kubernetes/conch.yaml
kubectl rollout status statefulset conch
conch kv put state saved
conch snapshot save --all-cells - >conch.snapshot
kubectl scale statefulset conch --replicas 0
kubectl patch statefulset conch --patch-file packaging/files/kubernetes/maintenance.yaml
kubectl delete pvc -l app=conch
kubectl scale statefulset conch --replicas 1
until conch version; do sleep 1; done
conch snapshot restore - <conch.snapshot
kubectl rollout undo statefulset conch`)
	for _, n := range []string{"3", "1", "4"} {
		k.run(t, "kubectl rollout status statefulset conch; kubectl scale statefulset conch --replicas "+n)
		k.await(t, "conch status --check | grep '"+n+" of "+n+" node'")
	}
	k.expect(t, "conch kv get state", "saved")
}

// BenchmarkRestart measures the chart in -chart with the binary in CONCH_BINARY, which may be those of a release.
func BenchmarkRestart(b *testing.B) {
	requireMachine(b)
	k := startKubernetes(b, baseImages(b)...)
	installWithCertificate(b, k, `"$CHART" --set tls.secretName=conch-tls`)
	h := enableAuthentication(b, k)
	b.Run("rolling", func(b *testing.B) {
		for b.Loop() {
			k.run(b, "kubectl rollout restart statefulset conch; kubectl rollout status statefulset conch")
		}
		h.checkUndisturbed(b)
	})
	b.Run("all-pods", func(b *testing.B) {
		seconds := 0.0
		for b.Loop() {
			k.run(b, "kubectl delete pods -l app=conch")
			k.await(b, "admin status --check")
			pause, _ := h.checkSafe(b)
			seconds += pause.Seconds()
		}
		b.ReportMetric(seconds/float64(b.N), "outage-s/op")
	})
}
