package zookeeper

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/frontend/zookeeper/znode"
	"github.com/conch-lock/conch/testkit/tier"
)

var (
	firstSeed = flag.Uint64("zookeeper.seed", 1, "the first seed of TestResponsesToRandomRequestsMatchZooKeeper")
	seedCount = flag.Uint64("zookeeper.seeds", 20, "how many seeds TestResponsesToRandomRequestsMatchZooKeeper runs")
)

const stepsPerSeed = 250

// TestResponsesToRandomRequestsMatchZooKeeper sends the same random requests to ZooKeeper and to Conch, from two sessions, and compares
// every response and every watch event.
//
// The requests avoid the differences that docs/compatibility/zookeeper.md lists, and those between ZooKeeper 3.8 and
// 3.9. So odd seeds use watches, and even seeds use unreadable znodes and multis that change a znode several times.
func TestResponsesToRandomRequestsMatchZooKeeper(t *testing.T) {
	tier.Require(t, tier.Compat, "searches for differences with random requests")
	servers := [2]string{startZooKeeper(t), startConch(t, 3).Endpoints()[0]}
	for seed := *firstSeed; seed < *firstSeed+*seedCount; seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			d := &differentialRun{
				t:    t,
				Rand: rand.New(rand.NewPCG(seed, 0)), root: fmt.Sprint("/seed", seed), watches: seed%2 == 1,
			}
			for who := range d.sessions {
				for server, address := range servers {
					d.sessions[who][server] = &rawSession{t: t, address: address}
				}
				d.connectClient(who)
				defer d.sendToBoth(who, request{opClose})
			}
			d.sendToBoth(0, request{opCreate, d.root, "", znode.Open(), 0})
			for range stepsPerSeed {
				d.runStep()
			}
		})
	}
}

// differentialRun runs one seed against ZooKeeper and Conch.
type differentialRun struct {
	generator
	t        *testing.T
	sessions [2][2]*rawSession // Indexed by client, and then by server: 0 is ZooKeeper and 1 is Conch.
	history  []string
}

func (d *differentialRun) runStep() {
	who, ordered := d.IntN(2), true
	switch n := d.IntN(40); {
	case n == 0: // ZooKeeper deletes a session's ephemeral znodes in no defined order
		d.sendToBoth(who, request{opClose})
		for _, s := range d.sessions[who] {
			check(d.t, s.conn.Close())
			*s = rawSession{t: s.t, address: s.address}
		}
		d.connectClient(who)
		ordered = false
	case n == 1 && d.watches:
		d.reconnectClient(who)
	default:
		var requests []request
		for range 1 + d.IntN(2)*d.IntN(5) {
			q := d.randomRequest()
			requests = append(requests, q)
			if q[0] == opSetACL {
				break // ZooKeeper checks pipelined writes against the old ACL until the new ACL is committed
			}
		}
		d.sendToBoth(who, requests...)
	}
	for who := range d.sessions {
		d.compareResults(fmt.Sprint("events of client ", who), who, func(s *rawSession) []string {
			events := s.takeEvents()
			if !ordered {
				slices.Sort(events)
			}
			return events
		})
	}
}

// connectClient connects a client to both servers. Only client 0 authenticates.
func (d *differentialRun) connectClient(who int) {
	for _, s := range d.sessions[who] {
		s.connect()
	}
	if who == 0 {
		d.sendToBoth(who, request{opAuth, 0, znode.Digest, "ann:secret"})
	}
}

// reconnectClient makes a client miss some writes, and then restore its watches.
func (d *differentialRun) reconnectClient(who int) {
	seen := map[*rawSession]int64{}
	for _, s := range d.sessions[who] {
		seen[s] = s.zxid
		check(d.t, s.conn.Close())
	}
	d.sendToBoth(1-who, d.randomWrite(d.randomPath()), d.randomWrite(d.randomPath()), d.randomWrite(d.randomPath()))
	d.connectClient(who)
	data, exist, children := []string{d.randomPath()}, []string{d.randomPath()}, []string{d.randomPath()}
	d.compareResults(fmt.Sprint("client ", who, " reconnects with the watches ", data, exist, children), who, func(s *rawSession) []string {
		return s.roundTrip(request{opSetWatches, seen[s], data, exist, children})
	})
}

func (d *differentialRun) sendToBoth(who int, requests ...request) {
	if !d.t.Failed() {
		d.compareResults(fmt.Sprint("client ", who, " sends ", requests), who, func(s *rawSession) []string {
			return s.roundTrip(requests...)
		})
	}
}

