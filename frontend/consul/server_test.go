package consul

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend/frontendtest"
	"github.com/conch-lock/conch/testkit/cachedlock"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/testnet"
)

type client struct {
	t          *testing.T
	url, token string
}

// startNode starts a node that accepts sessions without a TTL, which no test has to renew.
func startNode(t *testing.T) (*frontendtest.Node, client) {
	n := frontendtest.Start(t, NewFrontend(Config{Cell: "default", AllowNoTTL: true}))
	return n, client{t: t, url: "http://" + n.ClientAddress()}
}

// sendRequest sends a request, given as a method and a path below /v1/. It returns the status with the body, and the
// index.
func (c client) sendRequest(request, body string) (answer, index string) {
	method, path, _ := strings.Cut(request, " ")
	q, err := http.NewRequestWithContext(c.t.Context(), method, c.url+"/v1/"+path, strings.NewReader(body))
	if err != nil {
		return err.Error(), ""
	}
	q.Header.Set("X-Consul-Token", c.token)
	r, err := testnet.HTTPClient(c.t).Do(q)
	if err != nil {
		return err.Error(), ""
	}
	defer r.Body.Close()
	text, _ := io.ReadAll(r.Body) // a partial body fails the comparison
	return fmt.Sprintf("%d %s", r.StatusCode, text), r.Header.Get("X-Consul-Index")
}

// expectResponse checks that the response contains a text, and returns the index.
func (c client) expectResponse(request, body, want string) string {
	c.t.Helper()
	got, index := c.sendRequest(request, body)
	if !strings.Contains(got, want) {
		c.t.Fatalf("%.200s returned %.400s\nwant a response that contains %s", request, got, want)
	}
	return index
}

func (c client) createSession(body string) string {
	c.t.Helper()
	got, _ := c.sendRequest("PUT session/create", body)
	var s session
	if err := json.Unmarshal([]byte(strings.TrimPrefix(got, "200 ")), &s); err != nil || len(s.ID) != 36 {
		c.t.Fatalf("creating a session with the body %q returned %s, want 200 and an ID of 36 characters", body, got)
	}
	return s.ID
}

func (c client) getEntry(key string) (e kvEntry) {
	c.t.Helper()
	got, _ := c.sendRequest("GET kv/"+key, "")
	var list []kvEntry
	if err := json.Unmarshal([]byte(strings.TrimPrefix(got, "200 ")), &list); err != nil || len(list) != 1 {
		c.t.Fatalf("GET kv/%s returned %s, want 200 and one entry", key, got)
	}
	return list[0]
}

func TestKeysCanBePutReadListedAndDeleted(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n, c := startNode(t)
		c.expectResponse("GET kv/?keys", "", "200 []")
		c.expectResponse("GET kv/a/b", "", "404 ")
		c.expectResponse("PUT kv/a/b?cas=0", "one", "200 true")
		c.expectResponse("PUT kv/a/b?cas=0", "two", "200 false")
		if got := n.Value("consul/a/b"); got != "one" {
			t.Errorf("the stored value of consul/a/b is %q, want one", got)
		}
		index := c.expectResponse("GET kv/a/b", "", `[{"LockIndex":0,"Key":"a/b","Flags":0,"Value":"b25l","CreateIndex"`)
		c.expectResponse("PUT kv/a/b?flags=18446744073709551615&cas="+index, "two\n", "200 true")
		c.expectResponse("PUT kv/a/b?cas="+index, "three", "200 false")
		c.expectResponse("DELETE kv/a/b?cas="+index, "", "200 false")
		c.expectResponse("GET kv/a/b", "", `"Flags":18446744073709551615,"Value":"dHdvCg=="`)
		const odd = headerPrefix + "flags 1 token 2\nx"
		c.expectResponse("PUT kv/a/c/d", odd, "true")
		c.expectResponse("GET kv/a/c/d?raw", "", "200 "+odd)
		c.expectResponse("PUT kv/a/c/e", "", "true")
		c.expectResponse("PUT kv/ab", "", "true")
		c.expectResponse("GET kv/a/c/e?recurse", "", `"Value":null`)
		c.expectResponse("GET kv/a?keys", "", `["a/b","a/c/d","a/c/e","ab"]`)
		c.expectResponse("GET kv/a/?keys&separator=/", "", `["a/b","a/c/"]`)
		c.expectResponse("DELETE kv/a/?recurse", "", "200 true")
		c.expectResponse("DELETE kv/a/b?cas=7", "", "200 true")
		c.expectResponse("GET kv/a/?recurse", "", "404 ")
		c.expectResponse("GET kv/?keys", "", `["ab"]`)
		if got := n.Audited("delete"); len(got) != 1 {
			t.Errorf("the audit log has %d deletions, want 1: %v", len(got), got)
		}

		for i := range 5 { // more than one page of keys
			c.expectResponse(fmt.Sprint("PUT kv/large/", i), strings.Repeat("x", maxValueBytes), "true")
		}
		c.expectResponse("GET kv/large/?recurse", "", `"Key":"large/4"`)
	})
}

