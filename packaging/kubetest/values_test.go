//go:build linux

package kubetest

import (
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestValuesTakeEffect installs a cluster without TLS, and then uses the values that the page describes without a code block.
func TestValuesTakeEffect(t *testing.T) {
	tier.Require(t, tier.Kubernetes, "it runs a Kubernetes cluster for minutes")
	requireMachine(t)
	programs.Require(t, "prometheus-kubernetes", "minio")
	k := startKubernetes(t, baseImages(t)...)
	k.env = append(k.env, "PROMETHEUS="+programs.Path(t, "prometheus-kubernetes"))
	k.createNamespace(t)
	k.run(t, `kubectl label node node2 node3 pool=locks
kubectl taint node node2 node3 dedicated=locks:NoSchedule
kubectl create priorityclass locks --value 1000
helm install conch "$CHART" --wait --set insecure=true -f packaging/kubetest/testdata/placement.yaml`)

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

// TestOwnCertificateWorksAsPrinted follows "On Kubernetes" in docs/certificates.md.
func TestOwnCertificateWorksAsPrinted(t *testing.T) {
	tier.Require(t, tier.Kubernetes, "it runs a Kubernetes cluster for minutes")
	requireMachine(t)
	k := startKubernetes(t, baseImages(t)...)
	k.createNamespace(t)
	k.createCertificate(t)
	k.run(t, readBlocks(t, "certificates.md")["On Kubernetes"][0].Text)
	k.run(t, "kubectl create secret generic client-files --from-file ca.crt")
	startHolders(t, k, withNewURL, withCA).checkUndisturbed(t)
}
