package script

import (
	"context"
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"time"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/parse"

	"github.com/conch-lock/conch/frontend/redis/resp"
)

// Limits on a script's source size, run time and memory.
const (
	MaxSource = 32 << 10
	MaxTime   = 100 * time.Millisecond
	MaxMemory = 32 << 20

	// A script of up to shortScriptInstructions instructions may run for shortScriptTimeout, so that a pause of the node does
	// not make a lock release time out.
	shortScriptInstructions = 4096
	shortScriptTimeout      = time.Second

	maxStringBytes  = resp.MaxBytes
	maxListElements = resp.MaxWords
	maxCallDepth    = 64
	maxPcallDepth   = 16 // each nested pcall has its own stack of maxCallDepth
	maxReplyBytes   = 1 << 20

	objectCostBytes  = maxListElements * 16 // the size of a full table, because one assignment can grow a table that far
	elementCostBytes = 128
)

// Script is a compiled script. Any number of goroutines may run it.
type Script struct{ proto *lua.FunctionProto }

// Hash returns the SHA-1 hash by which clients refer to a script.
func Hash(source string) string {
	sum := sha1.Sum([]byte(source))
	return hex.EncodeToString(sum[:])
}

// Compile checks and compiles a script.
func Compile(source string) (s *Script, err error) {
	if len(source) > MaxSource {
		return nil, fmt.Errorf("script too large: %d bytes (limit %d)", len(source), MaxSource)
	}
	defer func() {
		if p := recover(); p != nil { // gopher-lua rejects some scripts by panicking
			err = fmt.Errorf("%v", p)
		}
	}()
	if strings.HasPrefix(source, "#!lua") { // turn Redis 7's shebang line into a comment
		source = "--" + source
	}
	const name = "user_script"
	chunk, err := parse.Parse(strings.NewReader(source), name)
	if err != nil {
		return nil, errors.New(strings.TrimSpace(err.Error()))
	}
	var g rewriter
	chunk = g.rewriteBlock(chunk)
	if g.err != nil {
		return nil, g.err
	}
	proto, err := lua.Compile(chunk, name)
	if err != nil {
		return nil, err
	}
	return &Script{proto}, nil
}

// Call executes a Redis command for a script. An error aborts the script, and pcall cannot catch it.
type Call func(words []string) (resp.Reply, error)

// execution is the state of one run of a script. It is also the interpreter's context, which enforces the time limit.
type execution struct {
	context.Context
	lua        *lua.LState // the stack that is running: pcall starts a new one
	pcallDepth int         // calls of pcall in progress
	call       Call

	startedAt    time.Time
	instructions int
	chargedBytes int
	abortErr     error // why the script must stop; nil while it may continue
}

// closedChan is returned by Done to stop the interpreter.
var closedChan = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// Done implements [context.Context]. The interpreter calls it before each instruction, and it checks the time limit.
func (r *execution) Done() <-chan struct{} {
	r.instructions++
	if r.instructions%16 == 0 && r.abortErr == nil {
		if took := time.Since(r.startedAt); took > shortScriptTimeout || (took > MaxTime && r.instructions > shortScriptInstructions) {
			r.abortErr = fmt.Errorf("the script timed out after %v", MaxTime)
		}
	}
	if r.abortErr != nil {
		return closedChan
	}
	return nil
}

// Err returns the reason why the script was aborted, or nil.
func (r *execution) Err() error { return r.abortErr }

// abort stops the script from inside a library function. It does not return.
func (r *execution) abort(reason error) {
	r.abortErr = reason
	r.lua.RaiseError("%s", "ended")
}

// chargeMemory counts bytes against the script's memory limit. Large allocations are charged before they are made, and freed
// memory is never credited.
func (r *execution) chargeMemory(bytes int) {
	r.chargedBytes += bytes
	if r.chargedBytes > MaxMemory {
		r.abort(fmt.Errorf("the script exceeds its memory limit of %d MiB (each table or function counts as %d KiB)",
			MaxMemory>>20, objectCostBytes>>10))
	}
}

// chargeString checks and charges the size of a string that is about to be allocated.
func (r *execution) chargeString(bytes int) {
	if bytes > maxStringBytes {
		r.abort(fmt.Errorf("the script creates a string of more than %d bytes", maxStringBytes))
	}
	r.chargeMemory(bytes + 16)
}

