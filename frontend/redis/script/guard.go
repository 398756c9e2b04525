package script

import (
	"fmt"

	"github.com/yuin/gopher-lua/ast"
)

// Global names of the guard functions that the rewriter inserts. The parentheses keep scripts from referring to them.
const (
	guardConcat = "(concat)" // concatenates two strings, and charges memory for the result
	guardObject = "(object)" // charges memory for a table or a function, and returns its argument
	guardIndex  = "(index)"  // charges memory for a table element, and returns its key
	guardNumber = "(number)" // converts a string to a number, and returns any other value unchanged
	guardModulo = "(modulo)" // computes the operator %
	guardValue  = "(value)"  // returns its arguments
)

// maxDepth is how deep blocks and expressions may nest. The compiler recurses, and takes quadratic time for chains.
const maxDepth = 200

// rewriter changes the syntax tree of a script, so that every allocation goes through a guard function that enforces the memory
// limit. It also applies the workarounds in workarounds.go.
type rewriter struct {
	depth         int
	functionCount int // how many function bodies were rewritten
	err           error
}

func (g *rewriter) enter(node ast.PositionHolder) bool {
	g.depth++
	if g.depth > maxDepth && g.err == nil {
		g.err = fmt.Errorf("line %d: nested more than %d levels deep", node.Line(), maxDepth)
	}
	return g.err == nil
}

func (g *rewriter) leave() { g.depth-- }

// withPosition gives a new node the source lines of an existing node, for error messages.
func withPosition[T ast.PositionHolder](source ast.PositionHolder, node T) T {
	node.SetLine(source.Line())
	node.SetLastLine(source.LastLine())
	return node
}

func guardCall(guard string, source ast.PositionHolder, args ...ast.Expr) ast.Expr {
	return withPosition(source, &ast.FuncCallExpr{Func: withPosition(source, &ast.IdentExpr{Value: guard}), Args: args, AdjustRet: true})
}

// chargeStatement returns a statement that charges memory for an object that has no expression of its own, such as a declared
// function.
func chargeStatement(source ast.PositionHolder) ast.Stmt {
	return withPosition(source, &ast.FuncCallStmt{Expr: guardCall(guardObject, source)})
}

func (g *rewriter) rewriteBlock(list []ast.Stmt) (out []ast.Stmt) {
	for _, s := range list {
		if f := declaredFunction(s); f != nil {
			g.rewriteFunction(f)
			out = append(out, chargeStatement(s))
		} else {
			g.rewriteStatement(s)
		}
		if assignment, ok := s.(*ast.AssignStmt); ok {
			s = splitAssignment(assignment)
		}
		out = append(out, s)
	}
	return out
}

// declaredFunction returns the function that a statement declares by name, or nil. Such a function must not be wrapped in a
// guard call, or it could not call itself.
func declaredFunction(s ast.Stmt) *ast.FunctionExpr {
	switch s := s.(type) {
	case *ast.FuncDefStmt:
		return s.Func
	case *ast.LocalAssignStmt:
		if len(s.Names) == 1 && len(s.Exprs) == 1 {
			f, _ := s.Exprs[0].(*ast.FunctionExpr)
			return f
		}
	}
	return nil
}

func (g *rewriter) rewriteFunction(f *ast.FunctionExpr) {
	defer g.leave()
	if !g.enter(f) {
		return
	}
	g.functionCount++
	f.Stmts = g.rewriteBlock(f.Stmts)
	if f.ParList.HasVargs { // each call allocates the implicit table "arg"
		f.Stmts = append([]ast.Stmt{chargeStatement(f)}, f.Stmts...)
	}
}

