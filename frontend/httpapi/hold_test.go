package httpapi

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/testnet"
)

// TestLockIsHeldWhileConnectionIsOpen checks that a lock is held for as long as its HTTP connection is open, even beyond the TTL, and
// that the next waiter gets the lock as soon as the connection closes.
func TestLockIsHeldWhileConnectionIsOpen(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		_, node := newNode(t)
		lock := node + "/locks/jobs%2Fbackup"
		first := follow(t, "POST", lock+"?ttlMs=1500&labels=host=web1")
		granted := first.expect("granted")
		if granted["token"] != "1" || fmt.Sprint(granted["names"]) != "[jobs/backup]" {
			t.Errorf("the first granted event is %v, want token 1 for jobs/backup", granted)
		}
		second := follow(t, "POST", lock+"?ttlMs=1500")
		if queued := second.expect("queued"); queued["position"] != 1.0 {
			t.Errorf("the queued event is %v, want position 1", queued)
		}
		status, refusal := call(t, "POST", lock+"?try", "")
		if status != http.StatusConflict || refusal["code"] != "HELD" {
			t.Errorf("trying the held lock returned %d %v, want 409 with code HELD", status, refusal)
		}
		if refusal["token"] != 1.0 || fmt.Sprint(refusal["holder_labels"]) != "map[host:web1]" {
			t.Errorf("the rejection is %v, want the holder's token 1 and label host=web1", refusal)
		}
		// Three heartbeats take one TTL.
		for alive := 0; alive < 4; {
			if !first.lines.Scan() {
				t.Fatalf("the holder's stream ended after %d heartbeats (error: %v), want at least 4", alive, first.lines.Err())
			}
			if first.lines.Text() == ": alive" {
				alive++
			}
		}
		_, shown := call(t, "GET", lock, "")
		if !strings.Contains(fmt.Sprint(shown), "token:1") || !strings.Contains(fmt.Sprint(shown), "waiterCount:1") {
			t.Errorf("the lock after one TTL is %v, want token 1 and 1 waiter", shown)
		}
		first.close()
		if granted := second.expect("granted"); granted["token"] != "2" ||
			fmt.Sprint(granted["predecessor"].(map[string]any)["ended"]) != "END_CLOSED" {
			t.Errorf("the second granted event is %v, want token 2 and a predecessor that ended with END_CLOSED", granted)
		}
		second.close()
		poll.Eventually(t, "the lock to be free", func() bool {
			status, _ := call(t, "GET", lock, "")
			return status == http.StatusNotFound
		})
	})
}

// TestAnyOfLockRequestGetsTheFreeLockAndDeadlockIsRejected checks that a connection gets the first free lock of several, and is denied a
// lock that its caller holds.
func TestAnyOfLockRequestGetsTheFreeLockAndDeadlockIsRejected(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		_, node := newNode(t)
		poll.Eventually(t, "feature level 4", func() bool {
			_, status := call(t, "POST", node+"/conch.v1.Conch/Status", "{}")
			level, _ := status["level"].(float64)
			return level >= 4
		})
		first := follow(t, "POST", node+"/locks/a").expect("granted")
		if granted := follow(t, "POST", node+"/locks/a?or=c&or=b").expect("granted"); fmt.Sprint(granted["names"]) != "[b]" {
			t.Errorf("the granted event is %v, want only lock b", granted)
		}
		for query, code := range map[string]string{
			fmt.Sprint("under=99&under=", first["token"]): "DEADLOCK", "or=b&try": "HELD", "or=a": "INVALID_ARGUMENT",
			"under=x": "INVALID_ARGUMENT", "keep": "INVALID_ARGUMENT",
		} {
			if status, refusal := call(t, "POST", node+"/locks/a?"+query, ""); status < 400 || refusal["code"] != code {
				t.Errorf("POST /locks/a?%s returned %d %v, want an error status with code %s", query, status, refusal, code)
			}
		}
	})
}

