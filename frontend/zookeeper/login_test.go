package zookeeper

import (
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend/frontendtest"
	"github.com/conch-lock/conch/frontend/zookeeper/tree"
	"github.com/conch-lock/conch/frontend/zookeeper/znode"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/testnet"
)

func TestACLsRestrictOtherClients(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n := startNode(t)
		ann, eve := openSession(t, n), openSession(t, n)
		own := znode.ACL{{Perms: znode.All, Scheme: znode.Auth}}
		ann.expectRejected([]any{opCreate, "/own", "", own, 0}, tree.InvalidACL)
		eve.mustSucceed(authOp("ann:guess"))
		if eve.zxid != 0 {
			t.Errorf("the response to addauth has zxid %d, want 0 because the client has not restored its watches yet", eve.zxid)
		}
		eve.mustSucceed([]any{opAddWatch, "/", 1}, []any{opAddWatch, "/own", 0})
		ann.mustSucceed(authOp("ann:secret"), []any{opCreate, "/own", "", own, 0}, createOp("/own/open", 0), setDataOp("/own", "", -1))
		for _, q := range [][]any{
			readPathOp(opGetData, "/own", false), readPathOp(opExists, "/own", false), readPathOp(opGetChildren, "/own", false),
			{opGetACL, "/own"}, {opGetAllChildrenNumber, "/own"},
			setDataOp("/own", "", -1), createOp("/own/b", 0), deleteOp("/own/open"), {opSetACL, "/own", znode.Open(), -1},
		} {
			eve.expectRejected(q, tree.NoAuth)
		}
		eve.expectEvents("created /own/open")
		ann.mustSucceed([]any{opSetACL, "/own", append(own, znode.Entry{Perms: znode.Read, Scheme: "world", ID: "anyone"}), 0})
		hidden, shown := parseACL(eve.mustSucceed([]any{opGetACL, "/own"})), parseACL(ann.mustSucceed([]any{opGetACL, "/own"}))
		if hidden[0].ID != "ann:x" || shown[0].ID != znode.DigestOf("ann:secret") {
			t.Errorf("getACL returned %v to a reader and %v to the owner, want the first IDs \"ann:x\" (masked) and %q",
				hidden, shown, znode.DigestOf("ann:secret"))
		}
		r := ann.mustSucceed([]any{opWhoAmI})
		if count := r.Int(); count != 2 {
			t.Errorf("whoAmI returned %d identities, want 2", count)
		} else if got, want := r.Text()+r.Text()+r.Text()+r.Text(), "ip127.0.0.1digestann"; got != want {
			t.Errorf("whoAmI returned the concatenated schemes and IDs %q, want %q", got, want)
		}
		eve.expectRejected([]any{opAuth, 0, "kerberos", "eve"}, tree.AuthFailed)
		eve.readUntilClosed()
	})
}

func TestRequestsNeedLoginAndPermissionWhenAuthIsOn(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	early := openSession(t, n)
	early.mustSucceed(createOp("/team", 0), createOp("/other", 0), createOp("/team/early", tree.Ephemeral))
	n.EnableAuth()
	n.Grant("ann", "client", "under zk/team")
	n.Grant("ann", "client", "exactly zk//team")
	ann := authOp("ann:" + frontendtest.Password)

	stranger := openSession(t, n)
	stranger.mustSucceed([]any{opPing})
	stranger.expectRejected(readPathOp(opGetData, "/team", false), tree.NoAuth)
	stranger.expectRejected(createOp("/team/a", 0), tree.NoAuth)
	stranger.expectRejected(authOp("ann:wrong"), tree.AuthFailed)
	stranger.readUntilClosed()
	if said := sendFourLetterCommand(t, n, "stat"); strings.Contains(said, "127.0.0.1") || !strings.Contains(said, "Node count: 0") {
		t.Errorf("stat returned %q to an unauthenticated client, want no client address and a node count of 0", said)
	}

	p := openSession(t, n)
	p.mustSucceed(ann, createOp("/team/e", tree.Ephemeral), readPathOp(opGetChildren, "/team", true),
		createOp("/team/box", tree.Container), createOp("/team/box/", tree.Sequential))
	p.sendRequests(createOp("/team/a", 0), createOp("/other/a", 0), createOp("/team/b", 0),
		readPathOp(opGetData, "/other", false), readPathOp(opGetData, "/team/b", false))
	for _, want := range []tree.Code{tree.OK, tree.NoAuth, tree.OK, tree.NoAuth, tree.OK} {
		p.expectResponse(want)
	}
	p.expectEvents("children /team")
	if p.statZnode("/team/e").Owner != p.session {
		t.Errorf("the ephemeral znode has owner %d, want session %d", p.statZnode("/team/e").Owner, p.session)
	}

	thief := sendConnect(t, n, p.connectRequest)
	thief.expectRejected(setDataOp("/team/e", "", -1), tree.SessionExpired)
	p = sendConnect(t, n, p.connectRequest)
	p.mustSucceed(authOp("admin:"+frontendtest.Password), authOp("any:"+n.Token("ann")),
		deleteOp("/team/box/0000000000"), []any{opGetEphemerals, "/"})
	p.expectRejected(createOp("/other/a", 0), tree.NoAuth) // The session belongs to ann.
	poll.Eventually(t, "the frontend to delete the container", func() bool { return !p.znodeExists("/team/box") })

	early = sendConnect(t, n, early.connectRequest) // opened while authentication was disabled
	early.mustSucceed(ann, createOp("/team/late", tree.Ephemeral), []any{opClose})
	n.Limit("zk/team/", &api.RightsAmounts{Keys: 1})
	p.expectRejected(createOp("/team/c", 0), tree.QuotaExceeded)
	p.mustSucceed(deleteOp("/team/a"))
	if p.znodeExists("/team/early") {
		t.Error("the ephemeral znode still exists after its session was closed")
	}
}
