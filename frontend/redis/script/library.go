package script

import (
	"fmt"
	"math"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/conch-lock/conch/frontend/redis/resp"
)

// installGlobals replaces the interpreter's globals. Only the parts of gopher-lua's library that are listed here remain
// reachable.
func (r *execution) installGlobals(keys, args []string) {
	l := r.lua
	lua.OpenBase(l)
	l.SetTop(0)
	globals := r.newModule(map[string]lua.LGFunction{
		guardConcat: r.concat,
		guardObject: r.chargeObject,
		guardIndex:  r.chargeIndex,
		guardNumber: coerce,
		guardModulo: modulo,
		guardValue:  returnArguments,
		"error":     luaError,
		"pcall":     r.pcall,
		"select":    luaSelect,
		"tonumber":  luaToNumber,
		"tostring":  luaToString,
		"unpack":    luaUnpack,
	})
	for _, name := range []string{"assert", "ipairs", "next", "pairs", "rawequal", "rawget", "type"} {
		globals.RawSetString(name, l.G.Global.RawGetString(name))
	}
	globals.RawSetString("table", r.newModule(r.tableFunctions()))
	mathModule := r.newModule(mathFunctions())
	mathModule.RawSetString("huge", lua.LNumber(math.Inf(1)))
	globals.RawSetString("math", mathModule)
	stringModule, stringMethods := r.newModule(r.stringFunctions()), l.CreateTable(0, 1)
	globals.RawSetString("string", stringModule)
	stringMethods.RawSetString("__index", stringModule)
	l.SetMetatable(lua.LString(""), stringMethods)
	redis := r.newModule(map[string]lua.LGFunction{
		"call": r.redisCall(true), "pcall": r.redisCall(false),
		"status_reply": func(l *lua.LState) int { return push(l, r.newReplyTable("ok", l.CheckString(1))) },
		"error_reply":  r.errorReply,
		"sha1hex":      func(l *lua.LState) int { return push(l, lua.LString(Hash(checkString(l, 1)))) },
		// A no-op, because Conch always replicates a script's effects.
		"replicate_commands": func(l *lua.LState) int { return push(l, lua.LTrue) },
		"log":                func(*lua.LState) int { return 0 },
	})
	for level, name := range []string{"LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING"} {
		redis.RawSetString(name, lua.LNumber(level))
	}
	globals.RawSetString("redis", redis)
	globals.RawSetString("server", redis) // Valkey's name
	globals.RawSetString("KEYS", stringsToTable(l, keys))
	globals.RawSetString("ARGV", stringsToTable(l, args))
	missing := l.CreateTable(0, 1)
	missing.RawSetString("__index", l.NewFunction(func(l *lua.LState) int {
		l.RaiseError("Script attempted to access nonexistent global variable '%.64s': Conch supports only the subset of Lua that lock libraries use",
			l.ToString(2))
		return 0
	}))
	globals.Metatable = missing
	l.G.Global, l.Env = globals, globals
}

// newModule returns a table of functions.
func (r *execution) newModule(functions map[string]lua.LGFunction) *lua.LTable {
	t := r.lua.CreateTable(0, 24)
	for name, f := range functions {
		t.RawSetString(name, r.lua.NewFunction(f))
	}
	return t
}

func stringsToTable(l *lua.LState, words []string) *lua.LTable {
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

// errorReply is redis.error_reply. The first word of a message is its error code, so a single word gets the code ERR.
func (r *execution) errorReply(l *lua.LState) int {
	message := strings.TrimPrefix(l.CheckString(1), "-")
	if !strings.Contains(message, " ") {
		message = "ERR " + message
	}
	return push(l, r.newReplyTable("err", message))
}

// redisCall returns the implementation of redis.call, which raises command errors, or of redis.pcall, which returns them.
func (r *execution) redisCall(raises bool) lua.LGFunction {
	return func(l *lua.LState) int {
		reply := r.runCommand(l)
		v := r.replyToLua(reply)
		if _, failed := reply.(resp.Error); failed && raises {
			l.Error(v, 0)
		}
		return push(l, v)
	}
}

func (r *execution) runCommand(l *lua.LState) resp.Reply {
	words, size := make([]string, l.GetTop()), 0
	for i := range words {
		switch v := l.Get(i + 1).(type) {
		case lua.LString:
			words[i] = string(v)
		case lua.LNumber:
			words[i] = resp.Double(v).String()
			if math.IsNaN(float64(v)) {
				words[i] = formatNumber(v)
			}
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
		r.abort(err)
	}
	return reply
}

func (r *execution) chargeObject(l *lua.LState) int {
	size := objectCostBytes
	if t, ok := l.Get(1).(*lua.LTable); ok && t.MaxN() > maxListElements { // a table constructor with many items
		size = t.MaxN() * 16
	}
	r.chargeMemory(size)
	return push(l, l.Get(1))
}

// chargeIndex implements guardIndex. It rejects large integer keys, because gopher-lua would grow the table's array up to that
// index.
func (r *execution) chargeIndex(l *lua.LState) int {
	r.chargeElement(l.Get(1))
	return push(l, l.Get(1))
}

func (r *execution) chargeElement(key lua.LValue) {
	r.chargeMemory(elementCostBytes)
	n, ok := key.(lua.LNumber)
	if ok && n > maxListElements && float64(n) <= float64(lua.MaxArrayIndex) && float64(n) == math.Trunc(float64(n)) {
		r.abort(fmt.Errorf("the script sets table index %v (limit %d)", n, maxListElements))
	}
}
