package zookeeper

import (
	"net"
	"testing"

	"github.com/conch-lock/conch/zookeeper/tree"
	"github.com/conch-lock/conch/zookeeper/znode"
)

// FuzzWire checks that every message gets a response, and that the connection stays open unless the request closes it.
func FuzzWire(f *testing.F) {
	for _, q := range [][]any{
		create("/a", 0), create("/a/", tree.EphemeralSequential), set("/a", "data", -1), remove("/a"), look(opGetChildren2, "/", true), auth("a:b"),
		{opCreateTTL, "/t", "", znode.Open(), tree.WithTTL, int64(5)}, {opSetACL, "/a", znode.ACL{{Perms: 31, Scheme: "digest", ID: "a:b"}}, -1},
		multi(opMulti, create("/m", 0), create("/m/", tree.Sequential), []any{opCheck, "/m", 0}, remove("/m/0000000000"), remove("/m")),
		multi(opMultiRead, look(opGetData, znode.Config, true)), {opAddWatch, "/", 1}, {opRemoveWatches, "/", 3}, {opGetAllChildrenNumber, "/"}, {opGetEphemerals, ""},
		{opSetWatches2, int64(-1), []string{"/a"}, []string{""}, []string{"/"}, []string{"/zookeeper"}, []string{"/a"}}, {opSetWatches, int64(0), 1 << 30}, {},
	} {
		f.Add(message(1, q)[4:])
	}
	if q := parseRequest(message(1, create("/a", 0))[4:]); q.parseErr != nil || len(q.writes) != 1 {
		f.Fatalf("the valid seed: %+v", q)
	}
	n := start(f)
	f.Fuzz(func(t *testing.T, body []byte) {
		_, _ = parseConnectRequest(body)
		if len(body) > maxMessageBytes {
			return
		}
		p := connect(t, n)
		defer p.conn.(*net.TCPConn).SetLinger(0) // or the ports run out
		p.write(message(body)[4:])
		q := parseRequest(body)
		for q.xid != eventXid {
			if _, r := p.receive(); r != nil {
				break
			}
		}
		if q.op != opClose && q.op != opAuth && q.xid != eventXid {
			p.must([]any{opClose})
		}
	})
}
