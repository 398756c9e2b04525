package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestCodeThatRunsGoCommandDisablesTestCache checks, in all modules, that code which runs the go command for a test reaches
// testcache.Disable. Otherwise go test would report a cached result after a change that only the child process sees.
func TestCodeThatRunsGoCommandDisablesTestCache(t *testing.T) {
	sources := map[string]string{}
	for _, file := range goFiles(t, ".") {
		source, err := os.ReadFile(path.Join(root, file))
		if err != nil {
			t.Fatal(err)
		}
		sources[file] = string(source)
	}
	for _, position := range cacheableGoCommands(t, sources) {
		t.Errorf("%s: this code runs the go command: call testcache.Disable in the same function, or in TestMain", position)
	}
}

// TestLintRuleFlagsGoCommandThatLeavesTestCacheEnabled runs the rule on small packages.
func TestLintRuleFlagsGoCommandThatLeavesTestCacheEnabled(t *testing.T) {
	const (
		build    = `func f() { exec.Command("go", args...) }`
		testMain = `func TestMain() { testcache.Disable() }`
	)
	for name, c := range map[string]struct {
		pkg, code, test string
		want            int
	}{
		"test":                     {"p", "", build, 1},
		"test with context":        {"p", "", `func f() { exec.CommandContext(ctx, "go", args...) }`, 1},
		"wrapper":                  {"p", "", `func f() { run(t, "go", "build") }`, 1},
		"variable":                 {"p", "", `var v = sync.OnceFunc(func() { run("go", "list") })`, 1},
		"argument list":            {"p", "", `var args = []string{"go", "test"}`, 1},
		"disabled in the function": {"p", "", `func f() { testcache.Disable(); run("go", "build") }`, 0},
		"disabled by a helper":     {"p", "", `func f() { g(); run("go", "build") }; func g() { testcache.Disable() }`, 0},
		"disabled by an import":    {"p", "", `func f() { q.Prepare(); run("go", "build") }`, 0},
		"disabled in another test": {"p", "", build + `; func g() { testcache.Disable() }`, 1},
		"disabled in TestMain":     {"p", "", build + ";" + testMain, 0},
		"library":                  {"p", build, "", 1},
		"library with TestMain":    {"p", build, testMain, 1},
		"command":                  {"main", build, `func TestF() {}`, 1},
		"command with TestMain":    {"main", build, testMain, 0},
		"command without tests":    {"main", build, "", 0},
		"other use of the word":    {"p", "", `func f() { await("go") }`, 0},
	} {
		files := map[string]string{
			"p/p.go": "package " + c.pkg + ";" + c.code,
			"q/q.go": "package q; func Prepare() { testcache.Disable() }",
		}
		if c.test != "" {
			files["p/p_test.go"] = "package " + c.pkg + ";" + c.test
		}
		if got := cacheableGoCommands(t, files); len(got) != c.want {
			t.Errorf("%s: the rule reports go commands without testcache.Disable at %v, want %d reports", name, got, c.want)
		}
	}
}

// cacheableGoCommands returns the declarations that run the go command, and call neither testcache.Disable nor a function
// that calls it. TestMain covers the code of its directory that other packages cannot import: tests and commands.
func cacheableGoCommands(t *testing.T, sources map[string]string) (found []token.Position) {
	t.Helper()
	var decls []declaration
	hasTests := map[string]bool{}
	disablers := map[string]bool{disable: true, "testkit/testcache.Disable": true}
	fset := token.NewFileSet()
	for name, source := range sources {
		isTest := strings.HasSuffix(name, "_test.go")
		hasTests[path.Dir(name)] = hasTests[path.Dir(name)] || isTest
		if !strings.Contains(source, `"go"`) && !strings.Contains(source, disable) && !strings.Contains(source, "TestMain") {
			continue
		}
		file, err := parser.ParseFile(fset, name, source, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range file.Decls {
			d := inspectDeclaration(path.Dir(name), decl)
			d.importable = !isTest && file.Name.Name != "main"
			if d.function != "" && slices.Contains(d.callees, disable) {
				disablers[d.dir+"."+d.function], disablers[file.Name.Name+"."+d.function] = true, true
			}
			decls = append(decls, d)
		}
	}
	disables := func(d declaration) bool {
		return slices.ContainsFunc(d.callees, func(callee string) bool { return disablers[callee] })
	}
	for _, d := range decls {
		if !d.runsGo || disables(d) {
			continue
		}
		isTestMain := func(m declaration) bool { return m.dir == d.dir && m.function == "TestMain" && disables(m) }
		if d.importable || (hasTests[d.dir] && !slices.ContainsFunc(decls, isTestMain)) {
			found = append(found, fset.Position(d.pos))
		}
	}
	return found
}

const disable = "testcache.Disable"

// declaration summarizes a top-level declaration.
type declaration struct {
	dir        string
	pos        token.Pos
	function   string   // empty for methods and variables
	callees    []string // "package.Function", or "dir.function" within the package
	runsGo     bool
	importable bool
}

var goSubcommand = regexp.MustCompile(`^"(-C|build|env|generate|get|install|list|mod|run|test|tool|vet|work)"$`)

func inspectDeclaration(dir string, decl ast.Decl) declaration {
	d := declaration{dir: dir, pos: decl.Pos()}
	if fn, ok := decl.(*ast.FuncDecl); ok && fn.Recv == nil {
		d.function = fn.Name.Name
	}
	ast.Inspect(decl, func(n ast.Node) bool {
		var args []ast.Expr
		var callee string
		switch n := n.(type) {
		case *ast.CallExpr:
			args, callee = n.Args, types.ExprString(n.Fun)
			if !strings.Contains(callee, ".") {
				callee = dir + "." + callee
			}
			d.callees = append(d.callees, callee)
		case *ast.CompositeLit:
			args = n.Elts
		}
		if i := slices.IndexFunc(args, func(arg ast.Expr) bool { return types.ExprString(arg) == `"go"` }); i >= 0 {
			hasSubcommand := i+1 < len(args) && goSubcommand.MatchString(types.ExprString(args[i+1]))
			d.runsGo = d.runsGo || hasSubcommand || strings.HasPrefix(callee, "exec.Command")
		}
		return true
	})
	return d
}
