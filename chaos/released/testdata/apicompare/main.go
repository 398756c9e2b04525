// Command apicompare prints the incompatible API changes between two versions of a module, one per line.
//
//	apicompare OLD_DIR NEW_DIR PACKAGE...
//
// Unlike the apidiff command, it compiles nothing: it type-checks declarations from source and skips function bodies.
// It is in testdata because its dependency is pinned in tools/go.mod, and it is built with -modfile=tools/go.mod.
package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"log"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) < 4 {
		log.Fatal("usage: apicompare OLD_DIR NEW_DIR PACKAGE...")
	}
	l := &loader{files: token.NewFileSet(), checked: map[string]*types.Package{}}
	old, err := l.load(os.Args[1], os.Args[3:])
	if err != nil {
		log.Fatal(err)
	}
	current, err := l.load(os.Args[2], os.Args[3:])
	if err != nil {
		log.Fatal(err)
	}
	aliases := findAliasTargets(old, current)
	for _, path := range slices.Sorted(maps.Keys(old)) {
		if current[path] == nil {
			fmt.Printf("%s: package removed\n", path)
			continue
		}
		messages := slices.Concat(aliases.compare(old[path], current[path]), aliases.compareMovedTypes(old[path]),
			compareUnexportedFields(old[path], current[path]))
		for _, message := range messages {
			fmt.Printf("%s: %s\n", path, message)
		}
	}
}

// listedPackage is the part of the output of go list that the loader needs.
type listedPackage struct {
	ImportPath, Dir  string
	GoFiles, Imports []string
	ImportMap        map[string]string // from paths in the source to vendored paths
	DepOnly          bool
}

// loader type-checks packages. Both versions share the dependencies that they have in common.
type loader struct {
	files   *token.FileSet
	checked map[string]*types.Package // by directory and by the identity of the imports
}

// load returns the packages that match the patterns in a module, by import path.
func (l *loader) load(dir string, patterns []string) (map[string]*types.Package, error) {
	cmd := exec.Command("go",
		append([]string{"list", "-race=false", "-deps", "-json=ImportPath,Dir,GoFiles,Imports,ImportMap,DepOnly"}, patterns...)...)
	cmd.Dir, cmd.Env, cmd.Stderr = dir, append(os.Environ(), "CGO_ENABLED=0", "GOWORK=off"), os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list in %s: %w", dir, err)
	}
	all, matched := map[string]*types.Package{"unsafe": types.Unsafe}, map[string]*types.Package{}
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); { // dependencies come first
		var p listedPackage
		if err := decoder.Decode(&p); err != nil {
			return nil, err
		}
		if p.ImportPath == "unsafe" {
			continue
		}
		all[p.ImportPath], err = l.check(p, all)
		if err != nil {
			return nil, err
		}
		if !p.DepOnly {
			matched[p.ImportPath] = all[p.ImportPath]
		}
	}
	if len(matched) != len(patterns) {
		return nil, fmt.Errorf("%s has %d of the packages %q", dir, len(matched), patterns)
	}
	return matched, nil
}

func (l *loader) check(p listedPackage, dependencies map[string]*types.Package) (*types.Package, error) {
	key := p.Dir
	for _, path := range p.Imports {
		key += fmt.Sprintf(" %p", dependencies[path])
	}
	if checked := l.checked[key]; checked != nil {
		return checked, nil
	}
	var files []*ast.File
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(l.files, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, file)
	}
	config := types.Config{
		IgnoreFuncBodies: true,
		Sizes:            types.SizesFor("gc", runtime.GOARCH),
		Importer:         importer{p.ImportMap, dependencies},
	}
	checked, err := config.Check(p.ImportPath, l.files, files, nil)
	l.checked[key] = checked
	return checked, err
}

// importer resolves the imports of one package.
type importer struct {
	vendored map[string]string
	packages map[string]*types.Package
}

func (i importer) Import(path string) (*types.Package, error) {
	if vendored, ok := i.vendored[path]; ok {
		path = vendored
	}
	if p := i.packages[path]; p != nil {
		return p, nil
	}
	return nil, fmt.Errorf("package %s was not listed", path)
}
