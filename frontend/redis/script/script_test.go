package script

import (
	"errors"
	"runtime"
	"strings"
	"testing"

	lua "github.com/yuin/gopher-lua"

	"github.com/conch-lock/conch/frontend/redis/resp"
)

var errStop = errors.New("stop here")

// outcome runs a script, and returns its reply on the wire with spaces for line ends, or why it has none.
func outcome(source string) string {
	s, err := Compile(source)
	if err != nil {
		return "not compiled: " + err.Error()
	}
	reply, err := s.Run([]string{"k"}, []string{"abcdef", "3"}, func(words []string) (resp.Reply, error) {
		switch words[0] {
		case "stop":
			return nil, errStop
		case "fail":
			return resp.Error("WRONGTYPE no"), nil
		case "all":
			return resp.Array{resp.OK, nil, resp.Int(7), resp.Pairs{resp.Bulk("m"), resp.Double(1.5)}}, nil
		}
		return resp.Bulk(strings.Join(words, ",")), nil
	})
	if err != nil {
		return "ended: " + err.Error()
	}
	return strings.TrimSpace(strings.ReplaceAll(string(resp.Append(nil, reply, 2)), "\r\n", " "))
}

func TestLuaResultsAndErrorsAreConvertedToRedisReplies(t *testing.T) {
	for _, script := range []struct{ source, want string }{
		{`return {1, "a", true, false, 3.9, {ok="fine"}, nil, 8}`, "*6 :1 $1 a :1 $-1 :3 +fine"},
		{`return redis.call("set", KEYS[1], 1798223092123, 0.5, ARGV[2]+1)`, "$25 set,k,1798223092123,0.5,4"},
		{`local r = redis.call("all") return {r[1].ok, r[2] == false, r[3], r[4][2]}`, "*4 $2 OK :1 :7 $3 1.5"},
		{`redis.call("fail") return 1`, "-WRONGTYPE no"},
		{`return redis.pcall("fail").err`, "$12 WRONGTYPE no"},
		{`return redis.call("get", {})`, "-ERR Lua redis lib command arguments"},
		{`return redis.error_reply("BUSY x")`, "-BUSY x"},
		{`pcall(redis.call, "stop") return 1`, "ended: stop here"},
		{"#!lua flags=no-writes\nreturn 1", ":1"},
		{`return string.sub(ARGV[1], 2, ARGV[2]) .. ARGV[1]:sub(-1):upper() .. 1e15 .. 2.5`, "$11 bcF1e+152.5"},
		{`return string.format("%05d|%-3s|%.2f|%x|%%", ARGV[2], "a", 1/3, 255)`, "$19 00003|a  |0.33|ff|%"},
		{`return {string.find("a.b", ".", 1, true), tonumber("1e3"), #("ab"):rep(3), math.floor(2.5)}`, "*4 :2 :1000 :6 :2"},
		{`local t = {} for i, v in ipairs(ARGV) do table.insert(t, v) t[i + 10] = nil end return table.concat(t, "-")`, "$8 abcdef-3"},
		{`local function f(n, ...) if n == 0 then return select("#", ...) end return f(n - 1, n, ...) end return f(3)`, ":3"},
		{`local a, b = {}, 1 a[b], b = "x", 2 return {a[1], b}`, "*2 $1 x :2"},
		{`local t = {} t[1798223092123] = 1 return t[1798223092123]`, ":1"},
		{`return "a" .. nil`, "-ERR user_script:1: attempt to concatenate a nil value"},
		{`return (`, "not compiled: user_script"},
		{`::a:: goto a`, "not compiled: line 1: this statement"},
		{`return 1` + strings.Repeat("+1", 1000), "not compiled: line 1: nested more than 200 levels deep"},
		{strings.Repeat(" ", MaxSource+1), "not compiled: script too large"},
		{`local function f() return 1 + f() end return f()`, "-ERR user_script:1: stack overflow"},
		{`return {` + strings.Repeat("0,", 50) + `x = 1}`, "not compiled: line 1: Conch does not support a named field"},
		{`return {` + strings.Repeat("0,", 100) + `unpack(ARGV)}`, "not compiled: line 1: Conch does not support a named field"},
		{`return unpack({}, 1, 1e9)`, "-ERR user_script:1: registry overflow"},
		{`return string.format("%999999999d", 1)`, "-ERR user_script:1: invalid option"},
	} {
		source, want := script.source, script.want
		if got := outcome(source); !strings.HasPrefix(got, want) {
			t.Errorf("the script %.100s\nreturned %.200s\nwant the prefix %s", source, got, want)
		}
	}
}

func TestSandboxHidesUnsafeFunctionsAndGlobalsOfEarlierScripts(t *testing.T) {
	for name := range strings.FieldsSeq("os io debug package require load loadstring loadfile dofile print module _G getfenv setfenv " +
		"getmetatable setmetatable rawset collectgarbage coroutine channel newproxy xpcall cjson") {
		if got := outcome("return " + name); !strings.Contains(got, "nonexistent global variable '"+name+"'") {
			t.Errorf("reading the global %s returned %s, want an error about a nonexistent global variable", name, got)
		}
	}
	for _, call := range []string{`string.match("a", "a")`, `("a"):gsub("a", "b")`, `("a"):gmatch("a")`, `("a"):find("a*")`} {
		if got := outcome("return " + call); !strings.Contains(got, "string patterns are not supported") {
			t.Errorf("%s returned %s, want an error that string patterns are not supported", call, got)
		}
	}
	for _, member := range []string{`("").__index`, `("").dump`, `("").gfind`, `table.sort`, `math.randomseed`} {
		if got := outcome("return type(" + member + ")"); got != "$3 nil" {
			t.Errorf("type(%s) returned %s, want $3 nil", member, got)
		}
	}
	outcome(`x = 1 string.len = nil`)
	if got := outcome(`return {pcall(function() return x end) == false, ("ab"):len()}`); got != "*2 :1 :2" {
		t.Errorf("a script returned %s after another script changed the globals, want *2 :1 :2 (no change is visible)", got)
	}
}

