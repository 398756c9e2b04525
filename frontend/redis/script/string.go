package script

import (
	"slices"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// stringFunctions returns the functions of Lua's string module.
func (r *execution) stringFunctions() map[string]lua.LGFunction {
	return map[string]lua.LGFunction{
		"byte": stringByte, "char": r.stringChar, "find": stringFind, "format": r.stringFormat,
		"rep": r.stringRep, "reverse": r.stringReverse, "sub": stringSub,
		"len":   func(l *lua.LState) int { return push(l, lua.LNumber(len(checkString(l, 1)))) },
		"lower": r.changeCase('A', 'a'), "upper": r.changeCase('a', 'A'),
		"match": rejectPatterns, "gmatch": rejectPatterns, "gsub": rejectPatterns,
	}
}

// coerceToString converts a string or a number to a string, as Lua 5.1 does. ok is false for other types.
func coerceToString(v lua.LValue) (text string, ok bool) {
	switch v := v.(type) {
	case lua.LString:
		return string(v), true
	case lua.LNumber:
		return formatNumber(v), true
	}
	return "", false
}

// checkString returns argument n, which must be a string or a number.
func checkString(l *lua.LState, n int) string {
	text, ok := coerceToString(l.Get(n))
	if !ok {
		l.TypeError(n, lua.LTString)
	}
	return text
}

// concatOperand converts an operand of a concatenation to a string, or raises an error.
func concatOperand(l *lua.LState, v lua.LValue) string {
	text, ok := coerceToString(v)
	if !ok {
		l.RaiseError("attempt to concatenate a %s value", v.Type())
	}
	return text
}

func (r *execution) concat(l *lua.LState) int {
	a, b := concatOperand(l, l.Get(1)), concatOperand(l, l.Get(2))
	r.chargeString(len(a) + len(b))
	return push(l, lua.LString(a+b))
}

func (r *execution) stringChar(l *lua.LState) int {
	r.chargeString(l.GetTop())
	b := make([]byte, l.GetTop())
	for i := range b {
		c := checkInt(l, i+1)
		if c < 0 || c > 255 {
			l.ArgError(i+1, "invalid value")
		}
		b[i] = byte(c)
	}
	return push(l, lua.LString(b))
}

func (r *execution) stringReverse(l *lua.LState) int {
	b := []byte(checkString(l, 1))
	r.chargeString(len(b))
	slices.Reverse(b)
	return push(l, lua.LString(b))
}

// changeCase returns the implementation of string.lower or string.upper. It changes only ASCII letters.
func (r *execution) changeCase(from, to byte) lua.LGFunction {
	return func(l *lua.LState) int {
		b := []byte(checkString(l, 1))
		r.chargeString(len(b))
		for i, c := range b {
			if c-from < 26 {
				b[i] = c - from + to
			}
		}
		return push(l, lua.LString(b))
	}
}

func (r *execution) stringRep(l *lua.LState) int {
	text, n := checkString(l, 1), min(max(checkInt(l, 2), 0), maxStringBytes+1)
	r.chargeString(int(min(int64(len(text))*int64(n), maxStringBytes+1)))
	return push(l, lua.LString(strings.Repeat(text, n)))
}

// absolutePosition converts a position in a string to one that counts from the start. A negative position counts from the end.
func absolutePosition(n int, text string) int {
	if n < 0 {
		n += len(text) + 1
	}
	return max(n, 0)
}

// substring returns the bytes from position first to position last.
func substring(text string, first, last int) string {
	first, last = max(absolutePosition(first, text), 1), min(absolutePosition(last, text), len(text))
	if first > last {
		return ""
	}
	return text[first-1 : last]
}

func stringSub(l *lua.LState) int {
	return push(l, lua.LString(substring(checkString(l, 1), checkInt(l, 2), optInt(l, 3, -1))))
}

// stringByte implements string.byte.
func stringByte(l *lua.LState) int {
	text := checkString(l, 1)
	first := absolutePosition(optInt(l, 2, 1), text)
	part := substring(text, first, optInt(l, 3, first))
	for i := range len(part) {
		l.Push(lua.LNumber(part[i]))
	}
	return len(part)
}

// stringFind implements string.find, without support for patterns.
func stringFind(l *lua.LState) int {
	text, wanted := checkString(l, 1), checkString(l, 2)
	from := min(max(absolutePosition(optInt(l, 3, 1), text), 1), len(text)+1)
	if !lua.LVAsBool(l.Get(4)) && strings.ContainsAny(wanted, "^$*+?.([%-") {
		return rejectPatterns(l)
	}
	at := strings.Index(text[from-1:], wanted)
	if at < 0 {
		return push(l, lua.LNil)
	}
	l.Push(lua.LNumber(from + at))
	l.Push(lua.LNumber(from + at + len(wanted) - 1))
	return 2
}

func rejectPatterns(l *lua.LState) int {
	l.RaiseError("string patterns are not supported because their run time is unbounded: use string.sub, or string.find with plain text")
	return 0
}
