package script

import (
	"fmt"
	"regexp"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// textFunctions are those of the module string that make texts, or would match patterns. usual is gopher-lua's module.
func (r *run) textFunctions(usual *lua.LTable) map[string]lua.LGFunction {
	return map[string]lua.LGFunction{
		"rep": r.repeat, "format": r.format, "find": find, "sub": sub,
		"char": r.charged(builtIn(usual, "char")), "reverse": r.charged(builtIn(usual, "reverse")),
		"lower": r.shift('A', 'a'), "upper": r.shift('a', 'A'),
		"match": noPatterns, "gmatch": noPatterns, "gsub": noPatterns,
	}
}

// textOf converts a string or a number as Lua 5.1 does.
func textOf(v lua.LValue) (text string, ok bool) {
	switch v := v.(type) {
	case lua.LString:
		return string(v), true
	case lua.LNumber:
		return fmt.Sprintf("%.14g", float64(v)), true
	}
	return "", false
}

// operand returns a value that is joined with others.
func operand(l *lua.LState, v lua.LValue) string {
	text, ok := textOf(v)
	if !ok {
		l.RaiseError("attempt to concatenate a %s value", v.Type())
	}
	return text
}

func (r *run) concat(l *lua.LState) int {
	a, b := operand(l, l.Get(1)), operand(l, l.Get(2))
	r.chargeText(len(a) + len(b))
	return push(l, lua.LString(a+b))
}

// join is table.concat.
func (r *run) join(l *lua.LState) int {
	t, between := l.CheckTable(1), l.OptString(2, "")
	var parts []string
	size := 0
	for i, last := l.OptInt(3, 1), l.OptInt(4, t.Len()); i <= last; i++ {
		parts = append(parts, operand(l, t.RawGetInt(i)))
		size += len(parts[len(parts)-1]) + len(between)
	}
	r.chargeText(size)
	return push(l, lua.LString(strings.Join(parts, between)))
}

func (r *run) toString(usual lua.LGFunction) lua.LGFunction {
	return func(l *lua.LState) int {
		if text, ok := textOf(l.CheckAny(1)); ok {
			return push(l, lua.LString(text))
		}
		return usual(l)
	}
}

// charged is for functions whose result is no larger than their arguments.
func (r *run) charged(f lua.LGFunction) lua.LGFunction {
	return func(l *lua.LState) int {
		n := f(l)
		r.chargeText(len(l.ToString(-1)))
		return n
	}
}

// shift changes the case of the letters of ASCII, and leaves all other bytes.
func (r *run) shift(from, to byte) lua.LGFunction {
	return func(l *lua.LState) int {
		r.chargeText(len(l.CheckString(1)))
		b := []byte(l.CheckString(1))
		for i, c := range b {
			if c-from < 26 {
				b[i] = c - from + to
			}
		}
		return push(l, lua.LString(b))
	}
}

func (r *run) repeat(l *lua.LState) int {
	text, n := l.CheckString(1), 0
	if wanted := l.CheckNumber(2); wanted > 0 {
		n = int(min(wanted, maxText+1))
	}
	r.chargeText(int(min(int64(len(text))*int64(n), maxText+1)))
	return push(l, lua.LString(strings.Repeat(text, n)))
}

// directive is one of string.format. As in Lua, width and precision have two digits at most.
var directive = regexp.MustCompile(`^%[-+ #0]{0,5}\d{0,2}(\.\d{0,2})?[dieEfgGoxXs]`)

func (r *run) format(l *lua.LState) int {
	var out strings.Builder
	rest := l.CheckString(1)
	for arg := 2; rest != ""; {
		var part string
		switch at := strings.IndexByte(rest, '%'); {
		case at < 0:
			part, rest = rest, ""
		case at > 0:
			part, rest = rest[:at], rest[at:]
		case strings.HasPrefix(rest, "%%"):
			part, rest = "%", rest[2:]
		default:
			d := directive.FindString(rest[:min(len(rest), 16)])
			part, rest = formatted(l, d, arg), rest[len(d):]
			arg++
		}
		if out.Len()+len(part) > maxText {
			r.chargeText(out.Len() + len(part))
		}
		out.WriteString(part)
	}
	r.chargeText(out.Len())
	return push(l, lua.LString(out.String()))
}

func formatted(l *lua.LState, directive string, arg int) string {
	if directive == "" {
		l.RaiseError("invalid option to 'format'")
	}
	switch head, verb := directive[:len(directive)-1], directive[len(directive)-1]; verb {
	case 's':
		return fmt.Sprintf(directive, operand(l, l.CheckAny(arg)))
	case 'd', 'i':
		return fmt.Sprintf(head+"d", int64(l.CheckNumber(arg)))
	case 'o', 'x', 'X':
		return fmt.Sprintf(directive, uint64(int64(l.CheckNumber(arg))))
	default:
		if !strings.Contains(head, ".") {
			directive = head + ".6" + string(verb)
		}
		return fmt.Sprintf(directive, float64(l.CheckNumber(arg)))
	}
}

// sub is string.sub. Unlike gopher-lua's, it takes positions as they come in ARGV.
func sub(l *lua.LState) int {
	text := l.CheckString(1)
	position := func(n lua.LNumber) int {
		if n < 0 {
			n += lua.LNumber(len(text) + 1)
		}
		return int(min(max(n, 0), lua.LNumber(len(text)+1)))
	}
	from, to := max(position(l.CheckNumber(2)), 1), len(text)
	if l.Get(3) != lua.LNil {
		to = min(position(l.CheckNumber(3)), to)
	}
	if from > to {
		return push(l, lua.LString(""))
	}
	return push(l, lua.LString(text[from-1:to]))
}

// find is string.find for plain texts.
func find(l *lua.LState) int {
	text, wanted, from := l.CheckString(1), l.CheckString(2), l.OptInt(3, 1)
	if !lua.LVAsBool(l.Get(4)) && strings.ContainsAny(wanted, "^$*+?.([%-") {
		return noPatterns(l)
	}
	if from < 0 {
		from += len(text) + 1
	}
	from = min(max(from, 1), len(text)+1)
	at := strings.Index(text[from-1:], wanted)
	if at < 0 {
		return push(l, lua.LNil)
	}
	l.Push(lua.LNumber(from + at))
	l.Push(lua.LNumber(from + at + len(wanted) - 1))
	return 2
}

func noPatterns(l *lua.LState) int {
	l.RaiseError("string patterns are not supported because their run time is unbounded: use string.sub, or string.find with plain text")
	return 0
}
