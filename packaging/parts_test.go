package main

import (
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	apps "k8s.io/api/apps/v1"

	"github.com/conch-lock/conch/cmd/conch/cli"
	"github.com/conch-lock/conch/testkit/programs"
)

// packageParts builds the parts of make package that need no compiler.
func packageParts(t *testing.T) *artifacts {
	t.Helper()
	r, source := &artifacts{out: t.TempDir(), version: cli.Release}, t.TempDir()
	must(t, copySources(source))
	parts := slices.DeleteFunc(sourceParts(false), func(p part) bool { return p.name == "the Java client" })
	must(t, buildParts(r, source, parts))
	return r
}

func TestMakePackageSkipsOnlyPythonClientIfPythonIsMissing(t *testing.T) {
	programs.Require(t, "python3")
	want := []string{
		"conch-client-" + cli.Release + ".tgz", "conch-" + cli.Release + ".tgz",
		"conch_client-" + cli.Release + "-py3-none-any.whl", "conch_client-" + cli.Release + ".tar.gz",
	}
	if got := packageParts(t).names; !slices.Equal(got, want) {
		t.Errorf("make package builds %q, want %q", got, want)
	}
	t.Setenv("PATH", t.TempDir())
	if got := packageParts(t).names; !slices.Equal(got, want[:2]) {
		t.Errorf("without Python, make package builds %q, want %q", got, want[:2])
	}
}

// TestHelmRendersPackagedChart renders the packaged chart with Helm itself.
func TestHelmRendersPackagedChart(t *testing.T) {
	programs.Require(t, "helm")
	dir, archive := packageParts(t).out, "conch-"+cli.Release+".tgz"
	runBash(t, dir, "helm lint --strict --set secretName=conch "+archive)
	manifest := runBash(t, dir, "helm template locks "+archive+" --set secretName=conch 2>/dev/null")
	set := decodeManifest(t, strings.TrimPrefix(manifest, "---\n"))["StatefulSet"].(*apps.StatefulSet)
	checkRestricted(t, set)
	if image := set.Spec.Template.Spec.Containers[0].Image; set.Name != "locks" || image != "conch:"+cli.Release {
		t.Errorf("the Helm release has the StatefulSet %q with the image %q, want locks and conch:%s", set.Name, image, cli.Release)
	}
	manifest = runBash(t, dir, "helm template locks "+archive+" --set secretName=conch,zones.enabled=true,zones.leader=eu-1a 2>/dev/null")
	checkZones(t, decodeManifest(t, strings.TrimPrefix(manifest, "---\n"))["StatefulSet"].(*apps.StatefulSet), "eu-1a")
}

// TestRootPackageJSONMatchesNodeClientPackageJSON checks that npm installs the same package from a git URL as from the tarball.
func TestRootPackageJSONMatchesNodeClientPackageJSON(t *testing.T) {
	read := func(file, prefix string) (fields map[string]any) {
		t.Helper()
		readYAML(t, file, &fields) // JSON is YAML
		for i, name := range fields["files"].([]any) {
			fields["files"].([]any)[i] = prefix + name.(string)
		}
		for _, field := range []string{"main", "types"} {
			fields[field] = "./" + prefix + strings.TrimPrefix(fields[field].(string), "./")
		}
		for _, conditions := range fields["exports"].(map[string]any) {
			for condition, path := range conditions.(map[string]any) {
				conditions.(map[string]any)[condition] = "./" + prefix + strings.TrimPrefix(path.(string), "./")
			}
		}
		return fields
	}
	root, client := read("../package.json", ""), read("../clients/node/package.json", "clients/node/")
	delete(client, "type") // In the root, it would apply to every .js file of the repository.
	if !reflect.DeepEqual(root, client) {
		t.Errorf("the root package.json has\n%v\nwant the fields of clients/node/package.json:\n%v", root, client)
	}
	for _, name := range root["files"].([]any) {
		_, err := os.Stat(filepath.Join("..", name.(string)))
		must(t, err)
	}
}
