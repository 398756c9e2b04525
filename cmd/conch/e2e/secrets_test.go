package e2e

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// TestSecretsDoNotAppearInLogsMetricsOrCommandOutput gives a cluster of real processes three secrets: an access token, a private key and
// the value of a key. It uses them correctly and incorrectly, and searches all output for them.
func TestSecretsDoNotAppearInLogsMetricsOrCommandOutput(t *testing.T) {
	tier.Require(t, tier.CI, "starts real nodes")
	requireShell(t)
	t.Parallel()
	ca := &testCA{t: t, dir: t.TempDir()}
	ca.signCertificate("ca", x509.Certificate{
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
		NotAfter:              time.Now().Add(time.Hour),
	})
	ca.signCertificate("node", x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotAfter: time.Now().Add(time.Hour)})
	secure := []string{"--cert", ca.filePath("node.crt"), "--key", ca.filePath("node.key"), "--cacert", ca.filePath("ca.crt")}
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: t.TempDir(), Args: append(secure[:6:6], "--log-level", "debug")})
	if err != nil {
		t.Fatal(err)
	}
	closeAtCleanup(t, c)
	if err := c.Launch(timeoutContext(t, time.Minute)); err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	const value = "planted-value-7d1f"
	outputs := map[string][]byte{}
	command := func(credential, stdin string, args ...string) *exec.Cmd {
		all := append([]string{endpointsFlag(c), "--cacert", ca.filePath("ca.crt"), "--timeout", testenv.Timeout.String()}, args...)
		if credential != "" {
			all = append([]string{"--credential-file", filepath.Join(dir, credential)}, all...)
		}
		cmd := exec.CommandContext(t.Context(), binary, all...)
		cmd.Dir, cmd.Stdin = dir, strings.NewReader(stdin)
		return cmd
	}
	run := func(fails bool, credential, stdin string, args ...string) {
		t.Helper()
		out, err := command(credential, stdin, args...).CombinedOutput()
		outputs["conch "+strings.Join(args, " ")] = out
		if (err != nil) != fails {
			t.Fatalf("conch %q ended with error %v, want %s; it printed:\n%s", args, err, choose(fails, "an error", "no error"), out)
		}
	}
	run(false, "", "", "auth", "enable", "--now", "--out", "admin.token")
	text, err := os.ReadFile(filepath.Join(dir, "admin.token"))
	if err != nil {
		t.Fatal(err)
	}
	token := strings.TrimSpace(string(text))
	parts := strings.Split(token, "_") // conch_ID_SECRET_CHECK
	wrong := strings.Replace(token, parts[2][:4], "aaaa", 1)
	if err := os.WriteFile(filepath.Join(dir, "wrong.token"), []byte(wrong), 0o600); err != nil {
		t.Fatal(err)
	}
	run(false, "admin.token", value, "kv", "put", "planted", "-")
	run(false, "admin.token", "", "kv", "put", "other", "x")
	run(true, "wrong.token", "", "locks", "ls")
	run(true, "", "", "kv", "get", "planted")
	run(true, "admin.token", value, "kv", "put", "planted", "-", "--if-absent")

	holder := command("admin.token", "", "lock", "held", "--", "sleep", "600")
	var said bytes.Buffer
	holder.Stdout, holder.Stderr = &said, &said
	if err := holder.Start(); err != nil {
		t.Fatal(err)
	}
	var lock struct{ Token json.Number }
	waitFor(t, "the lock to be held", func() bool {
		out, _ := command("admin.token", "", "locks", "show", "held", "-o", "json").Output()
		return json.Unmarshal(out, &lock) == nil && bytes.Contains(out, []byte(`"session":`))
	})
	processes := map[string]int{"conch lock": holder.Process.Pid}
	for _, n := range c.Nodes() {
		processes[n.Name] = n.Pid()
	}
	for name, pid := range processes {
		if line, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); err == nil { // This file exists on Linux.
			outputs["the command line of "+name] = line
		}
	}
	run(false, "admin.token", "", "locks", "break", "held", "--token", lock.Token.String(), "--reason", "a test")
	_ = holder.Wait() // The error is expected, because the holder has lost its lock.
	outputs["conch lock"] = said.Bytes()
	run(false, "admin.token", "", "kv", "del", "planted", "--prefix")
	run(false, "admin.token", value, "kv", "put", "planted", "-")
	for _, args := range [][]string{
		{"audit"}, {"audit", "-o", "json"}, {"locks", "history", "held", "-o", "json"}, {"status"},
		{"auth", "credential", "ls", "-o", "json"}, {"auth", "report"},
	} {
		run(false, "admin.token", "", args...)
	}
	run(false, "admin.token", "", "snapshot", "save", "backup.snapshot")

	pool := x509.NewCertPool()
	pool.AddCert(ca.parseCertificate())
	client := &http.Client{
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool}, DisableKeepAlives: true},
		Timeout:   testenv.Timeout,
	}
	for _, path := range []string{"/metrics", "/readyz", "/nothing?token=" + parts[1]} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+c.Endpoints()[0]+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Authorization", "Bearer "+token)
		resp, err := client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil {
			t.Fatal(err)
		}
		outputs["GET "+path] = body
	}
	backup, err := os.ReadFile(filepath.Join(dir, "backup.snapshot"))
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes() {
		log, err := os.ReadFile(n.LogFile)
		if err != nil {
			t.Fatal(err)
		}
		outputs["the log of "+n.Name] = log
	}

	file, err := os.ReadFile(ca.filePath("node.key"))
	if err != nil {
		t.Fatal(err)
	}
	key, _ := pem.Decode(file)
	secrets := map[string][]byte{
		"the secret of an access token": []byte(parts[2]), "a private key": key.Bytes[7:39],
		"a private key as text": bytes.Split(file, []byte("\n"))[1],
	}
	for what, secret := range secrets {
		if bytes.Contains(backup, secret) {
			t.Errorf("the backup contains %s, want no secret in it", what)
		}
	}
	if !bytes.Contains(backup, []byte(value)) {
		t.Errorf("the backup lacks the stored value %q, want it present to show that the search can find a secret", value)
	}
	secrets["the value of a key"] = []byte(value)
	for where, text := range outputs {
		for what, secret := range secrets {
			if bytes.Contains(text, secret) {
				t.Errorf("%s reveals %s, want no secret there", where, what)
			}
		}
	}
	if !bytes.Contains(outputs["conch audit"], []byte("break locks held")) {
		t.Errorf("the audit log does not contain \"break locks held\":\n%s", outputs["conch audit"])
	}
}

// parseCertificate reads the CA's certificate from its file.
func (a *testCA) parseCertificate() *x509.Certificate {
	a.t.Helper()
	text, err := os.ReadFile(a.filePath("ca.crt"))
	if err != nil {
		a.t.Fatal(err)
	}
	block, _ := pem.Decode(text)
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		a.t.Fatal(err)
	}
	return cert
}
