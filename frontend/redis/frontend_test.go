package redis

import (
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend"
	"github.com/conch-lock/conch/frontend/frontendtest"
	"github.com/conch-lock/conch/frontend/redis/resp"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/testnet"
)

func startNode(t *testing.T) *frontendtest.Node {
	return frontendtest.Start(t, Frontend("default"))
}

func dialRedis(t *testing.T, n *frontendtest.Node) *frontendtest.Redis {
	return frontendtest.DialRedis(t, "tcp", n.ClientAddress())
}

func expectNoSessions(t *testing.T, n *frontendtest.Node) {
	t.Helper()
	poll.Eventually(t, "all sessions without a key to end", func() bool {
		return !slices.ContainsFunc(n.Sessions(), func(s *api.SessionInfo) bool { return s.GetKeyCount() == 0 })
	})
}

func TestCommandRepliesMatchTranscript(t *testing.T) {
	t.Parallel()
	// The test runs in real time, because an endless script must time out.
	n := startNode(t)
	dialRedis(t, n).ExpectFile("testdata/commands.txt", true)
	if left := n.Keys(keyPrefix); len(left) > 0 {
		t.Errorf("the keys that remain after the commands are %v, want none", left)
	}
	expectNoSessions(t, n) // A leaked session could last for a month.
}

func TestKeysExpireNoEarlierThanTheirTTL(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n := startNode(t)
		c, began := dialRedis(t, n), time.Now()
		c.Expect("SET short a PX 1 → +OK", "SET extended a PX 3600000 → +OK", "PEXPIRE extended 700 → :1",
			"SET kept a EX 3600 → +OK")
		for _, key := range []struct {
			name  string
			least time.Duration
		}{{"short", 500 * time.Millisecond}, {"extended", 700 * time.Millisecond}} {
			poll.Eventually(t, "the expiry of the key "+key.name, func() bool { return c.Do("GET", key.name) == "$-1" })
			if took := time.Since(began); took < key.least {
				t.Errorf("the key %s expired after %v, want at least %v", key.name, took, key.least)
			}
		}
		if got := n.Value("redis/kept"); got != "a" {
			t.Errorf(`the stored value of redis/kept is %q, want "a"`, got)
		}
	})
}

// TestSETNXAndLuaScriptsAreAtomicAcrossNodes has clients of three nodes compete for a lock, and increment a counter in a Lua script.
func TestSETNXAndLuaScriptsAreAtomicAcrossNodes(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		nodes := frontendtest.Cluster(t, 3, Frontend("default"))
		const clients, rounds = 6, 5
		var mu sync.Mutex
		winners, counts := map[int]int{}, map[string]bool{}
		var all sync.WaitGroup
		for i := range clients {
			c := dialRedis(t, nodes[i%3])
			all.Go(func() {
				for round := range rounds {
					won := c.Do("SET", "lock"+strconv.Itoa(round), strconv.Itoa(i), "NX", "EX", "3600")
					count := c.Do("EVAL", "local n = (redis.call('get', 'n') or 0) + 1 redis.call('set', 'n', n) return n", "0")
					mu.Lock()
					counts[count] = true
					if won == "+OK" {
						winners[round]++
					}
					mu.Unlock()
				}
			})
		}
		all.Wait()
		for round := range rounds {
			if winners[round] != 1 {
				t.Errorf("SET NX of lock%d succeeded for %d clients, want exactly 1", round, winners[round])
			}
		}
		if len(counts) != clients*rounds {
			t.Errorf("the increments returned %d distinct values, want %d: %v", len(counts), clients*rounds, counts)
		}
		expectNoSessions(t, nodes[0])

		// A node without a quorum rejects the command, and closes the connection.
		c := dialRedis(t, nodes[0])
		c.Expect("WAIT 1 0 → :1")
		_, _ = nodes[1].Close(), nodes[2].Close()
		c.Expect("SET k v NX → -MASTERDOWN…", "PING → closed")
	})
}

func TestWatchAbortsExecAfterAnotherClientWrites(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n := startNode(t)
		a, b := dialRedis(t, n), dialRedis(t, n)
		a.Expect("WATCH lock → +OK", "MULTI → +OK", "SET lock a → +QUEUED")
		b.Expect("SET lock b → +OK")
		a.Expect("EXEC → *-1", "GET lock → $1 b")
	})
}

