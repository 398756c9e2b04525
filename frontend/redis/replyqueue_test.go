package redis

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/testnet"
	"github.com/conch-lock/conch/testkit/tier"
)

const echoBytes = 32 << 10

// writeEchoes writes a pipeline of ECHO commands with replies of about total bytes, and returns the number of commands.
func writeEchoes(t *testing.T, conn net.Conn, total int) (commands int) {
	if err := conn.SetDeadline(time.Now().Add(testenv.Timeout)); err != nil {
		t.Error(err)
	}
	command := fmt.Appendf(nil, "*2\r\n$4\r\nECHO\r\n$%d\r\n%s\r\n", echoBytes, bytes.Repeat([]byte("x"), echoBytes))
	for ; commands < total/echoBytes; commands++ {
		if _, err := conn.Write(command); err != nil {
			t.Errorf("writing ECHO command %d of the pipeline failed: %v", commands, err)
			break
		}
	}
	return commands
}

// readEchoes reads up to n replies to ECHO. It returns the number of replies read, and the first reply of another kind, if
// any.
func readEchoes(t *testing.T, in *bufio.Reader, n int) (echoes int, other string) {
	for ; echoes < n; echoes++ {
		line, err := in.ReadString('\n')
		if err != nil {
			t.Fatalf("reading the header of ECHO reply %d failed: %v", echoes, err)
		}
		if line != fmt.Sprintf("$%d\r\n", echoBytes) {
			return echoes, line
		}
		if _, err := in.Discard(echoBytes + 2); err != nil {
			t.Fatalf("reading the body of ECHO reply %d failed: %v", echoes, err)
		}
	}
	return echoes, ""
}

func TestPipelineWrittenBeforeAnyReadGetsAllReplies(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		conn := dialRedis(t, startNode(t)).Conn
		sent := writeEchoes(t, conn, maxUnreadBytes/2)
		if got, other := readEchoes(t, bufio.NewReader(conn), sent); got != sent {
			t.Errorf("the pipeline got %d ECHO replies and then the reply %q, want %d ECHO replies", got, other, sent)
		}
	})
}

func TestClientWithTooManyUnreadRepliesGetsErrorAndIsDisconnected(t *testing.T) {
	tier.Require(t, tier.CI, "it waits for a client that does not read")
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		conn := dialRedis(t, startNode(t)).Conn
		sent := writeEchoes(t, conn, 2*maxUnreadBytes)
		in := bufio.NewReader(conn)
		got, other := readEchoes(t, in, sent)
		if got*echoBytes < maxUnreadBytes-echoBytes || !strings.HasPrefix(other, "-ERR too many unread replies") {
			t.Errorf("got %d of %d ECHO replies and then %q, want at least %d and then an error about too many unread replies",
				got, sent, other, maxUnreadBytes/echoBytes-1)
		}
		if _, err := in.ReadByte(); err != io.EOF {
			t.Errorf("a read after the error reply returned %v, want EOF", err)
		}
	})
}

func TestPipelineLargerThanReplyBufferSucceedsIfClientKeepsReading(t *testing.T) {
	tier.Require(t, tier.CI, "it sends more than the limit")
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		conn := dialRedis(t, startNode(t)).Conn
		const total = 2 * maxUnreadBytes
		written := make(chan int)
		go func() { written <- writeEchoes(t, conn, total) }()
		got, other := readEchoes(t, bufio.NewReader(conn), total/echoBytes)
		if sent := <-written; got != sent {
			t.Errorf("the pipeline got %d ECHO replies and then the reply %q, want %d ECHO replies", got, other, sent)
		}
	})
}

func TestSlowlySentPipelineGetsAllRepliesDespiteWriteTimeout(t *testing.T) {
	tier.Require(t, tier.Compat, "it writes for longer than the write timeout")
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		conn := dialRedis(t, startNode(t)).Conn
		sent := writeEchoes(t, conn, maxUnreadBytes/2)
		pace := time.NewTicker(time.Second)
		defer pace.Stop()
		for range 13 {
			<-pace.C
			sent += writeEchoes(t, conn, echoBytes)
		}
		if got, other := readEchoes(t, bufio.NewReader(conn), sent); got != sent {
			t.Errorf("the slow pipeline got %d ECHO replies and then the reply %q, want %d ECHO replies", got, other, sent)
		}
	})
}

func TestFailedSocketWriteClosesTheConnection(t *testing.T) {
	node, client := net.Pipe()
	defer client.Close()
	if err := errors.Join(node.SetWriteDeadline(time.Now()), client.SetReadDeadline(time.Now().Add(testenv.Timeout))); err != nil {
		t.Fatal(err)
	}
	var unread atomic.Int64
	q := newReplyQueue(node, &unread)
	if err := q.add([]byte("+OK\r\n")); err != nil {
		t.Fatal(err)
	}
	q.wait()
	if _, err := client.Read(make([]byte, 1)); err != io.EOF || unread.Load() != 0 {
		t.Errorf("the client's read returned the error %v and %d bytes count as unread, want EOF and 0", err, unread.Load())
	}
}
