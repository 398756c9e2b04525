package planted

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/conch-lock/conch/testkit/testcache"
)

// module is the path of this module, and of its root package.
const module = "github.com/conch-lock/conch"

// goPackage is the output of go list for a package of this module.
type goPackage struct {
	ImportPath, Dir                    string
	GoFiles                            []string
	Imports, TestImports, XTestImports []string
	TestGoFiles, XTestGoFiles          []string
}

// relativePath returns the package's path relative to the module.
func (p *goPackage) relativePath() string { return strings.TrimPrefix(p.ImportPath, module+"/") }

// hasTests reports whether the package has test files.
func (p *goPackage) hasTests() bool { return len(p.TestGoFiles)+len(p.XTestGoFiles) > 0 }

// importsPackage reports whether the package's non-test code imports path.
func (p *goPackage) importsPackage(path string) bool { return slices.Contains(p.Imports, path) }

// testsImport reports whether the package's tests import path.
func (p *goPackage) testsImport(path string) bool {
	return slices.Contains(p.TestImports, path) || slices.Contains(p.XTestImports, path)
}

// listPackages returns the packages of this module, with each package before its importers.
func listPackages() ([]*goPackage, error) {
	testcache.Disable()
	cmd := exec.Command("go", "list", "-deps",
		"-json=ImportPath,Dir,GoFiles,Imports,TestImports,XTestImports,TestGoFiles,XTestGoFiles", "./...")
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	var all []*goPackage
	for dec := json.NewDecoder(bytes.NewReader(out)); ; {
		p := &goPackage{}
		if err := dec.Decode(p); errors.Is(err, io.EOF) {
			return all, nil
		} else if err != nil {
			return nil, fmt.Errorf("go list: %w", err)
		}
		if strings.HasPrefix(p.ImportPath, module+"/") {
			all = append(all, p)
		}
	}
}

// packageAt returns the package with a path relative to the module.
func packageAt(all []*goPackage, path string) *goPackage {
	return all[slices.IndexFunc(all, func(p *goPackage) bool { return p.relativePath() == path })]
}

// transitiveImporters returns the packages whose code depends on p, with the closest importers first.
func transitiveImporters(all []*goPackage, p *goPackage) []*goPackage {
	found := []*goPackage{p}
	for i := 0; i < len(found); i++ {
		for _, q := range all {
			if q.importsPackage(found[i].ImportPath) && !slices.Contains(found, q) {
				found = append(found, q)
			}
		}
	}
	return found[1:]
}

// testOnlyImporters returns the other packages whose tests import one of the given packages.
func testOnlyImporters(all, imported []*goPackage) []*goPackage {
	var found []*goPackage
	for _, q := range all {
		if !slices.Contains(imported, q) && slices.ContainsFunc(imported, func(p *goPackage) bool { return q.testsImport(p.ImportPath) }) {
			found = append(found, q)
		}
	}
	return found
}
