package cli

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/coordinator"
)

// TestCertsCreateIssuesNodeCertificatesAndRejectsInvalidFlags checks that the created certificates are the ones that nodes and clients
// need.
func TestCertsCreateIssuesNodeCertificatesAndRejectsInvalidFlags(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "certs")
	got := execute(nil, "certs", "create", "--dir", dir, "--node", "n1=10.0.0.1,one.example", "--client", "ann")
	if got.code != 0 || !strings.Contains(got.out, "ann.pem") {
		t.Fatalf("certs create: got %v, want exit code 0 and %q in stdout", got, "ann.pem")
	}
	// Create more certificates with the same CA.
	if got := execute(nil, "certs", "create", "--dir", dir, "--node", "n2=10.0.0.2", "-o", "json"); got.code != 0 {
		t.Fatalf("certs create with an existing CA: got %v, want exit code 0", got)
	}
	for _, name := range []string{"n1", "n2"} {
		files := func(file string) string { return filepath.Join(dir, file) }
		g := app.GlobalFlags{Cell: app.DefaultCell, Cert: files(name + ".pem"), Key: files(name + ".key"), CACert: files("nodes-ca.pem")}
		s, err := g.ServerTLS(config.Serve{
			Name:          name,
			Cluster:       "conch",
			ClientCacert:  files("clients-ca.pem"),
			AdvertisePeer: "10.0.0." + name[1:] + ":7754",
		}, nil, true)
		if err != nil {
			t.Fatal(err)
		}
		leaf := s.Peer.ClientConfig().Certificates[0].Leaf
		if err := coordinator.CheckCertificate("conch", name, "10.0.0."+name[1:], leaf); err != nil {
			t.Error(err)
		}
		if err := leaf.VerifyHostname("10.0.0." + name[1:]); err != nil {
			t.Error(err)
		}
		if s.Client.ServerConfig().ClientCAs == nil {
			t.Errorf("node %s: the client port's TLS configuration has no ClientCAs, want the CA of clients-ca.pem", name)
		}
		if info, err := os.Stat(files(name + ".key")); err != nil {
			t.Error(err)
		} else if info.Mode().Perm() != 0o600 {
			t.Errorf("%s.key has the mode %v, want 0600", name, info.Mode())
		}
	}
	for args, want := range map[string]string{
		"--node n1=10.0.0.1":           "already exists: move or delete it",
		"":                             "--node NAME=HOST or --client NAME is required",
		"--node n1":                    "without ports",
		"--node n3=10.0.0.1:7754":      "without ports",
		"--client ../x":                "letters, digits",
		"--client nodes-ca":            "letters, digits",
		"--client bob --lifetime 1min": "at least 1h",
	} {
		got := execute(nil, append([]string{"certs", "create", "--dir", dir}, strings.Fields(args)...)...)
		if got.code == 0 || !strings.Contains(got.err, want) {
			t.Errorf("certs create %s: got %v, want a nonzero exit code and %q in stderr", args, got, want)
		}
	}
}

// TestCertsRenewExtendsExpiryAndRequiresCAKey checks that renewed certificates expire later, and keep their names and keys. A node must
// accept them in place of the old certificates.
func TestCertsRenewExtendsExpiryAndRequiresCAKey(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "certs [1]")
	if got := execute(
		nil, "certs", "create", "--dir", dir, "--node", "n1=10.0.0.1,one.example", "--client", "ann", "--lifetime", "2h",
	); got.code != 0 {
		t.Fatalf("certs create: got %v, want exit code 0", got)
	}
	file := func(name string) string { return filepath.Join(dir, name) }
	g := app.GlobalFlags{Cell: app.DefaultCell, Cert: file("n1.pem"), Key: file("n1.key"), CACert: file("nodes-ca.pem")}
	s, err := g.ServerTLS(config.Serve{
		Name: "n1", Cluster: "conch", ClientCacert: file("clients-ca.pem"), AdvertisePeer: "10.0.0.1:7754",
	}, nil, true)
	if err != nil {
		t.Fatal(err)
	}
	before := s.Peer.ClientConfig().Certificates[0].Leaf
	got := execute(nil, "certs", "renew", "--dir", dir, "--lifetime", "48h")
	if got.code != 0 {
		t.Fatalf("certs renew: got exit code %d, want 0; stderr: %s", got.code, got.err)
	}
	if !strings.Contains(got.out, "node n1") {
		t.Fatalf("certs renew: stdout is %q, want %q in it", got.out, "node n1")
	}
	if !strings.Contains(got.out, "client ann") {
		t.Fatalf("certs renew: stdout is %q, want %q in it", got.out, "client ann")
	}
	if strings.Contains(got.out, "-ca") {
		t.Fatalf("certs renew: stdout is %q, want no %q in it", got.out, "-ca")
	}
	if changed, err := s.Peer.Reload(); !changed || err != nil {
		t.Fatalf("Reload after the renewal returned changed = %v, error %v, want true and no error", changed, err)
	}
	after := s.Peer.ClientConfig().Certificates[0].Leaf
	if err := coordinator.CheckCertificate("conch", "n1", "10.0.0.1", after); err != nil {
		t.Error(err)
	}
	if longer := after.NotAfter.Sub(before.NotAfter); longer.Round(time.Hour) != 46*time.Hour {
		t.Errorf("the renewed certificate expires %v later than the old one, want 46h", longer)
	}
	// The new lifetime is two days, as before.
	if got := execute(nil, "certs", "renew", "--dir", dir); got.code != 0 || !strings.Contains(got.out, "2026-03-16") {
		t.Errorf("certs renew without --lifetime: got %v, want exit code 0 and %q in stdout", got, "2026-03-16")
	}
	// A node does not have the private key of a CA.
	if err := os.Remove(file("nodes-ca.key")); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(file("clients-ca.key")); err != nil {
		t.Fatal(err)
	}
	if got := execute(nil, "certs", "renew", "--dir", dir); got.code != 1 ||
		!strings.Contains(got.err, "run this command where you ran conch certs create, not on a node") {
		t.Errorf("certs renew without the CA keys: got %v, want exit code 1 and %q in stderr",
			got, "run this command where you ran conch certs create, not on a node")
	}
}

