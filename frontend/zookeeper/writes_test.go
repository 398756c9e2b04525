package zookeeper

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend/frontendtest"
	"github.com/conch-lock/conch/frontend/zookeeper/tree"
	"github.com/conch-lock/conch/frontend/zookeeper/znode"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/testnet"
)

func TestZnodeOperationsReturnExpectedStatsAndErrorCodes(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n := startNode(t)
		p := openSession(t, n)
		p.mustSucceed(createOp("/a", tree.Persistent), []any{opCreate, "/a/none", []byte(nil), znode.Open(), 0},
			createOp("/a/e", tree.Ephemeral))
		for _, c := range []struct {
			q    []any
			want tree.Code
		}{
			{createOp("/a", 0), tree.NodeExists}, {createOp("/", 0), tree.NodeExists}, {createOp("/zookeeper", 0), tree.NodeExists},
			{createOp("/b/c", 0), tree.NoNode}, {createOp("/a/e/f", 0), tree.NoChildrenForEphemerals},
			{createOp("/zookeeper/quota/a", 0), tree.NoAuth},
			{createOp("/a/", 0), tree.BadArguments}, {createOp("a", 0), tree.BadArguments},
			{createOp("", 0), tree.BadArguments}, {createOp("/a//b", 0), tree.BadArguments},
			{createOp("/a/..", 0), tree.BadArguments}, {createOp("/a/\xff", 0), tree.BadArguments},
			{createOp("/"+strings.Repeat("x", znode.MaxPath), 0), tree.BadArguments},
			{createOp("/b", 7), tree.BadArguments}, {createOp("/b", tree.WithTTL), tree.BadArguments},
			{[]any{opCreate, "/b", "", znode.ACL{}, 0}, tree.InvalidACL},
			{[]any{opCreate, "/b", "", znode.ACL{{Perms: 1, Scheme: "sasl", ID: "x"}}, 0}, tree.InvalidACL},
			{deleteOp("/a"), tree.NotEmpty}, {deleteOp("/"), tree.BadArguments}, {deleteOp("/b"), tree.NoNode},
			{[]any{opDelete, "/a/e", 1}, tree.BadVersion},
			{setDataOp("/a", "", 1), tree.BadVersion}, {setDataOp("/b", "", -1), tree.NoNode},
			{setDataOp("/zookeeper/config", "", -1), tree.NoAuth},
			{readPathOp(opGetData, "/a/", true), tree.NoNode}, {[]any{opCreate, "/short"}, tree.MarshallingError},
			{[]any{opReconfig}, tree.Unimplemented}, {[]any{opSASL}, tree.Unimplemented}, {[]any{opcode(999)}, tree.Unimplemented},
		} {
			p.expectRejected(c.q, c.want)
		}
		none := p.mustSucceed(readPathOp(opGetData, "/a/none", false)).Bytes()
		empty := p.mustSucceed(readPathOp(opGetData, "/a", false)).Bytes()
		if none != nil || empty == nil {
			t.Errorf("null data is read as %#v and empty data as %#v, want nil and a non-nil slice", none, empty)
		}
		if got := p.mustSucceed(createOp("/a/", tree.Sequential)).Text(); got != "/a/0000000002" {
			t.Errorf("the third child is named %s, want /a/0000000002", got)
		}
		p.mustSucceed(deleteOp("/a/none"))
		pzxid := p.zxid
		s := decodeStat(p.mustSucceed(setDataOp("/a", "data", 0)))
		if read := p.statZnode("/a"); s != read {
			t.Errorf("setData returned the stat %+v and exists returned %+v, want the same", s, read)
		}
		if s.Version != 1 || s.Length != 4 {
			t.Errorf("/a has Version %d and Length %d, want 1 and 4", s.Version, s.Length)
		}
		if s.Cversion != 4 || s.Children != 2 {
			t.Errorf("/a has Cversion %d and %d children, want 4 and 2", s.Cversion, s.Children)
		}
		if s.Pzxid != pzxid || s.Mzxid != p.zxid {
			t.Errorf("/a has Pzxid %d and Mzxid %d, want %d and %d", s.Pzxid, s.Mzxid, pzxid, p.zxid)
		}
		if s.Ctime == 0 {
			t.Error("/a has Ctime 0, want its creation time")
		}
		s.Aversion++
		if got := decodeStat(p.mustSucceed([]any{opSetACL, "/a", znode.Open(), 0})); got != s {
			t.Errorf("setACL returned the stat %+v, want %+v", got, s)
		} else if read := p.statZnode("/a"); read != s {
			t.Errorf("exists returned the stat %+v after setACL, want %+v", read, s)
		}
		got := p.mustSucceed([]any{opGetEphemerals, "/a"}).Texts()
		if !slices.Equal(got, []string{"/a/e"}) || p.statZnode("/a/e").Owner != p.session {
			t.Errorf("the ephemeral znodes are %q and /a/e has owner %d, want only /a/e and %d", got, p.statZnode("/a/e").Owner, p.session)
		}
		if all := p.mustSucceed([]any{opGetAllChildrenNumber, "/"}).Int(); all != 6 {
			t.Errorf("getAllChildrenNumber of the root returned %d, want 6", all)
		}
		frontendtest.Request[*api.TxnResponse](n, &api.TxnRequest{
			Success: []*api.Op{{Op: &api.Op_Put{Put: &api.PutOp{Key: []byte("zk//plain"), Value: []byte("x\ny")}}}},
		})
		if got := p.mustSucceed(readPathOp(opGetData, "/plain", false)).Text(); got != "x\ny" {
			t.Errorf(`a key that another API wrote has the data %q, want "x\ny"`, got)
		} else if version := decodeStat(p.mustSucceed(setDataOp("/plain", "z", -1))).Version; version != 1 {
			t.Errorf("a key that another API wrote has Version %d after setData, want 1", version)
		}
		if got := p.mustSucceed(setDataOp("/", "root", 0), readPathOp(opGetChildren, "/", false)).
			Texts(); !slices.Equal(got, []string{"a", "plain", "zookeeper"}) || p.statZnode("/").Version != 1 {
			t.Errorf("the root has the children %q and the stat %+v, want a, plain and zookeeper, and version 1", got, p.statZnode("/"))
		}
	})
}