// compareResults runs an action on both servers, and fails the test if the results differ.
func (d *differentialRun) compareResults(what string, who int, action func(*rawSession) []string) {
	want, got := action(d.sessions[who][0]), action(d.sessions[who][1])
	if !slices.Equal(got, want) {
		d.t.Fatalf("%s: Conch returned %q, want ZooKeeper's %q; the preceding steps:\n%s",
			what, got, want, strings.Join(d.history[max(0, len(d.history)-20):], "\n"))
	}
	if len(want) > 0 {
		d.history = append(d.history, fmt.Sprintf("%s: %q", what, want))
	}
}

// generator creates random requests on a small tree, so that the requests often conflict.
type generator struct {
	*rand.Rand
	root    string
	watches bool
}

func pick[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

func (g *generator) randomPath() string {
	return g.root + pick(g, "/a", "/a", "/b", "/b", "/c", "/a/x", "/a/x", "/a/y", "/b/x", "/a/x/z", "/a/x0000000001", "/b0000000004")
}

func (g *generator) randomVersion() int { return pick(g, -1, -1, -1, -1, 0, 0, 1, 2) }

func (g *generator) randomData() []byte {
	return pick(g, nil, []byte{}, []byte("one"), []byte("two\n\x00"))
}

func (g *generator) randomACL() znode.ACL {
	if g.IntN(5) > 0 {
		return znode.Open()
	}
	world := znode.Perms(g.IntN(int(znode.All) + 1))
	if g.watches {
		world |= znode.Read
	}
	everyone := znode.Entry{Perms: world, Scheme: znode.World, ID: "anyone"}
	return pick(g, znode.ACL{everyone, {Perms: znode.All, Scheme: znode.Auth}},
		znode.ACL{everyone, {Perms: znode.All, Scheme: znode.Digest, ID: znode.DigestOf("ann:secret")}},
		znode.ACL{}, znode.ACL{{Perms: znode.All, Scheme: znode.World, ID: "nobody"}})
}

// randomWrite returns a random operation that a multi may contain.
func (g *generator) randomWrite(path string) request {
	switch g.IntN(8) {
	case 0, 1, 2:
		return request{pick(g, opCreate, opCreate2), path, g.randomData(), g.randomACL(), pick(g, 0, 0, 0, 0, 0, 1, 1, 2, 3)}
	case 3, 4:
		return request{opSetData, path, g.randomData(), g.randomVersion()}
	}
	return request{opDelete, path, g.randomVersion()}
}

func (g *generator) randomRequest() request {
	path := g.randomPath()
	if g.IntN(8) == 0 {
		path = g.root
	}
	watch := g.watches && g.IntN(3) > 0
	switch n := g.IntN(20); {
	case n < 7:
		return g.randomWrite(pick(g, g.randomPath(), g.randomPath(), g.randomPath(), g.root+pick(g, "/p", "/p/x")))
	case n < 10:
		return g.randomMulti()
	case n == 10:
		return request{opSetACL, g.randomPath(), g.randomACL(), g.randomVersion()}
	case n == 11:
		return pick(g, request{opGetACL, path}, request{opCountBelow, path}, request{opGetEphemerals, g.root})
	case n == 12:
		return newMulti(opMultiRead, request{opGetData, path, false}, request{opGetChildren, g.randomPath(), false})
	case n == 13:
		return pick(g, request{opCreate, g.root + pick(g, "/", "/.", "/..", "/\x01"), "", znode.Open(), 0},
			request{opGetData, path + "/", false})
	case n == 14 && g.watches:
		return g.persistentWatch()
	case n < 17 && g.watches:
		return request{opExists, path, watch}
	}
	return request{pick(g, opGetData, opGetChildren, opGetChildren2), path, watch}
}

// persistentWatch adds or removes a persistent watch. ZooKeeper 3.8 keeps one kind of watch for each path and client,
// so these watches are on paths that have no one-time watches.
func (g *generator) persistentWatch() request {
	const persistent, recursive, anyKind = 0, 1, 3
	return pick(g, request{opAddWatch, "/", recursive}, request{opRemoveWatches, "/", anyKind},
		request{opAddWatch, g.root + "/p", persistent}, request{opRemoveWatches, g.root + "/p", anyKind})
}

func (g *generator) randomMulti() request {
	var parts []request
	used := map[string]bool{}
	for range g.IntN(5) {
		path := g.randomPath()
		if len(parts) > 0 && g.IntN(2) == 0 {
			path = parts[len(parts)-1][1].(string)
		}
		if g.IntN(6) == 0 {
			parts = append(parts, request{opCheck, path, g.randomVersion()})
		} else if !used[path] || !g.watches {
			part := g.randomWrite(path)
			if part[0] == opCreate2 { // ZooKeeper 3.8 treats it as opCreate
				part[0] = opCreate
			}
			parts, used[path] = append(parts, part), true
		}
	}
	return newMulti(opMulti, parts...)
}

func newMulti(op int, parts ...request) request {
	q := request{op}
	for _, part := range parts {
		q = append(q, part[0], false, -1, part[1:])
	}
	return append(q, -1, true, -1)
}
