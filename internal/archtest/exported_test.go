package archtest

import (
	"flag"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite "+exportedNamesFile)

const exportedNamesFile = "testdata/exported.txt"

// generatedPackages are exempt from the list of exported names, because they grow with their .proto files.
var generatedPackages = []string{"api", "etcd/queue"}

// TestExportedNamesOfServerMatchGoldenList makes every new exported name of the server show in review, because a released name is supported
// forever.
func TestExportedNamesOfServerMatchGoldenList(t *testing.T) {
	exports := exportData(t)
	compiled := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	var got []string
	for _, p := range serverPackages(t) {
		if slices.Contains(generatedPackages, p.path()) {
			continue
		}
		imported, err := compiled.Import(p.ImportPath)
		if err != nil {
			t.Fatalf("cannot load the type information of %s: %v", p.path(), err)
		}
		for _, name := range exportedNames(imported) {
			got = append(got, p.path()+"."+name)
		}
	}
	slices.Sort(got)
	if *update {
		if err := os.WriteFile(exportedNamesFile, []byte(strings.Join(got, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	golden, err := os.ReadFile(exportedNamesFile)
	if err != nil {
		t.Fatal(err)
	}
	want := strings.Fields(string(golden))
	slices.Sort(want)
	const command = "go test ./internal/archtest -run TestExportedNamesOfServerMatchGoldenList -update"
	if added := missingFrom(want, got); len(added) > 0 {
		t.Errorf("the server exports new names, which a release must support forever:\n\t%s\n"+
			"Put new code under a directory named internal, or leave it unexported. If a name must be exported, run: %s",
			strings.Join(added, "\n\t"), command)
	}
	if removed := missingFrom(got, want); len(removed) > 0 {
		t.Errorf("the server no longer exports these names:\n\t%s\nA released name must stay. If none of them is released, run: %s",
			strings.Join(removed, "\n\t"), command)
	}
}

// missingFrom returns the names that a sorted list lacks.
func missingFrom(sorted, names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		_, found := slices.BinarySearch(sorted, name)
		return found
	})
}

// exportedNames returns a package's exported declarations, and the members of its exported types as Type.Member.
func exportedNames(p *types.Package) (names []string) {
	for _, name := range p.Scope().Names() {
		object := p.Scope().Lookup(name)
		if !object.Exported() {
			continue
		}
		names = append(names, name)
		if _, isType := object.(*types.TypeName); !isType || isAliasOfListedType(object.Type()) {
			continue
		}
		for _, member := range memberNames(object.Type()) {
			if token.IsExported(member) {
				names = append(names, name+"."+member)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// isAliasOfListedType reports whether t is another name for a type that users can also import under its own name.
func isAliasOfListedType(t types.Type) bool {
	named, ok := types.Unalias(t).(*types.Named)
	if !ok || types.Unalias(t) == t || !named.Obj().Exported() {
		return false
	}
	return !slices.Contains(strings.Split(named.Obj().Pkg().Path(), "/"), "internal")
}

// memberNames returns the methods and fields of a type, including the members that embedded types promote.
func memberNames(t types.Type) []string {
	names := fieldNames(t, map[*types.Struct]bool{})
	if !types.IsInterface(t) {
		t = types.NewPointer(t)
	}
	for method := range types.NewMethodSet(t).Methods() {
		names = append(names, method.Obj().Name())
	}
	return names
}

func fieldNames(t types.Type, seen map[*types.Struct]bool) (names []string) {
	if pointer, ok := t.Underlying().(*types.Pointer); ok {
		t = pointer.Elem()
	}
	fields, ok := t.Underlying().(*types.Struct)
	if !ok || seen[fields] {
		return nil
	}
	seen[fields] = true
	for field := range fields.Fields() {
		names = append(names, field.Name())
		if field.Embedded() {
			names = append(names, fieldNames(field.Type(), seen)...)
		}
	}
	return names
}
