package released

import (
	"context"
	_ "embed" // present.go.txt
	"fmt"
	"go/build"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/chaos/overlay"
	"github.com/conch-lock/conch/testkit/testcache"
	"github.com/conch-lock/conch/testkit/tier"
)

// module is the path of this module.
const module = "github.com/conch-lock/conch"

// releasedCodeDir is where a build with [Machine] has the released packages.
const releasedCodeDir = "chaos/released/code"

// presentFile is the file of package witness that imports the released packages. It is not a Go file of the repository, because
// go mod tidy ignores build tags and would search for packages that exist only in an overlay.
//
//go:embed witness/testdata/present.go.txt
var presentFile string

// Machine returns the changes that add the newest release's state machine to a build of this module. The packages are added below
// chaos/released/code, and the build tag "released" makes package witness use the packages.
func Machine(ctx context.Context) (overlay.Source, error) {
	s := overlay.Source{
		Added: map[string]string{"chaos/released/witness/present.go": presentFile},
		Flags: append(buildFlags(module+"/"+releasedCodeDir+"/..."), "-tags=released"),
		// The file is not changed. Reading the file tells the go test cache that the result depends on the file.
		Module: map[string]overlay.File{"chaos/released/witness/convert.go": {}},
	}
	source, err := Newest().Source(ctx)
	if err != nil {
		return overlay.Source{}, err
	}
	if err := addPackage(s.Added, source, "coordinator/machine"); err != nil {
		return overlay.Source{}, fmt.Errorf("read the source of %s: %w", Newest(), err)
	}
	return s, nil
}

// addPackage adds a released package, and the packages of this module that it imports, to added.
func addPackage(added map[string]string, source, name string) error {
	p, err := build.ImportDir(filepath.Join(source, name), 0)
	if err != nil {
		return err
	}
	for _, file := range p.GoFiles {
		place := releasedCodeDir + "/" + name + "/" + file
		if _, there := added[place]; there {
			return nil
		}
		text, err := os.ReadFile(filepath.Join(p.Dir, file))
		if err != nil {
			return err
		}
		added[place] = strings.ReplaceAll(string(text), `"`+module+`/`, `"`+module+"/"+releasedCodeDir+`/`)
	}
	for _, imported := range p.Imports {
		if below, ok := strings.CutPrefix(imported, module+"/"); ok {
			if err := addPackage(added, source, below); err != nil {
				return err
			}
		}
	}
	return nil
}

// NeedMachine is like Machine, for use in a test. It skips the test in the same cases as NeedSource.
func NeedMachine(t testing.TB) overlay.Source {
	t.Helper()
	tier.Require(t, tier.CI, "it builds the released state machine")
	testcache.Disable()
	s, err := Machine(t.Context())
	skipOrFail(t, err)
	return s
}
