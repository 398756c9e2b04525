package testcache

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/testkit/tier"
)

// TestDisableStopsGoTestFromCachingResults checks the mechanism against the installed go command, which does not document it.
func TestDisableStopsGoTestFromCachingResults(t *testing.T) {
	tier.Require(t, tier.CI, "runs go test")
	Disable()
	source, err := os.ReadFile("testcache.go")
	if err != nil {
		t.Fatal(err)
	}
	const imports = `import ("testing"; "sample/testcache")` + "\n"
	root := t.TempDir()
	for name, text := range map[string]string{
		"go.mod":                 "module sample\n\ngo 1.27\n",
		"testcache/testcache.go": string(source),
		"control/a_test.go":      "package a\n" + imports + "func TestA(*testing.T) { _ = testcache.Disable }",
		"intest/a_test.go":       "package a\n" + imports + "func TestA(*testing.T) { testcache.Disable() }",
		"inmain/a_test.go": "package a\n" + imports +
			"func TestA(*testing.T) {}\nfunc TestMain(m *testing.M) { testcache.Disable(); m.Run() }",
	} {
		name = filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	var output []byte
	for range 2 {
		cmd := exec.CommandContext(t.Context(), "go", "test", "./...")
		cmd.Dir = root
		cmd.Env = append(cmd.Environ(), "GOFLAGS="+strings.ReplaceAll(os.Getenv("GOFLAGS"), "-count=1", ""))
		output, err = cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("go test of the sample module failed: %v\n%s", err, output)
		}
	}
	for pkg, want := range map[string]bool{"control": true, "intest": false, "inmain": false} {
		if cached := strings.Contains(string(output), "sample/"+pkg+"\t(cached)"); cached != want {
			t.Errorf("in the second run of package %s, cached = %t, want %t:\n%s", pkg, cached, want, output)
		}
	}
}
