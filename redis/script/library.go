package script

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/conch-lock/conch/redis/resp"
)

// open gives the interpreter its globals. Of gopher-lua's library only what is named here is reachable.
func (r *run) open(keys, args []string) {
	l := r.lua
	for _, open := range []lua.LGFunction{lua.OpenBase, lua.OpenTable, lua.OpenString, lua.OpenMath} {
		open(l)
	}
	l.SetTop(0)
	all := l.G.Global
	globals := r.module(all, "assert error ipairs next pairs rawequal rawget select type unpack", map[string]lua.LGFunction{
		guardConcat: r.concat, guardObject: r.object, guardIndex: r.index,
		"pcall": r.pcall(builtIn(all, "pcall")), "tonumber": toNumber(builtIn(all, "tonumber")), "tostring": r.toString(builtIn(all, "tostring")),
	})
	tables := all.RawGetString("table").(*lua.LTable)
	globals.RawSetString("table", r.module(tables, "getn maxn remove", map[string]lua.LGFunction{
		"concat": r.join, "insert": r.insert(builtIn(tables, "insert")),
	}))
	globals.RawSetString("math", r.module(all.RawGetString("math").(*lua.LTable), "abs ceil floor fmod huge max min modf pow random sqrt", nil))
	texts := all.RawGetString("string").(*lua.LTable)
	own := r.module(texts, "byte len", r.textFunctions(texts))
	globals.RawSetString("string", own)
	texts.RawSetString("__index", own) // for the methods of strings
	redis := r.module(nil, "", map[string]lua.LGFunction{
		"call": r.command(true), "pcall": r.command(false),
		"status_reply":       func(l *lua.LState) int { return push(l, r.tagged("ok", l.CheckString(1))) },
		"error_reply":        func(l *lua.LState) int { return push(l, r.tagged("err", l.CheckString(1))) },
		"sha1hex":            func(l *lua.LState) int { return push(l, lua.LString(Hash(l.CheckString(1)))) },
		"replicate_commands": func(l *lua.LState) int { return push(l, lua.LTrue) }, // effects are always what is replicated
		"log":                func(*lua.LState) int { return 0 },
	})
	for level, name := range []string{"LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING"} {
		redis.RawSetString(name, lua.LNumber(level))
	}
	globals.RawSetString("redis", redis)
	globals.RawSetString("server", redis) // Valkey's name
	globals.RawSetString("KEYS", listOf(l, keys))
	globals.RawSetString("ARGV", listOf(l, args))
	missing := l.CreateTable(0, 1)
	missing.RawSetString("__index", l.NewFunction(func(l *lua.LState) int {
		l.RaiseError("Script attempted to access nonexistent global variable '%.64s': Conch supports only the subset of Lua that lock libraries use", l.ToString(2))
		return 0
	}))
	globals.Metatable = missing
	l.G.Global, l.Env = globals, globals
}

// module returns a table with the named members of another one, and with functions.
func (r *run) module(from *lua.LTable, names string, functions map[string]lua.LGFunction) *lua.LTable {
	t := r.lua.CreateTable(0, 24)
	for name := range strings.FieldsSeq(names) {
		t.RawSetString(name, from.RawGetString(name))
	}
	for name, f := range functions {
		t.RawSetString(name, r.lua.NewFunction(f))
	}
	return t
}

func builtIn(module *lua.LTable, name string) lua.LGFunction {
	return module.RawGetString(name).(*lua.LFunction).GFunction
}

func listOf(l *lua.LState, words []string) *lua.LTable {
	t := l.CreateTable(len(words), 0)
	for _, w := range words {
		t.Append(lua.LString(w))
	}
	return t
}

func push(l *lua.LState, v lua.LValue) int {
	l.Push(v)
	return 1
}

// command is redis.call, which raises the errors of a command, or redis.pcall, which returns them.
func (r *run) command(raises bool) lua.LGFunction {
	return func(l *lua.LState) int {
		reply := r.send(l)
		v := r.valueOf(reply)
		if _, failed := reply.(resp.Error); failed && raises {
			l.Error(v, 0)
		}
		return push(l, v)
	}
}

func (r *run) send(l *lua.LState) resp.Reply {
	words, size := make([]string, l.GetTop()), 0
	for i := range words {
		switch v := l.Get(i + 1).(type) {
		case lua.LString:
			words[i] = string(v)
		case lua.LNumber:
			words[i] = resp.Double(v).String()
		default:
			return resp.Errorf("Lua redis lib command arguments must be strings or integers")
		}
		size += len(words[i])
	}
	if len(words) == 0 {
		return resp.Errorf("Please specify at least one argument for this redis lib call")
	}
	if size > resp.MaxBytes {
		return resp.Errorf("%v", resp.ErrTooLarge)
	}
	reply, err := r.call(words)
	if err != nil {
		r.end(err)
	}
	return reply
}

func (r *run) object(l *lua.LState) int {
	size := objectCost
	if t, ok := l.Get(1).(*lua.LTable); ok && t.MaxN() > maxElements { // a long constructor
		size = t.MaxN() * 16
	}
	r.charge(size)
	return push(l, l.Get(1))
}

// index refuses large whole numbers as keys: gopher-lua would fill the table up to them.
func (r *run) index(l *lua.LState) int {
	r.element(l.Get(1))
	return push(l, l.Get(1))
}

func (r *run) element(key lua.LValue) {
	r.charge(elementCost)
	if n, ok := key.(lua.LNumber); ok && n > maxElements && float64(n) <= float64(lua.MaxArrayIndex) && float64(n) == math.Trunc(float64(n)) {
		r.end(fmt.Errorf("the script sets table index %v (limit %d)", n, maxElements))
	}
}

func (r *run) insert(insert lua.LGFunction) lua.LGFunction {
	return func(l *lua.LState) int {
		r.element(lua.LNumber(l.CheckTable(1).Len() + 1))
		if l.GetTop() > 2 {
			r.element(lua.LNumber(l.CheckInt(2)))
		}
		return insert(l)
	}
}

// pcall charges for the messages of errors, which the interpreter makes.
func (r *run) pcall(pcall lua.LGFunction) lua.LGFunction {
	return func(l *lua.LState) int {
		n := pcall(l)
		if message, ok := l.Get(-1).(lua.LString); ok && l.Get(-n) == lua.LFalse {
			r.charge(len(message))
		}
		return n
	}
}

// toNumber also reads exponents, which gopher-lua does only behind a point.
func toNumber(usual lua.LGFunction) lua.LGFunction {
	return func(l *lua.LState) int {
		if text, ok := l.Get(1).(lua.LString); ok && l.GetTop() == 1 {
			if f, err := strconv.ParseFloat(string(text), 64); err == nil {
				return push(l, lua.LNumber(f))
			}
		}
		return usual(l)
	}
}
