package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	cyclonedx "github.com/CycloneDX/cyclonedx-go"
	"github.com/ProtonMail/go-crypto/openpgp"
	"github.com/ProtonMail/go-crypto/openpgp/armor"

	"github.com/conch-lock/conch/cmd/conch/cli"
	"github.com/conch-lock/conch/testkit/docexamples"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testcache"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// testVersion is the version of the release that the tests build. The version appears nowhere else in the repository.
const testVersion = "1.2.3"

// testRelease caches the output of `make release` for this platform. The tests install only from this output, never from
// the repository.
var testRelease struct {
	sync.Once
	dir string
	err error
}

func TestMain(m *testing.M) {
	testcache.Disable()
	code := m.Run()
	_ = os.RemoveAll(testRelease.dir)
	os.Exit(code)
}

func buildTestRelease(t *testing.T) string {
	t.Helper()
	tier.Require(t, tier.Packaging, "builds a release")
	if runtime.GOOS != "linux" {
		t.Skip("the packages are for Linux")
	}
	if _, err := os.Stat("../.git"); errors.Is(err, fs.ErrNotExist) {
		testenv.SkipMissing(t, "this is no clone of the repository")
	}
	testRelease.Do(func() {
		testRelease.dir, testRelease.err = os.MkdirTemp("", "conch-release-")
		if testRelease.err != nil {
			return
		}
		key := filepath.Join(t.TempDir(), "key")
		must(t, os.WriteFile(key, newKey(t), 0o600))
		must(t, os.Setenv("SIGNING_KEY", key))
		testRelease.err = buildArtifacts(testRelease.dir, []target{{runtime.GOOS, runtime.GOARCH}}, true, testVersion, exportWithNotes)
		must(t, os.Unsetenv("SIGNING_KEY"))
	})
	must(t, testRelease.err)
	return testRelease.dir
}

// exportWithNotes is like exportCommit, but adds the test version to the changelog.
func exportWithNotes(dir string) error {
	if err := exportCommit(dir); err != nil {
		return err
	}
	return replaceOnce(filepath.Join(dir, "CHANGELOG.md"), "# Changelog\n", "# Changelog\n\n## "+testVersion+"\n\n- It is tested.\n")
}

func newKey(t *testing.T) []byte {
	t.Helper()
	key, err := openpgp.NewEntity("Conch", "test", "conch@example.com", nil)
	must(t, err)
	var text bytes.Buffer
	w, err := armor.Encode(&text, openpgp.PrivateKeyType, nil)
	must(t, err)
	must(t, key.SerializePrivate(w, nil))
	must(t, w.Close())
	return text.Bytes()
}

// runBash runs a script in a directory, with additional environment variables.
func runBash(t *testing.T, dir, script string, env ...string) string {
	t.Helper()
	cmd := exec.Command("bash", "-ec", script)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("the script %s failed: %v\n%s", script, err, out)
	}
	return string(out)
}

// exampleByReason returns the example of a page that has the given reason for being excluded from the page's normal run.
func exampleByReason(t *testing.T, page, reason string) string {
	t.Helper()
	return findExample(t, page, func(e docexamples.Example) bool { return e.Reason == reason })
}

// firstExample returns the first example of a page in a language.
func firstExample(t *testing.T, page, language string) string {
	t.Helper()
	return findExample(t, page, func(e docexamples.Example) bool { return e.Language == language })
}

func findExample(t *testing.T, page string, wanted func(docexamples.Example) bool) string {
	t.Helper()
	pages, err := docexamples.Pages("..")
	must(t, err)
	for _, p := range pages {
		if i := slices.IndexFunc(p.Examples, wanted); p.Name == page && i >= 0 {
			return p.Examples[i].Text
		}
	}
	t.Fatalf("%s lacks the example that this test runs", page)
	return ""
}

// lockScript is a script that runs a command under a lock, with the conch on the PATH.
const lockScript = `
conch dev --nodes 1 --listen 127.0.0.1:0 >ready & trap 'kill $!; wait' EXIT
until grep -q ready ready; do sleep 0.1; done
export CONCH_ENDPOINTS=$(cut -d' ' -f2 ready)
`

