//go:build linux

package kubetest

import (
	"path/filepath"
	"testing"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// supervisedImage takes the binary out of Conch's image, as COPY --from does, and starts testdata/supervised.sh under conch supervise.
func supervisedImage(t testing.TB, conch image) image {
	dir := t.TempDir()
	conch.save(t, dir)
	const script = `tar -xOf "$1" layer.tar | tar -x ./usr/bin/conch
add "$2" bin/sh; ln -s sh bin/sleep; install -D "$3" app/run`
	args := []string{filepath.Join(dir, conch.name+".tar"), programs.Path(t, "busybox"), absolute(t, "testdata/supervised.sh")}
	return image{"supervised:latest", `["conch", "supervise", "--", "/app/run"]`, script, args}
}

// TestSupervisorAsFirstProcessOfPodHandsOver uses a TTL that outlasts the test, so a lock that passes on was handed over.
func TestSupervisorAsFirstProcessOfPodHandsOver(t *testing.T) {
	tier.Require(t, tier.Kubernetes, "it runs a Kubernetes cluster for minutes")
	requireMachine(t)
	binary, err := cluster.Build(t.Context(), t.TempDir())
	must(t, err)
	conch := conchImage("latest", binary)
	k := startKubernetes(t, pauseImage(t), conch, supervisedImage(t, conch))
	k.createNamespace(t)
	k.run(t, createSecret+`helm install conch "$CHART" --wait --set secretName=conch,replicas=1
kubectl create secret generic app --from-literal `+withNewURL+`
start() {
	sed "s/NAME/$1/" packaging/kubetest/testdata/supervised.yaml | kubectl create -f -
	until admin locks show app/primary | grep "host=$1"; do sleep 1; done
	until kubectl exec "$1" -- sh -c 'test -e /dev/shm/ready'; do sleep 1; done
}
exit_code() {
	kubectl wait --for 'jsonpath={.status.containerStatuses[0].state.terminated.exitCode}' --timeout 2m "pod/$1" >/dev/null
	kubectl get pod "$1" -o 'jsonpath=exit code {.status.containerStatuses[0].state.terminated.exitCode}.'
}
start first
start second`)
	k.expect(t, `kubectl exec first -- sh -c 'read -r name </proc/1/comm; echo "PID 1 is $name."'`, "PID 1 is conch.")

	t.Run("killed program", func(t *testing.T) {
		k.run(t, `kubectl exec first -- sh -c 'read -r pid </dev/shm/pid; kill -KILL $pid'`)
		k.expect(t, "exit_code first", "exit code 137.")
		k.expect(t, "kubectl logs first", "the stopping child got exit code 75")
		k.await(t, "admin locks history app/primary | grep 'expired.*host=first'")
		k.await(t, "kubectl logs second | grep '^app/primary '") // The new holder prints the lock and its token.
	})
	t.Run("deleted pod", func(t *testing.T) {
		k.run(t, "kubectl delete pod second --grace-period 600 --timeout 2m")
		k.expect(t, "admin locks history app/primary | grep host=second", "released")
	})
}
