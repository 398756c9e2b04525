package zookeeper

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/watch"
	"github.com/conch-lock/conch/frontend/frontendtest"
	"github.com/conch-lock/conch/frontend/zookeeper/tree"
	"github.com/conch-lock/conch/frontend/zookeeper/znode"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/testnet"
	"github.com/conch-lock/conch/testkit/tier"
)

func TestOneTimeAndPersistentWatchesFire(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n := startNode(t)
		p, w := openSession(t, n), openSession(t, n)
		w.expectRejected(readPathOp(opExists, "/a", true), tree.NoNode)
		w.expectRejected(readPathOp(opGetData, "/b", true), tree.NoNode) // The failed read sets no watch.
		w.mustSucceed(readPathOp(opGetChildren, "/", true))
		p.mustSucceed(createOp("/a", 0), createOp("/b", 0), setDataOp("/a", "", -1))
		w.expectEvents("created /a", "children /")

		w.mustSucceed(readPathOp(opGetData, "/a", true), readPathOp(opGetChildren2, "/a", true),
			readPathOp(opGetData, "/b", true), readPathOp(opGetChildren, "/b", true))
		p.mustSucceed([]any{opSetACL, "/a", znode.Open(), -1}, deleteOp("/b"), createOp("/a/x", 0), setDataOp("/a", "", -1))
		w.expectEvents("deleted /b", "children /a", "set /a")

		w.mustSucceed(readPathOp(opGetData, "/a", true), readPathOp(opGetData, "/a/x", true))
		p.sendRequests(setDataOp("/a/x", "", -1), setDataOp("/a", "", -1)) // in one revision
		p.expectResponse(tree.OK)
		p.expectResponse(tree.OK)
		w.expectEvents("set /a/x", "set /a")

		w.mustSucceed([]any{opAddWatch, "/a", 0})
		p.mustSucceed(setDataOp("/a", "", -1), setDataOp("/a/x", "", -1), createOp("/a/x/y", 0), createOp("/a/z", 0),
			setDataOp("/a", "", -1))
		w.expectEvents("set /a", "children /a", "set /a")
		w.mustSucceed([]any{opAddWatch, "/", 1}, []any{opCheckWatches, "/a", 4}, []any{opRemoveWatches, "/a", 3})
		w.expectRejected([]any{opRemoveWatches, "/a", 3}, tree.NoWatcher)
		w.expectRejected([]any{opCheckWatches, "/", 2}, tree.NoWatcher)
		p.mustSucceed(deleteOp("/a/x/y"), setDataOp("/", "", -1), createOp("/a/e", tree.Ephemeral), []any{opClose})
		w.expectEvents("deleted /a/x/y", "set /", "created /a/e", "deleted /a/e")
	})
}

// TestWatchEventArrivesBeforeResponseWithNewerData checks that, while a znode changes constantly, a watch's event follows the response that
// set the watch and precedes any response with newer data.
func TestWatchEventArrivesBeforeResponseWithNewerData(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n := startNode(t)
		p, w := openSession(t, n), openSession(t, n)
		p.mustSucceed(createOp("/n", 0), setDataOp("/n", "0", -1))
		w.mustSucceed(readPathOp(opGetChildren, "/", true)) // This watch never fires, which keeps the node's change feed running.
		const writes = 300
		for i := range writes {
			p.sendRequests(setDataOp("/n", strconv.Itoa(i+1), -1))
		}
		for last := ""; last != strconv.Itoa(writes); {
			got := w.mustSucceed(readPathOp(opGetData, "/n", true)).Text()
			want := 0
			if last != "" && got != last {
				want = 1
			}
			if len(w.events) != want {
				t.Fatalf("between reading the values %q and %q the client got the watch events %q, want %d event(s)",
					last, got, w.events, want)
			}
			last, w.events = got, nil
		}
	})
}

func TestSetWatchesAfterReconnectReportsMissedChanges(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n := startNode(t)
		p, w := openSession(t, n), openSession(t, n)
		p.mustSucceed(createOp("/same", 0), createOp("/set", 0), createOp("/gone", 0), createOp("/members", 0),
			createOp("/members/a", tree.Ephemeral))
		w.expectEvents()
		seen := int64(w.zxid)
		p.mustSucceed(setDataOp("/set", "", -1), deleteOp("/gone"), createOp("/new", 0), []any{opClose})
		again := []any{
			opSetWatches2, seen, []string{"/same", "/set", "/gone"}, []string{"/new", "/later"},
			[]string{"/members", "/same"}, []string{"/set"}, []string{"/new"},
		}
		w = sendConnect(t, n, w.connectRequest)
		w.mustSucceed(again)
		w.expectEvents("set /set", "deleted /gone", "created /new", "children /members")
		w.mustSucceed(createOp("/later", 0), createOp("/same/a", 0), setDataOp("/same", "", -1),
			setDataOp("/set", "", -1), createOp("/new/a", 0))
		w.expectEvents("created /later", "children /same", "set /same", "set /set", "created /new/a")

		// Without the history, a watch of children may have missed something.
		frontendtest.Request[*api.CompactResponse](n, &api.CompactRequest{Revision: w.zxid})
		w = sendConnect(t, n, w.connectRequest)
		w.mustSucceed([]any{opSetWatches, seen, []string{"/members"}, []string{}, []string{"/members"}})
		w.expectEvents("children /members")
	})
}