// TestDocumentedDownloadCommandsWork runs the download commands of docs/installation.md against this release, and takes a first lock.
func TestDocumentedDownloadCommandsWork(t *testing.T) {
	server := httptest.NewServer(http.FileServer(http.Dir(buildTestRelease(t))))
	defer server.Close()
	lines := strings.ReplaceAll(exampleByReason(t, "docs/installation.md", "once there is a release"),
		repositoryURL+"/releases/latest/download", server.URL)
	out := runBash(t, t.TempDir(), lines+lockScript+`
conch version
conch lock first -- conch locks show first`)
	if !strings.HasPrefix(out[max(0, strings.Index(out, "conch "+testVersion)):], "conch "+testVersion+" ") ||
		!strings.Contains(out, "first: held, exclusive") {
		t.Errorf("the download commands printed\n%s\nwant version %s and the lock first held exclusively", out, testVersion)
	}
}

// TestReleaseHasValidChecksumsAndSignature checks that the files match their checksums, and that the key in SIGNING_KEY has signed
// the checksums.
func TestReleaseHasValidChecksumsAndSignature(t *testing.T) {
	dir := buildTestRelease(t)
	if out := runBash(t, dir, "sha256sum --check SHA256SUMS"); strings.Count(out, ": OK") != 25 {
		t.Errorf("sha256sum verified %d files, want 25, of which 13 are for Java:\n%s", strings.Count(out, ": OK"), out)
	}
	open := func(name string) *os.File {
		t.Helper()
		f, err := os.Open(filepath.Join(dir, name))
		must(t, err)
		t.Cleanup(func() { f.Close() })
		return f
	}
	keys, err := openpgp.ReadArmoredKeyRing(open("KEY.asc"))
	must(t, err)
	if keys[0].PrivateKey != nil {
		t.Fatal("KEY.asc of the release contains the private key, want only the public key")
	}
	if _, err := openpgp.CheckArmoredDetachedSignature(keys, open("SHA256SUMS"), open("SHA256SUMS.asc"), nil); err != nil {
		t.Errorf("the signature of SHA256SUMS is invalid: %v", err)
	}
}

// TestSBOMListsLinkedModules checks that the software bill of materials names the linked modules and the release version.
func TestSBOMListsLinkedModules(t *testing.T) {
	f, err := os.Open(filepath.Join(buildTestRelease(t), "conch-"+testVersion+".cdx.json"))
	must(t, err)
	defer f.Close()
	var bom cyclonedx.BOM
	must(t, cyclonedx.NewBOMDecoder(f, cyclonedx.BOMFileFormatJSON).Decode(&bom))
	for _, name := range []string{"std", "go.etcd.io/raft/v3"} {
		if !slices.ContainsFunc(*bom.Components, func(c cyclonedx.Component) bool { return c.Name == name && c.Version != "" }) {
			t.Errorf("the SBOM has no component %s with a version, want one", name)
		}
	}
	if bom.Metadata.Component.Version != testVersion {
		t.Errorf("the SBOM describes version %s, want %s", bom.Metadata.Component.Version, testVersion)
	}
}

// unpackArchive unpacks the release archive, and returns the directory that contains conch.
func unpackArchive(t *testing.T) string {
	t.Helper()
	to := t.TempDir()
	runBash(t, to, `tar xzf "$FROM"`, "FROM="+filepath.Join(buildTestRelease(t), target{runtime.GOOS, runtime.GOARCH}.archiveName()))
	return filepath.Join(to, "conch")
}

// TestHomebrewFormulaHasArchiveChecksum checks that the Homebrew formula has the checksum and the URL of the archive.
func TestHomebrewFormulaHasArchiveChecksum(t *testing.T) {
	tier.Require(t, tier.Packaging, "runs Ruby")
	dir := buildTestRelease(t)
	text, err := os.ReadFile(filepath.Join(dir, "conch.rb"))
	must(t, err)
	sum, err := (&artifacts{out: dir}).fileSHA256(target{runtime.GOOS, runtime.GOARCH}.archiveName())
	must(t, err)
	if !strings.Contains(string(text), sum) || !strings.Contains(string(text), "/releases/download/v"+testVersion+"/") {
		t.Errorf("the formula is\n%s\nwant the checksum %s and a download URL for v%s", text, sum, testVersion)
	}
	programs.Require(t, "ruby")
	runBash(t, dir, "ruby -c conch.rb")
}

func TestChangelogHasSectionForUpcomingRelease(t *testing.T) {
	for _, coming := range []string{cli.Release, cli.Release + "-rc.1"} {
		must(t, writeReleaseNotes(&artifacts{out: t.TempDir(), version: coming}, ".."))
	}
}

