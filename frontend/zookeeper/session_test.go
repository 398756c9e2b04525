package zookeeper

import (
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend/frontendtest"
	"github.com/conch-lock/conch/frontend/zookeeper/jute"
	"github.com/conch-lock/conch/frontend/zookeeper/tree"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/testnet"
)

func TestSessionResumesOnAnotherNodeUntilClosed(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		nodes := frontendtest.Cluster(t, 3, Frontend("default"))
		first := sendConnect(t, nodes[0], connectRequest{timeoutMillis: 600_000})
		first.mustSucceed(createOp("/e", tree.Ephemeral))
		if first.timeoutMillis != 60_000 || !first.hasReadOnlyFlag {
			t.Errorf("the connect response has a timeout of %d ms and read-only flag present = %t, want 60000 and true",
				first.timeoutMillis, first.hasReadOnlyFlag)
		}
		for _, wrong := range [][]byte{nil, make([]byte, 16), first.password[1:]} {
			p := sendConnect(t, nodes[1], connectRequest{timeoutMillis: 9000, session: first.session, password: wrong})
			if p.session != 0 || p.timeoutMillis != 0 {
				t.Errorf("resuming with the wrong password %x returned %+v, want session 0 and timeout 0", wrong, p.connectRequest)
			}
		}
		// A write from the previous connection must not take effect once the client has reconnected.
		second := sendConnect(t, nodes[1], first.connectRequest)
		first.sendRequests(createOp("/late", 0))
		if said := first.readUntilClosed(); said != "" {
			t.Errorf("the old connection received %q, want it closed without a response", said)
		}
		if second.session != first.session {
			t.Errorf("the new connection has session %d, want %d", second.session, first.session)
		}
		if !second.znodeExists("/e") {
			t.Error("the ephemeral znode /e is missing after the session was resumed")
		}
		third := sendConnect(t, nodes[1], first.connectRequest)
		second.readUntilClosed()
		third.expectEvents()
		if third.znodeExists("/late") {
			t.Error("/late exists, want the create from the session's replaced connection to have no effect")
		}
		third.mustSucceed(createOp("/f", tree.Ephemeral), []any{opClose})
		third.readUntilClosed()
		if p := sendConnect(t, nodes[2], first.connectRequest); p.session != 0 || len(nodes[0].Keys("zk//e")) != 0 {
			t.Errorf("resuming a closed session returned session %d and its ephemeral keys are %v, want 0 and none",
				p.session, nodes[0].Keys("zk//e"))
		}

		p := openSession(t, nodes[2])
		frontendtest.Request[*api.EndSessionResponse](nodes[0], &api.EndSessionRequest{Session: p.session})
		p.readUntilClosed()
	})
}

func TestSessionOfSilentClientExpires(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n := frontendtest.Start(t, NewFrontend(Config{Cell: "default", MinSessionTimeout: time.Second}))
		w := openSession(t, n)
		w.mustSucceed([]any{opAddWatch, "/e", 0})
		var welcome []byte
		for len(w.events) == 0 { // a busy machine can take the whole second before the node is created
			p := dialRaw(t, n)
			p.writeBytes(append(encodeMessage(0, int64(0), 1, int64(0), ""), encodeMessage(1, createOp("/e", tree.Ephemeral))...))
			welcome = []byte(p.readUntilClosed())
			poll.Eventually(t, "the session to end", func() bool { return len(n.Sessions()) == 1 })
			w.mustSucceed([]any{opSync, "/"})
		}
		w.expectEvents("created /e", "deleted /e")
		r := jute.NewReader(welcome)
		if got, want := [3]int32{r.Int(), r.Int(), r.Int()}, [3]int32{36, 0, 1000}; got != want {
			t.Errorf("the connect response has the length, protocol version and timeout %v, want %v", got, want)
		}
	})
}

