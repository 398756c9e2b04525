package kubernetes

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// waitTimeout is how long a test waits for an expected event.
const waitTimeout = 2 * time.Minute

// controlPlane is a Conch cluster with two API servers. One server has the default settings. The other server has no watch cache, so
// all of its requests reach the storage.
type controlPlane struct {
	dir              string
	cell             *cluster.Cluster
	cached, uncached *apiServer
}

var scratchDir string

func TestMain(m *testing.M) {
	testenv.Reset()
	dir, err := os.MkdirTemp("", "kubernetes-")
	if err != nil {
		panic(err)
	}
	scratchDir = dir
	code := m.Run()
	stopAll()
	_ = os.RemoveAll(dir)
	os.Exit(code)
}

// running holds the functions that stop the started programs.
var running struct {
	sync.Mutex
	stop []func()
}

func stopAtEnd(f func()) {
	running.Lock()
	defer running.Unlock()
	running.stop = append(running.stop, f)
}

func stopAll() {
	running.Lock()
	defer running.Unlock()
	for _, f := range running.stop {
		f()
	}
}

// process is a running Kubernetes program.
type process struct {
	log  string // The path of the log file.
	kill func() // Kills the process and waits for it to exit.
}

// startProcess starts a program, which is stopped when all tests have finished.
func startProcess(path, log string, args ...string) (*process, error) {
	out, err := os.Create(log)
	if err != nil {
		return nil, err
	}
	c := exec.Command(path, args...)
	c.Stdout, c.Stderr, c.SysProcAttr = out, out, cluster.ProcessAttributes()
	if err := c.Start(); err != nil {
		return nil, errors.Join(err, out.Close())
	}
	p := &process{log: log, kill: sync.OnceFunc(func() {
		_ = c.Process.Kill()
		_ = c.Wait()
		_ = out.Close()
	})}
	stopAtEnd(p.kill)
	return p, nil
}

// logTail returns the last lines of the program's log.
func (p *process) logTail() string {
	said, _ := os.ReadFile(p.log)
	lines := strings.Split(strings.TrimSpace(string(said)), "\n")
	return strings.Join(lines[max(0, len(lines)-20):], "\n")
}

// sharedControlPlane returns the control plane that all tests share. Each test uses its own names, so no test needs to clean up.
func sharedControlPlane(t *testing.T) *controlPlane {
	t.Helper()
	tier.Require(t, tier.Compat, "runs a Kubernetes control plane")
	path := programs.Path(t, "kube-apiserver")
	s, err := startControlPlaneOnce(path)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

var started struct {
	sync.Once
	site *controlPlane
	err  error
}

func startControlPlaneOnce(path string) (*controlPlane, error) {
	started.Do(func() { started.site, started.err = startControlPlane(path) })
	return started.site, started.err
}

func startControlPlane(path string) (*controlPlane, error) {
	conch, err := cluster.Build(context.Background(), scratchDir) // Without a build cache, this takes minutes.
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	cell, err := cluster.New(cluster.Config{Binary: conch, Dir: scratchDir})
	if err != nil {
		return nil, err
	}
	stopAtEnd(cell.Close)
	if err := cell.Start(ctx); err != nil {
		return nil, err
	}
	s := &controlPlane{dir: scratchDir, cell: cell}
	if err := s.writeKey(); err != nil {
		return nil, err
	}
	s.cached, err = s.startAPIServer(path, "cached")
	if err != nil {
		return nil, err
	}
	s.uncached, err = s.startAPIServer(path, "plain", "--watch-cache=false")
	if err != nil {
		return nil, err
	}
	return s, errors.Join(s.cached.awaitReady(ctx), s.uncached.awaitReady(ctx))
}

// writeKey creates the key with which the API servers sign service account tokens.
func (s *controlPlane) writeKey() error {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return err
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})
	return os.WriteFile(s.keyFile(), text, 0o600)
}

func (s *controlPlane) keyFile() string { return filepath.Join(s.dir, "accounts.pem") }

// startAPIServer starts an API server, which generates its own certificate.
func (s *controlPlane) startAPIServer(path, name string, more ...string) (*apiServer, error) {
	ports, err := cluster.FreePorts(1)
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(s.dir, name)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	api := &apiServer{address: fmt.Sprint("127.0.0.1:", ports[0]), certFile: filepath.Join(dir, "apiserver.crt"), token: rand.Text()}
	tokens := filepath.Join(dir, "tokens.csv")
	if err := os.WriteFile(tokens, []byte(api.token+",tester,1,system:masters\n"), 0o600); err != nil {
		return nil, err
	}
	var storage []string
	for _, e := range s.cell.Endpoints() {
		storage = append(storage, "http://"+e)
	}
	api.process, err = startProcess(path, filepath.Join(dir, "log"), append([]string{
		"--etcd-servers=" + strings.Join(storage, ","), "--etcd-compaction-interval=" + compaction.String(),
		"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", fmt.Sprint("--secure-port=", ports[0]),
		"--cert-dir=" + dir, "--token-auth-file=" + tokens, "--authorization-mode=RBAC",
		"--service-account-issuer=https://kubernetes.default.svc", "--service-account-signing-key-file=" + s.keyFile(),
		"--service-account-key-file=" + s.keyFile(),
		"--service-cluster-ip-range=10.0.0.0/24",
		"--endpoint-reconciler-type=none", // The reconciler rejects loopback addresses.
		"--event-ttl=" + eventTTL.String(), "--delete-collection-workers=16",
	}, more...)...)
	return api, err
}

// These intervals are shortened from minutes to seconds for the tests.
const (
	compaction = 5 * time.Second
	eventTTL   = 10 * time.Second
)
