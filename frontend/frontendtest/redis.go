package frontendtest

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/testnet"
)

// Redis is a connection that shows replies as they are on the wire, with spaces for line ends.
type Redis struct {
	net.Conn
	t  testing.TB
	in *bufio.Reader
}

// DialRedis returns a connection that ends with its test.
func DialRedis(t testing.TB, network, address string) *Redis {
	t.Helper()
	var conn net.Conn
	var err error
	if network == "tcp" {
		conn, err = testnet.Dial(t, address)
	} else {
		conn, err = net.Dial(network, address)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return &Redis{Conn: conn, t: t, in: bufio.NewReader(conn)}
}

// Do sends a command and returns its reply.
func (c *Redis) Do(words ...string) string {
	text := fmt.Sprintf("*%d\r\n", len(words))
	for _, w := range words {
		text += fmt.Sprintf("$%d\r\n%s\r\n", len(w), w)
	}
	if _, err := io.WriteString(c, text); err != nil {
		return "closed"
	}
	return c.Reply()
}

// Reply returns the next reply, or "closed".
func (c *Redis) Reply() string {
	_ = c.SetReadDeadline(time.Now().Add(testenv.Timeout)) // or the read fails
	line, err := c.in.ReadString('\n')
	if err != nil {
		return "closed"
	}
	line = strings.TrimSuffix(line, "\r\n")
	n, _ := strconv.Atoi(line[1:])
	switch line[0] {
	case '$':
		if n >= 0 {
			b := make([]byte, n+2)
			if _, err := io.ReadFull(c.in, b); err != nil {
				return "closed"
			}
			line += " " + strings.ReplaceAll(string(b), "\r\n", " ")
		}
	case '%':
		n *= 2
		fallthrough
	case '*':
		for range n {
			line += " " + c.Reply()
		}
	}
	return strings.TrimSpace(line)
}

var word = regexp.MustCompile(`"(\\.|[^"\\])*"|\S+`)

// Expect sends the command of a line such as `GET "a b" → $1 c`, and compares the reply. … stands for any rest.
func (c *Redis) Expect(lines ...string) {
	c.t.Helper()
	for _, line := range lines {
		command, want, _ := strings.Cut(line, " → ")
		words := word.FindAllString(command, -1)
		for i, w := range words {
			if plain, err := strconv.Unquote(w); err == nil {
				words[i] = plain
			}
		}
		got := c.Do(words...)
		begin, open := strings.CutSuffix(want, "…")
		if got != want && !(open && strings.HasPrefix(got, begin)) && !sameSeconds(command, got, want) {
			c.t.Errorf("%.200s\n got %.300s\nwant %s", command, got, want)
		}
	}
}

// sameSeconds allows for the time that passes on a busy machine before a TTL is read.
func sameSeconds(command, got, want string) bool {
	a, _ := strconv.Atoi(strings.TrimPrefix(got, ":"))
	b, _ := strconv.Atoi(strings.TrimPrefix(want, ":"))
	return strings.Contains(strings.ToLower(command), "ttl") && b >= 30 && a <= b && a > b-20
}

// ExpectFile calls Expect for the lines of a file. Those behind "conch: " are sent only if the server is Conch.
func (c *Redis) ExpectFile(path string, conch bool) {
	c.t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		c.t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		line, own := strings.CutPrefix(strings.TrimSpace(line), "conch: ")
		if line != "" && line[0] != '#' && (conch || !own) {
			c.Expect(line)
		}
	}
}
