package zookeeper

import (
	"net"
	"testing"

	"github.com/conch-lock/conch/frontend/zookeeper/tree"
	"github.com/conch-lock/conch/frontend/zookeeper/znode"
)

// FuzzWire checks that every message gets a response, and that the connection stays open unless the request closes it.
func FuzzWire(f *testing.F) {
	for _, q := range [][]any{
		createOp("/a", 0), createOp("/a/", tree.EphemeralSequential), setDataOp("/a", "data", -1),
		deleteOp("/a"), readPathOp(opGetChildren2, "/", true), authOp("a:b"),
		{opCreateTTL, "/t", "", znode.Open(), tree.WithTTL, int64(5)},
		{opSetACL, "/a", znode.ACL{{Perms: 31, Scheme: "digest", ID: "a:b"}}, -1},
		multiOp(
			opMulti, createOp("/m", 0), createOp("/m/", tree.Sequential), []any{opCheck, "/m", 0},
			deleteOp("/m/0000000000"), deleteOp("/m"),
		),
		multiOp(opMultiRead, readPathOp(opGetData, znode.Config, true)), {opAddWatch, "/", 1},
		{opRemoveWatches, "/", 3}, {opGetAllChildrenNumber, "/"}, {opGetEphemerals, ""},
		{opSetWatches2, int64(-1), []string{"/a"}, []string{""}, []string{"/"}, []string{"/zookeeper"}, []string{"/a"}},
		{opSetWatches, int64(0), 1 << 30}, {},
	} {
		f.Add(encodeMessage(1, q)[4:])
	}
	if q := parseRequest(encodeMessage(1, createOp("/a", 0))[4:]); q.parseErr != nil || len(q.writes) != 1 {
		f.Fatalf("the valid create request was parsed with %d writes and the error %v, want 1 write and no error",
			len(q.writes), q.parseErr)
	}
	n := startNode(f)
	f.Fuzz(func(t *testing.T, body []byte) {
		_, _ = parseConnectRequest(body)
		if len(body) > maxMessageBytes {
			return
		}
		p := openSession(t, n)
		defer p.conn.(*net.TCPConn).SetLinger(0) // Otherwise, the fuzzer runs out of ports.
		p.writeBytes(encodeMessage(body)[4:])
		q := parseRequest(body)
		for q.xid != eventXid {
			if _, r := p.receiveMessage(); r != nil {
				break
			}
		}
		if q.op != opClose && q.op != opAuth && q.xid != eventXid {
			p.mustSucceed([]any{opClose})
		}
	})
}