func TestDELKeepsSessionOfNativeClientThatOwnedTheKey(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n := startNode(t)
		s := frontendtest.Request[*api.OpenSessionResponse](n, &api.OpenSessionRequest{
			Nonce: []byte("0123456789abcdef"), TtlMs: 3_600_000,
		}).GetSession()
		frontendtest.Request[*api.TxnResponse](n, &api.TxnRequest{Success: []*api.Op{frontend.Put("redis/k", []byte("v"), s)}})
		// The connection closes only after its remaining work is done.
		dialRedis(t, n).Expect("DEL k → :1", "QUIT → +OK", "PING → closed")
		if len(n.Sessions()) != 1 {
			t.Errorf("the sessions after DEL are %v, want the other client's session to remain", n.Sessions())
		}
	})
}

func TestFragmentedCommandsWorkAndOversizedOrMalformedOnesAreRejected(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n := startNode(t)
		c := dialRedis(t, n)
		// Replies do not wait for the rest of the next command.
		for _, step := range [][2]string{
			{"*1\r\n$4\r\nPING\r\n*2\r\n$4\r\nECHO\r\n$1\r\na\r\n*1\r\n$4\r\nPI", "+PONG"}, {"", "$1 a"}, {"NG\r\n", "+PONG"},
		} {
			if _, err := io.WriteString(c, step[0]); err != nil {
				t.Fatal(err)
			}
			if got := c.Reply(); got != step[1] {
				t.Errorf("the reply after sending %q is %s, want %s", step[0], got, step[1])
			}
		}
		c.Expect("SET k "+strings.Repeat("v", 2<<20)+" → -ERR command too large…", "MULTI → +OK")
		for range maxTransactionCommands {
			c.Expect("PING → +QUEUED")
		}
		c.Expect("PING → -ERR transaction too large…", "EXEC → -EXECABORT…")
		c.Expect("SET k "+strings.Repeat("v", maxValueBytes)+" → +OK", "MGET"+strings.Repeat(" k", 100)+" → -ERR reply too large…")
		if _, err := io.WriteString(c, "*1\r\nPING\r\n"); err != nil {
			t.Fatal(err)
		}
		if got := c.Reply(); !strings.HasPrefix(got, "-ERR protocol error") {
			t.Errorf("the reply to malformed input is %s, want a protocol error", got)
		} else if got := c.Reply(); got != "closed" {
			t.Errorf("the reply after the protocol error is %s, want a closed connection", got)
		}

		idle := dialRedis(t, n)
		idle.Expect("PING → +PONG")
		if err := n.Stop(t.Context()); err != nil {
			t.Errorf("stopping the node returned the error %v, want no error", err)
		} else if got := idle.Reply(); got != "closed" {
			t.Errorf("the idle connection received %s after the node stopped, want it closed", got)
		}
	})
}

func TestInlineCommandsAreAcceptedAndHTTPRequestIsRejected(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n := startNode(t)
		for input, replies := range map[string][]string{
			"PING\r\n": {"+PONG"},
			"ping\n":   {"+PONG"},
			"AUTH old\r\nPING\r\ninfo persistence\r\nQUIT\r\n":  {"+OK", "+PONG", "$26 # Persistence loading:0", "+OK", "closed"},
			"*1\r\n$4\r\nPING\r\nSET k \"a b\"\r\nGETDEL k\r\n": {"+PONG", "+OK", "$3 a b"},
			"PING / HTTP/1.1\r\nHost: a\r\n\r\nSET k v\r\n": {
				"-ERR protocol error: expected a Redis command, got an HTTP request", "closed",
			},
		} {
			c := dialRedis(t, n)
			if _, err := io.WriteString(c, input); err != nil {
				t.Fatal(err)
			}
			for _, want := range replies {
				if got := c.Reply(); got != want {
					t.Errorf("the reply to %q is %s, want %s", input, got, want)
				}
			}
		}
	})
}

