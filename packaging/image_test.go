//go:build linux

package main

import (
	"crypto/x509"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/layout"

	"github.com/conch-lock/conch/testkit/testenv"
)

// TestContainerImageStartsNodeAsConfiguredUser unpacks the image and runs it as a container does: with nothing else in its
// root, as its own user, and with a network of its own.
func TestContainerImageStartsNodeAsConfiguredUser(t *testing.T) {
	testenv.RequireRoot(t, "it changes the root directory and the user")
	dir := t.TempDir()
	unpack := func(to string, r io.Reader) {
		t.Helper()
		must(t, os.Mkdir(to, 0o755))
		cmd := exec.Command("tar", "-x", "-C", to)
		cmd.Stdin = r
		if out, err := cmd.CombinedOutput(); err != nil || len(out) > 0 {
			t.Fatalf("tar printed %q, error %v, want no output and no error", out, err)
		}
	}
	archive, err := os.Open(filepath.Join(buildTestRelease(t), "conch-"+testVersion+"-image.tar"))
	must(t, err)
	defer archive.Close()
	unpack(filepath.Join(dir, "layout"), archive)

	if saved, err := os.ReadFile(filepath.Join(dir, "layout", "manifest.json")); err != nil ||
		!strings.Contains(string(saved), `"conch:`+testVersion+`"`) {
		t.Errorf("manifest.json is %q, error %v, want the image name conch:%s for docker load and no error", saved, err, testVersion)
	}
	index, err := layout.ImageIndexFromPath(filepath.Join(dir, "layout"))
	must(t, err)
	top, err := index.IndexManifest()
	must(t, err)
	if len(top.Manifests) != 1 {
		t.Fatalf("the archive has %d images, want 1 so that tools need no choice", len(top.Manifests))
	}
	platforms, err := index.ImageIndex(top.Manifests[0].Digest)
	must(t, err)
	list, err := platforms.IndexManifest()
	must(t, err)
	img, err := platforms.Image(list.Manifests[0].Digest)
	must(t, err)
	layers, err := img.Layers()
	must(t, err)
	content, err := layers[0].Uncompressed()
	must(t, err)
	root := filepath.Join(dir, "root")
	unpack(root, content)
	config, err := img.ConfigFile()
	must(t, err)

	if _, err := os.Stat(filepath.Join(root, "usr/share/doc/conch/LICENSE")); err != nil {
		t.Errorf("Stat of the image's LICENSE returned the error %v, want the file to exist", err)
	}
	// Go finds the authorities there.
	if roots, err := os.ReadFile(filepath.Join(root, "etc/ssl/certs/ca-certificates.crt")); err != nil ||
		!x509.NewCertPool().AppendCertsFromPEM(roots) {
		t.Errorf("the image's CA file has %d bytes and no PEM certificate, read error %v, want certificates and no error", len(roots), err)
	}

	checkContainer(t, root, config.Config)
}

// checkContainer runs the image's command without a secret and with one, and then creates a URL as docker exec would.
func checkContainer(t *testing.T, root string, config v1.Config) {
	host, err := os.Hostname()
	must(t, err)
	out := runBash(t, t.TempDir(), `unshare --net bash -ec '
ip link set lo up
inside="chroot --userspec=$OWNER $ROOT"
$inside $COMMAND 2>&1 || echo "exit code $?"
export CONCH_SECRET=$SECRET
$inside $COMMAND 2>log & node=$!
trap "kill $node; cat log; wait $node" EXIT
timeout 60 sh -c "until $inside /usr/bin/conch status --check; do sleep 0.1; done"
url=$($inside /usr/bin/conch access app/web --hosts 127.0.0.1)
env -i CONCH_URL=$url "$ROOT/usr/bin/conch" lock app/first -- /bin/echo locked'`,
		"OWNER="+config.User, "ROOT="+root, "SECRET="+testSecret, "COMMAND="+strings.Join(append(config.Entrypoint, config.Cmd...), " "))
	for _, want := range []string{"--insecure", "\nexit code 64\n", "\nready " + host + ":7654\n", "\nlocked\n"} {
		if !strings.Contains(out, want) {
			t.Errorf("the container printed the following, want it to contain %q:\n%s", want, out)
		}
	}
}
