package redis

import (
	"context"
	"strconv"
	"strings"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend/redis/resp"
)

// commandSpec describes a Redis command. Exactly one of its handlers is set. args excludes the command name.
type commandSpec struct {
	// minArgs and maxArgs limit the number of arguments, not counting the command name.
	minArgs, maxArgs int
	// onKeys handles a command on keys. Scripts and MULTI transactions may use such commands.
	onKeys func(v *view, args []string) resp.Reply
	// onScript handles a command that runs a Lua script. MULTI transactions may use such commands.
	onScript func(f *server, ctx context.Context, v *view, args []string) resp.Reply
	// onTransaction handles a command that starts or ends a MULTI transaction. It is called as soon as the command is read.
	onTransaction func(c *connection) pipelinedCommand
	// onConnection handles a command about the connection or the server, such as AUTH or INFO.
	onConnection func(c *connection, ctx context.Context, args []string) (resp.Reply, *api.Error)
	// bypassesMulti is set if the command runs immediately inside MULTI, and is not queued.
	bypassesMulti bool
}

const unlimitedArgs = resp.MaxWords

// commandTable maps the upper-case names of all supported commands to their specs.
type commandTable map[string]commandSpec

func newCommandTable() commandTable {
	return commandTable{
		"GET":      {minArgs: 1, maxArgs: 1, onKeys: cmdGet},
		"MGET":     {minArgs: 1, maxArgs: unlimitedArgs, onKeys: cmdMGet},
		"GETRANGE": {minArgs: 3, maxArgs: 3, onKeys: cmdGetRange},
		"STRLEN":   {minArgs: 1, maxArgs: 1, onKeys: cmdStrlen},
		"EXISTS":   {minArgs: 1, maxArgs: unlimitedArgs, onKeys: cmdExists},
		"TYPE":     {minArgs: 1, maxArgs: 1, onKeys: cmdType},
		"SET":      {minArgs: 2, maxArgs: unlimitedArgs, onKeys: cmdSet},
		"SETNX":    {minArgs: 2, maxArgs: 2, onKeys: cmdMSet(true)},
		"SETEX":    {minArgs: 3, maxArgs: 3, onKeys: cmdSetEx("EX")},
		"PSETEX":   {minArgs: 3, maxArgs: 3, onKeys: cmdSetEx("PX")},
		"GETSET":   {minArgs: 2, maxArgs: 2, onKeys: cmdGetSet},
		"MSET":     {minArgs: 2, maxArgs: unlimitedArgs, onKeys: cmdMSet(false)},
		"MSETNX":   {minArgs: 2, maxArgs: unlimitedArgs, onKeys: cmdMSet(true)},
		"INCR":     {minArgs: 1, maxArgs: 1, onKeys: cmdIncrBy(1)},
		"INCRBY":   {minArgs: 2, maxArgs: 2, onKeys: cmdIncrBy(1)},
		"DECR":     {minArgs: 1, maxArgs: 1, onKeys: cmdIncrBy(-1)},
		"DECRBY":   {minArgs: 2, maxArgs: 2, onKeys: cmdIncrBy(-1)},
		"DEL":      {minArgs: 1, maxArgs: unlimitedArgs, onKeys: cmdDel},
		"UNLINK":   {minArgs: 1, maxArgs: unlimitedArgs, onKeys: cmdDel},
		"GETDEL":   {minArgs: 1, maxArgs: 1, onKeys: cmdGetDel},
		"DELEX":    {minArgs: 1, maxArgs: 3, onKeys: cmdDelEx},
		"DELIFEQ":  {minArgs: 2, maxArgs: 2, onKeys: cmdDelIfEq},

		"EXPIRE":    {minArgs: 2, maxArgs: 4, onKeys: cmdExpire("EX")},
		"PEXPIRE":   {minArgs: 2, maxArgs: 4, onKeys: cmdExpire("PX")},
		"EXPIREAT":  {minArgs: 2, maxArgs: 4, onKeys: cmdExpire("EXAT")},
		"PEXPIREAT": {minArgs: 2, maxArgs: 4, onKeys: cmdExpire("PXAT")},
		"PERSIST":   {minArgs: 1, maxArgs: 1, onKeys: cmdPersist},
		"TTL":       {minArgs: 1, maxArgs: 1, onKeys: cmdTTL(1000)},
		"PTTL":      {minArgs: 1, maxArgs: 1, onKeys: cmdTTL(1)},
		"TIME":      {onKeys: cmdTime},

		"ZADD":             {minArgs: 3, maxArgs: unlimitedArgs, onKeys: sortedSetCommand(cmdZAdd)},
		"ZREM":             {minArgs: 2, maxArgs: unlimitedArgs, onKeys: sortedSetCommand(cmdZRem)},
		"ZREMRANGEBYSCORE": {minArgs: 3, maxArgs: 3, onKeys: sortedSetCommand(cmdZRemRangeByScore)},
		"ZSCORE":           {minArgs: 2, maxArgs: 2, onKeys: sortedSetCommand(cmdZScore)},
		"ZRANK":            {minArgs: 2, maxArgs: 2, onKeys: sortedSetCommand(cmdZRank)},
		"ZCARD":            {minArgs: 1, maxArgs: 1, onKeys: sortedSetCommand(cmdZCard)},
		"ZCOUNT":           {minArgs: 3, maxArgs: 3, onKeys: sortedSetCommand(cmdZCount)},
		"ZRANGE":           {minArgs: 3, maxArgs: unlimitedArgs, onKeys: sortedSetCommand(cmdZRange(false))},
		"ZREVRANGE":        {minArgs: 3, maxArgs: 4, onKeys: sortedSetCommand(cmdZRange(true))},

		"PING": {maxArgs: 1, onKeys: cmdPing},
		"ECHO": {minArgs: 1, maxArgs: 1, onKeys: cmdPing},

		"EVAL":    {minArgs: 2, maxArgs: unlimitedArgs, onScript: (*server).cmdEval},
		"EVALSHA": {minArgs: 2, maxArgs: unlimitedArgs, onScript: (*server).cmdEvalSHA},
		"SCRIPT":  {minArgs: 1, maxArgs: unlimitedArgs, onConnection: (*connection).cmdScript},

		"MULTI":   {bypassesMulti: true, onTransaction: (*connection).cmdMulti},
		"EXEC":    {bypassesMulti: true, onTransaction: (*connection).cmdExec},
		"DISCARD": {bypassesMulti: true, onTransaction: (*connection).cmdDiscard},
		"WATCH":   {minArgs: 1, maxArgs: unlimitedArgs, bypassesMulti: true, onConnection: (*connection).cmdWatch},
		"UNWATCH": {onTransaction: (*connection).cmdUnwatch},

		"HELLO":    {maxArgs: 6, onConnection: (*connection).cmdHello},
		"AUTH":     {minArgs: 1, maxArgs: 2, onConnection: (*connection).cmdAuth},
		"SELECT":   {minArgs: 1, maxArgs: 1, onConnection: (*connection).cmdSelect},
		"CLIENT":   {minArgs: 1, maxArgs: unlimitedArgs, onConnection: (*connection).cmdClient},
		"QUIT":     {maxArgs: unlimitedArgs, bypassesMulti: true, onConnection: (*connection).cmdQuit},
		"RESET":    {bypassesMulti: true, onConnection: (*connection).cmdReset},
		"INFO":     {maxArgs: unlimitedArgs, onConnection: (*connection).cmdInfo},
		"ROLE":     {onConnection: (*connection).cmdRole},
		"WAIT":     {minArgs: 2, maxArgs: 2, onConnection: (*connection).cmdWait},
		"SENTINEL": {minArgs: 1, maxArgs: unlimitedArgs, onConnection: (*connection).cmdSentinel},
	}
}

