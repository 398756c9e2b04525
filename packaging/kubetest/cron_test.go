//go:build linux

package kubetest

import "testing"

// checkCronRolloutStalls rolls cron.yaml out with an identity that may not run its job. The old pods must stay.
func checkCronRolloutStalls(t *testing.T, k *kubernetes) {
	k.run(t, "kubectl rollout status deployment cron")
	const listPods = "kubectl get pods -l app=cron -o name"
	old := k.run(t, listPods)
	k.run(t, `kubectl create secret generic conch-other --from-literal "url=$(admin access other/cron)"
kubectl get deployment cron -o json | sed 's/"conch-app"/"conch-other"/' | kubectl replace -f -`)
	k.await(t, "kubectl get pods -l app=cron -o 'jsonpath={..restartCount}' | grep '[2-9]'")
	k.await(t, "kubectl logs -l app=cron --tail -1 | grep 'because no job can run'")
	k.expect(t, "kubectl get deployment cron -o 'jsonpath={.status.updatedReplicas} new, {.status.availableReplicas} available'",
		"1 new, 2 available")
	k.run(t, "kubectl rollout undo deployment cron; kubectl rollout status deployment cron")
	k.await(t, `[ "$(`+listPods+`)" = '`+old+`' ]`)
}
