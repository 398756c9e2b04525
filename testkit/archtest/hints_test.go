package archtest

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// These patterns find a command or a flag that is followed by an unquoted value, which is written as "\x00".
var (
	commandWithValue = regexp.MustCompile(`\b(conch|chmod|chown|sudo|systemctl)( [-\w]+| [A-Z]+:[A-Z]+| \x01)*[ =][\w./]*\x00`)
	flagWithValue    = regexp.MustCompile(`(^|\b(use|with|pass|add|set)) --[a-z-]+[ =]\x00`)
	formatVerb       = regexp.MustCompile(`%[-+#.\d]*(\[\d\])?[a-zA-Z%]`)
)

// textsWithoutHint are the messages that look like a command with an unquoted value, each with the reason why it is safe.
var textsWithoutHint = map[string]string{
	"conch %s does not work in a cell":     "the value is the name of a command",
	"conch %s applies to":                  "the value is the name of a command",
	"names the cell for conch %s":          "the value is the name of a command",
	"conch auth identity \x00 team-a/cron": "the value is the name of a command",
	"see conch cells ls%s":                 "the value is a further sentence",
	"cannot be used with --":               "it repeats what the user has typed, and suggests nothing",
	"conch \x00 \x00/\x00":                 "it is the output of conch version",
}

// TestSuggestedCommandsShellQuoteTheirArguments checks that every command in a message takes its values through package shellcmd.
func TestSuggestedCommandsShellQuoteTheirArguments(t *testing.T) {
	used := map[string]bool{}
	for _, file := range goFiles(t, ".") {
		isTool := slices.ContainsFunc([]string{"bench", "chaos", "examples", "packaging", "testkit"}, func(dir string) bool {
			return below(file, dir)
		})
		if isTool || strings.HasSuffix(file, "_test.go") {
			continue
		}
		source, err := os.ReadFile(filepath.Join(root, file))
		if err != nil {
			t.Fatal(err)
		}
		for _, problem := range hintProblems(t, string(source), used) {
			t.Errorf("invalid command hint at %s:%s", file, problem)
		}
	}
	for text := range textsWithoutHint {
		if !used[text] {
			t.Errorf("no message matches the entry %q of textsWithoutHint: remove the entry", text)
		}
	}
}

func TestShellQuotingRuleRejectsUnquotedArguments(t *testing.T) {
	for _, c := range []struct{ accepted, rejected string }{
		{`f("see %s", shellcmd.Format("conch jobs status %s", n))`, `f("see conch jobs status %s", n)`},
		{`f("see conch sessions end %d", n)`, `f("see conch sessions end %d --reason %[2]q", n, r)`},
		{`f("see conch locks ls: " + n)`, `f("see conch " + "locks show " + Escape(n) + " for more")`},
		{`c += " --cell " + shellcmd.Quote(n)`, `c += " --cell " + n`},
		{`f("use --host %s", shellcmd.Quote(n))`, `f("use --host %s", n)`},
		{`f("%s: run chmod 600 %s", n, shellcmd.Quote(n))`, `f("%s: run chmod 600 %[1]s", n, shellcmd.Quote(n))`},
		{`shellcmd.Format("conch cells move %s %s", a, b)`, `shellcmd.Format("conch cells move %s %s", a)`},
		{`shellcmd.Format("conch cells move %s --on=%s", a, b)`, `shellcmd.Format("conch cells move %s --on NODES", a)`},
		{`shellcmd.Format("conch locks show %s", a)`, `shellcmd.Format("conch locks show " + a)`},
	} {
		const header = "package p\nfunc _() {\n"
		if got := hintProblems(t, header+c.accepted+"\n}", map[string]bool{}); len(got) > 0 {
			t.Errorf("the shell quoting rule reports %q for %s, want no problem", got, c.accepted)
		}
		if got := hintProblems(t, header+c.rejected+"\n}", map[string]bool{}); len(got) != 1 {
			t.Errorf("the shell quoting rule reports %q for %s, want one problem", got, c.rejected)
		}
	}
}