// lookup returns the spec of the command in words, or an error reply if the command is unknown or has the wrong number of
// arguments.
func (t commandTable) lookup(words []string) (commandSpec, resp.Reply) {
	c, known := t[strings.ToUpper(words[0])]
	switch n := len(words) - 1; {
	case !known:
		return c, unknownCommand(words[0])
	case n < c.minArgs || n > c.maxArgs:
		return c, wrongArgCount(words[0])
	}
	return c, nil
}

// unknownCommand returns the error reply for an unsupported command. Clients match the prefix "unknown command".
func unknownCommand(name string) resp.Reply {
	return resp.Errorf("unknown command '%.64s': Conch supports only the commands that lock libraries use", name)
}

func unknownSubcommand(name, sub string) resp.Reply {
	return resp.Errorf("unknown subcommand '%.64s' of %s: Conch supports only the commands that lock libraries use", sub, name)
}

func wrongArgCount(name string) resp.Reply {
	return resp.Errorf("wrong number of arguments for '%s' command", strings.ToLower(name))
}

// Error replies, with the same texts as in Redis.
const (
	errSyntax     = resp.Error("ERR syntax error")
	errNotInteger = resp.Error("ERR value is not an integer or out of range")
)

// parseInteger parses a decimal integer as strictly as Redis does, for example without leading zeros.
func parseInteger(text string) (n int64, ok bool) {
	n, err := strconv.ParseInt(text, 10, 64)
	return n, err == nil && strconv.FormatInt(n, 10) == text
}

func cmdPing(_ *view, args []string) resp.Reply {
	if len(args) == 0 {
		return resp.Status("PONG")
	}
	return resp.Bulk(args[0])
}
