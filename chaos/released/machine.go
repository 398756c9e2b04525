package released

import (
	"context"
	_ "embed" // present.go
	"fmt"
	"go/build"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conch-lock/conch/chaos/overlay"
	"github.com/conch-lock/conch/internal/testing/testcache"
	"github.com/conch-lock/conch/internal/testing/tier"
)

// module is the path of this module.
const module = "github.com/conch-lock/conch"

// code is where the released packages are in a build that has them, below a folder for each release.
const code = "chaos/released/code"

// present is the file of package witness that imports the released packages. It is kept in testdata,
// because go mod tidy ignores build tags and would search for packages that exist only in an overlay.
//
//go:embed witness/testdata/present.go
var present string

// Machines changes a build of this module so that it has the released state machines beside today's:
// their packages are added below chaos/released/code, and the build tag "released" has package witness
// use them.
func Machines(ctx context.Context) (overlay.Source, error) {
	s := overlay.Source{
		Added: map[string]string{}, Flags: append(buildFlags(module+"/"+code+"/..."), "-tags=released"),
		// They stay as they are. That they are read has go test see that a result depends on it.
		Module: map[string]overlay.File{"chaos/released/witness/adapter.go": {}},
	}
	s.Added["chaos/released/witness/present.go"] = present
	for _, r := range All {
		source, err := r.Source(ctx)
		if err != nil {
			return overlay.Source{}, err
		}
		if err := r.add(s.Added, source, "coordinator/machine"); err != nil {
			return overlay.Source{}, fmt.Errorf("read the source of %s: %w", r, err)
		}
	}
	return s, nil
}

// add adds a released package and those of the module that it imports.
func (r Release) add(added map[string]string, source, name string) error {
	p, err := build.ImportDir(filepath.Join(source, name), 0)
	if err != nil {
		return err
	}
	for _, file := range p.GoFiles {
		place := r.place() + "/" + name + "/" + file
		if _, there := added[place]; there {
			return nil
		}
		text, err := os.ReadFile(filepath.Join(p.Dir, file))
		if err != nil {
			return err
		}
		added[place] = strings.ReplaceAll(string(text), `"`+module+`/`, `"`+module+"/"+r.place()+`/`)
	}
	for _, imported := range p.Imports {
		if below, ok := strings.CutPrefix(imported, module+"/"); ok {
			if err := r.add(added, source, below); err != nil {
				return err
			}
		}
	}
	return nil
}

// place is the folder of the release's packages in a build that has them.
func (r Release) place() string { return code + "/" + r.Commit }

// NeedMachines is Machines for a test, which it skips as NeedSource does.
func NeedMachines(t testing.TB) overlay.Source {
	t.Helper()
	tier.Require(t, tier.CI, "it builds the released state machines")
	testcache.Disable()
	s, err := Machines(t.Context())
	need(t, err)
	return s
}