// hintProblems returns the violations in a source file, each with its line number. It marks the exceptions that it has used.
func hintProblems(t *testing.T, source string, used map[string]bool) (problems []string) {
	t.Helper()
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, "", source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	report := func(e ast.Expr, problem string) {
		problems = append(problems, fmt.Sprintf("%d: %s", files.Position(e.Pos()).Line, problem))
	}
	checked := map[ast.Expr]bool{}
	check := func(e ast.Expr, text string, arguments []ast.Expr) {
		if marked := markValues(text, arguments); !commandWithValue.MatchString(marked) && !flagWithValue.MatchString(marked) {
			return
		}
		for exception := range textsWithoutHint {
			if strings.Contains(text, exception) {
				used[exception] = true
				return
			}
		}
		report(e, fmt.Sprintf("%q suggests a command with an unquoted value: use shellcmd.Format", text))
	}
	for node := range ast.Preorder(file) {
		switch n := node.(type) {
		case *ast.CallExpr:
			for i, argument := range n.Args {
				text := flattenText(argument, checked)
				if i == 0 && isShellcmdCall(n, "Format") {
					if problem := templateProblem(text, n); problem != "" {
						report(n, problem)
					}
					text = strings.ReplaceAll(text, "%s", ";") // anything else that is appended to the template is still checked
				}
				check(argument, text, n.Args[i+1:])
			}
		case *ast.BinaryExpr, *ast.BasicLit:
			if e := n.(ast.Expr); !checked[e] {
				check(e, flattenText(e, checked), nil)
			}
		}
	}
	return problems
}

// flattenText returns the text of a string literal or concatenation, and marks its parts as checked. Other operands become
// "\x01" if they are quoted, and "\x00" otherwise.
func flattenText(e ast.Expr, checked map[ast.Expr]bool) string {
	if sum, ok := e.(*ast.BinaryExpr); ok && sum.Op == token.ADD {
		checked[e] = true
		return flattenText(sum.X, checked) + flattenText(sum.Y, checked)
	}
	if literal, ok := e.(*ast.BasicLit); ok {
		checked[e] = true
		text, _ := strconv.Unquote(literal.Value) // a number has no text
		return text
	}
	if isShellcmdCall(e, "Format") || isShellcmdCall(e, "Quote") {
		return "\x01"
	}
	return "\x00"
}

// markValues replaces each verb of a format with the mark of flattenText for its argument. Numbers count as quoted.
func markValues(format string, arguments []ast.Expr) string {
	next := 0
	return formatVerb.ReplaceAllStringFunc(format, func(verb string) string {
		if verb == "%%" {
			return "%"
		}
		if _, index, ok := strings.Cut(verb, "["); ok {
			next = int(index[0] - '1')
		}
		next++
		switch {
		case strings.HasSuffix(verb, "d"):
			return "\x01"
		case next <= len(arguments):
			return flattenText(arguments[next-1], map[ast.Expr]bool{})
		}
		return "\x00"
	})
}

var flagWithoutEquals = regexp.MustCompile(`%s.* --[a-z-]+ [^-]`)

// templateProblem says what is wrong with a call of shellcmd.Format, or returns "".
func templateProblem(template string, call *ast.CallExpr) string {
	if want := strings.Count(template, "%s"); !call.Ellipsis.IsValid() && want != len(call.Args)-1 {
		return fmt.Sprintf("the template %q has %d values, want %d", template, len(call.Args)-1, want)
	}
	if flagWithoutEquals.MatchString(template) {
		return fmt.Sprintf("the template %q must join each flag and its value with =", template)
	}
	return ""
}

func isShellcmdCall(e ast.Expr, function string) bool {
	call, ok := e.(*ast.CallExpr)
	if !ok {
		return false
	}
	selector, ok := call.Fun.(*ast.SelectorExpr)
	return ok && selector.Sel.Name == function && fmt.Sprint(selector.X) == "shellcmd"
}

// scriptHint finds a command or flag with an inserted value in JavaScript, and captures the start of the value.
var scriptHint = regexp.MustCompile(`(?:\bconch(?: [-\w]+)*|[\x60 ]--[a-z-]+) \$\{([^}]*)`)

// TestWebUISuggestedCommandsShellQuoteTheirArguments checks that the web UI inserts only quoted words and numbers into commands.
func TestWebUISuggestedCommandsShellQuoteTheirArguments(t *testing.T) {
	files, _ := filepath.Glob(filepath.Join(root, "coordinator/webui/files/*.js"))
	found := 0
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range scriptHint.FindAllStringSubmatch(string(source), -1) {
			found++
			value := match[1]
			isNumber := strings.HasSuffix(value, ".token") || strings.HasSuffix(value, ".session")
			if !strings.HasPrefix(value, "quoted(") && !isNumber {
				t.Errorf("%s: %s} is not quoted: use conch() or quoted() of shell.js", filepath.Base(file), match[0])
			}
		}
	}
	if found == 0 {
		t.Error("found no value that the web UI inserts into a command, want at least one: update scriptHint")
	}
}
