package archtest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/conch-lock/conch/testkit/testcache"
)

const (
	module = "github.com/conch-lock/conch"
	// root is the root directory of the repository, relative to this package.
	root = "../.."
)

// pkg is a package as go list describes it.
type pkg struct {
	ImportPath, Dir, Export            string
	GoFiles                            []string
	Imports, TestImports, XTestImports []string
	Error                              *struct{ Err string }
}

// path returns the import path relative to the module.
func (p pkg) path() string {
	return strings.TrimPrefix(strings.TrimPrefix(p.ImportPath, module), "/")
}

// isImportableServer reports whether the package is part of the server, and other modules can import it.
func (p pkg) isImportableServer() bool {
	elements := strings.Split(p.path(), "/")
	others := []string{"", "chaos", "cmd", "conchtest", "sdk", "testkit"}
	return !slices.Contains(elements, "internal") && !slices.Contains(others, elements[0])
}

// goList runs go list in the root of the repository.
func goList(args ...string) ([]pkg, error) {
	testcache.Disable()
	var stderr bytes.Buffer
	cmd := exec.Command("go", append([]string{"list", "-e"}, args...)...)
	cmd.Dir, cmd.Stderr = root, &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w\n%s", err, &stderr)
	}
	var all []pkg
	for dec := json.NewDecoder(bytes.NewReader(out)); dec.More(); {
		var p pkg
		if err := dec.Decode(&p); err != nil {
			return nil, fmt.Errorf("go list: %w", err)
		}
		all = append(all, p)
	}
	return all, nil
}

var listModule = sync.OnceValues(func() ([]pkg, error) {
	return goList("-json=ImportPath,Dir,GoFiles,Imports,TestImports,XTestImports,Error", "./...")
})

// listExports compiles only the packages that the tests type-check, and their dependencies.
// The build cache has all of them once conch was built with the same flags.
var listExports = sync.OnceValues(func() ([]pkg, error) {
	args := []string{"-export", "-deps", "-json=ImportPath,Export"}
	args = append(args, "context", "math/rand/v2", "net", "os", "sync", "text/template") // imported by testdata/impure.go
	all, err := listModule()
	if err != nil {
		return nil, err
	}
	for _, p := range all {
		if p.isImportableServer() || p.path() == "sdk" || slices.Contains(pure, p.path()) {
			args = append(args, p.ImportPath)
		}
	}
	return goList(args...)
})

// packages returns the packages of the root module.
func packages(t *testing.T) []pkg {
	t.Helper()
	all, err := listModule()
	if err != nil {
		t.Fatal(err)
	}
	if len(all) < 10 {
		t.Fatalf("go list found %d packages in this module, want at least 10", len(all))
	}
	return all
}

// serverPackages returns the importable packages of the server.
func serverPackages(t *testing.T) []pkg {
	t.Helper()
	return slices.DeleteFunc(slices.Clone(packages(t)), func(p pkg) bool { return !p.isImportableServer() })
}

// exportData maps import paths to the files with their compiled type information.
func exportData(t *testing.T) map[string]string {
	t.Helper()
	all, err := listExports()
	if err != nil {
		t.Fatal(err)
	}
	files := make(map[string]string, len(all))
	for _, p := range all {
		files[p.ImportPath] = p.Export
	}
	return files
}

// goFiles returns the Go files below dir in all modules. All paths are relative to the root of the repository.
func goFiles(t *testing.T, dir string) (files []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(root), dir, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && path != dir && (strings.HasPrefix(d.Name(), ".") || d.Name() == "node_modules"):
			return fs.SkipDir
		case !d.IsDir() && strings.HasSuffix(path, ".go"):
			files = append(files, path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}
