package redis

import (
	"strconv"
	"strings"
)

// Every TTL is a multiple of ttlStep seconds, so that the time that a test takes does not change a reply.
const (
	ttlStep  = 1000
	ttlSteps = 997
)

var (
	testKeys = []string{"a", "b", "c", "/d", "z"}

	// keyCommands are templates of the commands that Conch and Redis 7.0 have in common.
	keyCommands = []string{
		"GET <key>", "MGET <key> <key>", "GETRANGE <key> <int> <int>", "STRLEN <key>", "EXISTS <key> <key>", "TYPE <key>",
		"SET <key> <value> <setoption> <setoption>", "SET <key> <value> NX PX <ttl>000", "SET <key> <value> <setoption> EX <ttl>",
		"SETNX <key> <value>", "SETEX <key> <ttl> <value>", "PSETEX <key> <ttl>000 <value>",
		"SETEX <key> <badttl> <value>", "GETSET <key> <value>",
		"MSET <key> <value> <key> <value>", "MSETNX <key> <value> <key> <value>",
		"INCR <key>", "DECR <key>", "INCRBY <key> <value>", "DECRBY <key> <int>",
		"DEL <key> <key>", "UNLINK <key>", "GETDEL <key>",
		"EXPIRE <key> <ttl> <expireoption> <expireoption>", "PEXPIRE <key> <ttl>000", "EXPIRE <key> <badttl> <expireoption>",
		"PEXPIREAT <key> 1", "PERSIST <key>", "TTL <key>", "TTL <key>",
		"ZADD <key> <zaddoption> <zaddoption> <score> <member> <score> <member>", "ZADD z <score> <member>", "ZREM <key> <member> <member>",
		"ZREMRANGEBYSCORE <key> <bound> <bound>", "ZCOUNT <key> <bound> <bound>", "ZSCORE <key> <member>",
		"ZRANK <key> <member>", "ZCARD <key>",
		"ZRANGE <key> <int> <int> WITHSCORES", "ZREVRANGE <key> <int> <int>",
		"PING", "ECHO <value>", "GET", "NONSENSE",
		"EVAL <script> 2 <key> <key> <value> <ttl>", "EVAL <script> 2 <key> <key> <value> <ttl>",
		"EVAL <script> 2 <key> <key> <value> <ttl>",
	}

	testScripts = []string{
		`if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0`,
		`return redis.call('get', KEYS[1]) == ARGV[1] and redis.call('expire', KEYS[1], ARGV[2])`,
		`local ok = true for _, k in ipairs(KEYS) do ok = redis.call('set', k, ARGV[1], 'nx', 'ex', ARGV[2]) and ok end return ok`,
		`redis.call('set', KEYS[1], ARGV[1], 'keepttl') return redis.call('incr', KEYS[2])`,
		`return {redis.pcall('incr', 'c'), redis.call('ttl', 'b'), math.floor(redis.call('pttl', KEYS[1]) / 1000)}`,
	}

	commandWords = map[string][]string{
		"key":          testKeys,
		"value":        {"1", "1", "-7", "me", "me", "01", "<empty>", "9223372036854775807"},
		"int":          {"0", "0", "1", "2", "-1", "-1", "-2", "-9", "9", "x"},
		"badttl":       {"0", "-1", "1.5", "9223372036854775807"},
		"member":       {"m", "n", "o", "%"},
		"score":        {"1", "2", "2", "-0.5", "1798223092123", "inf", "x", "1_0"},
		"bound":        {"-inf", "+inf", "1", "(1", "2", "(2", "x"},
		"setoption":    {"", "", "NX", "xx", "GET", "KEEPTTL"},
		"expireoption": {"", "", "", "NX", "XX", "GT", "lt"},
		"zaddoption":   {"", "", "", "NX", "XX", "GT", "LT", "ch"},
	}
)

// commandGenerator draws the commands of one test run.
type commandGenerator struct {
	generator
	ttls int // how many TTLs were drawn
}

func (g *commandGenerator) keyCommand() []string {
	return g.fillTemplate(pickRandom(g.generator, keyCommands...))
}

func (g *commandGenerator) fillTemplate(template string) []string {
	words := strings.Fields(expandTemplate(template, func(name string) string {
		switch name {
		case "script":
			return "<script>"
		case "ttl": // no TTL repeats, because GT and LT would compare equal TTLs by the clock
			g.ttls++
			return strconv.Itoa((g.ttls*389%ttlSteps + 1) * ttlStep)
		}
		return pickRandom(g.generator, commandWords[name]...)
	}))
	for i, w := range words {
		switch w {
		case "<script>":
			words[i] = pickRandom(g.generator, testScripts...)
		case "<empty>":
			words[i] = ""
		}
	}
	return words
}

// randomCommands returns at least count commands. It leaves no transaction open, but keys may stay watched.
func (g *commandGenerator) randomCommands(count int) (list [][]string) {
	for len(list) < count {
		switch g.IntN(25) {
		case 0, 1:
			list = append(list, []string{"MULTI"})
			for range g.IntN(5) {
				list = append(list, g.keyCommand())
			}
			list = append(list, []string{pickRandom(g.generator, "EXEC", "EXEC", "EXEC", "DISCARD")})
		case 2: // Conch does not notice that a missing key was set and deleted, so the key is created first
			key := pickRandom(g.generator, testKeys...)
			list = append(list, []string{"UNWATCH"}, []string{"SETNX", key, "1"}, []string{"WATCH", key})
		case 3:
			list = append(list, g.fillTemplate(pickRandom(g.generator, "SELECT 0", "SELECT 0", "SELECT 1", "UNWATCH", "DISCARD")))
		default:
			list = append(list, g.keyCommand())
		}
	}
	return list
}

// resetCommands returns the commands that delete all test keys.
func (g *commandGenerator) resetCommands() [][]string {
	del := append([]string{"DEL"}, testKeys...)
	return [][]string{{"UNWATCH"}, {"SELECT", "1"}, del, {"SELECT", "0"}, del}
}

// dumpCommands returns the commands that read all test keys.
func (g *commandGenerator) dumpCommands() (list [][]string) {
	for _, database := range []string{"0", "1"} {
		list = append(list, []string{"SELECT", database})
		for _, key := range testKeys {
			list = append(list, []string{"GET", key}, []string{"TTL", key}, []string{"ZRANGE", key, "0", "-1", "WITHSCORES"})
		}
	}
	return list
}