// watchMissing sets watches on the missing znodes /0 to /count-1.
func (p *rawClient) watchMissing(count int) {
	p.t.Helper()
	paths := make([]string, count)
	for i := range paths {
		paths[i] = fmt.Sprint("/", i)
	}
	for part := range slices.Chunk(paths, 10_000) {
		p.mustSucceed([]any{opSetWatches, int64(1), []string{}, part, []string{}})
	}
}

// TestConnectionMayHaveMoreWatchesThanNativeAPIAllows checks that the watch limit of a native stream does not apply, and that
// watches end with their connection.
func TestConnectionMayHaveMoreWatchesThanNativeAPIAllows(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n := startNode(t)
		p := openSession(t, n)
		p.watchMissing(watch.MaxWatches + 1)
		p.mustSucceed(createOp("/0", 0), createOp(fmt.Sprint("/", watch.MaxWatches), 0))
		p.expectEvents("created /0", fmt.Sprint("created /", watch.MaxWatches))
		p.mustSucceed([]any{opClose})
		poll.Eventually(t, "the watches to end", func() bool {
			return strings.Contains(sendFourLetterCommand(t, n, "mntr"), "zk_watch_count\t0\n")
		})
	})
}

// TestWatchBeyondLimitClosesConnection checks that a watch beyond the limit closes the connection without a response, and that the
// session survives.
func TestWatchBeyondLimitClosesConnection(t *testing.T) {
	tier.Require(t, tier.Compat, "sets 250,000 watches")
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n := startNode(t)
		p := openSession(t, n)
		p.watchMissing(maxWatches)
		p.mustSucceed(createOp("/249999", tree.Ephemeral), readPathOp(opGetChildren, "/", true))
		p.expectEvents("created /249999")
		p.sendRequests(readPathOp(opGetData, "/", true))
		if said := p.readUntilClosed(); said != "" {
			t.Errorf("the read beyond the watch limit received %x, want the connection closed without a response", said)
		}
		if !sendConnect(t, n, p.connectRequest).znodeExists("/249999") {
			t.Error("the ephemeral znode /249999 is missing after reconnecting, want the session to survive the closed connection")
		}
	})
}

func TestWatchBeyondCountOrByteLimitIsRejected(t *testing.T) {
	for name, fill := range map[string]func(*connWatches){
		"connection":       func(ws *connWatches) { ws.usage.count.Store(maxWatches - 1) },
		"connection bytes": func(ws *connWatches) { ws.usage.bytes.Store(maxWatchBytes - 2) },
		"node":             func(ws *connWatches) { ws.conn.watchUsage.count.Store(maxNodeWatches - 1) },
		"node bytes":       func(ws *connWatches) { ws.conn.watchUsage.bytes.Store(maxNodeWatchBytes - 2) },
	} {
		ws := newWatches(&conn{server: &server{}})
		fill(ws)
		if err := errors.Join(ws.add(watchKey{"/a", dataWatch}, 1, nil), ws.add(watchKey{"/a", dataWatch}, 2, nil)); err != nil {
			t.Errorf("%s: the last watch within the limit was rejected: %v", name, err)
		}
		err := ws.add(watchKey{"/a", childWatch}, 2, nil)
		if _, answerable := toZooKeeperCode(err); !strings.Contains(fmt.Sprint(err), "too many watches") || answerable {
			t.Errorf("%s: a watch beyond the limit returned the error %v (has a ZooKeeper code: %t), want \"too many watches\" without a code",
				name, err, answerable)
		}
	}
}