func TestSessionTimeoutIsClampedAndKeptOnResume(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n := startNode(t)
		for requested, want := range map[int32]int32{-1: 4000, 1000: 4000, 4001: 4001, 60_001: 60_000} {
			p := sendConnect(t, n, connectRequest{timeoutMillis: requested})
			if p.timeoutMillis != want {
				t.Errorf("a client that requests a session timeout of %d ms gets %d ms, want %d", requested, p.timeoutMillis, want)
			}
		}
		p := sendConnect(t, n, connectRequest{timeoutMillis: 50_000})
		p.connectRequest.timeoutMillis = 9000
		if again := sendConnect(t, n, p.connectRequest); again.timeoutMillis != 50_000 {
			t.Errorf("the resumed session has a timeout of %d ms, want its original 50000", again.timeoutMillis)
		}
		password := []byte("sixteen  letters")
		old := frontendtest.Request[*api.OpenSessionResponse](n, &api.OpenSessionRequest{Nonce: password, TtlMs: 50_000})
		again := sendConnect(t, n, connectRequest{timeoutMillis: 50_000, session: old.GetSession(), password: password})
		if again.timeoutMillis != 50_000 {
			t.Errorf("a session that was opened through the native API resumes with a timeout of %d ms, want 50000", again.timeoutMillis)
		}
	})
}

// TestSessionLastsFullTimeoutAfterEachPingAndWrite checks that the cell keeps a session for the whole timeout after each ping and each
// write, without any further help from the client's node.
func TestSessionLastsFullTimeoutAfterEachPingAndWrite(t *testing.T) {
	t.Parallel()
	for name, request := range map[string][]any{"ping": {opPing}, "write": setDataOp("/", "", -1)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testnet.Run(t, func(t *testing.T) {
				n := startNode(t)
				p, began := openSession(t, n), time.Now()
				poll.Eventually(t, "several margins to pass", func() bool {
					sent := time.Now()
					p.mustSucceed(request)
					left := time.Duration(n.Sessions()[0].GetRemainingMs()) * time.Millisecond
					if want := time.Minute - time.Since(sent); left < want {
						t.Fatalf("after a %s the session has %v left, want at least %v", name, left, want)
					}
					return time.Since(began) > 2*expiryMargin
				})
			})
		})
	}
}

// TestNodeWithoutQuorumStopsAnsweringPings checks that a node without a quorum stops responding early enough for its client to notice
// before the session can expire.
func TestNodeWithoutQuorumStopsAnsweringPings(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		nodes := frontendtest.Cluster(t, 2, Frontend("default"))
		const timeout = 6 * time.Second
		p := sendConnect(t, nodes[0], connectRequest{timeoutMillis: int32(timeout.Milliseconds())})
		_ = nodes[1].Close()
		cut := time.Now()
		for answer := make([]byte, 64); ; time.Sleep(20 * time.Millisecond) {
			asked := time.Now()
			_, _ = p.conn.Write(encodeMessage(pingXid, opPing))
			if _, err := p.conn.Read(answer); err != nil {
				break
			}
			if asked.Sub(cut) > timeout/3 {
				t.Fatalf("a ping was answered %v after the quorum was lost, want no response after %v", asked.Sub(cut), timeout/3)
			}
		}
		p.readUntilClosed()
		poll.Eventually(t, "srvr to report that the node is not serving", func() bool {
			return sendFourLetterCommand(t, nodes[0], "srvr") == notServingMessage
		})
	})
}

func sendFourLetterCommand(t *testing.T, n *frontendtest.Node, word string) string {
	p := dialRaw(t, n)
	p.writeBytes([]byte(word))
	return p.readUntilClosed()
}

func TestFourLetterCommandsReportStatusOrSayUnsupported(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n := startNode(t)
		openSession(t, n).mustSucceed(createOp("/a", 0))
		for word, want := range map[string]string{
			"ruok": "imok", "isro": "rw", "envi": "zookeeper.version=3.9", "srvr": "Zxid: 0x2\nMode: standalone\n",
			"stat":   "Clients:\n /127.0.0.1:",
			"mntr\n": "zk_num_alive_connections\t1\n", "conf": "minSessionTimeout=4000\nmaxSessionTimeout=60000",
			"wchs": "wchs is not supported: see conch status", "a\x1b[m": `a\x1b[m is not`,
		} {
			if got := sendFourLetterCommand(t, n, word); !strings.Contains(got, want) {
				t.Errorf("the command %q returned %q, want it to contain %q", word, got, want)
			}
		}
	})
}
