package redis

import (
	"math"
	"strconv"
	"strings"

	"github.com/conch-lock/conch/frontend/redis/resp"
)

func cmdGet(v *view, args []string) resp.Reply { return v.get(args[0]).stringReply() }

func cmdMGet(v *view, names []string) resp.Reply {
	list, size := make(resp.Array, len(names)), 0
	for i, name := range names {
		if e := v.get(name); !e.isSortedSet() {
			list[i] = e.stringReply()
			size += len(e.value)
		}
	}
	v.checkReplySize(size)
	return list
}

func cmdGetRange(v *view, args []string) resp.Reply {
	from, ok := parseInteger(args[1])
	to, ok2 := parseInteger(args[2])
	if !ok || !ok2 {
		return errNotInteger
	}
	e := v.get(args[0])
	if e.isSortedSet() {
		return errWrongType
	}
	if to < 0 && (from >= 0 || from <= to) { // unlike ZRANGE, an end before the start of the string means its first byte
		to = max(to, -int64(len(e.stringValue())))
	}
	begin, end := sliceBounds(from, to, len(e.stringValue()))
	return resp.Bulk(e.stringValue()[begin:end])
}

// sliceBounds converts an inclusive Redis index range over n elements to slice bounds. Negative indexes count from the end.
func sliceBounds(first, last int64, n int) (begin, end int) {
	if first < 0 {
		first = max(first+int64(n), 0)
	}
	if last < 0 {
		last += int64(n)
	}
	last = min(last, int64(n)-1)
	if first > last {
		return 0, 0
	}
	return int(first), int(last) + 1
}

func cmdStrlen(v *view, args []string) resp.Reply {
	e := v.get(args[0])
	if e.isSortedSet() {
		return errWrongType
	}
	return resp.Int(len(e.stringValue()))
}

func cmdExists(v *view, names []string) resp.Reply {
	var n resp.Int
	for _, name := range names {
		n += boolToInt(v.get(name).exists)
	}
	return n
}

func cmdType(v *view, args []string) resp.Reply {
	switch e := v.get(args[0]); {
	case !e.exists:
		return resp.Status("none")
	case e.isSortedSet():
		return resp.Status("zset")
	}
	return resp.Status("string")
}

// setOptions holds the parsed options of a SET command.
type setOptions struct {
	condition, compareValue    string // NX, XX, IFEQ or IFNE, and the value that IFEQ and IFNE compare with
	expiryOption, expiryAmount string // EX, PX, EXAT, PXAT or KEEPTTL, and the option's numeric argument
	returnOldValue             bool
}

func parseSetOptions(args []string) (s setOptions, ok bool) {
	for i := 0; i < len(args); i++ {
		var kind, argument *string
		option := strings.ToUpper(args[i])
		switch option {
		case "GET":
			s.returnOldValue = true
			continue
		case "NX", "XX":
			kind = &s.condition
		case "IFEQ", "IFNE":
			kind, argument = &s.condition, &s.compareValue
		case "KEEPTTL":
			kind = &s.expiryOption
		case "EX", "PX", "EXAT", "PXAT":
			kind, argument = &s.expiryOption, &s.expiryAmount
		}
		if kind == nil || (*kind != "" && *kind != option) || (argument != nil && i == len(args)-1) {
			return s, false
		}
		*kind = option
		if argument != nil {
			i++
			*argument = args[i]
		}
	}
	return s, true
}

// meetsCondition reports whether an entry meets a condition of SET or DELEX.
func (e *keyEntry) meetsCondition(condition, compared string) bool {
	switch condition {
	case "NX":
		return !e.exists
	case "XX":
		return e.exists
	case "IFEQ":
		return e.exists && e.stringValue() == compared
	case "IFNE":
		return !e.exists || e.stringValue() != compared
	}
	return true
}

func cmdSet(v *view, args []string) resp.Reply {
	s, ok := parseSetOptions(args[2:])
	if !ok {
		return errSyntax
	}
	return s.applySet(v, "set", args[0], args[1])
}

