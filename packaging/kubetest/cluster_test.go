//go:build linux

package kubetest

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
)

var chart = flag.String("chart", "../files/chart", "the chart to test")

// scriptTimeout limits a script, such as a code block of the page. It is generous for a busy machine.
const scriptTimeout = 6 * time.Minute

// kubernetes is a running cluster, and the shell of its administrator.
type kubernetes struct {
	dir string // the working directory of the cluster and of all scripts
	pid string // a process in the cluster's namespaces
	env []string
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func absolute(t testing.TB, path string) string {
	t.Helper()
	path, err := filepath.Abs(path)
	must(t, err)
	return path
}

// requireMachine skips the test if this machine cannot run the cluster.
func requireMachine(t testing.TB) {
	if _, err := os.Stat("/sys/fs/cgroup/memory/tasks"); err != nil {
		t.Skip("the kubelets need cgroup v1")
	}
	testenv.RequireRoot(t, "it runs kubelets")
	programs.Require(t, "etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy", "kubelet", "coredns")
	programs.Require(t, "containerd", "runc", "kubectl", "helm", "ip", "nft", "nsenter", "unshare", "openssl", "curl", "jq")
}

// startKubernetes starts a cluster whose nodes have the images. The cluster ends with the test, or with this process.
func startKubernetes(t testing.TB, images ...image) *kubernetes {
	k := &kubernetes{dir: t.TempDir()}
	// Nothing else is inherited, so no command can find a real cluster or a proxy.
	k.env = []string{
		"PATH=" + os.Getenv("PATH") + ":/usr/sbin:/sbin", "CNI_PLUGINS=" + programs.Path(t, "cni-plugins"),
		"HOME=" + k.dir, "TMPDIR=" + k.dir, "KUBECONFIG=" + filepath.Join(k.dir, "kubeconfig"),
		"CHART=" + absolute(t, *chart), "IMAGE=conch",
	}
	for _, i := range images {
		i.save(t, filepath.Join(k.dir, "images"))
	}
	for _, name := range []string{"packaging", "examples"} {
		must(t, os.Symlink(absolute(t, "../../"+name), filepath.Join(k.dir, name)))
	}
	must(t, os.WriteFile(filepath.Join(k.dir, "functions"), []byte(`admin() { kubectl exec -i conch-0 -- conch "$@"; }`), 0o600))

	var stderr strings.Builder
	cmd := exec.Command(absolute(t, "cluster.sh"))
	cmd.Dir, cmd.Env, cmd.Stderr = k.dir, k.env, &stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // The script must survive Ctrl-C to remove its cgroups.
	stdin, err := cmd.StdinPipe()
	must(t, err)
	stdout, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() {
		_ = stdin.Close()
		if err := cmd.Wait(); err != nil {
			t.Errorf("cluster.sh ended with %v, want exit code 0:\n%s", err, &stderr)
		}
	})
	if _, err := fmt.Fscan(stdout, &k.pid); err != nil {
		t.Fatalf("the cluster did not start: %v", err)
	}
	return k
}

// try runs a script in the cluster's namespaces, and returns its trimmed output. Shell functions stay defined for later scripts.
func (k *kubernetes) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), scriptTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "nsenter", "--target", k.pid, "--net", "--mount", "--pid", "--cgroup", "--wd",
		"bash", "-eo", "pipefail", "-c", ". ./functions; trap 'declare -f >functions' EXIT\n"+script)
	cmd.Env, cmd.SysProcAttr = k.env, &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// run is like try, but fails the test if the script fails.
func (k *kubernetes) run(t testing.TB, script string) string {
	t.Helper()
	out, err := k.try(script)
	if err != nil {
		state, _ := k.try(`set +e; kubectl get pods,pvc -o wide; kubectl events --types Warning | tail
for pod in $(kubectl get pods -o name); do kubectl logs --prefix --tail 8 "$pod"; done`)
		t.Fatalf("the script failed with %v:\n%s\nIts output ends with:\n%s\n\n%s", err, script, out[max(0, len(out)-3000):], state)
	}
	return out
}

// await repeats a command until it succeeds.
func (k *kubernetes) await(t testing.TB, command string) {
	t.Helper()
	k.run(t, "until "+command+"; do sleep 1; done")
}

// expect runs a script, whose output must contain a text.
func (k *kubernetes) expect(t testing.TB, script, want string) {
	t.Helper()
	if got := k.run(t, script); !strings.Contains(strings.Join(strings.Fields(got), " "), want) {
		t.Fatalf("%s printed\n%s\nwant it to contain %q", script, got, want)
	}
}

// createNamespace creates and selects the namespace of the page.
func (k *kubernetes) createNamespace(t testing.TB) {
	k.run(t, "kubectl create namespace locks; kubectl config set-context --current --namespace locks")
}

// createCertificate writes ca.crt, tls.key and tls.crt. The certificate has no subject, as is the default of cert-manager.
func (k *kubernetes) createCertificate(t testing.TB) {
	const names = "DNS:*.conch-nodes.locks.svc,DNS:conch,DNS:conch.locks.svc,DNS:localhost,IP:127.0.0.1,DNS:*.conch-nodes"
	k.run(t, `key='-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
openssl req -x509 $key -keyout ca.key -out ca.crt -subj /CN=ca -days 300
openssl req -new $key -keyout tls.key -subj / | openssl x509 -req -CA ca.crt -CAkey ca.key -days 90 -out tls.crt \
	-extfile <(echo extendedKeyUsage=serverAuth,clientAuth; echo 'subjectAltName=critical,`+names+`')`)
}
