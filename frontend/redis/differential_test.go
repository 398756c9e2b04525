package redis

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/frontend/redis/resp"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/programs"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

var (
	firstSeed = flag.Uint64("seed", 1, "first seed of the differential tests")
	seedCount = flag.Uint64("seeds", 0, "number of seeds of each differential test; 0 means the test's default")
)

// TestRandomCommandsGetSameRepliesAsFromRealRedis sends random commands to Conch and to a real Redis, alone and in pipelines, and
// compares the replies. Between pipelines, a second client changes keys.
func TestRandomCommandsGetSameRepliesAsFromRealRedis(t *testing.T) {
	tier.Require(t, tier.Compat, "compares thousands of random commands with redis-server")
	t.Parallel()
	conch, redis := startBoth(t)
	clients := [][2]*rawClient{{conch(), redis()}, {conch(), redis()}}
	forSeeds(t, 100, func(seed uint64, r *rand.Rand) {
		g := &commandGenerator{generator: generator{r}}
		var history []string
		send := func(client int, commands [][]string) {
			got, want := clients[client][0].sendPipeline(t, commands), clients[client][1].sendPipeline(t, commands)
			for i, words := range commands {
				history = append(history, fmt.Sprintf("client %d, %d of %d: %q → %s", client, i+1, len(commands), words, want[i]))
				if got[i] != want[i] {
					t.Fatalf("-seed %d: the last command returned %s on Conch, want %s as on Redis:\n%s",
						seed, got[i], want[i], strings.Join(history, "\n"))
				}
			}
		}
		send(0, g.resetCommands())
		for range 20 {
			send(0, g.randomCommands(pickRandom(g.generator, 1, 1, 3, 10, 40)))
			send(1, [][]string{g.keyCommand()})
		}
		send(0, g.dumpCommands())
	})
}

func forSeeds(t *testing.T, count uint64, test func(seed uint64, r *rand.Rand)) {
	if *seedCount > 0 {
		count = *seedCount
	}
	for seed := *firstSeed; seed < *firstSeed+count; seed++ {
		test(seed, rand.New(rand.NewPCG(seed, 0)))
	}
	t.Logf("seeds %d to %d agree", *firstSeed, *firstSeed+count-1)
}

// startBoth starts a Conch node and a redis-server, and returns functions that connect to them.
func startBoth(t *testing.T) (conch, redis func() *rawClient) {
	programs.Require(t, "redis-server")
	node := startNode(t)
	dir, err := os.MkdirTemp("", "redis") // the path of a socket must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	socket := filepath.Join(dir, "socket")
	server := exec.CommandContext(t.Context(), "redis-server", "--port", "0", "--unixsocket", socket, "--dir", dir, "--save", "")
	server.Env = []string{"LC_ALL=C"} // Lua compares strings by the locale
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Wait() })
	poll.Eventually(t, "the socket of redis-server", func() bool {
		conn, err := net.Dial("unix", socket)
		return err == nil && conn.Close() == nil
	})
	return func() *rawClient { return dialRaw(t, "tcp", node.ClientAddress()) }, func() *rawClient { return dialRaw(t, "unix", socket) }
}

// rawClient returns replies in a form that is the same for Conch and Redis.
type rawClient struct {
	conn net.Conn
	in   *bufio.Reader
}

func dialRaw(t *testing.T, network, address string) *rawClient {
	conn, err := net.Dial(network, address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return &rawClient{conn, bufio.NewReader(conn)}
}

// encodeCommands returns commands as a client sends them.
func encodeCommands(commands [][]string) (wire []byte) {
	for _, words := range commands {
		var list resp.Array
		for _, w := range words {
			list = append(list, resp.Bulk(w))
		}
		wire = resp.Append(wire, list, 2)
	}
	return wire
}

// sendPipeline sends commands in one write, and returns their replies.
func (c *rawClient) sendPipeline(t *testing.T, commands [][]string) (replies []string) {
	_ = c.conn.SetDeadline(time.Now().Add(testenv.Timeout)) // if this fails, the write fails too
	if _, err := c.conn.Write(encodeCommands(commands)); err != nil {
		t.Fatal(err)
	}
	for range commands {
		replies = append(replies, c.readReply(t))
	}
	return replies
}

// scriptTimedOut stands for Conch's reply to a script that ran into the time limit.
const scriptTimedOut = "-ERR timed out"

// readReply reads one reply. It keeps only the first word of an error, and rounds integers that look like a TTL.
func (c *rawClient) readReply(t *testing.T) string {
	line, err := c.in.ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	line = strings.TrimSuffix(line, "\r\n")
	n, _ := strconv.ParseInt(line[1:], 10, 64)
	switch kind := line[0]; {
	case kind == '-' && strings.Contains(line, "the script timed out"):
		return scriptTimedOut
	case kind == '-':
		line, _, _ = strings.Cut(line, " ")
	case kind == ':' && n > ttlStep/2 && n <= ttlStep*ttlSteps:
		return fmt.Sprintf("about %d s", (n+ttlStep/2)/ttlStep*ttlStep)
	case kind == '$' && n >= 0:
		b := make([]byte, n+2)
		if _, err := io.ReadFull(c.in, b); err != nil {
			t.Fatal(err)
		}
		return strconv.Quote(string(b[:n]))
	case kind == '*' && n >= 0:
		var elements []string
		for range n {
			elements = append(elements, c.readReply(t))
		}
		return "[" + strings.Join(elements, " ") + "]"
	}
	return line
}

// generator makes random choices.
type generator struct{ *rand.Rand }

func pickRandom[T any](g generator, choices ...T) T { return choices[g.IntN(len(choices))] }

// expandTemplate replaces each placeholder of a template, such as <key>, with the result of value for the placeholder's
// name.
func expandTemplate(template string, value func(name string) string) string {
	return placeholder.ReplaceAllStringFunc(template, func(p string) string { return value(p[1 : len(p)-1]) })
}

var placeholder = regexp.MustCompile(`<[a-z]+>`)
