package kubernetes

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestControllerManagerKeepsLeaseOnConchFailoverAndLosesItWhenKilled runs two controller managers, which elect a leader through a
// Lease. The elected manager must stay the leader when the cell's leader node is killed, and the other manager must take over when the
// elected manager is killed. Each manager must act on the stored objects.
func TestControllerManagerKeepsLeaseOnConchFailoverAndLosesItWhenKilled(t *testing.T) {
	tier.Require(t, tier.Compat, "a stall of a few seconds ends the lease of a controller manager")
	s := sharedControlPlane(t)
	path := programs.Path(t, "kube-controller-manager")
	s.cached.mustCall(t, http.MethodPost, "/api/v1/namespaces", nil, object{Metadata: metadata{Name: "work"}}, nil)
	managers := map[string]*process{}
	for i, api := range []*apiServer{s.cached, s.uncached} {
		dir := filepath.Join(s.dir, fmt.Sprint("manager", i))
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		p, err := startProcess(path, filepath.Join(dir, "log"),
			"--kubeconfig="+s.writeKubeconfig(t, api, dir), "--secure-port=0", "--service-account-private-key-file="+s.keyFile(),
			"--leader-elect-lease-duration=8s", "--leader-elect-renew-deadline=6s", "--leader-elect-retry-period=1s",
			"--leader-elect-resource-name=managers", "-v=2")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.kill)
		managers[p.log] = p
	}
	leads := func() (leader *process) {
		for _, p := range managers {
			said, err := os.ReadFile(p.log)
			if err != nil {
				t.Fatal(err)
			}
			if strings.Contains(string(said), "successfully acquired lease") {
				leader = p
			}
		}
		return leader
	}
	poll.Eventually(t, "a leader", func() bool { return leads() != nil })
	first := leads()
	s.deployPods(t, "first")

	before := s.readLease(t)
	node, err := s.cell.Leader(timeoutContext(t))
	if err != nil {
		t.Fatal(err)
	}
	if err := node.Kill(); err != nil {
		t.Fatal(err)
	}
	// The API server does not repeat a write that it has sent on a broken connection, so a write must succeed before the deployment.
	poll.Eventually(t, "a write to succeed after the failover", func() bool {
		probe := object{Metadata: metadata{Name: "probe"}}
		err := s.cached.callJSON(timeoutContext(t), http.MethodPost, "/api/v1/namespaces", nil, probe, nil)
		return err == nil || statusCode(err) == http.StatusConflict
	})
	s.deployPods(t, "second")
	poll.Eventually(t, "the leader to renew its lease", func() bool { return s.readLease(t).renewed != before.renewed })
	if now := s.readLease(t); now.holder != before.holder || now.changes != before.changes {
		t.Errorf("after the failover, the Lease has the holder %q and %v transitions, want %q and %v as before",
			now.holder, now.changes, before.holder, before.changes)
	}
	if err := s.cell.Launch(timeoutContext(t)); err != nil {
		t.Fatal(err)
	}

	first.kill()
	delete(managers, first.log)
	poll.Eventually(t, "the other controller manager to lead", func() bool { return leads() != nil })
	if now := s.readLease(t); now.holder == before.holder || now.changes != before.changes+1 {
		t.Errorf("after its holder was killed, the Lease has the holder %q and %v transitions, want a holder other than %q and %v",
			now.holder, now.changes, before.holder, before.changes+1)
	}
	s.deployPods(t, "third")
	s.cached.mustCall(t, http.MethodDelete, "/api/v1/namespaces/work", nil, nil, nil)
	poll.Eventually(t, "the deletion of the namespace and its objects", func() bool {
		return statusCode(s.uncached.callJSON(timeoutContext(t), http.MethodGet, "/api/v1/namespaces/work",
			nil, nil, nil)) == http.StatusNotFound
	})
}

// writeKubeconfig writes a kubeconfig file for an API server, and returns its path.
func (s *controlPlane) writeKubeconfig(t *testing.T, api *apiServer, dir string) string {
	t.Helper()
	text, err := json.Marshal(map[string]any{
		"apiVersion": "v1", "kind": "Config", "current-context": "c",
		"clusters": []any{
			map[string]any{
				"name":    "c",
				"cluster": map[string]string{"server": "https://" + api.address, "certificate-authority": api.certFile},
			},
		},
		"users":    []any{map[string]any{"name": "c", "user": map[string]string{"token": api.token}}},
		"contexts": []any{map[string]any{"name": "c", "context": map[string]string{"cluster": "c", "user": "c"}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "config")
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// leadership is the state of a Lease object.
type leadership struct {
	holder, renewed string
	changes         float64
}

func (s *controlPlane) readLease(t *testing.T) leadership {
	t.Helper()
	var l object
	s.uncached.mustCall(t, http.MethodGet, "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/managers", nil, nil, &l)
	holder, _ := l.Spec["holderIdentity"].(string)
	renewed, _ := l.Spec["renewTime"].(string)
	changes, _ := l.Spec["leaseTransitions"].(float64)
	return leadership{holder, renewed, changes}
}

// deployPods creates a Deployment with three replicas, and waits until the leading controller manager has created the pods. No node
// runs the pods.
func (s *controlPlane) deployPods(t *testing.T, name string) {
	t.Helper()
	labels := map[string]string{"app": name}
	s.cached.mustCall(t, http.MethodPost, "/apis/apps/v1/namespaces/work/deployments", nil, object{
		Metadata: metadata{Name: name},
		Spec: map[string]any{
			"replicas": 3, "selector": map[string]any{"matchLabels": labels},
			"template": map[string]any{
				"metadata": metadata{Labels: labels},
				"spec":     map[string]any{"containers": []any{map[string]string{"name": "main", "image": "none"}}},
			},
		},
	}, nil)
	poll.Eventually(t, "the pods of "+name, func() bool {
		var pods objectList
		s.uncached.mustCall(t, http.MethodGet, "/api/v1/namespaces/work/pods",
			map[string][]string{"labelSelector": {"app=" + name}}, nil, &pods)
		return len(pods.Items) == 3
	})
}
