package archtest

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	messageWithoutWords = "the failure message has no words: say what the test saw and what it expected"
	tooManyAlternatives = "the check fails for three or more reasons: check one fact at a time"
)

var (
	failureCall = regexp.MustCompile(`^(\w+\.)*(t|tb|b|f|rt)\.(Error|Fatal)f?$`)
	// plainErrorCheck matches a condition under which the error alone is a sufficient message.
	plainErrorCheck = regexp.MustCompile(`^\w*[eE]rr\w* != nil$`)
	verbOrEscape    = regexp.MustCompile(`%[-+# 0-9.*\[\]]*[a-zA-Z]|\\[a-z]`)
	messageWord     = regexp.MustCompile(`[A-Za-z]{2}`)
)

// TestAssertionsHaveDescriptiveFailureMessages checks that the output of a failing test shows which fact is wrong.
func TestAssertionsHaveDescriptiveFailureMessages(t *testing.T) {
	for _, file := range goFiles(t, ".") {
		if !strings.HasSuffix(file, "_test.go") {
			continue
		}
		source, err := os.ReadFile(filepath.Join(root, file))
		if err != nil {
			t.Fatal(err)
		}
		for _, problem := range checkProblems(t, string(source)) {
			t.Errorf("unclear test assertion at %s:%s", file, problem)
		}
	}
}

func TestAssertionRulesRejectBareMessagesAndCompoundConditions(t *testing.T) {
	for _, c := range []struct{ accepted, rejected, problem string }{
		{`t.Errorf("got %+v, want none", s)`, `t.Errorf("%+v\n", s)`, messageWithoutWords},
		{`w.t.Fatal("no leader")`, `w.t.Fatal(status["leader"])`, messageWithoutWords},
		{`if err != nil { t.Fatal(err) }`, `if err != io.EOF { t.Fatal(err) }`, messageWithoutWords},
		{`if a || (b && c) { t.Error("wrong") }`, `if a || (b || c) { t.Error("wrong") }`, tooManyAlternatives},
	} {
		const header = "package p\nfunc _() {\n"
		if got := checkProblems(t, header+c.accepted+"\n}"); len(got) > 0 {
			t.Errorf("the rules report %q for %s, want no problem", got, c.accepted)
		}
		if got := checkProblems(t, header+c.rejected+"\n}"); !slices.Equal(got, []string{"3: " + c.problem}) {
			t.Errorf("the rules report %q for %s, want only %q", got, c.rejected, "3: "+c.problem)
		}
	}
}

// checkProblems returns the violations in a test file, each with its line number.
func checkProblems(t *testing.T, source string) (problems []string) {
	t.Helper()
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, "", source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	report := func(n ast.Node, problem string) {
		problems = append(problems, fmt.Sprintf("%d: %s", files.Position(n.Pos()).Line, problem))
	}
	reportsPlainError := map[ast.Node]bool{}
	for node := range ast.Preorder(file) {
		if check, ok := node.(*ast.IfStmt); ok {
			i := slices.IndexFunc(check.Body.List, func(s ast.Stmt) bool { return asFailure(s) != nil })
			if i < 0 {
				continue
			}
			reportsPlainError[check.Body.List[i]] = plainErrorCheck.MatchString(types.ExprString(check.Cond))
			if countAlternatives(check.Cond) >= 3 {
				report(check, tooManyAlternatives)
			}
		}
		if call := asFailure(node); call != nil && !reportsPlainError[node] && !slices.ContainsFunc(call.Args, hasWords) {
			report(call, messageWithoutWords)
		}
	}
	return problems
}

// asFailure returns the call if a statement fails a test, and nil otherwise.
func asFailure(n ast.Node) *ast.CallExpr {
	statement, ok := n.(*ast.ExprStmt)
	if !ok {
		return nil
	}
	call, ok := statement.X.(*ast.CallExpr)
	if !ok || !failureCall.MatchString(types.ExprString(call.Fun)) {
		return nil
	}
	return call
}

// countAlternatives returns the number of conditions that || joins.
func countAlternatives(e ast.Expr) int {
	if binary, ok := ast.Unparen(e).(*ast.BinaryExpr); ok && binary.Op == token.LOR {
		return countAlternatives(binary.X) + countAlternatives(binary.Y)
	}
	return 1
}

// hasWords reports whether an argument is literal text with a word.
func hasWords(argument ast.Expr) bool {
	switch e := argument.(type) {
	case *ast.BasicLit:
		return messageWord.MatchString(verbOrEscape.ReplaceAllString(e.Value, " "))
	case *ast.BinaryExpr:
		return hasWords(e.X) || hasWords(e.Y)
	}
	return false
}