func TestCommandsNeedLoginAndPermissionWhenAuthIsOn(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	const secret = `"` + frontendtest.Password + `"`
	early := dialRedis(t, n)
	early.Expect("AUTH ann "+secret+" → +OK", "SET b/free 1 → +OK")
	n.EnableAuth()
	n.Grant("ann", "client", "under redis/a")
	n.Grant("default", "client", "under redis")
	early.Expect("SET a/lock ann NX EX 60 → +OK", "TTL a/lock → :60", "GET b/free → -NOPERM…",
		`EVAL "return redis.call('del', 'b/free')" 0 → -NOPERM…`)

	c := dialRedis(t, n)
	c.Expect("GET a/lock → -NOAUTH…", `EVAL "while true do end" 0 → -NOAUTH…`, `SCRIPT LOAD "return 1" → -NOAUTH…`,
		"AUTH ann wrong → -WRONGPASS…", "HELLO 3 AUTH none wrong → -WRONGPASS…", "GET a/lock → -NOAUTH…")
	c.Expect("AUTH "+secret+" → +OK", "SET a/lock other NX EX 60 → $-1", "TTL a/lock → -NOPERM the TTL of…",
		"DEL a/lock → :1", "RESET → +RESET", "GET b/free → -NOAUTH…")
	c.Expect("HELLO 3 AUTH any "+n.Token("ann")+" → %7…", "GET a/lock → _", "GET b/free → -NOPERM…")

	// The connections of a pool that connect at the same time share one login, so the password is hashed only once.
	n.Grant("pool", "client", "under redis")
	var all sync.WaitGroup
	for range 20 {
		c := dialRedis(t, n)
		all.Go(func() { c.Expect("AUTH pool " + secret + " → +OK") })
	}
	all.Wait()
	logins := frontendtest.Request[*api.ListRightsResponse](n, &api.ListRightsRequest{
		Items: api.RightsItems_RIGHTS_CREDENTIALS, Name: "pool",
	}).GetItems()
	if len(logins) != 1 {
		t.Fatalf("20 concurrent AUTH commands of one identity created %d login credentials, want 1", len(logins))
	}

	// A connection outlives its login.
	c.Expect("AUTH pool " + secret + " → +OK")
	frontendtest.Request[*api.ChangeRightsResponse](n, &api.ChangeRightsRequest{
		Changes: []*api.RightsChange{{Item: logins[0], Remove: true}},
	})
	n.Limit("pool", &api.RightsAmounts{Sessions: 1})
	for range 5 {
		c.Expect("SET q 1 NX EX 60 → +OK", "SET r 1 NX EX 60 → -ERR…", "DEL q r → :1")
	}
}

func TestScriptCacheStaysWithinLimits(t *testing.T) {
	s := newScriptCache()
	for i := range 2 * maxScripts {
		if _, refusal := s.load(t.Context(), "return "+strconv.Itoa(i)+strings.Repeat(" ", i%2*8000)); refusal != nil {
			t.Fatalf("loading script %d was rejected: %v", i, refusal)
		}
	}
	if n := len(s.byHash); n == 0 || n > maxScripts {
		t.Errorf("the cache holds %d scripts, want 1 to %d", n, maxScripts)
	}
	if s.sourceBytes > maxScriptBytes {
		t.Errorf("the cache holds %d bytes of scripts, want at most %d", s.sourceBytes, maxScriptBytes)
	}
}

// FuzzCommands checks that no key command panics, whatever its arguments are and whatever other clients have stored.
func FuzzCommands(f *testing.F) {
	for _, seed := range []string{"SET k v NX PX 1;GETRANGE k -9 9;INCR k", "ZADD k CH 1 a;ZREVRANGE k 0 -1 WITHSCORES;EXPIREAT k 5 LT"} {
		f.Add(seed, sortedSetMarker+"1 a\n")
	}
	const valid = "SET k v PX 1"
	f.Add(valid, "")
	commands := newCommandTable()
	f.Fuzz(func(t *testing.T, text, value string) {
		v := &view{
			readSet:   &readSet{},
			nowMillis: 1,
			keys:      map[string]storedKey{"redis/k": {value: value, revision: 1, session: 1, remainingMillis: 9}},
		}
		for line := range strings.SplitSeq(text, ";") {
			reply, _ := commands.runScriptCommand(v, strings.Split(line, " "))
			resp.Append(nil, reply, 3)
		}
		if text == valid && len(v.changes()) != 1 {
			t.Fatalf("the valid command %q made the changes %+v, want 1 change", valid, v.changes())
		}
		for _, e := range v.changes() {
			if !strings.HasPrefix(e.key, keyPrefix) {
				t.Errorf("a command changed the key %q, want the prefix %q", e.key, keyPrefix)
			}
			if e.ttlMillis < keepTTL {
				t.Errorf("the change %+v has a TTL of %d ms, want at least %d", e, e.ttlMillis, keepTTL)
			}
			if e.ttlMillis == keepTTL && e.stored.session == 0 {
				t.Errorf("the change %+v keeps the TTL of a key that has no session", e)
			}
		}
	})
}
