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

// startHolders starts the pod beside conch-0. It needs the page's section "Authenticate pods".
func startHolders(t testing.TB, k *kubernetes) *holders { return startEditedHolders(t, k, "") }

// startEditedHolders is like startHolders, but first applies a sed script to the manifest.
func startEditedHolders(t testing.TB, k *kubernetes, script string) *holders {
	k.run(t, `node=$(kubectl get pod conch-0 -o 'jsonpath={.spec.nodeName}')
sed "s/NODE/$node/;`+script+`" packaging/kubetest/testdata/holders.yaml | kubectl create -f -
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
