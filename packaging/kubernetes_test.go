//go:build linux

package main

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"

	"github.com/conch-lock/conch/internal/testing/programs"
	"github.com/conch-lock/conch/internal/testing/testenv"
)

// podRunner runs the manifest's container as Kubernetes does: with the container's arguments and environment, the pod
// names, a volume for each pod, and a service account that can read the StatefulSet.
type podRunner struct {
	t         *testing.T
	root      string
	container core.Container
	replicas  atomic.Int32
	running   map[int]*exec.Cmd
}

func newPodRunner(t *testing.T) *podRunner {
	text, err := os.ReadFile("files/kubernetes/conch.yaml")
	must(t, err)
	p := &podRunner{t: t, root: scratchRoot(t), running: map[int]*exec.Cmd{}}
	p.container = decodeManifest(t, string(text))["StatefulSet"].(*apps.StatefulSet).Spec.Template.Spec.Containers[0]
	api := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/apis/apps/v1/namespaces/default/statefulsets/conch" || r.Header.Get("Authorization") != "Bearer secret" {
			http.Error(w, "forbidden", http.StatusForbidden)
			return
		}
		fmt.Fprintf(w, `{"spec":{"replicas":%d}}`, p.replicas.Load())
	}))
	t.Cleanup(api.Close)
	host, port, _ := strings.Cut(api.Listener.Addr().String(), ":")
	p.container.Env = append(p.container.Env, core.EnvVar{Name: "KUBERNETES_SERVICE_HOST", Value: host}, core.EnvVar{
		Name: "KUBERNETES_SERVICE_PORT", Value: port,
	})
	account := filepath.Join(p.root, "run/secrets/kubernetes.io/serviceaccount")
	must(t, os.MkdirAll(account, 0o755))
	for name, content := range map[string]string{
		"namespace": "default", "token": "secret",
		"ca.crt": string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: api.Certificate().Raw})),
	} {
		must(t, os.WriteFile(filepath.Join(account, name), []byte(content), 0o644))
	}
	names := ""
	for i := range 5 {
		names += fmt.Sprintf("%s conch-%d.conch-nodes conch-%[2]d.conch-nodes.default.svc\n", podAddress(i), i)
	}
	must(t, os.WriteFile(filepath.Join(p.root, "etc/hosts"), []byte(names), 0o644))
	copyTo(t, filepath.Join(unpackArchive(t), "conch"), filepath.Join(p.root, "usr/bin/conch"))
	must(t, os.Chmod(filepath.Join(p.root, "usr/bin/conch"), 0o755))
	t.Cleanup(func() {
		for i := range p.running {
			_ = p.running[i].Process.Kill()
			_ = p.running[i].Wait() // The process was killed.
		}
	})
	return p
}

// podAddress returns a loopback address for a pod, which no other program uses.
func podAddress(pod int) string {
	pid := os.Getpid()
	return fmt.Sprintf("127.%d.%d.%d", 1+pid/250%250, 1+pid%250, pod+1)
}

// startPod starts a pod on the pod's own volume.
func (p *podRunner) startPod(i int) {
	p.t.Helper()
	volume := fmt.Sprintf("/volume-%d", i)
	must(p.t, os.MkdirAll(filepath.Join(p.root, volume), 0o700))
	must(p.t, os.Chown(filepath.Join(p.root, volume), 65532, 65532))
	values := map[string]string{"metadata.name": fmt.Sprintf("conch-%d", i), "metadata.namespace": "default"}
	cmd := exec.Command("/usr/bin/conch", p.container.Args...)
	cmd.Dir, cmd.Env = "/", []string{"GOTRACEBACK=all"}
	var known []string // pairs of name and value, which are substituted into later values
	for _, e := range p.container.Env {
		value := e.Value
		if e.ValueFrom != nil {
			value = values[e.ValueFrom.FieldRef.FieldPath]
		}
		value = strings.NewReplacer(append(known, "0.0.0.0", podAddress(i), "/data", volume)...).Replace(value)
		known = append(known, "$("+e.Name+")", value)
		cmd.Env = append(cmd.Env, e.Name+"="+value)
	}
	log, err := os.OpenFile(filepath.Join(p.root, fmt.Sprintf("log-%d", i)), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	must(p.t, err)
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Chroot: p.root, Credential: &syscall.Credential{Uid: 65532, Gid: 65532}, Pdeathsig: syscall.SIGKILL,
	}
	must(p.t, cmd.Start())
	p.running[i] = cmd
}

// stopPods stops pods at the same time, as Kubernetes does.
func (p *podRunner) stopPods(list ...int) {
	p.t.Helper()
	for _, i := range list {
		must(p.t, p.running[i].Process.Signal(syscall.SIGTERM))
	}
	for _, i := range list {
		if err := p.running[i].Wait(); err != nil {
			p.t.Errorf("pod conch-%d ended with %v after SIGTERM, want exit code 0", i, err)
		}
		delete(p.running, i)
	}
}

// waitForMembers waits until the cluster has members with the given names, and all members are healthy.
func (p *podRunner) waitForMembers(what string, names ...string) {
	p.t.Helper()
	want, said := strings.Join(names, "\n")+"\n", ""
	for end := time.Now().Add(2 * time.Minute); said != want; time.Sleep(50 * time.Millisecond) {
		cmd := exec.Command("sh", "-c", `conch members ls -o json | jq -r 'select(.healthy and .awaits_vote != true) | .name'`)
		cmd.Env = append(os.Environ(), "PATH="+filepath.Join(p.root, "usr/bin")+":"+os.Getenv("PATH"),
			"CONCH_ENDPOINTS="+podAddress(0)+":7654")
		out, err := cmd.CombinedOutput()
		said = string(out)
		if time.Now().After(end) {
			logs, _ := exec.Command("sh", "-c", "tail -n 15 "+p.root+"/log-*").CombinedOutput()
			p.t.Fatalf("after %s, the healthy members are %q (error: %v), want %q\n%s", what, said, err, want, logs)
		}
	}
}

// TestMembersFollowStatefulSetScaling checks that a node leaves the cluster only when its StatefulSet is scaled down, and rejoins when
// the StatefulSet is scaled up again.
func TestMembersFollowStatefulSetScaling(t *testing.T) {
	testenv.RequireRoot(t, "it runs pods in namespaces")
	programs.Require(t, "jq")
	p := newPodRunner(t)
	p.replicas.Store(3)
	for i := range 3 {
		p.startPod(i)
	}
	three := []string{"conch-0", "conch-1", "conch-2"}
	p.waitForMembers("the bootstrap", three...)
	p.stopPods(2)
	p.startPod(2)
	p.waitForMembers("the restart of a pod", three...)
	p.replicas.Store(0)
	p.stopPods(0, 1, 2)
	p.replicas.Store(3)
	for i := range 3 {
		p.startPod(i)
	}
	p.waitForMembers("scaling to 0 and back", three...)
	p.replicas.Store(2)
	p.stopPods(2)
	p.waitForMembers("scaling down to 2", "conch-0", "conch-1")
	p.replicas.Store(4)
	p.startPod(2)
	p.startPod(3)
	p.waitForMembers("scaling up to 4", append(three, "conch-3")...)
	p.replicas.Store(1)
	p.stopPods(1, 2, 3)
	p.waitForMembers("scaling down to 1", "conch-0")
}