func (s setOptions) applySet(v *view, command, name, text string) resp.Reply {
	timed, millis := s.expiryOption != "" && s.expiryOption != "KEEPTTL", int64(0)
	if timed {
		amount, ok := parseInteger(s.expiryAmount)
		if !ok {
			return errNotInteger
		}
		millis, ok = v.relativeMillis(s.expiryOption, amount)
		if !ok || amount <= 0 {
			return invalidExpireTime(command)
		}
	}
	e := v.get(name)
	if e.isSortedSet() && (s.returnOldValue || strings.HasPrefix(s.condition, "IF")) {
		return errWrongType
	}
	var reply resp.Reply
	if s.returnOldValue {
		reply = e.stringReply()
	}
	if !e.meetsCondition(s.condition, s.compareValue) {
		return reply
	}
	v.setString(e, text)
	if timed {
		e.expire(millis)
	} else if s.expiryOption == "" {
		e.ttlMillis = noExpiry
	}
	if s.returnOldValue {
		return reply
	}
	return resp.OK
}

// cmdSetEx returns the handler for SETEX or PSETEX.
func cmdSetEx(unit string) func(*view, []string) resp.Reply {
	command := map[string]string{"EX": "setex", "PX": "psetex"}[unit]
	return func(v *view, args []string) resp.Reply {
		return setOptions{expiryOption: unit, expiryAmount: args[1]}.applySet(v, command, args[0], args[2])
	}
}

func cmdGetSet(v *view, args []string) resp.Reply {
	return setOptions{returnOldValue: true}.applySet(v, "getset", args[0], args[1])
}

// cmdMSet returns the handler for MSET. With onlyNew it handles MSETNX and SETNX, which set nothing if any of the keys exists.
func cmdMSet(onlyNew bool) func(*view, []string) resp.Reply {
	return func(v *view, args []string) resp.Reply {
		switch {
		case len(args)%2 != 0 && onlyNew:
			return wrongArgCount("msetnx")
		case len(args)%2 != 0:
			return wrongArgCount("mset")
		}
		taken := false
		for i := 0; i < len(args); i += 2 {
			taken = v.get(args[i]).exists || taken
		}
		if onlyNew && taken {
			return resp.Int(0)
		}
		for i := 0; i < len(args); i += 2 {
			setOptions{}.applySet(v, "", args[i], args[i+1])
		}
		if onlyNew {
			return resp.Int(1)
		}
		return resp.OK
	}
}

// cmdIncrBy returns the handler for INCR and INCRBY (sign 1), or DECR and DECRBY (sign -1). Clients use these commands to
// generate fencing tokens.
func cmdIncrBy(sign int64) func(*view, []string) resp.Reply {
	return func(v *view, args []string) resp.Reply {
		by, ok := int64(1), true
		if len(args) == 2 {
			by, ok = parseInteger(args[1])
			if !ok || (by == math.MinInt64 && sign < 0) {
				return errNotInteger
			}
		}
		e, n := v.get(args[0]), int64(0)
		if e.isSortedSet() {
			return errWrongType
		}
		if e.exists {
			n, ok = parseInteger(e.stringValue())
			if !ok {
				return errNotInteger
			}
		}
		sum := n + sign*by
		if sum > n != (sign*by > 0) {
			return resp.Errorf("increment or decrement would overflow")
		}
		v.setString(e, strconv.FormatInt(sum, 10))
		return resp.Int(sum)
	}
}

func cmdDel(v *view, names []string) resp.Reply {
	var n resp.Int
	for _, name := range names {
		n += v.get(name).remove()
	}
	return n
}

func cmdGetDel(v *view, args []string) resp.Reply {
	e := v.get(args[0])
	reply := e.stringReply()
	if !e.isSortedSet() {
		e.remove()
	}
	return reply
}

// cmdDelEx implements DELEX, the conditional delete of Redis 8.4.
func cmdDelEx(v *view, args []string) resp.Reply {
	if len(args) == 1 {
		return cmdDel(v, args)
	}
	condition := strings.ToUpper(args[1])
	if len(args) != 3 || (condition != "IFEQ" && condition != "IFNE") {
		return errSyntax
	}
	switch e := v.get(args[0]); {
	case e.isSortedSet():
		return errWrongType
	case e.meetsCondition(condition, args[2]):
		return e.remove()
	}
	return resp.Int(0)
}

// cmdDelIfEq implements DELIFEQ, the conditional delete of Valkey.
func cmdDelIfEq(v *view, args []string) resp.Reply {
	return cmdDelEx(v, []string{args[0], "IFEQ", args[1]})
}
