package e2e

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"io"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/internal/clusterurl"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/faultproxy"
	"github.com/conch-lock/conch/testkit/tier"
)

func newP256Key(t *testing.T) *ecdsa.PrivateKey {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	return key
}

// writeIssuingCA writes issuing.pem, a CA that an absent root has signed, and the files n1.pem and n1.key of a node under that CA. It
// returns the CA's cluster key.
func writeIssuingCA(t *testing.T, dir string) string {
	write := func(name, kind string, der []byte, err error) {
		must(t, err)
		must(t, os.WriteFile(filepath.Join(dir, name), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
	}
	caKey, nodeKey := newP256Key(t), newP256Key(t)
	ca, err := clusterurl.Anchor(clusterurl.Key(&caKey.PublicKey))
	must(t, err)
	root := &x509.Certificate{Subject: pkix.Name{CommonName: "root"}, SubjectKeyId: []byte("root")}
	der, err := x509.CreateCertificate(rand.Reader, ca, root, &caKey.PublicKey, newP256Key(t))
	write("issuing.pem", "CERTIFICATE", der, err)
	der, err = x509.CreateCertificate(rand.Reader, &x509.Certificate{
		Subject: pkix.Name{CommonName: "n1"}, NotBefore: ca.NotBefore, NotAfter: ca.NotAfter, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		DNSNames:    []string{clusterurl.ServerName}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		URIs: []*url.URL{{Scheme: "conch", Host: "conch", Path: "/node/n1"}},
	}, ca, &nodeKey.PublicKey, caKey)
	write("n1.pem", "CERTIFICATE", der, err)
	der, err = x509.MarshalPKCS8PrivateKey(nodeKey)
	write("n1.key", "PRIVATE KEY", der, err)
	return clusterurl.Key(&caKey.PublicKey)
}

// urlRig is a node with TLS and authentication, and the clients that connect to it.
type urlRig struct {
	dir     string
	node    *cluster.Node
	url     clusterurl.URL // names a forwarder, under a host name that the node's certificate lacks
	drivers []clientDriver
}

func newURLRig(t *testing.T) *urlRig {
	r := &urlRig{dir: t.TempDir(), drivers: availableDrivers(t, drivers, filepath.Join(repository, "clients"))}
	r.url.Key = writeIssuingCA(t, r.dir)
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: r.dir, Nodes: 1, Args: []string{
		"--cert", r.dir + "/n1.pem", "--key", r.dir + "/n1.key", "--cacert", r.dir + "/issuing.pem",
	}})
	must(t, err)
	closeAtCleanup(t, c)
	r.node = c.Nodes()[0]
	must(t, r.node.Start())
	must(t, r.node.Ready(t.Context()))
	enabled := runConch(t.Context(), r.dir, nil, "auth", "enable", "--data-dir", r.node.Data, "--out", "token")
	must(t, enabled.err())
	token, err := os.ReadFile(filepath.Join(r.dir, "token"))
	must(t, err)
	r.url.Token = strings.TrimSpace(string(token))
	r.url.Endpoints = []string{strings.Replace(faultproxy.To(t, r.node.Endpoint).Address(), "127.0.0.1", "localhost", 1)}
	return r
}

// lockWith has a driver, which runs under the command prefix, request a lock. It returns the response and, after a failure, the message.
func lockWith(t *testing.T, d clientDriver, prefix, endpoints []string, env ...string) string {
	p := startDriverProcess(t, endpoints, filepath.Join(repository, "clients"), d.client, slices.Concat(prefix, d.command),
		append(env, d.env)...)
	ask := func(request map[string]any) string {
		must(t, p.sendRequest("a", request))
		response, err := p.readResponse("a")
		must(t, err)
		return response
	}
	// On a busy machine, a new process may need longer for its first TLS handshake than a call waits for a silent cluster.
	var response string
	waitFor(t, "a node to respond to the "+d.client+" client", func() bool {
		response = ask(map[string]any{"do": "lock", "name": t.Name() + "/" + d.client})
		if response != "granted" {
			response += ": " + ask(map[string]any{"do": "rejection"})
		}
		return !strings.Contains(response, ": no response")
	})
	must(t, p.in.(io.Closer).Close())
	return response
}

