package frontends

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/tier"
)

// lockSettings configures a lock client. Several addresses are treated as Redis sentinels.
type lockSettings struct {
	Addresses      []string
	User, Password string
	Name           string // The name of the lock.
	Seconds        int    // The TTL of the lock.
}

func (s lockSettings) ttl() time.Duration { return time.Duration(s.Seconds) * time.Second }

// locker performs one step on a lock: "take", "extend" or "give". It returns "yes", "no", or "failed: " with the reason.
type locker func(step string) string

// lockerFactory creates a locker that uses one library, or skips the test.
type lockerFactory func(t *testing.T, s lockSettings) locker

var libraries = map[string]lockerFactory{
	"redis-py": pythonLocker, "redsync": withRedsync, "redislock": withRedislock,
	"redlock": nodeLocker("redlock"), "redis-semaphore's mutex": nodeLocker("mutex"),
	"redis-semaphore": nodeLocker("semaphore"), "node-redis": nodeLocker("node-redis"),
	"laravel": phpLocker("laravel", "php-illuminate-cache", "php-illuminate-redis"), "symfony": phpLocker("symfony", "php-symfony-lock"),
}

// startLockerProcess returns a locker that runs a driver in another language.
func startLockerProcess(t *testing.T, s lockSettings, program, file, name string) locker {
	text, err := json.Marshal(s)
	must(t, err)
	cmd := isolatedCommand(t, nil, program, file, name, string(text))
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // The end of the test has killed the process.
	lines := bufio.NewScanner(out)
	return func(step string) string {
		if _, err := fmt.Fprintln(in, step); err != nil || !lines.Scan() {
			return "failed: the process has ended"
		}
		return lines.Text()
	}
}

func pythonLocker(t *testing.T, s lockSettings) locker {
	tier.Require(t, tier.Compat, "runs redis-py")
	return startLockerProcess(t, s, programs.Path(t, "python3-redis"), "clients/lock.py", "redis-py")
}

func nodeLocker(name string) lockerFactory {
	return func(t *testing.T, s lockSettings) locker {
		requireNodeModule(t, "redlock")
		return startLockerProcess(t, s, "node", "clients/lock.mjs", name)
	}
}

func phpLocker(name string, packages ...string) lockerFactory {
	return func(t *testing.T, s lockSettings) locker {
		tier.Require(t, tier.Compat, "runs PHP")
		programs.Require(t, "php", "php-redis")
		programs.Require(t, packages...)
		return startLockerProcess(t, s, "php", "clients/lock.php", name)
	}
}

type silentLogger struct{}

func (silentLogger) Printf(context.Context, string, ...any) {}

func init() { redis.SetLogger(silentLogger{}) }

func goRedis(t *testing.T, s lockSettings) redis.UniversalClient {
	o := &redis.UniversalOptions{Addrs: s.Addresses, Username: s.User, Password: s.Password, ReadTimeout: 20 * time.Second}
	if len(s.Addresses) > 1 {
		o.MasterName = "locks"
	}
	c := redis.NewUniversalClient(o)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func stepResult(err error, refused bool) string {
	switch {
	case refused:
		return "no"
	case err != nil:
		return "failed: " + err.Error()
	}
	return "yes"
}

func withRedsync(t *testing.T, s lockSettings) locker {
	m := redsync.New(goredis.NewPool(goRedis(t, s))).NewMutex(s.Name, redsync.WithExpiry(s.ttl()), redsync.WithTimeoutFactor(0.5))
	return func(step string) string {
		if step == "take" {
			err := m.TryLock()
			return stepResult(err, errors.As(err, new(*redsync.ErrTaken)))
		}
		done, err := map[string]func() (bool, error){"extend": m.Extend, "give": m.Unlock}[step]()
		return stepResult(err, err == nil && !done)
	}
}

func withRedislock(t *testing.T, s lockSettings) locker {
	client := redislock.New(goRedis(t, s))
	var lock *redislock.Lock
	return func(step string) string {
		var err error
		switch step {
		case "take":
			lock, err = client.Obtain(t.Context(), s.Name, s.ttl(), nil)
		case "extend":
			err = lock.Refresh(t.Context(), 2*s.ttl(), nil)
			if err == nil {
				if left, _ := lock.TTL(t.Context()); left <= s.ttl() || left > 2*s.ttl() {
					err = fmt.Errorf("the TTL after Refresh is %v, want more than %v and at most %v", left, s.ttl(), 2*s.ttl())
				}
			}
		case "give":
			err = lock.Release(t.Context())
		}
		return stepResult(err, errors.Is(err, redislock.ErrNotObtained))
	}
}
