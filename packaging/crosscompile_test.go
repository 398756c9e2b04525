package main

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestConchHasNoTypeErrorsOnMacOSFreeBSDAndWindows checks that the binary compiles for macOS, FreeBSD and Windows. Checking its types takes
// seconds, whereas building it takes minutes.
func TestConchHasNoTypeErrorsOnMacOSFreeBSDAndWindows(t *testing.T) {
	for _, system := range []target{{"darwin", "arm64"}, {"freebsd", "amd64"}, {"windows", "amd64"}} {
		list := exec.Command("go", "list", "-deps", "-json=ImportPath,Dir,GoFiles,ImportMap", "./cmd/conch")
		list.Dir, list.Stderr = "..", os.Stderr
		list.Env = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+system.os, "GOARCH="+system.arch)
		out, err := list.Output()
		if err != nil {
			t.Fatalf("go list for %s failed: %v", system, err)
		}
		files, checked := token.NewFileSet(), map[string]*types.Package{"unsafe": types.Unsafe}
		for packages := json.NewDecoder(bytes.NewReader(out)); packages.More(); { // each behind those that it imports
			p := &listedPackage{checked: checked}
			must(t, packages.Decode(p))
			if p.ImportPath == "unsafe" {
				continue
			}
			var sources []*ast.File
			for _, name := range p.GoFiles {
				source, err := parser.ParseFile(files, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
				must(t, err)
				sources = append(sources, source)
			}
			config := types.Config{
				Importer: p, Sizes: types.SizesFor("gc", system.arch),
				Error:            func(err error) { t.Errorf("type error for %s: %v", system, err) },
				IgnoreFuncBodies: !strings.HasPrefix(p.ImportPath, "github.com/conch-lock/"),
			}
			checked[p.ImportPath], _ = config.Check(p.ImportPath, files, sources, nil) // Error has them all
		}
		if checked["github.com/conch-lock/conch/cmd/conch"] == nil {
			t.Errorf("cmd/conch was not type-checked for %s, want go list to include it", system)
		}
	}
}

// listedPackage is a package in the output of go list.
type listedPackage struct {
	ImportPath, Dir string
	GoFiles         []string
	ImportMap       map[string]string // maps the imports that the standard library vendors
	checked         map[string]*types.Package
}

func (p *listedPackage) Import(path string) (*types.Package, error) {
	if mapped, ok := p.ImportMap[path]; ok {
		path = mapped
	}
	return p.checked[path], nil
}
