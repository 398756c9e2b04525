package script

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// formatDirective matches one directive of string.format. As in Lua, width and precision have at most two digits.
var formatDirective = regexp.MustCompile(`^%[-+ #0]{0,5}\d{0,2}(\.\d{0,2})?[cdieEfgGouxXs]`)

func (r *execution) stringFormat(l *lua.LState) int {
	var out strings.Builder
	rest := checkString(l, 1)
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
			d := formatDirective.FindString(rest[:min(len(rest), 16)])
			part, rest = formatArgument(l, d, arg), rest[len(d):]
			arg++
		}
		if out.Len()+len(part) > maxStringBytes {
			r.chargeString(out.Len() + len(part))
		}
		out.WriteString(part)
	}
	r.chargeString(out.Len())
	return push(l, lua.LString(out.String()))
}

// formatArgument formats argument n as C's printf does.
func formatArgument(l *lua.LState, directive string, n int) string {
	if directive == "" {
		l.RaiseError("invalid option to 'format'")
	}
	verb, options := directive[len(directive)-1], directive[1:len(directive)-1]
	size := strings.TrimLeft(options, "-+ #0")
	flags := options[:len(options)-len(size)]
	width, precision, hasPrecision := strings.Cut(size, ".")
	if verb == 's' {
		text := checkString(l, n)
		if hasPrecision {
			limit, _ := strconv.Atoi(precision) // no digits mean 0
			text = text[:min(limit, len(text))]
		}
		return pad(text, flags, width)
	}
	f := checkNumber(l, n)
	switch verb {
	case 'c':
		return pad(string([]byte{byte(int64(f))}), flags, width)
	case 'd', 'i':
		return fmt.Sprintf("%"+options+"d", int64(f))
	case 'o', 'u', 'x', 'X':
		value := uint64(int64(f))
		if f >= 1<<63 {
			value = uint64(f)
		}
		flags = strings.Map(func(flag rune) rune {
			if flag == '+' || flag == ' ' || (flag == '#' && value == 0) { // C ignores these, and Go does not
				return -1
			}
			return flag
		}, flags)
		return fmt.Sprintf("%"+flags+size+strings.Replace(string(verb), "u", "d", 1), value)
	}
	if math.IsInf(f, 0) || math.IsNaN(f) {
		text := formatNumber(lua.LNumber(f))
		if text[0] != '-' && strings.Contains(flags, "+") {
			text = "+" + text
		}
		if verb == 'E' || verb == 'G' {
			text = strings.ToUpper(text)
		}
		return pad(text, flags, width)
	}
	if !hasPrecision {
		options += ".6"
	}
	return fmt.Sprintf("%"+options+string(verb), f)
}

// pad adds spaces up to a width in bytes. Package fmt would count characters.
func pad(text, flags, width string) string {
	n, _ := strconv.Atoi(width) // no digits mean 0
	spaces := strings.Repeat(" ", max(n-len(text), 0))
	if strings.Contains(flags, "-") {
		return text + spaces
	}
	return spaces + text
}
