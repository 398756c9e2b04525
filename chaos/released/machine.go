package released

import (
	"context"
	_ "embed" // present.go.tmpl
	"fmt"
	"go/build"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"text/template"

	"github.com/conch-lock/conch/chaos/overlay"
	"github.com/conch-lock/conch/testkit/testcache"
	"github.com/conch-lock/conch/testkit/tier"
)

// module is the path of this module.
const module = "github.com/conch-lock/conch"

// releasedCodeDir is where a build with the released packages has one directory for each release.
const releasedCodeDir = "chaos/released/code"

// presentTemplate generates the file of package witness that imports the released packages. The file is not in the repository, because
// go mod tidy ignores build tags and would search for packages that exist only in an overlay.
//
//go:embed witness/testdata/present.go.tmpl
var presentTemplate string

// Machines returns the changes that add the state machines of the given releases to a build of this module. The packages are added
// below chaos/released/code, and the build tag "released" makes package witness use the packages.
func Machines(ctx context.Context, releases []Release) (overlay.Source, error) {
	s := overlay.Source{
		Added: map[string]string{}, Flags: append(buildFlags(module+"/"+releasedCodeDir+"/..."), "-tags=released"),
		// The file is not changed. Reading the file tells the go test cache that the result depends on the file.
		Module: map[string]overlay.File{"chaos/released/witness/adapter.go": {}},
	}
	var present strings.Builder
	if err := template.Must(template.New("present.go").Parse(presentTemplate)).Execute(&present, releases); err != nil {
		return overlay.Source{}, err
	}
	s.Added["chaos/released/witness/present.go"] = present.String()
	for _, r := range releases {
		source, err := r.Source(ctx)
		if err != nil {
			return overlay.Source{}, err
		}
		if err := r.addPackage(s.Added, source, "coordinator/machine"); err != nil {
			return overlay.Source{}, fmt.Errorf("read the source of %s: %w", r, err)
		}
	}
	return s, nil
}

// addPackage adds a released package, and the packages of this module that it imports, to added.
func (r Release) addPackage(added map[string]string, source, name string) error {
	p, err := build.ImportDir(filepath.Join(source, name), 0)
	if err != nil {
		return err
	}
	for _, file := range p.GoFiles {
		place := r.overlayDir() + "/" + name + "/" + file
		if _, there := added[place]; there {
			return nil
		}
		text, err := os.ReadFile(filepath.Join(p.Dir, file))
		if err != nil {
			return err
		}
		added[place] = strings.ReplaceAll(string(text), `"`+module+`/`, `"`+module+"/"+r.overlayDir()+`/`)
	}
	for _, imported := range p.Imports {
		if below, ok := strings.CutPrefix(imported, module+"/"); ok {
			if err := r.addPackage(added, source, below); err != nil {
				return err
			}
		}
	}
	return nil
}

// overlayDir returns the directory of the release's packages in a build with [Machines].
func (r Release) overlayDir() string { return releasedCodeDir + "/" + r.Commit }

// NeedMachines is like Machines, for use in a test. It skips the test in the same cases as NeedSource.
func NeedMachines(t testing.TB, releases []Release) overlay.Source {
	t.Helper()
	tier.Require(t, tier.CI, "it builds the released state machines")
	testcache.Disable()
	s, err := Machines(t.Context(), releases)
	skipOrFail(t, err)
	return s
}