func (g *rewriter) rewriteStatement(s ast.Stmt) {
	defer g.leave()
	if !g.enter(s) {
		return
	}
	switch s := s.(type) {
	case *ast.AssignStmt:
		g.rewriteExpressions(s.Lhs)
		g.rewriteExpressions(s.Rhs)
		for _, target := range s.Lhs {
			if element, ok := target.(*ast.AttrGetExpr); ok {
				element.Key = guardedKey(element.Key)
			}
		}
	case *ast.LocalAssignStmt:
		g.rewriteExpressions(s.Exprs)
	case *ast.FuncCallStmt:
		s.Expr = g.rewriteExpression(s.Expr)
	case *ast.DoBlockStmt:
		s.Stmts = g.rewriteBlock(s.Stmts)
	case *ast.WhileStmt:
		s.Condition, s.Stmts = loopCondition(s, g.rewriteExpression(s.Condition)), g.loopBlock(s, s.Stmts)
	case *ast.RepeatStmt:
		s.Condition, s.Stmts = g.rewriteExpression(s.Condition), loopBody(s, g.loopBlock(s, s.Stmts))
	case *ast.IfStmt:
		s.Condition, s.Then, s.Else = g.rewriteExpression(s.Condition), g.rewriteBlock(s.Then), g.rewriteBlock(s.Else)
	case *ast.NumberForStmt:
		s.Init, s.Limit, s.Step, s.Stmts = g.rewriteNumericOperand(s.Init), g.rewriteNumericOperand(s.Limit),
			g.rewriteNumericOperand(s.Step), g.loopBlock(s, s.Stmts)
	case *ast.GenericForStmt:
		g.rewriteExpressions(s.Exprs)
		s.Exprs, s.Stmts = iteratorValues(s), loopBody(s, g.loopBlock(s, s.Stmts))
	case *ast.ReturnStmt:
		g.rewriteExpressions(s.Exprs)
	case *ast.BreakStmt:
	default: // goto, which the Lua of Redis does not have either
		g.err = fmt.Errorf("line %d: this statement is not part of Lua 5.1", s.Line())
	}
}

// guardedKey wraps the key of an assigned table element in a call to guardIndex.
func guardedKey(key ast.Expr) ast.Expr { return guardCall(guardIndex, key, key) }

func (g *rewriter) rewriteExpressions(list []ast.Expr) {
	for i, x := range list {
		list[i] = g.rewriteExpression(x)
	}
}

// rewriteNumericOperand rewrites an expression whose value is used as a number.
func (g *rewriter) rewriteNumericOperand(x ast.Expr) ast.Expr {
	return coerceToNumber(g.rewriteExpression(x))
}

func (g *rewriter) rewriteExpression(x ast.Expr) ast.Expr {
	if x == nil {
		return nil
	}
	defer g.leave()
	if !g.enter(x) {
		return x
	}
	switch x := x.(type) {
	case *ast.StringConcatOpExpr:
		return guardCall(guardConcat, x, g.rewriteExpression(x.Lhs), g.rewriteExpression(x.Rhs))
	case *ast.TableExpr:
		for _, f := range x.Fields {
			f.Value = g.rewriteExpression(f.Value)
			if f.Key != nil {
				f.Key, f.Value = guardedKey(g.rewriteExpression(f.Key)), firstValue(f.Value)
			}
		}
		if err := checkConstructor(x); err != nil {
			g.err = err
		}
		return guardCall(guardObject, x, x)
	case *ast.FunctionExpr:
		g.rewriteFunction(x)
		return guardCall(guardObject, x, x)
	case *ast.AttrGetExpr:
		x.Object, x.Key = g.rewriteExpression(x.Object), g.rewriteExpression(x.Key)
	case *ast.FuncCallExpr:
		x.Func, x.Receiver = g.rewriteExpression(x.Func), g.rewriteExpression(x.Receiver)
		g.rewriteExpressions(x.Args)
	case *ast.LogicalOpExpr:
		x.Lhs, x.Rhs = g.rewriteExpression(x.Lhs), g.rewriteExpression(x.Rhs)
	case *ast.RelationalOpExpr:
		x.Lhs, x.Rhs = g.rewriteExpression(x.Lhs), g.rewriteExpression(x.Rhs)
	case *ast.ArithmeticOpExpr:
		if x.Operator == "%" {
			return guardCall(guardModulo, x, g.rewriteExpression(x.Lhs), g.rewriteExpression(x.Rhs))
		}
		x.Lhs, x.Rhs = g.rewriteNumericOperand(x.Lhs), g.rewriteNumericOperand(x.Rhs)
	case *ast.UnaryMinusOpExpr:
		x.Expr = g.rewriteNumericOperand(x.Expr)
	case *ast.NumberExpr:
		if !normalizeNumeral(x) {
			g.err = fmt.Errorf("line %d: malformed number near '%.64s'", x.Line(), x.Value)
		}
	case *ast.UnaryNotOpExpr:
		x.Expr = g.rewriteExpression(x.Expr)
	case *ast.UnaryLenOpExpr:
		x.Expr = g.rewriteExpression(x.Expr)
	case ast.ConstExpr, *ast.IdentExpr, *ast.Comma3Expr:
	default:
		g.err = fmt.Errorf("line %d: this expression is not part of Lua 5.1", x.Line())
	}
	return x
}