// Run executes the script. A Lua error becomes an error reply. Run returns an error only if call does or a limit is exceeded,
// and the script's commands must then not be applied.
func (s *Script) Run(keys, args []string, call Call) (resp.Reply, error) {
	l := lua.NewState(lua.Options{
		SkipOpenLibs: true, CallStackSize: maxCallDepth, RegistrySize: 256, RegistryGrowStep: 512, RegistryMaxSize: maxListElements + 256,
	})
	defer l.Close()
	r := &execution{Context: context.Background(), lua: l, call: call}
	r.installGlobals(keys, args)
	r.startedAt = time.Now()
	l.SetContext(r)
	l.Push(l.NewFunctionFromProto(s.proto))
	err := l.PCall(0, 1, nil)
	if r.abortErr != nil {
		return nil, r.abortErr
	}
	if failure := (*lua.ApiError)(nil); errors.As(err, &failure) {
		if t, ok := failure.Object.(*lua.LTable); ok && t.RawGetString("err").Type() == lua.LTString {
			return resp.Error(t.RawGetString("err").String()), nil
		}
		return resp.Errorf("%.1024s", failure.Object.String()), nil
	}
	budget := maxReplyBytes
	reply := luaToReply(l.Get(-1), 0, &budget)
	if budget < 0 {
		return nil, fmt.Errorf("the script's reply exceeds %d bytes, or is nested more than %d levels deep", maxReplyBytes, maxCallDepth)
	}
	return reply, nil
}

// luaToReply converts a script's result to a reply, as Redis does. It subtracts the reply's size from budget, which becomes
// negative if the reply is too large.
func luaToReply(v lua.LValue, depth int, budget *int) resp.Reply {
	*budget -= 16
	if depth > maxCallDepth {
		*budget = -1
	}
	switch v := v.(type) {
	case lua.LString:
		*budget -= len(v)
		return resp.Bulk(v)
	case lua.LNumber:
		return resp.Int(v)
	case lua.LBool:
		if v {
			return resp.Int(1)
		}
	case *lua.LTable:
		if text, ok := v.RawGetString("err").(lua.LString); ok {
			*budget -= len(text)
			return resp.Error(text)
		}
		if text, ok := v.RawGetString("ok").(lua.LString); ok {
			*budget -= len(text)
			return resp.Status(text)
		}
		if n, ok := v.RawGetString("double").(lua.LNumber); ok {
			return resp.Double(n)
		}
		list := resp.Array{}
		if t, ok := v.RawGetString("map").(*lua.LTable); ok {
			for key, value := t.Next(lua.LNil); *budget >= 0 && key != lua.LNil; key, value = t.Next(key) {
				list = append(list, luaToReply(key, depth+1, budget), luaToReply(value, depth+1, budget))
			}
			return resp.Map(list)
		}
		if t, ok := v.RawGetString("set").(*lua.LTable); ok {
			for key, _ := t.Next(lua.LNil); *budget >= 0 && key != lua.LNil; key, _ = t.Next(key) {
				list = append(list, luaToReply(key, depth+1, budget))
			}
			return list
		}
		for i := 1; *budget >= 0 && v.RawGetInt(i) != lua.LNil; i++ {
			list = append(list, luaToReply(v.RawGetInt(i), depth+1, budget))
		}
		return list
	}
	return nil
}

// replyToLua converts a command's reply to a Lua value, as Redis does.
func (r *execution) replyToLua(reply resp.Reply) lua.LValue {
	var list []resp.Reply
	switch reply := reply.(type) {
	case resp.Status:
		return r.newReplyTable("ok", string(reply))
	case resp.Error:
		return r.newReplyTable("err", string(reply))
	case resp.Int:
		return lua.LNumber(reply)
	case resp.Bulk:
		r.chargeMemory(len(reply))
		return lua.LString(reply)
	case resp.Double:
		return lua.LString(reply.String())
	case resp.Array:
		list = reply
	case resp.Pairs:
		list = reply
	default:
		return lua.LFalse
	}
	r.chargeMemory(objectCostBytes)
	t := r.lua.CreateTable(len(list), 0)
	for _, x := range list {
		t.Append(r.replyToLua(x))
	}
	return t
}

// newReplyTable returns the Lua table that represents a status reply (tag "ok") or an error reply (tag "err").
func (r *execution) newReplyTable(tag, text string) *lua.LTable {
	r.chargeMemory(objectCostBytes + len(text))
	t := r.lua.CreateTable(0, 1)
	t.RawSetString(tag, lua.LString(text))
	return t
}
