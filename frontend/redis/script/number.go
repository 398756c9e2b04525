package script

import (
	"errors"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// whitespace lists the characters that may surround a number in a string.
const whitespace = " \t\n\v\f\r"

// parseNumber converts a string to a number as Lua 5.1 does, which uses C's strtod.
func parseNumber(text string) (f float64, ok bool) {
	text, _, _ = strings.Cut(text, "\x00")
	digits, negative := cutSign(strings.Trim(text, whitespace))
	if digits == "" || digits[0] == '+' || digits[0] == '-' || strings.Contains(digits, "_") {
		return 0, false
	}
	if hasHexPrefix(digits) && !strings.ContainsAny(digits, "pP") {
		digits += "p0" // Go requires an exponent
	}
	f, err := strconv.ParseFloat(digits, 64)
	if negative {
		f = math.Copysign(f, -1)
	}
	return f, err == nil || errors.Is(err, strconv.ErrRange)
}

// parseUnsigned converts a string to a number as C's strtoul does: a negative number wraps around.
func parseUnsigned(text string, base int) (f float64, ok bool) {
	digits, negative := cutSign(strings.Trim(text, whitespace))
	if base == 16 && hasHexPrefix(digits) {
		digits = digits[2:]
	}
	n, err := strconv.ParseUint(digits, base, 64)
	if negative && err == nil {
		n = -n
	}
	return float64(n), err == nil || errors.Is(err, strconv.ErrRange)
}

func cutSign(text string) (rest string, negative bool) {
	rest, negative = strings.CutPrefix(text, "-")
	if negative {
		return rest, true
	}
	return strings.TrimPrefix(text, "+"), false
}

func hasHexPrefix(text string) bool { return len(text) > 2 && strings.EqualFold(text[:2], "0x") }

// formatNumber converts a number to a string as Lua 5.1 does.
func formatNumber(n lua.LNumber) string {
	f, sign := float64(n), ""
	if math.Signbit(f) {
		sign = "-"
	}
	switch {
	case math.IsInf(f, 0):
		return sign + "inf"
	case math.IsNaN(f):
		return sign + "nan"
	}
	return strconv.FormatFloat(f, 'g', 14, 64)
}

// numberOf returns the value of a number, or of a string that spells a number.
func numberOf(v lua.LValue) (f float64, ok bool) {
	switch v := v.(type) {
	case lua.LNumber:
		return float64(v), true
	case lua.LString:
		return parseNumber(string(v))
	}
	return 0, false
}

// checkNumber returns argument n as a number, or raises an error.
func checkNumber(l *lua.LState, n int) float64 {
	f, ok := numberOf(l.Get(n))
	if !ok {
		l.TypeError(n, lua.LTNumber)
	}
	return f
}

// checkInt is checkNumber for a position or a count. It drops the fraction, and limits the result to 32 bits.
func checkInt(l *lua.LState, n int) int {
	f := checkNumber(l, n)
	if math.IsNaN(f) {
		return 0
	}
	return int(min(max(f, -math.MaxInt32), math.MaxInt32-1))
}

// optInt is checkInt for an optional argument.
func optInt(l *lua.LState, n, fallback int) int {
	if l.Get(n) == lua.LNil {
		return fallback
	}
	return checkInt(l, n)
}

// arithmeticOperand returns argument n of a guard as a number, or raises the error of an operator.
func arithmeticOperand(l *lua.LState, n int) float64 {
	f, ok := numberOf(l.Get(n))
	if !ok {
		l.RaiseError("attempt to perform arithmetic on a %s value", l.Get(n).Type())
	}
	return f
}

// coerce implements guardNumber.
func coerce(l *lua.LState) int {
	if l.Get(1).Type() == lua.LTString {
		return push(l, lua.LNumber(arithmeticOperand(l, 1)))
	}
	return returnArguments(l)
}

// modulo implements guardModulo with the formula of Lua 5.1. gopher-lua rounds differently.
func modulo(l *lua.LState) int {
	a, b := arithmeticOperand(l, 1), arithmeticOperand(l, 2)
	return push(l, lua.LNumber(a-float64(math.Floor(a/b)*b))) // the conversion prevents a fused multiply-add
}

// mathFunctions returns the functions of the module math.
func mathFunctions() map[string]lua.LGFunction {
	unary := func(f func(float64) float64) lua.LGFunction {
		return func(l *lua.LState) int { return push(l, lua.LNumber(f(checkNumber(l, 1)))) }
	}
	binary := func(f func(a, b float64) float64) lua.LGFunction {
		return func(l *lua.LState) int { return push(l, lua.LNumber(f(checkNumber(l, 1), checkNumber(l, 2)))) }
	}
	return map[string]lua.LGFunction{
		"abs": unary(math.Abs), "ceil": unary(math.Ceil), "floor": unary(math.Floor), "sqrt": unary(math.Sqrt),
		"fmod": binary(math.Mod), "pow": binary(math.Pow), "modf": modf, "random": random,
		"max": mathExtremum(func(a, b float64) bool { return a > b }),
		"min": mathExtremum(func(a, b float64) bool { return a < b }),
	}
}

// mathExtremum returns math.max or math.min.
func mathExtremum(beats func(a, b float64) bool) lua.LGFunction {
	return func(l *lua.LState) int {
		best := checkNumber(l, 1)
		for n := 2; n <= l.GetTop(); n++ {
			if f := checkNumber(l, n); beats(f, best) {
				best = f
			}
		}
		return push(l, lua.LNumber(best))
	}
}

func modf(l *lua.LState) int {
	whole, fraction := math.Modf(checkNumber(l, 1))
	if math.IsInf(whole, 0) {
		fraction = math.Copysign(0, whole)
	}
	l.Push(lua.LNumber(whole))
	l.Push(lua.LNumber(fraction))
	return 2
}

func random(l *lua.LState) int {
	low, high := 1, 0
	switch l.GetTop() {
	case 0:
		return push(l, lua.LNumber(rand.Float64()))
	case 1:
		high = checkInt(l, 1)
	case 2:
		low, high = checkInt(l, 1), checkInt(l, 2)
	default:
		l.RaiseError("wrong number of arguments")
	}
	if low > high {
		l.ArgError(l.GetTop(), "interval is empty")
	}
	return push(l, lua.LNumber(int64(low)+rand.Int64N(int64(high)-int64(low)+1)))
}
