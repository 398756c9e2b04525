package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/cmd/conch/cli"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// isolatedGoEnv returns environment variables that give a test its own Go settings and module cache. The settings start as
// a copy of this machine's settings, and the machine's module cache serves as a proxy.
func isolatedGoEnv(t *testing.T, proxies ...string) []string {
	t.Helper()
	home, known := t.TempDir(), map[string]string{}
	for _, name := range []string{"GOENV", "GOCACHE", "GOMODCACHE", "GOPROXY", "GOFLAGS"} {
		value, err := exec.Command("go", "env", name).Output()
		must(t, err)
		known[name] = strings.TrimSpace(string(value))
	}
	settings, _ := os.ReadFile(known["GOENV"]) // A missing file means no settings.
	must(t, os.WriteFile(filepath.Join(home, "env"), settings, 0o600))
	proxies = append(proxies, "file://"+known["GOMODCACHE"]+"/cache/download", known["GOPROXY"])
	return []string{
		"HOME=" + home, "GOENV=" + filepath.Join(home, "env"), "GOMODCACHE=" + filepath.Join(home, "modules"),
		"GOFLAGS=" + strings.TrimSpace(known["GOFLAGS"]+" -modcacherw"), "GOCACHE=" + known["GOCACHE"],
		"GOPROXY=" + strings.Join(proxies, ","), "GONOSUMDB=github.com/conch-lock", "GIT_CONFIG_NOSYSTEM=1",
		"GIT_CONFIG_GLOBAL=" + filepath.Join(home, "gitconfig"),
	}
}

// importingProgram is a program that imports both modules.
const importingProgram = `package main

import (
	"github.com/conch-lock/conch/sdk"
	conchcron "github.com/conch-lock/conch/sdk/gocron"
)

var _ = conchcron.NewLocker

func main() { println(sdk.ErrInvalid.Error()) }
`

// TestGoGetWorksFromReleaseProxyArchive imports both modules from the release alone.
func TestGoGetWorksFromReleaseProxyArchive(t *testing.T) {
	dir := t.TempDir()
	runBash(t, dir, `tar xzf "$FROM"`, "FROM="+filepath.Join(buildTestRelease(t), "conch-"+testVersion+"-goproxy.tar.gz"))
	user := t.TempDir()
	must(t, os.WriteFile(filepath.Join(user, "main.go"), []byte(importingProgram), 0o644))
	out := runBash(t, user, `go mod init user
go get github.com/conch-lock/conch@latest github.com/conch-lock/conch/sdk/gocron@latest
go run .
go list -m github.com/conch-lock/conch`, isolatedGoEnv(t, "file://"+dir+"/goproxy")...)
	if !strings.HasSuffix(out, "github.com/conch-lock/conch v"+testVersion+"\n") {
		t.Errorf("the output does not end with the module version v%s:\n%s", testVersion, out)
	}
}

// bareClone returns the path of a copy of the repository whose main branch is the current commit.
func bareClone(t *testing.T) string {
	t.Helper()
	if _, err := os.Stat("../.git"); err != nil {
		testenv.SkipMissing(t, "this needs a clone of the repository")
	}
	repository := filepath.Join(t.TempDir(), "conch.git")
	runBash(t, "..", `git clone --quiet --bare . "$TO"; git -C "$TO" branch --force main "$(git rev-parse HEAD)"; git -C "$TO" symbolic-ref HEAD refs/heads/main`,
		"TO="+repository)
	return repository
}

// TestGoGetWorksFromPrivateRepositoryAsDocumented runs the documented commands that import Conch from a private copy of the repository.
func TestGoGetWorksFromPrivateRepositoryAsDocumented(t *testing.T) {
	tier.Require(t, tier.Packaging, "builds two programs from a clone of the repository")
	repository := bareClone(t)
	const theirs = "https://git.example.com/you/conch"
	lines := exampleByReason(t, "clients/reference.md", "needs the address of your copy")
	if !strings.Contains(lines, theirs) {
		t.Fatalf("the example in clients/reference.md does not contain the URL %s:\n%s", theirs, lines)
	}
	lines = strings.ReplaceAll(lines, theirs, "file://"+repository)
	user := t.TempDir()
	must(t, os.WriteFile(filepath.Join(user, "main.go"), []byte(firstExample(t, "docs/go-client.md", "go")), 0o644))
	runBash(t, user, "go mod init user\n"+lines+"go build", isolatedGoEnv(t)...)

	// The gocron module pulls in the version of the root module that its go.mod requires.
	lines, user = strings.ReplaceAll(lines, "conch/sdk\n", "conch/sdk/gocron\n"), t.TempDir()
	must(t, os.WriteFile(filepath.Join(user, "main.go"), []byte(importingProgram), 0o644))
	runBash(t, user, "go mod init user\n"+lines+"go build", isolatedGoEnv(t)...)
}

// TestGoGetWorksFromTagsWithChecksumsOfProxyArchive tags a copy of the repository with the documented commands. Users of sdk/gocron
// get the root module that its go.mod requires, because Go ignores the replacements of dependencies.
func TestGoGetWorksFromTagsWithChecksumsOfProxyArchive(t *testing.T) {
	archive := filepath.Join(buildTestRelease(t), "conch-"+testVersion+"-goproxy.tar.gz")
	repository, user, proxy := bareClone(t), t.TempDir(), t.TempDir()
	env := append(isolatedGoEnv(t), "GOPRIVATE="+rootModule, "REPOSITORY="+repository)
	tagging := strings.ReplaceAll(exampleByReason(t, "docs/development/releasing.md", "publishes a release"), cli.Release, testVersion)
	runBash(t, t.TempDir(), `git clone --quiet "$REPOSITORY" .; `+tagging, env...)

	must(t, os.WriteFile(filepath.Join(user, "main.go"), []byte(importingProgram), 0o644))
	download := "go mod download " + rootModule + " " + rootModule + "/" + gocronDir + "\n"
	upgrade := "go get " + rootModule + "@v" + testVersion + "\n"
	runBash(t, user, `git config --global url."file://$REPOSITORY".insteadOf `+repositoryURL+`
go mod init user
go get `+rootModule+"/"+gocronDir+"@v"+testVersion+`
go run .
cp go.mod first.mod; cp go.sum first.sum
`+upgrade, env...)

	// With an empty module cache, Go checks the modules of the archive against the checksums of the tags.
	runBash(t, proxy, `tar xzf "$FROM"`, "FROM="+archive)
	runBash(t, user, download+"mv first.mod go.mod; mv first.sum go.sum\n"+download, isolatedGoEnv(t, "file://"+proxy+"/goproxy")...)
}