// TestOtherRequestsCanUseSessionOpenedByLockStream checks that other requests can use the session of a lock-holding connection with their
// own sequence numbers, and that each number identifies only one request.
func TestOtherRequestsCanUseSessionOpenedByLockStream(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		_, node := newNode(t)
		session := fmt.Sprint(follow(t, "POST", node+"/locks/a").expect("granted")["session"])
		use := func(want int, method, path string) map[string]any {
			t.Helper()
			status, answer := call(t, method, node+path+"session="+session, "")
			if status != want {
				t.Errorf("%s %s returned %d %v, want status %d", method, path, status, answer, want)
			}
			return answer
		}
		_, newest := coordinator.Levels()
		poll.Eventually(t, "the newest feature level", func() bool {
			_, status := call(t, "POST", node+"/conch.v1.Conch/Status", "{}")
			return status["level"] == float64(newest)
		})
		token := use(http.StatusOK, "PUT", "/locks/b?sequence=1&try&")["token"]
		use(http.StatusOK, "PUT", "/locks/b?sequence=1&try&")
		use(http.StatusBadRequest, "PUT", "/locks/c?sequence=1&try&")
		use(http.StatusBadRequest, "DELETE", fmt.Sprintf("/locks/b?sequence=1&token=%v&", token))
		use(http.StatusOK, "DELETE", fmt.Sprintf("/locks/b?sequence=2&token=%v&", token))
	})
}

func TestWaitThatTimesOutClosesItsSessionUnlessThatHoldsAnotherLock(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		_, node := newNode(t)
		for _, path := range []string{"/locks/a", "/elections/a"} {
			follow(t, "POST", node+path).expect("granted")
			for holdsOtherLock, want := range map[bool]int{false: http.StatusNotFound, true: http.StatusOK} {
				waiter := follow(t, "POST", node+path+"?ttlMs=600000&waitMs=1000")
				session := waiter.expect("queued")["session"]
				if holdsOtherLock {
					call(t, "PUT", fmt.Sprintf("%s/locks/other%v?sequence=1&session=%[2]v", node, session), "")
				}
				waiter.expect("lost")
				for waiter.lines.Scan() { // The response ends after the cleanup.
				}
				if status, shown := call(t, "GET", fmt.Sprint(node, "/sessions/", session), ""); status != want {
					t.Errorf("after the wait for %s, the session is %d %v, want status %d", path, status, shown, want)
				}
			}
		}
	})
}

// TestLockLostEventNamesItsCause checks that the client learns why it has lost its lock, and that a stopping node lets the session expire
// after its TTL.
func TestLockLostEventNamesItsCause(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		s, node := newNode(t)
		waits := follow(t, "POST", node+"/locks/a")
		waits.expect("granted")
		late := follow(t, "POST", node+"/locks/a?waitMs=50")
		late.expect("queued")
		if lost := late.expect("lost"); lost["code"] != "WAIT_TIMED_OUT" {
			t.Errorf("the lost event after the wait timeout is %v, want code WAIT_TIMED_OUT", lost)
		}
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		began := time.Now()
		if err := s.Stop(ctx); err != nil {
			t.Error(err)
		}
		if lost := waits.expect("lost"); lost["code"] != "UNAVAILABLE" {
			t.Errorf("the lost event after the node stopped is %v, want code UNAVAILABLE", lost)
		}
		testenv.CheckElapsed(t, began, 5*time.Second, "stopping")
	})
}

func TestInvalidParametersAreRejected(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		_, node := newNode(t)
		for _, x := range []struct {
			method, path string
			status       int
			text         string
		}{
			{"POST", "/locks/a?ttl=5", 400, "ttl: unknown parameter: this route accepts "},
			{"POST", "/locks/a?ttlMs=5", 400, "500"},
			{"POST", "/locks/a?ttlMs=0", 400, "TTL 0 ms: 500 to 86400000 ms are allowed"},
			{"POST", "/locks/a?ttlMs=18446744073709551615", 400, "500 to 86400000 ms are allowed"},
			{"POST", "/locks/a?ttlMs=x", 400, "ttlMs: \"x\" must be an integer between 0 and 18446744073709551615"},
			{"POST", "/locks/a?ttlMs=1000&ttlMs=2000", 400, "ttlMs: given 2 times"},
			{"POST", "/locks/a?mode=mine", 400, "EXCLUSIVE, SHARED, PERMITS"},
			{"POST", "/locks/a?labels=x", 400, "KEY=VALUE"},
			{"POST", "/locks/a?try=perhaps", 400, "must be true or false"},
			{"POST", "/locks/a?session=1", 400, "session: unknown parameter"},
			{"POST", "/locks/a?name=b", 400, "name: already given in the path"},
			{"POST", "/locks/%01", 400, "control"},
			{"GET", "/locks/a", 404, "a"},
			{"GET", "/locks?limit=%zz", 400, "cannot parse the parameters"},
		} {
			status, e := call(t, x.method, node+x.path, "")
			if status != x.status || !strings.Contains(fmt.Sprint(e["message"]), x.text) {
				t.Errorf("%s %s returned %d %v, want %d and a message that contains %q", x.method, x.path, status, e, x.status, x.text)
			}
		}
	})
}