func TestInvalidRequestsAreRejected(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		_, c := startNode(t)
		s := c.createSession("")
		for _, bad := range [][3]string{
			{"GET kv/", "", "400 Missing key name"},
			{"PUT kv/", "", "400 Missing key name"},
			{"DELETE kv/", "", "400 Missing key name"},
			{"PUT kv/a?flags=-1", "", "400 invalid parameter flags"},
			{"PUT kv/a?cas=1&acquire=x", "", "400 Conflicting flags"},
			{"GET kv/a?index=x", "", "400 invalid parameter index"},
			{"GET kv/a?index=1&wait=x", "", "400 Invalid wait time"},
			{"PUT kv/a", strings.Repeat("x", maxValueBytes+1), "413 "},
			{"PUT kv/a?acquire=", "", "500 missing session"},
			{"PUT kv/a?acquire=00000000-0000-0001-" + s[19:], "", "500 invalid session"}, // a session of an earlier cell
			{"PUT kv/" + strings.Repeat("k", 600) + "?acquire=" + s, "", "400 "},
			{"PUT session/renew/x", "", "404 Session id 'x' not found"},
			{"PUT session/create", "{", "400 Request decode failed"},
			{"PUT session/create", `{"TTL":"25h"}`, "400 Invalid Session TTL"},
			{"PUT session/create", `{"LockDelay":"-1s"}`, "400 Invalid LockDelay"},
			{"PUT session/create", `{"Behavior":"keep"}`, "400 Invalid Behavior"},
			{"PUT session/create", `{"Checks":["web"]}`, "400 sessions with health checks"},
			{"GET catalog/services", "", "501 GET /v1/catalog/services is not supported"},
		} {
			c.expectResponse(bad[0], bad[1], bad[2])
		}
	})
}

func TestLockIsExclusiveUntilReleaseDeleteOrSessionEnd(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n, c := startNode(t)
		a := c.createSession(`{"Name":"a","Node":"db-1","TTL":"1h","LockDelay":60,"Checks":["serfHealth"]}`)
		b := c.createSession(`{"lockdelay":"0s","Behavior":"delete"}`)
		c.expectResponse("PUT session/renew/"+a, "", `"Name":"a","Node":"db-1","LockDelay":60000000000,"Behavior":"release","TTL":"1h"`)
		c.expectResponse("GET session/list", "", b)
		c.expectResponse("PUT kv/lock?acquire="+a, "a", "200 true")
		first := c.getEntry("lock")
		c.expectResponse("PUT kv/lock?acquire="+a, "again", "200 true")
		c.expectResponse("PUT kv/lock?acquire="+b, "b", "200 false")
		c.expectResponse("PUT kv/lock?release="+b, "b", "200 false")
		c.expectResponse("PUT kv/lock", "plain", "200 true")
		held := c.getEntry("lock")
		if held.Session != a || held.LockIndex != first.LockIndex {
			t.Errorf("the held key has session %q and LockIndex %d, want %q and %d", held.Session, held.LockIndex, a, first.LockIndex)
		}
		if string(held.Value) != "plain" {
			t.Errorf("the held key has the value %q after a plain write, want plain", held.Value)
		}
		c.expectResponse("PUT kv/lock?release="+a, "done", "200 true")
		if e := c.getEntry("lock"); e.Session != "" || string(e.Value) != "done" {
			t.Errorf("the released key has session %q and value %q, want no session and the value done", e.Session, e.Value)
		}

		// Deleting a key releases its lock, without a lock delay.
		for _, how := range []string{"lock", "lo?recurse"} {
			c.expectResponse("PUT kv/lock?acquire="+a, "", "200 true")
			c.expectResponse("DELETE kv/"+how, "", "200 true")
			c.expectResponse("PUT kv/lock?acquire="+b, "", "200 true")
			c.expectResponse("PUT kv/lock?release="+b, "", "200 true")
		}
		if e := c.getEntry("lock"); e.LockIndex <= first.LockIndex {
			t.Errorf("LockIndex is %d after further acquires, want more than %d", e.LockIndex, first.LockIndex)
		}

		// The end of a session releases or deletes its keys, and starts its lock delay.
		c.expectResponse("PUT kv/delayed?acquire="+a, "", "200 true")
		c.expectResponse("PUT session/destroy/"+a, "", "200 true")
		c.expectResponse("GET session/info/"+a, "", "200 []")
		c.expectResponse("PUT session/renew/"+a, "", "404 ")
		c.expectResponse("PUT kv/delayed?acquire="+b, "", "200 false")
		c.expectResponse("PUT kv/gone?acquire="+b, "", "200 true")
		c.expectResponse("PUT kv/gone", "plain", "200 true")
		c.expectResponse("PUT session/destroy/"+b, "", "200 true")
		c.expectResponse("GET kv/?keys", "", `["delayed","lock"]`)
		if e := c.getEntry("delayed"); e.Session != "" || len(n.Sessions()) > 0 {
			t.Errorf("after both sessions were destroyed, the key has session %q and the sessions are %v, want none",
				e.Session, n.Sessions())
		}
	})
}

