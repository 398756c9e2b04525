package script

import (
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// tableFunctions returns the functions of Lua's table module.
func (r *execution) tableFunctions() map[string]lua.LGFunction {
	return map[string]lua.LGFunction{
		"concat": r.tableConcat, "insert": r.tableInsert, "maxn": tableMaxN, "remove": tableRemove,
		"getn": func(l *lua.LState) int { return push(l, lua.LNumber(l.CheckTable(1).Len())) },
	}
}

// tableConcat implements table.concat.
func (r *execution) tableConcat(l *lua.LState) int {
	t, separator := l.CheckTable(1), ""
	if l.Get(2) != lua.LNil {
		separator = checkString(l, 2)
	}
	var parts []string
	size := 0
	for i, last := optInt(l, 3, 1), optInt(l, 4, t.Len()); i <= last; i++ {
		parts = append(parts, concatOperand(l, t.RawGet(lua.LNumber(i))))
		size = min(size+len(parts[len(parts)-1])+len(separator), maxStringBytes+1)
	}
	r.chargeString(size)
	return push(l, lua.LString(strings.Join(parts, separator)))
}

func (r *execution) tableInsert(l *lua.LState) int {
	t := l.CheckTable(1)
	end := lua.LNumber(t.Len() + 1)
	index := end
	switch l.GetTop() {
	case 2:
	case 3:
		index = lua.LNumber(checkInt(l, 2))
	default:
		l.RaiseError("wrong number of arguments to 'insert'")
	}
	r.chargeElement(max(end, index))
	for i := end; i > index; i-- {
		if i <= 1 { // each index below 1 is a new element, so the memory limit also limits this loop
			r.chargeElement(i - 1)
		}
		t.RawSet(i, t.RawGet(i-1))
	}
	t.RawSet(index, l.Get(-1))
	return 0
}

// tableRemove implements table.remove. It returns nothing for an index outside the list.
func tableRemove(l *lua.LState) int {
	t := l.CheckTable(1)
	index := optInt(l, 2, t.Len())
	if index < 1 || index > t.Len() {
		return 0
	}
	return push(l, t.Remove(index))
}

// tableMaxN implements table.maxn.
func tableMaxN(l *lua.LState) int {
	var largest lua.LNumber
	l.CheckTable(1).ForEach(func(key, _ lua.LValue) {
		if n, ok := key.(lua.LNumber); ok {
			largest = max(largest, n)
		}
	})
	return push(l, largest)
}
