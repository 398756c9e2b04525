//go:build linux

package kubetest

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// holders is the pod that runs testdata/holders.sh. Each check covers the time since the previous check.
type holders struct {
	k         *kubernetes
	linesRead int
	lastWrite time.Time
}

// These variables of the holders name the Service, the service account's token, and the files in the Secret client-files.
const (
	viaService       = "CONCH_ENDPOINTS=conch:7654"
	withAccountToken = "CONCH_CREDENTIAL_FILE=/var/run/secrets/conch/token"
	withAccessToken  = "CONCH_CREDENTIAL_FILE=/var/run/secrets/conch/app.token"
	withCA           = "CONCH_CACERT=/var/run/secrets/conch/ca.crt"
	withNewURL       = "CONCH_URL=$(admin access app/web)"
)

// startHolders starts the pod beside conch-0, in place of an earlier one. The shell expands the variables.
func startHolders(t testing.TB, k *kubernetes, variables ...string) *holders {
	k.run(t, `kubectl delete --ignore-not-found pod/holders secret/holders
kubectl get serviceaccount app || kubectl create serviceaccount app
kubectl create secret generic holders --from-literal `+strings.Join(variables, " --from-literal ")+`
node=$(kubectl get pod conch-0 -o 'jsonpath={.spec.nodeName}')
sed "s/NODE/$node/" packaging/kubetest/testdata/holders.yaml | kubectl create -f -
kubectl wait --for condition=Ready --timeout 2m pod/holders`)
	h := &holders{k: k}
	h.checkSafe(t)
	return h
}

// checkSafe waits until the holders work, and fails if two have overlapped or a token has not increased. It returns the longest time
// without a write. If a call has failed or a lock was lost, it also returns the messages.
func (h *holders) checkSafe(t testing.TB) (longestPause time.Duration, failures string) {
	t.Helper()
	h.k.run(t, `lines=$(kubectl logs holders | wc -l)
until kubectl logs holders | tail -n +$((lines + 1)) >recent && grep -q ^written recent && grep -q ^holding recent; do sleep 1; done`)
	counts := map[string]int{}
	var messages []string
	for _, line := range strings.Split(h.k.run(t, "kubectl logs --timestamps holders"), "\n")[h.linesRead:] {
		h.linesRead++
		var timestamp, event string
		_, _ = fmt.Sscan(line, &timestamp, &event) // An empty line has no event.
		counts[event]++
		switch event {
		case "holding":
		case "written":
			at, err := time.Parse(time.RFC3339Nano, timestamp)
			must(t, err)
			if !h.lastWrite.IsZero() {
				longestPause = max(longestPause, at.Sub(h.lastWrite))
			}
			h.lastWrite = at
		case "violation":
			t.Errorf("the holders report %q, want one holder at a time and increasing tokens", line)
		default:
			messages = append(messages, line)
		}
	}
	t.Logf("%d writes, %d failed calls, %d exits of the holder, longest pause %.1f s",
		counts["written"], counts["failed"], counts["lost"], longestPause.Seconds())
	if counts["failed"]+counts["lost"] == 0 {
		return longestPause, ""
	}
	return longestPause, strings.Join(messages, "\n")
}

// checkUndisturbed is like checkSafe, but also fails if a call has failed or a lock was lost.
func (h *holders) checkUndisturbed(t testing.TB) {
	t.Helper()
	if _, failures := h.checkSafe(t); failures != "" {
		t.Errorf("the holders were disturbed, want no failed call and no lost lock:\n%s", failures)
	}
}