// TestSessionStillWorksAfter400AcquiresAndReleases checks that a session keeps working through many acquires and releases, although it
// can store only 1,024 unacknowledged responses.
func TestSessionStillWorksAfter400AcquiresAndReleases(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		_, c := startNode(t)
		s := c.createSession("")
		var all sync.WaitGroup
		for i := range 16 {
			all.Go(func() {
				for range 25 {
					for _, how := range []string{"acquire", "release"} {
						if got, _ := c.sendRequest(fmt.Sprintf("PUT kv/%d?%s=%s", i, how, s), ""); got != "200 true" {
							t.Errorf("%s of key %d returned %s, want 200 true", how, i, got)
							return
						}
					}
				}
			})
		}
		all.Wait()
	})
}

// TestLockCachedByGoClientIsAcquiredOnlyIfIdle checks that a lock that a Go client has cached can be acquired if and only if the lock is
// idle.
func TestLockCachedByGoClientIsAcquiredOnlyIfIdle(t *testing.T) {
	t.Parallel()
	// The test runs in real time, because obtainLock retries without a pause while the clock stands exactly at its deadline.
	n, c := startNode(t)
	s := c.createSession(`{"TTL":"1h"}`)
	cachedlock.Hold(t, n.ClientAddress(), "consul/used")
	c.expectResponse("PUT kv/used?acquire="+s, "a", "200 false")
	if err := cachedlock.Hold(t, n.ClientAddress(), "consul/idle").Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.expectResponse("PUT kv/idle?acquire="+s, "a", "200 true")
}

func TestOnlyOneConcurrentAcquireSucceeds(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		_, c := startNode(t)
		answers := make([]string, 8)
		var all sync.WaitGroup
		for i := range answers {
			s := c.createSession("")
			all.Go(func() {
				answers[i], _ = c.sendRequest("PUT kv/lock?acquire="+s, "")
			})
		}
		all.Wait()
		slices.Sort(answers)
		if want := append(slices.Repeat([]string{"200 false"}, 7), "200 true"); !slices.Equal(answers, want) {
			t.Errorf("the concurrent acquires returned %q, want %q", answers, want)
		}
	})
}

func TestBlockingQueriesWaitForChangeAndUnrenewedSessionExpires(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n, c := startNode(t)
		// after starts a blocking query, makes a change, and checks that the query's response contains a text.
		after := func(read string, change func(), want string) {
			t.Helper()
			index, answer := c.expectResponse("GET "+read, "", ""), make(chan string, 1)
			c.expectResponse("PUT kv/other", "", "true")
			began := time.Now()
			again := c.expectResponse("GET "+read+"&wait=50ms&index="+index, "", "")
			if again != index || time.Since(began) < 50*time.Millisecond {
				t.Errorf("the query %s without a change returned index %s after %v, want %s after at least 50ms",
					read, again, time.Since(began), index)
			}
			go func() {
				got, _ := c.sendRequest("GET "+read+"&index="+index, "")
				answer <- got
			}()
			change()
			if got := <-answer; !strings.Contains(got, want) {
				t.Errorf("the blocking query %s returned %s, want a response that contains %s", read, got, want)
			}
			c.expectResponse("GET "+read+"&index="+index, "", want) // The change happened before the query.
		}
		s := c.createSession(`{"LockDelay":"0s"}`)
		after("kv/a/k?", func() { c.expectResponse("PUT kv/a/k", "", "true") }, `"Key":"a/k"`)
		after("kv/a/?recurse", func() { c.expectResponse("DELETE kv/a/k", "", "true") }, "404 ")
		c.expectResponse("PUT kv/a/k?acquire="+s, "", "true")
		after("kv/a/k?", func() { c.expectResponse("PUT session/destroy/"+s, "", "true") }, `null,"CreateIndex"`)

		// A blocking query returns at once if its index is not in the history.
		revision := frontendtest.Request[*api.StatusResponse](n, &api.StatusRequest{}).GetRevision()
		frontendtest.Request[*api.CompactResponse](n, &api.CompactRequest{Revision: revision})
		for _, read := range []string{"kv/a/?recurse&index=1", "kv/a/?keys&index=99999", "kv/a/k?index=99999"} {
			c.expectResponse("GET "+read, "", "a/k")
		}

		began := time.Now()
		short := c.createSession(`{"TTL":"1s"}`)
		poll.Eventually(t, "the end of a session that is not renewed", func() bool {
			got, _ := c.sendRequest("GET session/info/"+short, "")
			return got == "200 []"
		})
		if took := time.Since(began); took < 2*time.Second {
			t.Errorf("a session with a TTL of 1s expired after %v, want at least 2s", took)
		}
	})
}

