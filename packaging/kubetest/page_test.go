//go:build linux

package kubetest

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/docexamples"
	"github.com/conch-lock/conch/testkit/tier"
)

// readPage returns the code blocks of docs/kubernetes.md by heading.
func readPage(t testing.TB) map[string][]docexamples.Example { return readBlocks(t, "kubernetes.md") }

// readBlocks returns the code blocks of a page by heading. Blocks before the first section are not supported.
func readBlocks(t testing.TB, name string) map[string][]docexamples.Example {
	pages, err := docexamples.Pages("../../docs")
	must(t, err)
	page := pages[slices.IndexFunc(pages, func(p docexamples.Page) bool { return p.Name == name })]
	lines, sections := strings.Split(page.Text, "\n"), map[string][]docexamples.Example{}
	for _, block := range page.Examples {
		i := block.Line - 1
		for !strings.HasPrefix(lines[i], "##") {
			i--
		}
		heading := strings.TrimLeft(lines[i], "# ")
		sections[heading] = append(sections[heading], block)
	}
	return sections
}

// follow runs the code blocks under the headings as they are printed.
func (k *kubernetes) follow(t testing.TB, headings ...string) {
	t.Helper()
	for _, heading := range headings {
		blocks := readPage(t)[heading]
		if len(blocks) == 0 {
			t.Fatalf("the page has no code block under %q, want at least one", heading)
		}
		for _, block := range blocks {
			out := k.run(t, block.Text)
			if missing := block.Missing(out); missing != "" {
				t.Fatalf("the block at line %d printed\n%s\nwant the line %q", block.Line, out, missing)
			}
		}
	}
}

// TestPageWorksAsPrinted follows the page from the installation to a recovery. TestFaults has the sections that need another fault.
func TestPageWorksAsPrinted(t *testing.T) {
	tier.Require(t, tier.Kubernetes, "it runs a Kubernetes cluster for minutes")
	requireMachine(t)
	k := startKubernetes(t, append(baseImages(t), campaignImage(t))...)
	remaining := readPage(t)
	section := func(heading string, check func(t *testing.T)) {
		delete(remaining, heading)
		finished := false
		t.Run(heading, func(t *testing.T) {
			k.follow(t, heading)
			check(t)
			finished = true
		})
		if !finished {
			t.FailNow() // Each section builds on the previous one.
		}
	}

	var h *holders
	section("Install", func(t *testing.T) {
		checkInstallation(t, k)
		k.run(t, "admin kv put state saved")
	})
	section("Give pods access", func(t *testing.T) {
		k.expect(t, "kubectl get secret conch-app -o 'jsonpath={.data.url}' | base64 -d | cut -d @ -f 2", "conch.locks.svc")
	})
	section("Use service account tokens", func(t *testing.T) {
		k.run(t, `kubectl replace --force -f packaging/files/kubernetes/setup.yaml
kubectl wait --for condition=Complete --timeout 3m job/conch-setup`) // The Job must be repeatable.
		h = startHolders(t, k, "CONCH_URL=$(kubectl get configmap conch -o 'jsonpath={.data.CONCH_URL}')", withAccountToken)
		k.expect(t, `pods=$(echo conch-{0,1,2}.conch-nodes.locks.svc:7654 | tr ' ' ,)
kubectl exec holders -- sh -c "CONCH_URL=$(admin access app/web --hosts $pods) conch lock app/listed -- sh -c 'echo granted'"`, "granted")
	})
	section("k3s, RKE2 and Talos", func(t *testing.T) {
		k.run(t, "kubectl delete clusterrolebinding issuer-discovery") // From here on, a node with a new volume needs its token.
		h.checkUndisturbed(t)
	})
	section("Run a Job under a lock", func(t *testing.T) { k.expect(t, "kubectl logs job/migrate", "/app/migrate has token") })
	section("Run a crontab", func(t *testing.T) {
		k.run(t, `sed 's/30 2 /* * /' packaging/files/kubernetes/cron.yaml | kubectl apply -f -`)
		checkCronRolloutStalls(t, k)
	})
	section("Put a Service in front of a leader", func(t *testing.T) { checkCampaign(t, k) })

	k.env = append(k.env, "IMAGE=conch:next")
	section("Restart and upgrade", func(t *testing.T) {
		k.expect(t, "kubectl get pods -l app=conch -o 'jsonpath={..spec.containers[0].image}'", "conch:next conch:next conch:next")
		h.checkUndisturbed(t)
	})
	section("Scale", func(t *testing.T) { h.checkUndisturbed(t) })
	const showVolume = "kubectl get pvc data-conch-2 -o 'jsonpath={.spec.volumeName}'"
	volume := k.run(t, showVolume)
	section("Replace a volume", func(t *testing.T) {
		if k.run(t, showVolume) == volume {
			t.Errorf("conch-2 still has the volume %s, want a new one", volume)
		}
		h.checkUndisturbed(t)
	})
	section("Back up", func(t *testing.T) {
		k.expect(t, "kubectl exec deployment/conch-backup -- conch auth whoami -o json", `"identity":"admin"`)
		h.checkUndisturbed(t)
	})

	k.await(t, "kubectl logs -l app=cron --tail -1 | grep '/app/cleanup has token'") // The edited job is due every minute.
	k.run(t, "kubectl delete deployment cron campaign; admin kv put state changed")
	section("Restore", func(t *testing.T) {
		k.expect(t, "admin kv get state", "saved")
		h.checkSafe(t)
	})
	k.await(t, "admin status --check")
	k.run(t, "admin kv put state survived; kubectl delete pvc/data-conch-{1,2} pod/conch-{1,2}")
	k.await(t, "admin status | grep 'quorum lost'")
	section("Recover from a lost quorum", func(t *testing.T) {
		k.expect(t, "admin kv get state", "survived")
		h.checkSafe(t)
	})

	for heading, blocks := range remaining {
		if !strings.HasSuffix(blocks[0].Reason, "after a fault") {
			t.Errorf("the section %q has not run, want every section tested", heading)
		}
	}
}

// checkInstallation checks that the client port requires TLS and a credential, and that the metrics port is closed.
func checkInstallation(t *testing.T, k *kubernetes) {
	k.expect(t, `admin certs ca >ca.crt
curl -sS --retry 5 --retry-connrefused --cacert ca.crt --connect-to ::conch.locks.svc.cluster.local: \
	https://conch.locks.svc:7654/locks/a/history`, "PERMISSION_DENIED")
	k.expect(t, `curl -s "$(kubectl get pod conch-0 -o 'jsonpath={.status.podIP}'):7854/metrics" || echo "exit code $?"`, "exit code 7")
}

// checkCampaign checks that every request to the Service reaches the leader, also after all pods were replaced.
func checkCampaign(t *testing.T, k *kubernetes) {
	const request = "curl -fsS -m 5 -X POST http://campaign.locks.svc.cluster.local/number"
	last := 0
	requestNumbers := func() {
		k.await(t, request)
		for range 10 {
			number, err := strconv.Atoi(k.run(t, request))
			must(t, err)
			if number <= last {
				t.Errorf("the Service returned %d after %d, want increasing numbers", number, last)
			}
			last = number
		}
	}
	requestNumbers()
	k.run(t, `old=$(kubectl get pods -l app=campaign -o name)
kubectl rollout restart deployment campaign; kubectl rollout status deployment campaign; kubectl wait --for delete $old`)
	requestNumbers()
}