// checkAllLock checks that the command and every library acquire a lock.
func (r *urlRig) checkAllLock(t *testing.T, prefix, endpoints []string, env ...string) {
	args := []string{"lock", t.Name(), "--", "true"}
	if prefix != nil {
		args = slices.Concat(prefix[1:], []string{binary}, args)
	}
	must(t, runConch(t.Context(), r.dir, append(env, "CONCH_ENDPOINTS="+strings.Join(endpoints, ",")), args...).err())
	for _, d := range r.drivers {
		if got := lockWith(t, d, prefix, endpoints, env...); got != "granted" {
			t.Errorf("the %s client responded %q, want granted", d.client, got)
		}
	}
}

func (r *urlRig) checkWrongKey(t *testing.T) {
	wrong := r.url
	wrong.Key = clusterurl.Key(&newP256Key(t).PublicKey)
	env := "CONCH_URL=" + wrong.Text()
	// A client that waited for its timeout would hang the test.
	_, err := sdk.Dial(t.Context(), sdk.Config{Endpoints: []string{wrong.Text()}, DialTimeout: time.Hour})
	if err == nil {
		t.Fatal("Dial succeeded with the key of another cluster")
	}
	messages := map[string]string{"go": err.Error()}
	for _, line := range []string{"status --timeout 1h", "lock a --timeout 1h -- true", "ui --print", "snapshot save s --timeout 1s"} {
		messages["conch "+line] = runConch(t.Context(), r.dir, []string{env}, strings.Fields(line)...).errors
	}
	for _, d := range r.drivers {
		if d.client != "go" { // The Go driver connects when it starts.
			messages[d.client] = lockWith(t, d, nil, nil, env)
		}
	}
	for client, message := range messages {
		if !strings.Contains(message, clusterurl.ErrWrongKey.Error()) || strings.Contains(message, wrong.Token) {
			t.Errorf("%s reports %q, want the cause %q and no token", client, message, clusterurl.ErrWrongKey)
		}
	}
}

// checkTokenIsHidden has supervised commands print their environment and the command lines of their ancestors.
func (r *urlRig) checkTokenIsHidden(t *testing.T) {
	requireShell(t)
	const script = `env >&2; cat /proc/$$/cmdline /proc/$PPID/cmdline /proc/$PPID/environ >&2; "$CONCH" auth whoami`
	must(t, os.WriteFile(filepath.Join(r.dir, "crontab"), []byte("# conch: b\n@yearly "+script+"\n"), 0o600))
	env := []string{"CONCH_URL=" + r.url.Text(), "CONCH_SECRET=" + r.url.Token, "CONCH=" + binary}
	log, err := os.ReadFile(r.node.LogFile)
	must(t, err)
	all := string(log)
	for _, args := range [][]string{
		{"lock", "a", "--", "sh", "-c", script},
		{"once", "a", "--every", "24h", "--keep-stderr", "--", "sh", "-c", script},
		{"cron", "crontab", "--run", "b"},
	} {
		got := runConch(t.Context(), r.dir, env, args...)
		must(t, got.err())
		if !strings.Contains(got.out, "admin") || !strings.Contains(got.errors, "CONCH_URL="+r.url.String()+"\n") {
			t.Errorf("under conch %s, the command printed %v, want the identity admin and the URL without its token", args[0], got)
		}
		all += got.out + got.errors
	}
	all += runConch(t.Context(), r.dir, env, "jobs", "ls", "-o", "json").out
	if strings.Contains(all, r.url.Token) {
		t.Errorf("the token is in the output, the job records or the node's log:\n%s", all)
	}
}

func TestAllClientsNeedOnlyTheClusterURL(t *testing.T) {
	tier.Require(t, tier.CI, "starts every client four times")
	r := newURLRig(t)
	variable := "CONCH_URL=" + r.url.Text()
	t.Run("through a forwarder", func(t *testing.T) { r.checkAllLock(t, nil, nil, variable) })
	t.Run("nested", func(t *testing.T) {
		r.checkAllLock(t, []string{binary, "lock", "outer", "--shared", "--"}, nil, variable)
	})
	t.Run("issuing CA without its root", func(t *testing.T) {
		endpoints := []string{r.node.Endpoint}
		r.checkAllLock(t, nil, endpoints, "CONCH_CACERT="+r.dir+"/issuing.pem", "CONCH_CREDENTIAL_FILE="+r.dir+"/token")
	})
	t.Run("key of another cluster", r.checkWrongKey)
	t.Run("token is hidden", r.checkTokenIsHidden)
}