// TestReleaseNotesAreExtractedFromChangelog checks that the release notes are the version's section of the changelog, with absolute links.
func TestReleaseNotesAreExtractedFromChangelog(t *testing.T) {
	for changelog, want := range map[string]string{
		"# Changelog\n\n## Unreleased\n\n- new, see [A](docs/a.md)\n\n## 1.2.2\n\n- old\n": "# Conch 1.2.3\n\n- new, see [A](" +
			repositoryURL + "/blob/v1.2.3/docs/a.md)\n",
		"\n## [1.2.3] - 2026-01-02\n\n- it\n\n## 1.2.2\n\n- old\n": "# Conch 1.2.3\n\n- it\n",
		"\n## Unreleased\n\n- next\n\n## 1.2.3\n\n- it\n":          "# Conch 1.2.3\n\n- it\n",
		"\n## 1.2.3\n\n[A](README.md#a) [B](https://b.example) [C](#c)\n": "# Conch 1.2.3\n\n[A](" +
			repositoryURL + "/blob/v1.2.3/README.md#a) [B](https://b.example) [C](#c)\n",
		"\n## 1.2.2\n\n- old\n": "",
	} {
		source, r := t.TempDir(), &artifacts{out: t.TempDir(), version: testVersion}
		must(t, os.WriteFile(filepath.Join(source, "CHANGELOG.md"), []byte(changelog), 0o600))
		err := writeReleaseNotes(r, source)
		got, _ := os.ReadFile(filepath.Join(r.out, "conch-1.2.3-changes.md"))
		if string(got) != want {
			t.Errorf("the release notes for the changelog %q are %q, want %q", changelog, got, want)
		}
		if want != "" && err != nil {
			t.Errorf("the changelog %q was rejected: %v", changelog, err)
		}
		if want == "" && !strings.Contains(fmt.Sprint(err), "has no section") {
			t.Errorf("the changelog %q gave the error %v, want one about a missing section", changelog, err)
		}
	}
}

func TestReleaseVersionAcceptsOnlySemanticVersionsBelow2(t *testing.T) {
	for wanted, want := range map[string]string{"0.9.0": "0.9.0", "v1.0.0-rc.1": "1.0.0-rc.1", "1.0": "", "latest": "", "1.0.0; rm": "",
		"0.09.0": "", "1.0.0-nightly": "", "2.0.0": ""} {
		got, err := releaseVersion(wanted)
		if got != want {
			t.Errorf("releaseVersion(%q) = %q, want %q", wanted, got, want)
		}
		if want != "" && err != nil {
			t.Errorf("the valid version %q was rejected: %v", wanted, err)
		}
		if want == "" && !strings.Contains(fmt.Sprint(err), "is below 2.0.0 and like") {
			t.Errorf("releaseVersion(%q) returned the error %v, want one that describes the valid versions", wanted, err)
		}
	}
}

// TestReleaseCandidateVersionAppearsInPackageFileNames checks that the files of a release candidate have names that pip accepts and that
// a release page does not change.
func TestReleaseCandidateVersionAppearsInPackageFileNames(t *testing.T) {
	programs.Require(t, "python3")
	work := t.TempDir()
	r := &artifacts{out: t.TempDir(), version: "1.0.0-rc.1"}
	for _, name := range []string{
		"conch", "NOTICE", "man1/conch.1", "completion/conch.bash", "completion/conch.fish", "completion/_conch",
	} {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(work, name)), 0o755))
		must(t, os.WriteFile(filepath.Join(work, name), nil, 0o644))
	}
	for _, format := range []string{"deb", "rpm"} {
		must(t, buildLinuxPackage(r, &builtBinary{target: target{"linux", "amd64"}, dir: work, version: r.version}, work, format, nil))
	}
	want := []string{"conch_1.0.0-rc.1_amd64.deb", "conch-1.0.0-rc.1-1.x86_64.rpm"}
	must(t, os.CopyFS(filepath.Join(work, "clients", "python"), os.DirFS("../clients/python")))
	must(t, buildPythonClient(r, work))
	want = append(want, "conch_client-1.0.0rc1-py3-none-any.whl", "conch_client-1.0.0rc1.tar.gz")
	if !slices.Equal(r.names, want) {
		t.Errorf("the built files are %q, want %q", r.names, want)
	}
}