// TestChangeReachesOnlyAffectedWatches checks that a change reaches only the connections whose watches it can affect.
func TestChangeReachesOnlyAffectedWatches(t *testing.T) {
	for _, test := range []struct {
		change znodeChange
		want   []watchKey
	}{
		{znodeChange{path: "/a/b", dataSet: true}, []watchKey{{"/a", recursiveWatch}}},
		{znodeChange{path: "/a/b", aclChanged: true}, nil},
		{znodeChange{path: "/a/b/c", created: true}, []watchKey{{"/a", recursiveWatch}}},
		{znodeChange{path: "/a/b", deleted: true}, []watchKey{{"/a", childWatch}, {"/a", persistentWatch}, {"/a", recursiveWatch}}},
		{znodeChange{path: "/a", dataSet: true}, []watchKey{{"/a", dataWatch}, {"/a", persistentWatch}, {"/a", recursiveWatch}}},
		{znodeChange{path: "/a", aclChanged: true}, []watchKey{{"/a", childWatch}, {"/a", persistentWatch}}},
		{znodeChange{path: "/ab", created: true}, nil},
		{znodeChange{path: "/", dataSet: true}, nil},
	} {
		f := &changeFeed{mu: new(sync.Mutex), subscribers: map[watchKey]map[*changeInbox]struct{}{}}
		var inboxes [numWatchModes]changeInbox
		for m := range numWatchModes {
			inboxes[m].feed = f
			inboxes[m].subscribe(watchKey{"/a", m})
		}
		f.dispatch(&test.change)
		var got []watchKey
		for m := range numWatchModes {
			if len(inboxes[m].changes) > 0 {
				got = append(got, watchKey{"/a", m})
			}
		}
		if !slices.Equal(got, test.want) {
			t.Errorf("the change %+v reaches the watches %v, want %v", test.change, got, test.want)
		}
	}
}

// TestACLHidesChildWatchEventsOnlyUntilAddAuth checks that an ACL hides the events of a child watch only until the client satisfies the
// ACL.
func TestACLHidesChildWatchEventsOnlyUntilAddAuth(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n := startNode(t)
		p, w := openSession(t, n), openSession(t, n)
		own := znode.ACL{{Perms: znode.All, Scheme: znode.Auth}}
		p.mustSucceed(authOp("ann:secret"), []any{opCreate, "/a", "", own, 0}, []any{opCreate, "/b", "", own, 0})
		w.mustSucceed([]any{opAddWatch, "/a", 0}, []any{opSetWatches, int64(p.zxid), []string{}, []string{}, []string{"/b"}})
		p.mustSucceed(createOp("/a/hidden", 0))
		w.expectEvents()
		w.mustSucceed(authOp("ann:secret"))
		p.mustSucceed(createOp("/a/x", 0), createOp("/b/x", 0))
		w.expectEvents("children /a", "children /b")
	})
}

// TestChildWatchIgnoresACLOfAChangeOlderThanTheWatch checks a child watch that is set while a change with an earlier ACL is queued.
func TestChildWatchIgnoresACLOfAChangeOlderThanTheWatch(t *testing.T) {
	ws := newWatches(&conn{server: &server{}})
	closed := znode.ACL{{Perms: znode.Write, Scheme: znode.World, ID: "anyone"}}
	err := errors.Join(ws.add(watchKey{"/a", childWatch}, 3, nil),
		ws.trigger(&znodeChange{revision: 2, path: "/a", acl: closed, dataSet: true}))
	if err != nil {
		t.Fatal(err)
	}
	if acl := ws.paths["/a"].denyingACL; acl != nil {
		t.Errorf("the new child watch is blocked by the outdated ACL %v, want no blocking ACL", acl)
	}
}

// TestWatchDeliversEventsOnlyWhileClientHasReadPermission checks that a client gets events only while it has the permission to read
// their keys.
func TestWatchDeliversEventsOnlyWhileClientHasReadPermission(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	openSession(t, n).mustSucceed(createOp("/team", 0), createOp("/team/a", 0))
	n.EnableAuth()
	n.Grant("ann", "client", "exactly zk//team")
	admin, ann := openSession(t, n), openSession(t, n)
	admin.mustSucceed(authOp("admin:" + frontendtest.Password))
	ann.mustSucceed(authOp("ann:" + frontendtest.Password))
	ann.expectRejected([]any{opAddWatch, "/team", 1}, tree.NoAuth)
	ann.mustSucceed([]any{opSetWatches2, int64(ann.zxid), []string{}, []string{}, []string{}, []string{"/team"}, []string{}})
	admin.mustSucceed(createOp("/team/b", 0))
	ann.expectEvents("set /team") // the rejected watch fires once, and is not set

	grant := &api.RightsItem{Item: &api.RightsItem_Grant{Grant: &api.RightsGrant{Identity: "ann", Role: "client", Names: "under zk/team"}}}
	frontendtest.Request[*api.ChangeRightsResponse](n, &api.ChangeRightsRequest{Changes: []*api.RightsChange{{Item: grant}}})
	ann.mustSucceed([]any{opAddWatch, "/team", 1})
	n.Grant("bob", "client", "under zk/other")
	admin.mustSucceed(createOp("/team/c", 0))
	ann.expectEvents("created /team/c")

	frontendtest.Request[*api.ChangeRightsResponse](n, &api.ChangeRightsRequest{Changes: []*api.RightsChange{{Item: grant, Remove: true}}})
	admin.mustSucceed(createOp("/team/secret", 0))
	if said := ann.readUntilClosed(); strings.Contains(said, "secret") {
		t.Errorf("a client that lost its permission received %q, want nothing about /team/secret", said)
	}
}