// TestUnknownHostHeaderIsRejected checks that the node rejects an unknown Host header. With DNS rebinding, a website could otherwise
// make a browser read the responses to GET requests.
func TestUnknownHostHeaderIsRejected(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		_, node := newNode(t)
		for host, want := range map[string]int{"127.0.0.1": 200, "localhost:1": 200, "site.example": 403} {
			q, err := http.NewRequestWithContext(t.Context(), "GET", node+"/locks", nil)
			if err != nil {
				t.Fatal(err)
			}
			q.Host = host
			r, err := testnet.HTTPClient(t).Do(q)
			if err != nil {
				t.Fatal(err)
			}
			_ = r.Body.Close()
			if r.StatusCode != want {
				t.Errorf("a request with Host %s returned status %d, want %d", host, r.StatusCode, want)
			}
		}
	})
}

func TestSessionOfConnectionIncludesDefaultLockDelay(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		_, node := newNode(t)
		for path, want := range map[string]string{
			"/locks/a": "15500", "/elections/a?ttlMs=1000": "6500", "/locks/b?ttlMs=86399000": "86400000",
			"/locks/c?lockDelayMs=0": "10000", "/locks/d?lock_delay_ms=20000": "10000", "/locks/e?atMostMs=60000": "10000",
		} {
			session := follow(t, "POST", node+path).expect("granted")["session"]
			_, shown := call(t, "GET", fmt.Sprint(node, "/sessions/", session), "")
			if got := shown["session"].(map[string]any)["ttlMs"]; got != want {
				t.Errorf("POST %s opened a session with a TTL of %v ms, want %s", path, got, want)
			}
		}
		if opened := follow(t, "POST", node+"/sessions").expect("opened"); opened["ttlMs"] != "10000" {
			t.Errorf("the opened event is %v, want the TTL of 10000 ms on which the client may rely", opened)
		}
	})
}

func TestMaximumHoldTimeIsFollowedByLockDelayUnlessClientDisconnects(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		_, node := newNode(t)
		for _, path := range []string{"/locks/a", "/elections/a"} {
			first := follow(t, "POST", node+path+"?atMostMs=60000")
			first.expect("granted")
			second := follow(t, "POST", node+path+"?atMostMs=1000&waitMs=5000")
			second.expect("queued")
			first.close()
			second.expect("granted")
			second.expect("lost")
			if status, refusal := call(t, "POST", node+path+"?try", ""); status != http.StatusConflict {
				t.Errorf("trying %s after its maximum hold time returned %d %v, want 409", path, status, refusal)
			}
		}
	})
}

func TestLockTakenFromConnectionPassesOnWhenItsSessionWouldExpire(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		_, node := newNode(t)
		for request, body := range map[string]string{
			"BreakLock":  `{"name": "BreakLock", "token": "%[1]v", "reason": "a test"}`,
			"EndSession": `{"session": "%[2]v", "reason": "a test"}`,
		} {
			began := time.Now()
			first := follow(t, "POST", node+"/locks/"+request+"?ttlMs=500")
			granted := first.expect("granted")
			second := follow(t, "POST", node+"/locks/"+request)
			second.expect("queued")
			call(t, "POST", node+"/conch.v1.Conch/"+request, fmt.Sprintf(body, granted["token"], granted["session"]))
			first.expect("lost")
			second.expect("granted")
			if waited := time.Since(began); waited < 6*time.Second {
				t.Errorf("after %s, the next holder started in %v, want at least the TTL and the lock delay of 6s", request, waited)
			}
		}
	})
}
