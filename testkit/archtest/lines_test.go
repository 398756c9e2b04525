package archtest

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

const (
	maxColumns = 140
	tabColumns = 4
	// maxColumnsBesideLiteral limits the rest of a line that is too long because of a string literal. Such literals are not
	// split, so that a search finds the whole message.
	maxColumnsBesideLiteral = 60
)

// TestNoLineIsTooDenseOrTooLong checks that no line of any module is too dense or too long.
func TestNoLineIsTooDenseOrTooLong(t *testing.T) {
	for _, file := range goFiles(t, ".") {
		source, err := os.ReadFile(filepath.Join(root, file))
		if err != nil {
			t.Fatal(err)
		}
		for _, problem := range lineProblems(t, string(source)) {
			t.Errorf("style violation at %s:%s", file, problem)
		}
	}
}

func TestStyleRulesRejectLongLinesAndCompoundStatements(t *testing.T) {
	long := strings.Repeat("x", maxColumns)
	for _, c := range []struct{ accepted, rejected, problem string }{
		{"if x := f(); x {\n}", "if x = f(); x {\n}", sideEffectInHeader},
		{"x++\nif x > 1 {\n}", "if x++; x > 1 {\n}", sideEffectInHeader},
		{"switch x := f(); x {\n}", "switch f(); x {\n}", sideEffectInHeader},
		{"f(a || (b && c))", "f(a || b && c)", missingParentheses},
		{"f((a && b) || c)", "f(a && b || c)", missingParentheses},
		{"go func() { f() }()", "go func() { f(); g() }()", severalStatements},
		{"\t" + long[tabColumns+2:] + "()", "\t" + long[tabColumns+1:] + "()", lineTooLong},
		{`f("` + long + `")`, `f("` + long + `", ` + long[:maxColumnsBesideLiteral] + ")", lineTooLong},
		{"f(`\n" + long + long + "\n`)", "// " + long, lineTooLong},
	} {
		const header = "package p\nfunc _() {\n"
		if got := lineProblems(t, header+c.accepted+"\n}"); len(got) > 0 {
			t.Errorf("the rules report %q for %q, want no problem", got, c.accepted)
		}
		if got := lineProblems(t, header+c.rejected+"\n}"); !slices.Equal(got, []string{"3: " + c.problem}) {
			t.Errorf("the rules report %q for %q, want only %q", got, c.rejected, "3: "+c.problem)
		}
	}
}

const (
	sideEffectInHeader = "the header may only declare a value: move the statement to a line of its own"
	missingParentheses = "&& and || are mixed: add parentheses"
	severalStatements  = "the line has several statements: give each a line of its own"
	lineTooLong        = "the line is too long: wrap it"
)

// lineProblems returns the violations in a source file, each with its line number. Generated files have none.
func lineProblems(t *testing.T, source string) (problems []string) {
	t.Helper()
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, "", source, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	if ast.IsGenerated(file) {
		return nil
	}
	lineOf := func(p token.Pos) int { return files.Position(p).Line }
	reportIf := func(violated bool, line int, problem string) {
		if violated {
			problems = append(problems, fmt.Sprintf("%d: %s", line, problem))
		}
	}
	longestLiteral := map[int]int{} // in columns, by line number
	for node := range ast.Preorder(file) {
		switch n := node.(type) {
		case *ast.IfStmt:
			reportIf(hasSideEffect(n.Init), lineOf(n.Pos()), sideEffectInHeader)
		case *ast.SwitchStmt:
			reportIf(hasSideEffect(n.Init), lineOf(n.Pos()), sideEffectInHeader)
		case *ast.BinaryExpr:
			reportIf(n.Op == token.LOR && (isConjunction(n.X) || isConjunction(n.Y)), lineOf(n.OpPos), missingParentheses)
		case *ast.BlockStmt:
			reportIf(len(n.List) > 1 && lineOf(n.Lbrace) == lineOf(n.Rbrace), lineOf(n.Pos()), severalStatements)
		case *ast.BasicLit:
			for i, part := range strings.Split(n.Value, "\n") {
				line := lineOf(n.Pos()) + i
				longestLiteral[line] = max(longestLiteral[line], columns(part))
			}
		}
	}
	for i, text := range strings.Split(source, "\n") {
		width := columns(text)
		reportIf(width > maxColumns && width-longestLiteral[i+1] > maxColumnsBesideLiteral, i+1, lineTooLong)
	}
	return problems
}

// hasSideEffect reports whether the first statement in the header of an if or switch does anything but declare values.
func hasSideEffect(header ast.Stmt) bool {
	assignment, isAssignment := header.(*ast.AssignStmt)
	return header != nil && (!isAssignment || assignment.Tok != token.DEFINE)
}

func isConjunction(e ast.Expr) bool {
	binary, isBinary := e.(*ast.BinaryExpr)
	return isBinary && binary.Op == token.LAND
}

func columns(text string) int {
	return utf8.RuneCountInString(text) + (tabColumns-1)*strings.Count(text, "\t")
}