func TestEndlessScriptIsStopped(t *testing.T) {
	for _, source := range []string{
		`while true do end`,
		`while true do pcall(function() while true do end end) end`,
		`local function f() return f() end return f()`,
	} {
		if got := outcome(source); !strings.HasPrefix(got, "ended: the script") {
			t.Errorf("the endless script %s returned %s, want it to be stopped", source, got)
		}
	}
}

// TestScriptMemoryIsLimited measures the allocations of scripts that would use all memory, each through a different Lua construct.
func TestScriptMemoryIsLimited(t *testing.T) {
	const big = `local s, t = ("x"):rep(200000), {} `
	for _, source := range []string{
		`local s = "x" while true do s = s .. s end`,
		`return ("x"):rep(1e18)`,
		`local t = {} t[6e7] = 1`,
		`return {[6e7] = 1}`,
		`table.insert({}, 6e7, 1)`,
		`local t = {} while true do table.insert(t, 1) end`,
		`local t while true do t = {t, [2048] = 1} end`,
		`local t, i = {}, 0.5 while true do t[i] = i i = i + 1 end`,
		`local f while true do local g = f f = function() return g end end`,
		`local f while true do local g = f local function h() return g end f = h end`,
		`local function f(...) return arg end local x while true do x = f(x, unpack({}, 1, 1000)) end`,
		big + `for i = 1, 2000 do t[i] = s .. i end`,
		big + `for i = 1, 2000 do t[i] = s:upper() end`,
		big + `for i = 1, 2000 do t[i] = s:reverse() end`,
		big + `for i = 1, 2000 do t[i] = string.format("%s", s) end`,
		big + `for i = 1, 2000 do t[i] = redis.call(s, i) end`,
		big + `for i = 1, 2000 do _, t[i] = pcall(error, s) end`,
		big + `for i = 1, 2000 do t[i] = s end return table.concat(t)`,
		big + `for i = 1, 2000 do t[i] = s end return t`,
		big + `for i = 1, 1000 do t[i] = s end return string.format(("%s"):rep(1000), unpack(t))`,
		`local t = {} t[1], t[2] = t, t return t`,
		`table.insert({1}, -2e9, 1)`,
		`local function f() pcall(f) end f()`,
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		got := outcome(source)
		runtime.ReadMemStats(&after)
		// The total includes garbage, such as the old arrays of growing lists.
		if used := after.TotalAlloc - before.TotalAlloc; !strings.HasPrefix(got, "ended: ") || used > 5*MaxMemory {
			t.Errorf("the script %s allocated %d MiB and returned %.100s, want it stopped within %d MiB",
				source, used>>20, got, 5*MaxMemory>>20)
		}
	}
}

// FuzzScript checks that no script makes the interpreter panic or run forever.
func FuzzScript(f *testing.F) {
	const valid = `if redis.call("get", KEYS[1]) ~= ARGV[1] then return {string.format("%d", #ARGV) .. "x"} end`
	if got := outcome(valid); got != "*1 $2 2x" {
		f.Fatalf("the valid seed returned %s, want *1 $2 2x", got)
	}
	f.Add(valid)
	f.Add(`if redis.call("get", KEYS[1]) == ARGV[1] then return {string.format("%d", #ARGV) .. "x"} end`)
	f.Add(`local t = {f = function(...) return ... end} for k, v in pairs(t) do t[k] = v(1) end repeat until t`)
	f.Fuzz(func(t *testing.T, source string) {
		if got := outcome(source); got == "" {
			t.Errorf("the script %q produced neither a reply nor an error, want one of them", source)
		}
	})
}

// FuzzParseNumber checks that the string form of every number that is accepted is accepted too.
func FuzzParseNumber(f *testing.F) {
	for _, seed := range []string{"010", " -0x.8p1 ", "-nan", "1e999", "+", "0x"} {
		f.Add(seed)
	}
	if n, ok := parseNumber(" -0x.8p1 "); !ok || n != -1 {
		f.Fatalf("parseNumber of the valid seed returned %v, ok = %t, want -1 and true", n, ok)
	}
	f.Fuzz(func(t *testing.T, text string) {
		parseUnsigned(text, 16)
		if n, ok := parseNumber(text); ok {
			formatted := formatNumber(lua.LNumber(n))
			if again, ok := parseNumber(formatted); !ok || formatNumber(lua.LNumber(again)) != formatted {
				t.Errorf("%q is formatted as %q, which is parsed as %v, ok = %t, want the same number and true", text, formatted, again, ok)
			}
		}
	})
}

func BenchmarkRelease(b *testing.B) {
	s, err := Compile(`if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) end return 0`)
	if err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		if _, err := s.Run([]string{"k"}, []string{"v"}, func([]string) (resp.Reply, error) { return resp.Bulk("v"), nil }); err != nil {
			b.Fatal(err)
		}
	}
}