// TestReleaseRejectsUncommittedChanges checks that uncommitted changes are rejected, so that all files of a release come from the same
// source.
func TestReleaseRejectsUncommittedChanges(t *testing.T) {
	programs.Require(t, "git")
	clone, env := t.TempDir(), []string{"GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_GLOBAL=" + os.DevNull}
	runBash(t, clone,
		"git init --quiet; echo 1 >source; git add source; git -c user.name=a -c user.email=a@example.com commit --quiet -m a; echo >key",
		env...)
	must(t, requireCleanTree(clone))
	runBash(t, clone, "echo 2 >source")
	if err := requireCleanTree(clone); err == nil || !strings.Contains(err.Error(), "M source") {
		t.Errorf("requireCleanTree returned %v for a modified clone, want an error that names the modified file", err)
	}
}

func TestReleaseRejectsGocronThatRequiresOutdatedSDK(t *testing.T) {
	programs.Require(t, "git")
	clone, env := t.TempDir(), []string{"GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_GLOBAL=" + os.DevNull, "MODULE=" + rootModule}
	const commit = "\ngit add .; git -c user.name=a -c user.email=a@example.com commit --quiet -m a\n"
	runBash(t, clone, `git init --quiet; mkdir -p sdk/gocron; echo "module $MODULE" >go.mod; echo 'package sdk' >sdk/sdk.go`+commit+`
printf 'module %s\nrequire %s v0.0.0-20200101000000-%.12s\nreplace %s => ../..\n' \
	$MODULE/sdk/gocron $MODULE $(git rev-parse HEAD) $MODULE >sdk/gocron/go.mod
echo "package gocron; import _ \"$MODULE/sdk\"" >sdk/gocron/gocron.go
echo 'package sdk' >sdk/sdk_test.go`+commit, env...)
	must(t, requireCurrentSDK(clone))
	runBash(t, clone, "echo 'const Fixed = true' >>sdk/sdk.go"+commit, env...)
	if err := requireCurrentSDK(clone); err == nil || !strings.Contains(err.Error(), "make pin-sdk, and commit\nsdk/sdk.go") {
		t.Errorf("requireCurrentSDK returned %v after a change of the SDK, want an error with the remedy and the file", err)
	}
}

// TestInvalidSigningKeyIsRejected checks that a key that cannot sign is rejected before anything is built.
func TestInvalidSigningKeyIsRejected(t *testing.T) {
	file := filepath.Join(t.TempDir(), "key")
	getenv := func(name string) string { return map[string]string{"SIGNING_KEY": file}[name] }
	for content, want := range map[string]string{"": "is no armored key", string(newKey(t)): ""} {
		must(t, os.WriteFile(file, []byte(content), 0o600))
		_, err := loadSigner(getenv)
		if want == "" && err != nil {
			t.Errorf("a valid signing key was rejected: %v", err)
		}
		if want != "" && !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("loading the key %.20q returned %v, want an error that contains %q", content, err, want)
		}
	}
	must(t, os.Remove(file))
	if _, err := loadSigner(getenv); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("loading a missing key file returned %v, want %v", err, fs.ErrNotExist)
	}
}

// TestClientsAndChartHaveCurrentVersion checks that the clients, the Compose file and the chart have the version of the binary.
func TestClientsAndChartHaveCurrentVersion(t *testing.T) {
	text, err := os.ReadFile("../clients/node/package.json")
	must(t, err)
	var node struct{ Version string }
	must(t, json.Unmarshal(text, &node))
	python, err := os.ReadFile("../clients/python/src/conch/__init__.py")
	must(t, err)
	chart, err := os.ReadFile("files/chart/Chart.yaml")
	must(t, err)
	compose, err := os.ReadFile("files/compose.yaml")
	must(t, err)
	if !strings.Contains(string(compose), "conch:"+cli.Release+"}") {
		t.Errorf("files/compose.yaml lacks the default image conch:%s", cli.Release)
	}
	if node.Version != cli.Release {
		t.Errorf("clients/node/package.json has version %s, want %s", node.Version, cli.Release)
	}
	if !strings.Contains(string(python), `"`+cli.Release+`"`) {
		t.Errorf("clients/python/src/conch/__init__.py lacks the version %s", cli.Release)
	}
	if n := strings.Count(string(chart), "ersion: "+cli.Release+"\n"); n != 2 {
		t.Errorf("files/chart/Chart.yaml has the version %s %d times, want 2 (version and appVersion)", cli.Release, n)
	}
}
