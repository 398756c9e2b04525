package kubernetes

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/conch-lock/conch/internal/testing/cluster"
	"github.com/conch-lock/conch/internal/testing/poll"
	"github.com/conch-lock/conch/internal/testing/programs"
	"github.com/conch-lock/conch/internal/testing/testcache"
	"github.com/conch-lock/conch/internal/testing/tier"
)

const examples = "../../../../examples"

// pod has the fields of a Pod that a kubelet needs to run it.
type pod struct {
	Metadata metadata
	Spec     struct {
		Containers []struct {
			Args []string
			Env  []struct {
				Name, Value string
				ValueFrom   struct{ FieldRef struct{ FieldPath string } }
			}
			Ports          []struct{ ContainerPort int }
			ReadinessProbe struct{ HTTPGet struct{ Path string } }
		}
	}
}

// TestCampaignExamplePodsKeepServingAfterPrimaryIsTerminated applies the manifest of examples/campaign, and runs the resulting pods as
// local processes. Each pod must hand out numbers, also after the primary was terminated as in a rolling update.
func TestCampaignExamplePodsKeepServingAfterPrimaryIsTerminated(t *testing.T) {
	tier.Require(t, tier.Full, "builds an example and runs a controller manager")
	s, dir := sharedControlPlane(t), t.TempDir()
	manager, err := startProcess(programs.Path(t, "kube-controller-manager"), filepath.Join(dir, "log"),
		"--kubeconfig="+s.writeKubeconfig(t, s.cached, dir),
		"--secure-port=0", "--leader-elect=false", "--controllers=deployment,replicaset,serviceaccount")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(manager.kill)
	testcache.Disable()
	build := exec.CommandContext(t.Context(), "go", "build", "-o", dir, "./campaign")
	build.Dir = examples
	if said, err := build.CombinedOutput(); err != nil {
		t.Fatalf("building examples/campaign failed: %v\n%s", err, said)
	}
	s.cached.mustCall(t, http.MethodPost, "/api/v1/namespaces", nil, object{Metadata: metadata{Name: "example"}}, nil)
	s.cached.applyManifest(t, "example", examples+"/campaign/kubernetes.yaml")
	var pods struct{ Items []pod }
	poll.Eventually(t, "three pods", func() bool {
		s.uncached.mustCall(t, http.MethodGet, "/api/v1/namespaces/example/pods", nil, nil, &pods)
		return len(pods.Items) == 3
	})

	var members []*exec.Cmd
	var addresses []string
	last := 0
	next := func(address string) {
		t.Helper()
		n := 0
		poll.Eventually(t, "a number from "+address, func() bool {
			n, _ = strconv.Atoi(fetchBody(http.MethodPost, address+"/number"))
			return n != 0
		})
		if n <= last {
			t.Errorf("%s returned the number %d after %d, want increasing numbers", address, n, last)
		}
		last = n
	}
	for i, p := range pods.Items { // Start the pods one after another, so that the first pod leads.
		ip := fmt.Sprintf("127.%d.%d.%d", 1+os.Getpid()/250%250, 1+os.Getpid()%250, 101+i)
		c := p.Spec.Containers[0]
		address := fmt.Sprintf("http://%s:%d", ip, c.Ports[0].ContainerPort)
		members, addresses = append(members, s.startPod(t, filepath.Join(dir, "campaign"), p, ip)), append(addresses, address)
		poll.Eventually(t, "a ready pod", func() bool { return fetchBody(http.MethodGet, address+c.ReadinessProbe.HTTPGet.Path) == "" })
		next(address)
	}
	if err := members[0].Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := members[0].Wait(); err != nil {
		t.Errorf("the primary ended with %v after SIGTERM, want exit code 0", err)
	}
	next(addresses[1])
	next(addresses[2])
}

// applyManifest creates the objects of a manifest. The server rejects unknown fields.
func (s *apiServer) applyManifest(t *testing.T, namespace, file string) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for document := range strings.SplitSeq(string(text), "\n---\n") {
		head := regexp.MustCompile(`(?m)^apiVersion: (.+)\nkind: (.+)$`).FindStringSubmatch(document)
		group := "/apis/" + head[1]
		if head[1] == "v1" {
			group = "/api/v1"
		}
		address := fmt.Sprintf("https://%s%s/namespaces/%s/%ss?fieldValidation=Strict",
			s.address, group, namespace, strings.ToLower(head[2]))
		q, err := http.NewRequestWithContext(timeoutContext(t), http.MethodPost, address, strings.NewReader(document))
		if err != nil {
			t.Fatal(err)
		}
		q.Header.Set("Authorization", "Bearer "+s.token)
		q.Header.Set("Content-Type", "application/yaml")
		a, err := s.httpClient().Do(q)
		if err != nil {
			t.Fatal(err)
		}
		said, _ := io.ReadAll(a.Body)
		_ = a.Body.Close()
		if a.StatusCode != http.StatusCreated {
			t.Fatalf("creating the %s returned status %d, want 201: %s", head[2], a.StatusCode, said)
		}
	}
}

// startPod runs the container of a pod as a process, with the pod's arguments and environment. The test's cluster replaces the Service
// named conch.
func (s *controlPlane) startPod(t *testing.T, program string, p pod, ip string) *exec.Cmd {
	t.Helper()
	c, fields := p.Spec.Containers[0], map[string]string{"metadata.name": p.Metadata.Name, "status.podIP": ip}
	cmd := exec.Command(program)
	var known []string
	for _, e := range c.Env {
		value := strings.ReplaceAll(e.Value, "conch:7654", strings.Join(s.cell.Endpoints(), ",")) + fields[e.ValueFrom.FieldRef.FieldPath]
		cmd.Env, known = append(cmd.Env, e.Name+"="+value), append(known, "$("+e.Name+")", value)
	}
	for _, arg := range c.Args {
		cmd.Args = append(cmd.Args, strings.NewReplacer(known...).Replace(arg))
	}
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = t.Output(), t.Output(), cluster.ProcessAttributes()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // The process was killed, or the test has already waited for it.
	})
	return cmd
}

// fetchBody returns the response body of a successful request, or else a description of the failure.
func fetchBody(method, address string) string {
	q, err := http.NewRequest(method, address, nil)
	if err != nil {
		return err.Error()
	}
	a, err := (&http.Client{Timeout: waitTimeout, Transport: &http.Transport{DisableKeepAlives: true}}).Do(q)
	if err != nil {
		return err.Error()
	}
	defer a.Body.Close()
	if said, _ := io.ReadAll(a.Body); a.StatusCode == http.StatusOK {
		return strings.TrimSpace(string(said))
	}
	return a.Status
}
