package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"strings"
	"testing"
)

// TestSDKFunctionsWithLockedSuffixAreCalledWithMutexHeld checks the names of the Go client's functions against their use of the client's
// mutex. A function must hold the mutex before it calls a function whose name says so, and such a function must not lock the mutex again.
func TestSDKFunctionsWithLockedSuffixAreCalledWithMutexHeld(t *testing.T) {
	paths, err := filepath.Glob(filepath.Join(root, "sdk", "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	positions, checked := token.NewFileSet(), 0
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(positions, path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, declaration := range file.Decls {
			f, ok := declaration.(*ast.FuncDecl)
			if !ok {
				continue
			}
			if needsMutex(f.Name.Name) {
				checked++
			}
			for _, call := range lockingViolations(f) {
				t.Errorf("%v: %s must not call %s here: a function named ...Locked or ...AndUnlock runs with the mutex held",
					positions.Position(call.Pos()), f.Name, types.ExprString(call.Fun))
			}
		}
	}
	if checked == 0 {
		t.Error("found no function named ...Locked or ...AndUnlock in sdk, want at least one: update this test to the new convention")
	}
}

func needsMutex(name string) bool {
	return strings.HasSuffix(name, "Locked") || strings.HasSuffix(name, "AndUnlock")
}

// lockingViolations returns the calls in f that break the convention. It ignores branches and function literals.
func lockingViolations(f *ast.FuncDecl) (violations []*ast.CallExpr) {
	hasLocked, mayLock := needsMutex(f.Name.Name), !needsMutex(f.Name.Name)
	ast.Inspect(f, func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		if !ok {
			_, isLiteral := n.(*ast.FuncLit)
			return !isLiteral
		}
		switch name := types.ExprString(call.Fun); {
		case strings.HasSuffix(name, ".mu.Unlock"):
			mayLock = true
		case strings.HasSuffix(name, ".mu.Lock") && mayLock:
			hasLocked = true
		case strings.HasSuffix(name, ".mu.Lock"), needsMutex(name) && !hasLocked:
			violations = append(violations, call)
		}
		return true
	})
	return violations
}
