package redis

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend"
	"github.com/conch-lock/conch/frontend/redis/resp"
	"github.com/conch-lock/conch/frontend/redis/script"
)

// Limits of a node's script cache. Clients resend a script that was evicted.
const (
	maxScripts     = 512
	maxScriptBytes = 1 << 20 // total size of the sources; a compiled script takes about 50 times as much memory
)

// scriptCache holds a node's compiled scripts. It also limits how many scripts run at once, so that a CPU stays free for the
// node's event loop.
type scriptCache struct {
	runSlots chan struct{} // semaphore with one element for each script that is being compiled or run

	mu          sync.Mutex
	byHash      map[string]cachedScript
	sourceBytes int
}

type cachedScript struct {
	*script.Script
	sourceBytes int
}

func newScriptCache() *scriptCache {
	return &scriptCache{runSlots: make(chan struct{}, min(max(runtime.GOMAXPROCS(0)/2, 1), 4)), byHash: map[string]cachedScript{}}
}

// find returns the cached script with the given SHA-1 hash, or nil.
func (s *scriptCache) find(hash string) *script.Script {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byHash[strings.ToLower(hash)].Script
}

// withRunSlot calls f as soon as the limit on concurrent scripts allows.
func (s *scriptCache) withRunSlot(ctx context.Context, f func() error) error {
	select {
	case s.runSlots <- struct{}{}:
		defer func() { <-s.runSlots }()
		return f()
	case <-ctx.Done():
		return fmt.Errorf("this node was busy with other scripts for %v; the script was not run", commandTimeout)
	}
}

// load returns the compiled script for source, compiling and caching it if needed.
func (s *scriptCache) load(ctx context.Context, source string) (compiled *script.Script, _ resp.Reply) {
	hash := script.Hash(source)
	compiled = s.find(hash)
	if compiled != nil {
		return compiled, nil
	}
	err := s.withRunSlot(ctx, func() (err error) {
		compiled, err = script.Compile(source)
		return err
	})
	if err != nil {
		return nil, resp.Errorf("Error compiling script: %.1024v", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sourceBytes += len(source) - s.byHash[hash].sourceBytes
	s.byHash[hash] = cachedScript{compiled, len(source)}
	for other, old := range s.byHash { // evict arbitrary scripts until the cache is within its limits
		if len(s.byHash) <= maxScripts && s.sourceBytes <= maxScriptBytes {
			break
		}
		if other != hash {
			s.sourceBytes -= old.sourceBytes
			delete(s.byHash, other)
		}
	}
	return compiled, nil
}

func (s *scriptCache) flush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.byHash)
	s.sourceBytes = 0
}

func (f *server) cmdEval(ctx context.Context, v *view, args []string) resp.Reply {
	return f.runScript(ctx, v, args[1:], func() (*script.Script, resp.Reply) { return f.scripts.load(ctx, args[0]) })
}

// cmdEvalSHA implements EVALSHA. It looks up the script only after the keys are read, because an earlier command in the batch
// may load the script.
func (f *server) cmdEvalSHA(ctx context.Context, v *view, args []string) resp.Reply {
	return f.runScript(ctx, v, args[1:], func() (*script.Script, resp.Reply) {
		return f.scripts.find(args[0]), resp.Error("NOSCRIPT No matching script. Please use EVAL.")
	})
}

// errKeyNotLoaded aborts a script that needs data which is not in the snapshot. The script is rerun after the data is read.
var errKeyNotLoaded = errors.New("a key has not been loaded yet")

// runScript runs a script. args has the number of keys, the keys, and the arguments. load returns the script, or nil and
// an error reply. It is called only after the cell has served a request of the client, and so has checked its
// permissions and quota.
func (f *server) runScript(ctx context.Context, v *view, args []string, load func() (*script.Script, resp.Reply)) resp.Reply {
	n, ok := parseInteger(args[0])
	switch {
	case !ok:
		return errNotInteger
	case n < 0:
		return resp.Errorf("Number of keys can't be negative")
	case n >= int64(len(args)):
		return resp.Errorf("Number of keys can't be greater than number of args")
	}
	keys, argv := args[1:1+n], args[1+n:]
	for _, name := range keys {
		v.get(name)
	}
	v.needsRead = v.needsRead || v.keys == nil
	if v.needsRead || v.limitErr != nil {
		return nil
	}
	compiled, reply := load()
	if compiled == nil {
		return reply
	}
	err := f.scripts.withRunSlot(ctx, func() (err error) {
		reply, err = compiled.Run(keys, argv, func(words []string) (resp.Reply, error) { return f.commands.runScriptCommand(v, words) })
		return err
	})
	if err != nil && err != errKeyNotLoaded {
		v.limitErr = err
	}
	return reply
}

// runScriptCommand executes a command that a script issues with redis.call or redis.pcall.
func (t commandTable) runScriptCommand(v *view, words []string) (resp.Reply, error) {
	spec, errReply := t.lookup(words)
	if errReply != nil {
		return errReply, nil
	}
	if spec.onKeys == nil {
		return resp.Errorf("the command '%s' is not allowed from scripts", words[0]), nil
	}
	reply := spec.onKeys(v, words[1:])
	if v.limitErr == nil && v.needsRead {
		return nil, errKeyNotLoaded
	}
	return reply, v.limitErr
}

func (c *connection) cmdScript(ctx context.Context, args []string) (resp.Reply, *api.Error) {
	if e := c.retryAfterLogin(ctx, func() *api.Error { return c.checkHasPermissions(ctx) }); e != nil {
		return nil, asNotApplied(e)
	}
	switch sub := strings.ToUpper(args[0]); {
	case sub == "LOAD" && len(args) == 2:
		if _, errReply := c.server.scripts.load(ctx, args[1]); errReply != nil {
			return errReply, nil
		}
		return resp.Bulk(script.Hash(args[1])), nil
	case sub == "EXISTS" && len(args) > 1:
		var list resp.Array
		for _, hash := range args[1:] {
			list = append(list, boolToInt(c.server.scripts.find(hash) != nil))
		}
		return list, nil
	case sub == "FLUSH":
		c.server.scripts.flush()
		return resp.OK, nil
	case sub == "LOAD" || sub == "EXISTS":
		return wrongArgCount("script|" + sub), nil
	}
	return unknownSubcommand("SCRIPT", args[0]), nil
}

// checkHasPermissions rejects a client that has no permissions at all. It guards commands that access no key, and so get no
// other check.
func (c *connection) checkHasPermissions(ctx context.Context) *api.Error {
	who, e := frontend.DoIdempotent[*api.WhoAmIResponse](ctx, c.client, &api.WhoAmIRequest{})
	if who.GetMode() == api.RightsMode_RIGHTS_ON && len(who.GetRules()) == 0 {
		return frontend.Errorf(api.Code_PERMISSION_DENIED, "%s has no permissions, and cannot run scripts", who.GetIdentity())
	}
	return e
}