// TestPipelinedWritesAreOrderedAndBatched checks that pipelined writes get independent results, in order, and share few revisions.
func TestPipelinedWritesAreOrderedAndBatched(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		p := openSession(t, startNode(t))
		p.sendRequests(createOp("/q", 0), createOp("/q/a", 0), createOp("/q/a", 0), createOp("/x/y", 0),
			setDataOp("/q/a", "1", 0), setDataOp("/q/a", "2", 0), readPathOp(opGetData, "/q/a", false), deleteOp("/q/a"))
		for _, want := range []tree.Code{tree.OK, tree.OK, tree.NodeExists, tree.NoNode, tree.OK, tree.BadVersion} {
			p.expectResponse(want)
		}
		if got := p.expectResponse(tree.OK).Text(); got != "1" {
			t.Errorf("the read between the writes returned %q, want 1", got)
		}
		p.expectResponse(tree.OK)
		before := p.zxid
		p.sendRequests(slices.Repeat([][]any{createOp("/q/n", tree.Sequential)}, 300)...)
		for i := range 300 {
			if got, want := p.expectResponse(tree.OK).Text(), fmt.Sprintf("/q/n%010d", i+1); got != want {
				t.Fatalf("the sequential znode is named %s, want %s", got, want)
			}
		}
		if p.zxid-before > 30 || p.statZnode("/q").Children != 300 {
			t.Errorf("/q has %d children, created in %d revisions, want 300 children in at most 30 revisions",
				p.statZnode("/q").Children, p.zxid-before)
		}
	})
}

