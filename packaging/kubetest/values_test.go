//go:build linux

package kubetest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestValuesTakeEffect installs a cluster without TLS, and then uses the values that the page describes without a code block.
func TestValuesTakeEffect(t *testing.T) {
	tier.Require(t, tier.Full, "it runs a Kubernetes cluster for minutes")
	requireMachine(t)
	programs.Require(t, "prometheus-kubernetes", "minio")
	k := startKubernetes(t, baseImages(t)...)
	k.env = append(k.env, "PROMETHEUS="+programs.Path(t, "prometheus-kubernetes"))
	k.run(t, `kubectl create namespace locks
kubectl config set-context --current --namespace locks
kubectl label node node2 node3 pool=locks
kubectl taint node node2 node3 dedicated=locks:NoSchedule
kubectl create priorityclass locks --value 1000
helm install conch "$CHART" --wait -f packaging/kubetest/testdata/placement.yaml
admin() { kubectl exec -i conch-0 -- conch "$@"; }`)

	t.Run("placement", func(t *testing.T) {
		got := k.run(t, `kubectl get pods -o 'jsonpath={range .items[*]}{.spec.nodeName}/{.spec.priority}{"\n"}{end}' | sort -u`)
		if want := "node2/1000\nnode3/1000"; got != want {
			t.Errorf("the pods have the machines and priorities %q, want %q", got, want)
		}
	})
	t.Run("Prometheus", func(t *testing.T) {
		k.run(t, `cp packaging/kubetest/testdata/prometheus.yaml .
"$PROMETHEUS" --config.file prometheus.yaml --storage.tsdb.path metrics --web.listen-address 127.0.0.1:9090 &>prometheus.log &
until curl -s 127.0.0.1:9090/api/v1/query -d 'query=sum(conch_raft_has_leader)' | jq -r '.data.result[0].value[1]' | grep -x 3; do
	kill -0 $! || { cat prometheus.log; exit 1; }
	sleep 1
done
kill $!`)
	})
	t.Run("restore from S3", func(t *testing.T) { checkRestoreFromS3(t, k) })
	t.Run("adding TLS", func(t *testing.T) { checkAddingTLS(t, k) })
}

func checkRestoreFromS3(t *testing.T, k *kubernetes) {
	const url = "s3://backups/conch/"
	k.run(t, `mkdir -p s3/backups
MINIO_ROOT_USER=test-user MINIO_ROOT_PASSWORD=test-password MINIO_UPDATE=off MINIO_BROWSER=off minio server s3 &>minio.log &
admin kv put state saved`)
	k.run(t, upgrade+"--wait -f packaging/kubetest/testdata/s3.yaml")
	k.await(t, "kubectl exec deployment/conch-backup -- conch snapshot ls "+url+" | grep all-cells")
	k.run(t, "admin kv put state changed")
	for _, block := range readPage(t)["Restore"] {
		k.run(t, strings.ReplaceAll(block.Text, "/backup", url))
	}
	k.expect(t, "admin kv get state", "saved")
}

// checkAddingTLS makes the three restarts of docs/security.md. The holders change to TLS after the first restart.
func checkAddingTLS(t *testing.T, k *kubernetes) {
	restartWith := func(h *holders, variables ...string) {
		var env []string
		for _, name := range variables {
			env = append(env, fmt.Sprintf(`{"name": %q, "value": "true"}`, name))
		}
		k.run(t, upgrade+"--wait --set tls.secretName=conch-tls --set-json 'env=["+strings.Join(env, ",")+"]'")
		h.checkUndisturbed(t)
	}
	k.createCertificate(t, certificateNames+",DNS:*.conch-nodes")
	k.run(t, `kubectl create secret generic conch-tls --from-file tls.crt --from-file tls.key --from-file ca.crt
kubectl create serviceaccount app
kubectl create configmap conch-ca --from-file ca.crt`)
	k.await(t, "kubectl rollout status statefulset conch && admin status --check")

	h := startEditedHolders(t, k, "/CONCH_CREDENTIAL_FILE/d; /CONCH_CACERT/d")
	restartWith(h, "CONCH_ACCEPT_PLAIN_CLIENTS", "CONCH_ACCEPT_PLAIN_PEERS", "CONCH_DIAL_PLAIN_PEERS")
	k.run(t, "kubectl delete pod holders")
	h = startEditedHolders(t, k, "/CONCH_CREDENTIAL_FILE/d")
	restartWith(h, "CONCH_ACCEPT_PLAIN_CLIENTS", "CONCH_ACCEPT_PLAIN_PEERS")
	restartWith(h)

	const request = "curl -fsS --cacert ca.crt --connect-to ::conch.locks.svc.cluster.local: "
	k.run(t, request+"https://conch:7654/readyz")
	k.run(t, "! "+request+"http://conch:7654/readyz")
}
