//go:build linux

package kubetest

import (
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testcache"
)

// image describes a container image with one layer.
type image struct {
	name       string // with its tag
	entrypoint string // as JSON
	// script fills the root directory, in which it runs. Its function "add FROM TO" copies a binary with its shared libraries.
	script string
	args   []string // of the script
}

// conchImage has the paths and the user of the released image, and no shell either.
func conchImage(tag, binary string) image {
	return image{"conch:" + tag, `["/usr/bin/conch"]`, `add "$1" usr/bin/conch`, []string{binary}}
}

// pauseImage is the image of each pod's sandbox.
func pauseImage(t testing.TB) image {
	return image{"pause:latest", `["/sleep", "1000000"]`, `add "$1" sleep`, []string{programs.Path(t, "busybox")}}
}

// baseImages returns the sandbox image, Conch's image under two tags, and the image of the page's application.
func baseImages(t testing.TB) []image {
	conch, err := cluster.Build(t.Context(), t.TempDir())
	must(t, err)
	busybox := programs.Path(t, "busybox")
	const app = `add "$1" usr/bin/conch; add "$2" bin/sh; install -D "$3" app/holders.sh
for name in sleep tail; do ln -s sh bin/$name; done
for name in migrate cleanup; do printf '#!/bin/sh\necho "$0 has token $CONCH_TOKEN"\n' >app/$name; chmod 755 app/$name; done`
	return []image{
		pauseImage(t),
		{"app:latest", `[]`, app, []string{conch, busybox, absolute(t, "testdata/holders.sh")}},
		conchImage("latest", conch), conchImage("next", conch),
	}
}

func campaignImage(t testing.TB) image {
	testcache.Disable()
	binary := filepath.Join(t.TempDir(), "campaign")
	build := exec.CommandContext(t.Context(), "go", "build", "-C", "../../examples", "-o", binary, "./campaign")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("building examples/campaign failed: %v\n%s", err, out)
	}
	return image{"campaign:latest", `["/campaign"]`, `add "$1" campaign`, []string{binary}}
}

// save writes the image into a directory, in the format of docker save.
func (i image) save(t testing.TB, dir string) {
	must(t, os.MkdirAll(dir, 0o755))
	script := `add() {
	install -D "$1" "$2"
	for library in $(ldd "$1" | grep -o '/[^ ]*'); do install -D "$library" ".$library"; done
}
umask 022; mkdir root; mkdir -m 1777 root/tmp
(cd root; ` + i.script + `)
tar -C root --mtime @0 --sort name -cf layer.tar .
cat >config.json <<END
{"os": "linux", "architecture": "` + runtime.GOARCH + `", "config": {"User": "65532:65532", "Entrypoint": ` + i.entrypoint + `},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum <layer.tar | cut -c -64)"]}}
END
echo '[{"Config": "config.json", "RepoTags": ["` + i.name + `"], "Layers": ["layer.tar"]}]' >manifest.json
tar -c manifest.json config.json layer.tar >"$0"`
	cmd := exec.CommandContext(t.Context(), "sh", append([]string{"-ec", script, filepath.Join(dir, i.name+".tar")}, i.args...)...)
	cmd.Dir = t.TempDir()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("building the image %s failed: %v\n%s", i.name, err, out)
	}
}