// TestCertsRenewKeepsOtherPEMBlocksAndReportsUnusableFiles renews files in the forms in which users keep them. No certificate may be
// skipped silently, and no file may lose its other contents.
func TestCertsRenewKeepsOtherPEMBlocksAndReportsUnusableFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	got := execute(nil, "certs", "create", "--dir", ".", "--node", "n1=10.0.0.1", "--node", "n2=10.0.0.2", "--client", "ann")
	if got.code != 0 {
		t.Fatalf("certs create: got %v, want exit code 0", got)
	}
	read := func(name string) string {
		t.Helper()
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	write := func(name, text string) {
		t.Helper()
		if err := errors.Join(os.WriteFile(name, []byte(text), 0o600), os.Chmod(name, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	renew := func(code int, out, said string, flags ...string) {
		t.Helper()
		got := execute(nil, append([]string{"certs", "renew", "--dir", "."}, flags...)...)
		what := "certs renew " + strings.Join(flags, " ")
		checkExit(t, what, got, code, said)
		if !strings.Contains(got.out, out) {
			t.Errorf("%s: stdout is %q, want %q in it", what, got.out, out)
		}
		if said == "" && got.err != "" {
			t.Errorf("%s: stderr is %q, want none", what, got.err)
		}
	}
	for _, name := range []string{"n1.pem", "nodes-ca.pem", "nodes-ca.key"} { // as an editor on Windows saves them
		write(name, "\ufeff"+strings.ReplaceAll(read(name), "\n", "\r\n"))
	}
	key, before, authority := read("ann.key"), read("ann.pem"), read("clients-ca.pem")
	write("ann.pem", key+before+authority)
	write("key.pem", key)
	renew(0, "node n1", "")
	after := read("ann.pem")
	if !strings.HasPrefix(after, key) {
		t.Errorf("after certs renew, ann.pem does not start with its private key, want the key kept:\n%s", after)
	}
	if !strings.HasSuffix(after, authority) {
		t.Errorf("after certs renew, ann.pem does not end with its CA certificate, want the CA certificate kept:\n%s", after)
	}
	if strings.Contains(after, before) {
		t.Errorf("after certs renew, ann.pem still has the old certificate, want it replaced:\n%s", after)
	}
	info, err := os.Stat("ann.pem")
	if err != nil {
		t.Fatalf("cannot stat the renewed file: %v", err)
	}
	if runtime.GOOS != "windows" && info.Mode().Perm() != 0o600 {
		t.Errorf("the renewed file with a key has the mode %v, want 0600", info.Mode())
	}
	renew(0, "node n2", "expires earlier than requested, together with its CA", "--lifetime", "9000d")
	write("n2.pem", read("n2.pem")[:100])
	renew(1, "node n1", "n2.pem: not a PEM file", "--lifetime", "1d")
	if err := os.Remove("nodes-ca.key"); err != nil {
		t.Fatal(err)
	}
	renew(1, "client ann", "cannot renew n1.pem: nodes-ca.key is missing")
}
