package frontends

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"
)

// settings are those of a client. With several addresses it takes them for sentinels.
type settings struct {
	Addresses      []string
	User, Password string
	Name           string // of the lock
	Seconds        int    // for which it is taken
}

func (s settings) ttl() time.Duration { return time.Duration(s.Seconds) * time.Second }

// locker does a step, "take", "extend" or "give", once. It answers "yes", "no", or "failed: " and why.
type locker func(step string) string

// library makes lockers, or skips the test.
type library func(t *testing.T, s settings) locker

var libraries = map[string]library{
	"redis-py": inPython, "redsync": withRedsync, "redislock": withRedislock,
	"redlock": inNode("redlock"), "redis-semaphore's mutex": inNode("mutex"), "redis-semaphore": inNode("semaphore"), "node-redis": inNode("node-redis"),
	"laravel": inPHP("laravel", "Illuminate/Cache", "Illuminate/Redis"), "symfony": inPHP("symfony", "Symfony/Component/Lock"),
}

// process is a locker in another language.
func process(t *testing.T, s settings, program, file, name string) locker {
	text, err := json.Marshal(s)
	must(t, err)
	cmd := foreign(t, nil, program, file, name, string(text))
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test has killed it
	lines := bufio.NewScanner(out)
	return func(step string) string {
		if _, err := fmt.Fprintln(in, step); err != nil || !lines.Scan() {
			return "failed: the process has ended"
		}
		return lines.Text()
	}
}

func inPython(t *testing.T, s settings) locker {
	for _, python := range []string{"/usr/bin/python3", "python3"} { // the system's has the packages of the system
		if foreign(t, nil, python, "-c", "import redis").Run() == nil {
			return process(t, s, python, "clients/lock.py", "redis-py")
		}
	}
	lacking(t, "python3", "apt-get install python3-redis")
	return nil
}

func inNode(name string) library {
	return func(t *testing.T, s settings) locker {
		need(t, "node")
		if _, err := os.Stat("clients/node_modules/redlock"); err != nil {
			lacking(t, "node", "npm ci --prefix clients")
		}
		return process(t, s, "node", "clients/lock.mjs", name)
	}
}

func inPHP(name string, packages ...string) library {
	return func(t *testing.T, s settings) locker {
		check := "new Redis(); require '" + strings.Join(packages, "/autoload.php'; require '") + "/autoload.php';"
		if foreign(t, nil, "php", "-r", check).Run() != nil {
			lacking(t, "php", "apt-get install php-cli php-redis php-illuminate-cache php-illuminate-redis php-symfony-lock")
		}
		return process(t, s, "php", "clients/lock.php", name)
	}
}

type quiet struct{}

func (quiet) Printf(context.Context, string, ...any) {}

func init() { redis.SetLogger(quiet{}) }

func goRedis(t *testing.T, s settings) redis.UniversalClient {
	o := &redis.UniversalOptions{Addrs: s.Addresses, Username: s.User, Password: s.Password, ReadTimeout: 20 * time.Second}
	if len(s.Addresses) > 1 {
		o.MasterName = "locks"
	}
	c := redis.NewUniversalClient(o)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func answer(err error, refused bool) string {
	switch {
	case refused:
		return "no"
	case err != nil:
		return "failed: " + err.Error()
	}
	return "yes"
}

func withRedsync(t *testing.T, s settings) locker {
	m := redsync.New(goredis.NewPool(goRedis(t, s))).NewMutex(s.Name, redsync.WithExpiry(s.ttl()), redsync.WithTimeoutFactor(0.5))
	return func(step string) string {
		if step == "take" {
			err := m.TryLock()
			return answer(err, errors.As(err, new(*redsync.ErrTaken)))
		}
		done, err := map[string]func() (bool, error){"extend": m.Extend, "give": m.Unlock}[step]()
		return answer(err, err == nil && !done)
	}
}

func withRedislock(t *testing.T, s settings) locker {
	client := redislock.New(goRedis(t, s))
	var lock *redislock.Lock
	return func(step string) string {
		var err error
		switch step {
		case "take":
			lock, err = client.Obtain(t.Context(), s.Name, s.ttl(), nil)
		case "extend":
			if err = lock.Refresh(t.Context(), 2*s.ttl(), nil); err == nil {
				if left, _ := lock.TTL(t.Context()); left <= s.ttl() || left > 2*s.ttl() {
					err = fmt.Errorf("%v are left", left)
				}
			}
		case "give":
			err = lock.Release(t.Context())
		}
		return answer(err, errors.Is(err, redislock.ErrNotObtained))
	}
}