func TestBlockingQueryFailsWhenQuorumIsLost(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		nodes := frontendtest.Cluster(t, 3, Frontend("default"))
		c, other := client{t: t, url: "http://" + nodes[0].ClientAddress()}, client{t: t, url: "http://" + nodes[1].ClientAddress()}
		s := c.createSession(`{"TTL":"1h"}`)
		other.expectResponse("PUT kv/lock?acquire="+s, "", "200 true")
		other.expectResponse("PUT session/renew/"+s, "", s)
		index, answer := c.expectResponse("GET kv/lock", "", s), make(chan string, 1)
		go func() {
			got, _ := c.sendRequest("GET kv/lock?index="+index, "")
			answer <- got
		}()
		c.expectResponse("GET kv/lock?wait=50ms&index="+index, "", s)
		_, _ = nodes[1].Close(), nodes[2].Close()
		if got := <-answer; !strings.HasPrefix(got, "500 ") {
			t.Errorf("a blocking query on a node without a quorum returned %s, want status 500", got)
		}
	})
}

func TestRequestsNeedValidTokenAndPermissionWhenAuthIsOn(t *testing.T) {
	t.Parallel()
	n, stranger := startNode(t)
	stranger.token = "b1gs33cr3t-of-the-old-consul"
	stranger.expectResponse("PUT kv/b/k", "", "200 true")
	n.EnableAuth()
	n.Grant("ann", "client", "under consul/a")
	n.Grant("bob", "client", "under consul/a")
	ann, bob, admin := stranger, stranger, stranger
	ann.token, bob.token, admin.token = n.Token("ann"), n.Token("bob"), n.Token("admin")
	stranger.expectResponse("GET kv/b/k", "", "403 ACL not found")
	stranger.token = ""
	for _, request := range []string{"GET kv/b/k", "GET kv/b/?recurse&index=1", "PUT kv/b/k", "DELETE kv/?recurse", "GET session/list"} {
		stranger.expectResponse(request, "", "403 Permission denied")
		ann.expectResponse(request, "", "403 Permission denied")
	}
	stranger.expectResponse("PUT session/create", "", "403 ")
	s := ann.createSession(`{"LockDelay":"0s"}`)
	stranger.expectResponse("PUT kv/a/k?token="+ann.token+"&acquire="+s, "", "200 true")
	bob.expectResponse("PUT kv/a/j?acquire="+s, "", "500 invalid session")
	bob.expectResponse("PUT kv/a/k?release="+s, "", "200 false")
	bob.expectResponse("PUT session/renew/"+s, "", "404 ")
	bob.sendRequest("PUT session/destroy/"+s, "")
	bob.expectResponse("GET kv/a/k", "", s)
	admin.expectResponse("DELETE kv/a/k", "", "200 true")

	// A write that a quota rejects leaves no lock behind.
	n.Limit("consul/a/", &api.RightsAmounts{KeyBytes: 100})
	ann.expectResponse("PUT kv/a/k?acquire="+s, strings.Repeat("x", 200), "429 ")
	bob.expectResponse("PUT kv/a/k?acquire="+bob.createSession(""), "", "200 true")
	admin.expectResponse("PUT session/destroy/"+s, "", "200 true")
	if broken, ended := n.Audited("break"), n.Audited("force-end"); !slices.Equal(broken, []string{"admin consul/a/k"}) || len(ended) != 1 {
		t.Errorf("the audit log has the lock breaks %q and the ended sessions %q, want [\"admin consul/a/k\"] and 1 ended session",
			broken, ended)
	}
}
