package sdk_test

import (
	"flag"
	"go/ast"
	"go/build"
	"go/doc"
	"go/parser"
	"go/token"
	"os"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite testdata/exported.txt")

// TestExportedNamesMatchCheckedInList makes each new name a decision: a call for operators belongs in package admin.
func TestExportedNamesMatchCheckedInList(t *testing.T) {
	const file = "testdata/exported.txt"
	got := exportedNames(t)
	if *update {
		if err := os.WriteFile(file, []byte(strings.Join(got, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	want := strings.Fields(string(text))
	for _, name := range got {
		if !slices.Contains(want, name) {
			t.Errorf("%s is exported, but is not in %s: if applications need it, run this test with -update", name, file)
		}
	}
	for _, name := range want {
		if !slices.Contains(got, name) {
			t.Errorf("%s is in %s, but is not exported: list it in CHANGELOG.md, and run this test with -update", name, file)
		}
	}
}

// exportedNames returns the constants, variables, functions, types and methods of package sdk, in order.
func exportedNames(t *testing.T) (names []string) {
	dir, err := build.ImportDir(".", 0)
	if err != nil {
		t.Fatal(err)
	}
	positions, files := token.NewFileSet(), make([]*ast.File, len(dir.GoFiles))
	for i, name := range dir.GoFiles {
		files[i], err = parser.ParseFile(positions, name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
	}
	p, err := doc.NewFromFiles(positions, files, "sdk")
	if err != nil {
		t.Fatal(err)
	}
	values, funcs := slices.Concat(p.Consts, p.Vars), p.Funcs
	for _, typ := range p.Types {
		names = append(names, typ.Name)
		values, funcs = slices.Concat(values, typ.Consts, typ.Vars), append(funcs, typ.Funcs...)
		for _, method := range typ.Methods {
			names = append(names, typ.Name+"."+method.Name)
		}
	}
	for _, value := range values {
		names = append(names, value.Names...)
	}
	for _, f := range funcs {
		names = append(names, f.Name)
	}
	slices.Sort(names)
	return names
}
