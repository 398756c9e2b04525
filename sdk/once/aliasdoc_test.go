package once

import (
	"go/ast"
	"go/parser"
	"go/token"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestTypeAliasDocCommentsListAllExportedMembers checks that the comment of each type alias lists exactly the exported fields and methods
// of the type, because go doc does not show them for an alias.
func TestTypeAliasDocCommentsListAllExportedMembers(t *testing.T) {
	aliases := map[string]reflect.Type{
		"Schedule": reflect.TypeFor[Schedule](),
		"Period":   reflect.TypeFor[Period](),
		"Record":   reflect.TypeFor[Record](),
		"Run":      reflect.TypeFor[Run](),
		"Pause":    reflect.TypeFor[Pause](),
		"Clock":    reflect.TypeFor[Clock](),
	}
	comments := aliasComments(t, "record.go")
	if len(comments) != len(aliases) {
		t.Errorf("record.go has %d type aliases, want the %d that this test lists", len(comments), len(aliases))
	}
	for name, typ := range aliases {
		listed, want := listedMembers(comments[name]), exportedMembers(typ)
		if !slices.Equal(listed, want) {
			t.Errorf("the comment of %s lists\n%q, want\n%q", name, listed, want)
		}
	}
}

// aliasComments returns the doc comment of each alias in a file, by the alias's name.
func aliasComments(t *testing.T, filename string) map[string]string {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), filename, nil, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	comments := map[string]string{}
	for _, decl := range file.Decls {
		group, ok := decl.(*ast.GenDecl)
		if !ok {
			continue
		}
		for _, spec := range group.Specs {
			if alias, ok := spec.(*ast.TypeSpec); ok && alias.Assign.IsValid() {
				comments[alias.Name.Name] = group.Doc.Text()
			}
		}
	}
	return comments
}

// listedMembers returns the members in a comment's code blocks, as "Field type" or "Method(".
func listedMembers(comment string) []string {
	var members []string
	for _, member := range regexp.MustCompile(`(?m)^\t\w+(\(| +\S+)`).FindAllString(comment, -1) {
		members = append(members, strings.Join(strings.Fields(member), " "))
	}
	return members
}

// exportedMembers returns a struct's fields in declaration order and its methods in name order, in the form of listedMembers.
func exportedMembers(typ reflect.Type) []string {
	var members []string
	for field := range typ.Fields() {
		if field.IsExported() {
			members = append(members, field.Name+" "+strings.ReplaceAll(field.Type.String(), "jobrecord.", ""))
		}
	}
	for method := range reflect.PointerTo(typ).Methods() {
		members = append(members, method.Name+"(")
	}
	return members
}