// TestConcurrentWritesGetUniqueVersionsAndSequenceNumbers checks that clients that concurrently write one znode, or create children of
// one parent, get each version and each sequence number exactly once.
func TestConcurrentWritesGetUniqueVersionsAndSequenceNumbers(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		nodes := frontendtest.Cluster(t, 3, Frontend("default"))
		var peers []*rawClient
		for i := range 6 {
			peers = append(peers, openSession(t, nodes[i%3]))
		}
		peers[0].mustSucceed(createOp("/r", 0))
		versions, names := map[int32]bool{}, map[string]bool{}
		for round := range 10 {
			for _, p := range peers {
				p.sendRequests(setDataOp("/r", "x", -1), createOp("/r/", tree.EphemeralSequential), createOp(fmt.Sprint("/once", round), 0))
			}
			created := 0
			for _, p := range peers {
				versions[decodeStat(p.expectResponse(tree.OK)).Version], names[p.expectResponse(tree.OK).Text()] = true, true
				if code, _ := p.receiveMessage(); code == tree.OK {
					created++
				}
			}
			if created != 1 {
				t.Fatalf("%d clients created the same znode, want 1", created)
			}
		}
		peers[0].expectEvents()
		if len(versions) != 60 || !versions[60] {
			t.Errorf("the writes returned the versions %v, want 60 distinct versions that include 60", versions)
		}
		if len(names) != 60 {
			t.Errorf("the sequential creates returned %d distinct names, want 60", len(names))
		}
		if s := peers[0].statZnode("/r"); s.Version != 60 || s.Cversion != 60 {
			t.Errorf("/r has Version %d and Cversion %d, want 60 and 60", s.Version, s.Cversion)
		}
	})
}

func TestMultiIsAtomicAndSeesItsOwnWrites(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n := startNode(t)
		p, w := openSession(t, n), openSession(t, n)
		codes := func(parts ...[]any) (list []tree.Code) {
			for r := p.mustSucceed(multiOp(opMulti, parts...)); opcode(r.Int()) == opError && !r.Bool(); r.Int() {
				list = append(list, tree.Code(r.Int()))
			}
			return list
		}
		got := codes(createOp("/m", 0), []any{opCheck, "/m", 1}, deleteOp("/m"))
		if !slices.Equal(got, []tree.Code{tree.OK, tree.BadVersion, tree.NotTried}) {
			t.Errorf("the failing multi returned the codes %d, want OK, BadVersion and NotTried", got)
		} else if p.znodeExists("/m") {
			t.Error("/m exists after the failing multi, want it not created")
		}
		// A znode that is created and deleted again counts in the parent's Cversion, and a later operation can refer to a sequential
		// znode.
		if got := codes(
			createOp("/m", 0), createOp("/m/a", 0), deleteOp("/m/a"), createOp("/m/s", tree.Sequential),
			setDataOp("/m/s0000000001", "x", 0), setDataOp("/m", "y", 0), setDataOp("/m", "z", 1),
		); got != nil {
			t.Fatalf("a valid multi failed with the codes %d", got)
		}
		parent := p.statZnode("/m")
		if parent.Version != 2 {
			t.Errorf("/m has Version %d, want 2", parent.Version)
		}
		if parent.Cversion != 3 || parent.Children != 1 {
			t.Errorf("/m has Cversion %d and %d children, want 3 and 1", parent.Cversion, parent.Children)
		}
		if got := p.statZnode("/m/s0000000001").Version; got != 1 {
			t.Errorf("the sequential child has Version %d, want 1", got)
		}
		w.mustSucceed([]any{opAddWatch, "/m", 1})
		codes(deleteOp("/m/s0000000001"), deleteOp("/m"), createOp("/m", 0), createOp("/m/s", tree.Sequential))
		born := p.zxid
		w.expectEvents("deleted /m/s0000000001", "deleted /m", "created /m", "created /m/s0000000000")
		s := decodeStat(p.mustSucceed(setDataOp("/m", "", -1)))
		if read := p.statZnode("/m"); s != read {
			t.Errorf("setData returned the stat %+v and exists returned %+v, want the same", s, read)
		}
		if s.Czxid != born {
			t.Errorf("the recreated znode has Czxid %d, want %d", s.Czxid, born)
		}
		if s.Version != 1 || s.Cversion != 1 {
			t.Errorf("the recreated znode has Version %d and Cversion %d, want 1 and 1", s.Version, s.Cversion)
		}
		p.mustSucceed(createOp("/m/s0000000002", 0))
		p.expectRejected(createOp("/m/s", tree.Sequential), tree.NodeExists)
		got = codes(createOp("/m/s", tree.Sequential), deleteOp("/none"))
		if !slices.Equal(got, []tree.Code{tree.NodeExists, tree.NotTried}) {
			t.Errorf("a multi whose sequential name is taken returned the codes %d, want NodeExists and NotTried", got)
		}
		p.mustSucceed(multiOp(opMulti), multiOp(opMulti, []any{opCheck, "/m", 1}))

		r := p.mustSucceed(multiOp(opMultiRead, readPathOp(opGetChildren, "/m", false), readPathOp(opGetData, "/none", false)))
		_, _, _, names := r.Int(), r.Bool(), r.Int(), r.Texts()
		if len(names) != 2 {
			t.Errorf("multiRead returned the children %q, want 2 children", names)
		}
		if got, want := [...]any{opcode(r.Int()), r.Bool(), tree.Code(r.Int())}, [...]any{opError, false, tree.NoNode}; got != want {
			t.Errorf("the multiRead result for the missing znode has the opcode, done flag and code %v, want %v", got, want)
		}
	})
}

