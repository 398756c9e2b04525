package script

import (
	"fmt"
	"slices"
	"strconv"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"
)

// This file rewrites the constructs for which gopher-lua computes a different result than Lua 5.1.

// splitAssignment returns a block that first evaluates the tables, keys and values of an assignment into new locals,
// and then stores the values from right to left.
//
// gopher-lua evaluates a value directly into the local variable that receives it. So "a, b = b, a" does not swap, and
// "ok = f() and ok" keeps the old value if f returns false.
func splitAssignment(s *ast.AssignStmt) ast.Stmt {
	block, locals := withPosition(s, &ast.DoBlockStmt{}), 0
	evaluate := func(count int, values ...ast.Expr) (results []ast.Expr) {
		declaration := withPosition(s, &ast.LocalAssignStmt{Exprs: values})
		for range count {
			locals++
			name := "(" + strconv.Itoa(locals) + ")" // the parentheses prevent a clash with the script's own names
			declaration.Names = append(declaration.Names, name)
			results = append(results, withPosition(s, &ast.IdentExpr{Value: name}))
		}
		block.Stmts = append(block.Stmts, declaration)
		return results
	}
	for _, target := range s.Lhs {
		if element, ok := target.(*ast.AttrGetExpr); ok {
			parts := evaluate(2, element.Object, element.Key)
			element.Object, element.Key = parts[0], parts[1]
		}
	}
	values := evaluate(len(s.Lhs), s.Rhs...)
	for i, target := range slices.Backward(s.Lhs) {
		block.Stmts = append(block.Stmts, withPosition(s, &ast.AssignStmt{Lhs: []ast.Expr{target}, Rhs: []ast.Expr{values[i]}}))
	}
	return block
}

// coerceToNumber passes an expression through guardNumber, unless its value cannot be a string. gopher-lua converts
// strings by the rules of Go, where "010" is 8, and rejects strings in a numeric for.
func coerceToNumber(x ast.Expr) ast.Expr {
	switch x.(type) {
	case nil, *ast.NumberExpr, *ast.ArithmeticOpExpr, *ast.UnaryMinusOpExpr, *ast.UnaryLenOpExpr:
		return x
	}
	return guardCall(guardNumber, x, x)
}

// normalizeNumeral respells a numeral so that Go and Lua read the same number. It reports false for a malformed numeral.
func normalizeNumeral(x *ast.NumberExpr) bool {
	f, ok := parseNumber(x.Value)
	if ok {
		x.Value = strconv.FormatFloat(f, 'e', -1, 64)
	}
	return ok
}

// loopBody makes the body of a loop start with an instruction that is not a jump. gopher-lua computes a wrong target
// for a backward jump that leads to another jump.
func loopBody(loop ast.Stmt, body []ast.Stmt) []ast.Stmt {
	unused := withPosition(loop, &ast.LocalAssignStmt{Names: []string{"(0)"}, Exprs: []ast.Expr{withPosition(loop, &ast.TrueExpr{})}})
	return append([]ast.Stmt{unused}, body...)
}

// loopCondition is loopBody for a while loop, which jumps back to its condition.
func loopCondition(loop ast.Stmt, condition ast.Expr) ast.Expr {
	return guardCall(guardValue, loop, condition)
}

// loopBlock rewrites the body of a loop. On break, gopher-lua closes upvalues only if a closure uses a variable of the loop's
// outermost block. So a body that has a function starts with such a closure, which is never created.
func (g *rewriter) loopBlock(loop ast.Stmt, body []ast.Stmt) []ast.Stmt {
	before := g.functionCount
	body = g.rewriteBlock(body)
	if g.functionCount == before {
		return body
	}
	const name = "(captured)"
	closure := withPosition(loop, &ast.FunctionExpr{ParList: &ast.ParList{}, Stmts: []ast.Stmt{
		withPosition(loop, &ast.ReturnStmt{Exprs: []ast.Expr{withPosition(loop, &ast.IdentExpr{Value: name})}}),
	}})
	return append([]ast.Stmt{
		withPosition(loop, &ast.LocalAssignStmt{Names: []string{name}}),
		withPosition(loop, &ast.IfStmt{
			Condition: withPosition(loop, &ast.FalseExpr{}),
			Then:      []ast.Stmt{withPosition(loop, &ast.ReturnStmt{Exprs: []ast.Expr{closure}})},
		}),
	}, body...)
}

// iteratorValues turns the expressions of a generic for into one call. Otherwise gopher-lua initializes only as many of the
// three values as the loop has variables, and "for k, v in next, t" starts at whatever a register holds.
func iteratorValues(loop *ast.GenericForStmt) []ast.Expr {
	return []ast.Expr{withPosition(loop, &ast.FuncCallExpr{Func: withPosition(loop, &ast.IdentExpr{Value: guardValue}), Args: loop.Exprs})}
}

// hasManyValues reports whether an expression is a call or "...", without parentheses.
func hasManyValues(x ast.Expr) bool {
	switch x := x.(type) {
	case *ast.FuncCallExpr:
		return !x.AdjustRet
	case *ast.Comma3Expr:
		return !x.AdjustRet
	}
	return false
}

// firstValue limits the value of a named field to one result. gopher-lua builds {5, "x", 1} from {5, x = f()}.
func firstValue(x ast.Expr) ast.Expr {
	if hasManyValues(x) {
		return guardCall(guardValue, x, x)
	}
	return x
}

// checkConstructor rejects a table constructor in which gopher-lua would overwrite the list items that it has just stored.
func checkConstructor(x *ast.TableExpr) error {
	items := 0
	for i, f := range x.Fields {
		if items > 0 && items%lua.FieldsPerFlush == 0 && (f.Key != nil || (i == len(x.Fields)-1 && hasManyValues(f.Value))) {
			return fmt.Errorf("line %d: Conch does not support a named field or a final call after exactly %d list items: add it to the table in a separate statement",
				x.Line(), items)
		}
		if f.Key == nil {
			items++
		}
	}
	return nil
}
