package redis

import (
	"math/rand/v2"
	"slices"
)

// scriptFrame declares the variables of every random script, and returns their final values.
//
// The variables x, y and z hold any value, m and n numbers or numeric strings, and s a string. The list t has no holes.
// note logs values as strings; adding 0 removes the sign of a zero. The wording of runtime errors differs, and is not logged.
const scriptFrame = `local x, y, z, m, n, s = 1, false, 'z', 2, ARGV[1], 'abc'
local t, h, log, closures, fuel = {1, 2, 3}, {p = 1}, {}, {}, 40
local function note(...)
	for i = 1, select('#', ...) do
		local v = select(i, ...)
		if type(v) == 'number' then v = v ~= v and 'NaN' or '#' .. v + 0 elseif type(v) == 'table' or type(v) == 'function' then v = type(v) end
		if type(v) == 'string' and v:find('user_script', 1, true) then v = 'error' end
		if #log < 500 then log[#log + 1] = tostring(v) end
	end
end
local function pass(...) return ... end
local function none() end
local function go() fuel = fuel - 1 return fuel > 0 end
<block>
<block>
for _, f in ipairs(closures) do note(f()) end
note(x, y, z, m, n, s, h.p, h.q, h[1], h[2], #t, unpack(t))
return log`

// scriptGrammar has the alternatives for each placeholder. The alternatives before "|" do not recurse without limit, and
// are the only choices in deep nesting. No expression changes a variable, because Lua leaves the order of evaluation open.
var scriptGrammar = map[string][]string{
	"block": {"<simple>", "|", "<stmt>", "<stmt>\n<stmt>", "<stmt>\n<stmt>\n<stmt>"},
	"stmt": {
		"<simple>", "|", "<simple>", "<simple>", "<simple>",
		"if <any> then <block> end", "if <any> then <block> elseif <any> then <block> else <block> end", "if <any> then else <block> end",
		"do local <var> = <any>; <block> end", "do local <var>, <var>, <var> = <values>; <block> note(x, y, z) end",
		"for i = <small>, <small> do <body> end", "for i = <small>, <small>, <step> do local x = i; <body> end",
		"for _, y in ipairs({<small>, <small>}) do <body> end", "for k in pairs({p = 1}) do <body> end",
		"for _, y in next, {<small>, <small>} do <body> end",
		"while (<any>) and go() do <body> end", "while true do if not go() then break end <body> end", "while false do <body> end",
		"repeat <body> until not go() or <any>", "repeat local z = <any>; <body> until z or not go()", "repeat <body> until true",
		"note((pcall(function() <block> end)))", "note((pcall(function() <block> <fail> end)))",
		"note(pcall(function() <block> return <values> end))",
		"do local function f(x, ...) <block> return x, ... end note(f(<values>)) end",
		"do local o = {} function o:f(y) <block> return self == o, y end note(o:f(<values>)) end",
		"do local r = (function() <block> return <any> end)(); <var> = r end",
	},
	"body": {"<simple>", "|", "<block>", "<block>", "if <any> then break end <block>", "<block> if <any> then break end",
		"do break end <block>",
		"while false do end <block>", "if <any> then <block> else break end",
		"if go() then local c = <small>; closures[#closures + 1] = function() return c end break end"},
	"simple": {
		"<var> = <any>;", "<var> = <any>;", "<var>, <var> = <values>;", "x, y, z = <values>;",
		"<field>, <var> = <values>;", "<var>, <field> = <values>;",
		"x, y = y, x;", "m, n = n, m;", "m = <num>;", "n, m = <num>, <num>;", "s = (<str>):sub(1, 30);",
		"note(<values>);", "note(<library>);", "note(<library>);",
		"t[1], t[2] = t[2] or 0, t[1] or 0;", "t[#t + 1] = <small>;", "table.insert(t, <small>);", "table.insert(t, '1', <small>);",
		"note(table.remove(t));", "note(table.remove(t, <small>));", "for k in pairs(h) do h[k] = nil end",
		"if go() then local c = <small>; closures[#closures + 1] = function() c = c + 1 return c, x, y end end",
		"note(pcall(error, <str>, 0));", "note(pcall(error, {err = 'E x'}));", "note((pcall(<function>, <values>)));",
	},
	"fail": {"error('failed')", "error({})", "error()", "local _ = nil + 1", "local _ = 'word' * 2",
		"assert(false)", "redis.call('nonsense')", "h.r.r = 1", "h[nil] = 1"},
	"function": {"tonumber", "math.floor", "math.max", "string.len", "string.upper", "table.concat", "assert", "unpack", "x"},
	"var":      {"x", "y", "z"},
	"field":    {"h.p", "h.q", "h[1]", "h[<any> and 1 or 2]"},
	"values": {"<any>", "<any>, <any>", "<any>, <any>, <any>", "pass(<any>, <any>)", "<any>, pass(<any>, <any>)",
		"(pass(<any>, <any>))", "none()", "none(), <any>"},
	"any": {
		"<var>", "<var>", "nil", "true", "false", "<small>", "h.p", "h.q", "t[1]", "|", "<num>", "<str>",
		"<any> and <any>", "<any> or <any>", "(<any> and <any>)", "(<any> or <any>)", "<any> and <any> or <any>",
		"not <any>", "not (<any>)",
		"(<any>) == (<any>)", "<var> ~= <var>", "<num> + 0 <order> <num> + 0", "<str> <order> <str>",
		"pass(<any>)", "({<values>})[<small>]", "({p = <any>}).p", "#{1, p = pass(<any>)}",
		"redis.call('get', KEYS[1])", "type(<any>)",
	},
	"order": {"<", "<=", ">", ">="},
	"small": {"0", "1", "2", "3", "-1", "'2'", "ARGV[1]", "1.5"},
	"step":  {"1", "2", "-1", "'1'", "0.5"},
	"num": {
		"m", "n", "<small>", "<numeral>", "#t", "#s", "|", "(<num> + <num>)", "<num> - <num>", "<num> * <num>",
		"(<num>) / <divisor>", "<num> % <divisor>",
		"(- <num>)", "(<small>) ^ 2", "math.floor(<num>)", "math.ceil(<num>)", "math.abs(<num>)",
		"math.max(<num>, <num>)", "math.min(<num>, <num>, 9)",
		"math.fmod(<num>, <divisor>)", "(<any> and <num> or <num>)", "tonumber(<num>)",
	},
	"divisor": {"2", "3", "-3", "0.1", "'4'", "math.huge"},
	"numeral": {"010", "0x1F", "1e3", ".5", "5.", "1798223092123", "1e15", "1e300", "math.huge", "ARGV[2]",
		"'0x10'", "' 7 '", "'1e2'", "'-.5'", "'+3'"},
	"str": {
		"s", "''", "'a.b'", "ARGV[3]", `'\195\164'`, "|", "(<str> .. <str>)", "(<str> .. <small>)",
		"(<numeral> .. '')", "tostring(<numeral> * -3)",
		"(<str>):upper()", "string.lower(<str>)", "string.reverse(<str>)", "string.rep(<str>, <small>)",
		"(<str>):sub(<small>)", "string.sub(<str>, <small>, <small>)",
		"table.concat(t, <str>)",
	},
	"library": {
		"tonumber(<spelling>)", "tonumber(<spelling>, <base>)", "(pcall(function() return <spelling> + 0 end))",
		"math.modf(<num>)", "math.sqrt(<small>)", "math.pow(2, <small> * 2)",
		"string.byte(<str>)", "string.byte(<str>, <small>)", "(<str>):byte(<small>, <small>)",
		"string.char(65, '66')", "string.len(<numeral>)",
		"string.find(<str>, <str>, <small>, true)", "select('#', <values>)", "select(<position>, 1, <values>)",
		"unpack(t, <small>, <small>)",
		"table.maxn({[2.5] = 1, 1})", "table.getn(t)", "table.concat({1, 2.5, 'c'}, 0.1, <position> * <position> % 3 + 1)",
		"rawequal(x, y)", "rawget(t, <small>)",
		"string.format(<stringformat>, <str>)", "string.format('%s', <numeral>)",
		"string.format(<intformat>, <small> * 37)", "string.format(<floatformat>, <numeral>)",
		"redis.sha1hex(<numeral>)", "redis.status_reply(<str>).ok", "redis.call('echo', <small> * 4 + 0)",
		"next({})", "assert(1, <values>)",
	},
	"position": {"1", "'1'", "2", "-1"},
	"base":     {"10", "16", "2", "'8'", "36"},
	"spelling": {"''", "' '", "'010'", "'0x'", "'0xg'", "'0x1p4'", "'0x.8'", "'-0x10'", "'1e'", "'1e+2'", "'1_0'",
		"'0b1'", "'0o7'", "'inf'", "'-Infinity'", "'nan'", "'1 2'", "'--1'", "'+-1'", `'\t1\n'`, "'.'", "'1e999'", "'ff'", "'-1'", "11"},
	"stringformat": {"'%s'", "'%5s|'", "'%-5s|'", "'%.1s'", "'%05s'"},
	"intformat":    {"'%d'", "'%5i|'", "'%-5d|'", "'%05d'", "'%+d'", "'%.3d'", "'%x'", "'%#X'", "'%+x'", "'%o'", "'%u'"},
	"floatformat":  {"'%f'", "'%.2f'", "'%10.1f|'", "'%g'", "'%.17g'", "'%G'", "'%e'", "'%+.0f'", "'%08.1f'"},
}

// randomScript returns a script that terminates quickly and has a defined result in Lua 5.1.
func randomScript(r *rand.Rand) string {
	const maxDepth = 7
	g := generator{r}
	var derive func(template string, depth int) string
	derive = func(template string, depth int) string {
		return expandTemplate(template, func(name string) string {
			choices := scriptGrammar[name]
			if bar := slices.Index(choices, "|"); bar >= 0 && depth >= maxDepth {
				choices = choices[:bar]
			} else if bar >= 0 {
				choices = slices.Concat(choices[:bar], choices[bar+1:])
			}
			return derive(pickRandom(g, choices...), depth+1)
		})
	}
	return derive(scriptFrame, 0)
}