func TestMultiAndMessageAreAcceptedOnlyUpToSizeLimits(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n := startNode(t)
		p := openSession(t, n)
		p.mustSucceed(createOp("/many", 0))
		var creates, deletes [][]any
		long := strings.Repeat("x", 300)
		for i := range maxMultiOps {
			creates, deletes = append(creates, createOp(fmt.Sprint("/many/", i), 0)), append(deletes, deleteOp(fmt.Sprint("/many/", i)))
		}
		p.mustSucceed(multiOp(opMulti, creates...))
		p.expectRejected(multiOp(opMulti, append(deletes, deleteOp("/many"))...), tree.BadArguments)
		p.mustSucceed(multiOp(opMulti, deletes...))
		if p.statZnode("/many").Children != 0 {
			t.Errorf("/many has %d children after all were deleted, want 0", p.statZnode("/many").Children)
		}
		for range 4 { // The names of these znodes exceed what one transaction can return.
			p.mustSucceed(multiOp(opMulti, slices.Repeat([][]any{createOp("/many/"+long, tree.Sequential)}, maxMultiOps)...))
		}
		if got := p.mustSucceed(readPathOp(opGetChildren, "/many", false)).Texts(); len(got) != 4*maxMultiOps {
			t.Errorf("getChildren returned %d children, want %d", len(got), 4*maxMultiOps)
		}
		big := strings.Repeat("x", maxMessageBytes-100)
		for _, path := range []string{"/1", "/2", "/3"} {
			p.mustSucceed(createOp(path, 0), setDataOp(path, big, -1))
		}
		p.sendRequests(readPathOp(opGetData, "/1", false), readPathOp(opGetData, "/2", false), readPathOp(opGetData, "/3", false))
		for range 3 {
			if got := p.expectResponse(tree.OK).Text(); got != big {
				t.Errorf("getData returned %d bytes that differ from the %d bytes written", len(got), len(big))
			}
		}
		p.writeBytes([]byte{0, 0x10, 0, 0})
		p.readUntilClosed()
	})
}

func TestEmptiedContainersAndExpiredChildlessTTLZnodesAreDeleted(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		p := openSession(t, startNode(t))
		ttl := func(path string, ms int64) []any { return []any{opCreateTTL, path, "", znode.Open(), tree.WithTTL, ms} }
		p.mustSucceed(createOp("/unused", tree.Container), createOp("/used", tree.Container), createOp("/used/a", 0),
			ttl("/long", 3_600_000), multiOp(opMulti, ttl("/parent", 1), createOp("/parent/a", 0)))
		p.mustSucceed(createOp("/emptied", tree.Container), createOp("/emptied/a", 0), deleteOp("/emptied/a"), ttl("/short", 1))
		poll.Eventually(t, "the deletion of /emptied and /short",
			func() bool { return !p.znodeExists("/emptied") && !p.znodeExists("/short") })
		got := p.mustSucceed(readPathOp(opGetChildren, "/", false)).Texts()
		if !slices.Equal(got, []string{"long", "parent", "unused", "used", "zookeeper"}) {
			t.Errorf("the remaining znodes are %q, want long, parent, unused, used and zookeeper", got)
		}
	})
}
