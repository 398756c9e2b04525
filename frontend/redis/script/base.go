package script

import (
	"errors"
	"fmt"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// This file reimplements the global Lua functions in which gopher-lua differs from Redis.

// returnArguments is the Lua function guardValue, which returns its arguments unchanged.
func returnArguments(l *lua.LState) int { return l.GetTop() }

// pcall runs its function on a new stack. gopher-lua closes all upvalues of the stack on which an error is raised, which
// would separate the caller's closures from the caller's variables.
func (r *execution) pcall(l *lua.LState) int {
	l.CheckAny(1)
	if r.pcallDepth == maxPcallDepth {
		r.abort(fmt.Errorf("the script nests pcall more than %d levels deep", maxPcallDepth))
	}
	inner, cancel := l.NewThread()
	defer cancel()
	inner.SetContext(r)
	for n := 1; n <= l.GetTop(); n++ {
		inner.Push(l.Get(n))
	}
	r.lua, r.pcallDepth = inner, r.pcallDepth+1
	err := inner.PCall(l.GetTop()-1, lua.MultRet, nil)
	r.lua, r.pcallDepth = l, r.pcallDepth-1

	l.SetTop(0)
	l.Push(lua.LBool(err == nil))
	if failure := (*lua.ApiError)(nil); errors.As(err, &failure) {
		l.Push(r.caughtErrorValue(failure.Object))
		return 2
	}
	for n := 1; n <= inner.GetTop(); n++ {
		l.Push(inner.Get(n))
	}
	return l.GetTop()
}

// caughtErrorValue returns the value that pcall reports for an error. As in Redis, an error reply becomes its message.
func (r *execution) caughtErrorValue(v lua.LValue) lua.LValue {
	switch v := v.(type) {
	case lua.LString:
		r.chargeMemory(len(v)) // the interpreter has already allocated the message
	case *lua.LTable:
		if message, ok := v.RawGetString("err").(lua.LString); ok {
			return message
		}
	}
	return v
}

// luaError implements Lua's error function.
func luaError(l *lua.LState) int {
	v, level := l.Get(1), optInt(l, 2, 1)
	if text, ok := coerceToString(v); ok && level > 0 {
		v = lua.LString(text) // a number also gets the position as a prefix
	}
	l.Error(v, level)
	return 0
}

// luaSelect implements Lua's select function.
func luaSelect(l *lua.LState) int {
	count := l.GetTop() - 1
	if text, ok := l.Get(1).(lua.LString); ok && strings.HasPrefix(string(text), "#") {
		return push(l, lua.LNumber(count))
	}
	first := checkInt(l, 1)
	if first < 0 {
		first += count + 1
	}
	if first < 1 {
		l.ArgError(1, "index out of range")
	}
	return max(count-first+1, 0)
}

func luaToNumber(l *lua.LState) int {
	f, ok := numberOf(l.CheckAny(1))
	if base := optInt(l, 2, 10); base != 10 {
		if base < 2 || base > 36 {
			l.ArgError(2, "base out of range")
		}
		f, ok = parseUnsigned(checkString(l, 1), base)
	}
	if !ok {
		return push(l, lua.LNil)
	}
	return push(l, lua.LNumber(f))
}

func luaToString(l *lua.LState) int {
	text, ok := coerceToString(l.CheckAny(1))
	if !ok {
		text = l.Get(1).String()
	}
	return push(l, lua.LString(text))
}

// luaUnpack implements Lua's unpack function. Its loop needs no limit, because Push raises an error when the stack is full.
func luaUnpack(l *lua.LState) int {
	t := l.CheckTable(1)
	first, last := optInt(l, 2, 1), optInt(l, 3, t.Len())
	for i := first; i <= last; i++ {
		l.Push(t.RawGet(lua.LNumber(i)))
	}
	return max(last-first+1, 0)
}
