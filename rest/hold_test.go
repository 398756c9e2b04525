package rest

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/internal/testing/poll"
	"github.com/conch-lock/conch/internal/testing/testenv"
)

// TestHold checks that a lock is held for as long as its HTTP connection is open, even beyond the TTL, and that the next waiter gets
// the lock as soon as the connection closes.
func TestHold(t *testing.T) {
	_, node := newNode(t)
	lock := node + "/locks/jobs%2Fbackup"
	first := follow(t, "POST", lock+"?ttlMs=1500&labels=host=web1")
	granted := first.expect("granted")
	if granted["token"] != "1" || fmt.Sprint(granted["names"]) != "[jobs/backup]" {
		t.Errorf("granted: %v", granted)
	}
	second := follow(t, "POST", lock+"?ttlMs=1500")
	if queued := second.expect("queued"); queued["position"] != 1.0 {
		t.Errorf("queued: %v", queued)
	}
	status, refusal := call(t, "POST", lock+"?try", "")
	if status != http.StatusConflict || refusal["code"] != "HELD" || refusal["token"] != 1.0 ||
		fmt.Sprint(refusal["holder_labels"]) != "map[host:web1]" {
		t.Errorf("a try: %d %v", status, refusal)
	}
	// Three heartbeats take one TTL.
	for alive := 0; alive < 4; {
		if !first.lines.Scan() {
			t.Fatalf("the lock was lost: %v", first.lines.Err())
		}
		if first.lines.Text() == ": alive" {
			alive++
		}
	}
	_, shown := call(t, "GET", lock, "")
	if !strings.Contains(fmt.Sprint(shown), "token:1") || !strings.Contains(fmt.Sprint(shown), "waiterCount:1") {
		t.Errorf("shown: %v", shown)
	}
	first.close()
	if granted := second.expect("granted"); granted["token"] != "2" ||
		fmt.Sprint(granted["predecessor"].(map[string]any)["ended"]) != "END_CLOSED" {
		t.Errorf("granted to the second: %v", granted)
	}
	second.close()
	poll.Eventually(t, "the lock to be free", func() bool {
		status, _ := call(t, "GET", lock, "")
		return status == http.StatusNotFound
	})
}

// TestOrAndUnder checks that a connection gets the first free lock of several, and is denied a lock that its caller holds.
func TestOrAndUnder(t *testing.T) {
	_, node := newNode(t)
	poll.Eventually(t, "level 4", func() bool {
		_, status := call(t, "POST", node+"/conch.v1.Conch/Status", "{}")
		level, _ := status["level"].(float64)
		return level >= 4
	})
	first := follow(t, "POST", node+"/locks/a").expect("granted")
	if granted := follow(t, "POST", node+"/locks/a?or=c&or=b").expect("granted"); fmt.Sprint(granted["names"]) != "[b]" {
		t.Errorf("granted: %v", granted)
	}
	for query, code := range map[string]string{
		fmt.Sprint("under=99&under=", first["token"]): "DEADLOCK", "or=b&try": "HELD", "or=a": "INVALID_ARGUMENT",
		"under=x": "INVALID_ARGUMENT", "keep": "INVALID_ARGUMENT",
	} {
		if status, refusal := call(t, "POST", node+"/locks/a?"+query, ""); status < 400 || refusal["code"] != code {
			t.Errorf("%s: %d %v, want %s", query, status, refusal, code)
		}
	}
}

// TestSequencesOfAHeldSession checks that other requests can use the session of a lock-holding connection with their own sequence
// numbers, and that each number identifies only one request.
func TestSequencesOfAHeldSession(t *testing.T) {
	_, node := newNode(t)
	session := fmt.Sprint(follow(t, "POST", node+"/locks/a").expect("granted")["session"])
	use := func(want int, method, path string) map[string]any {
		t.Helper()
		status, answer := call(t, method, node+path+"session="+session, "")
		if status != want {
			t.Errorf("%s %s: %d %v, not %d", method, path, status, answer, want)
		}
		return answer
	}
	_, newest := coordinator.Levels()
	poll.Eventually(t, "the newest level", func() bool {
		_, status := call(t, "POST", node+"/conch.v1.Conch/Status", "{}")
		return status["level"] == float64(newest)
	})
	token := use(http.StatusOK, "PUT", "/locks/b?sequence=1&try&")["token"]
	use(http.StatusOK, "PUT", "/locks/b?sequence=1&try&")
	use(http.StatusBadRequest, "PUT", "/locks/c?sequence=1&try&")
	use(http.StatusBadRequest, "DELETE", fmt.Sprintf("/locks/b?sequence=1&token=%v&", token))
	use(http.StatusOK, "DELETE", fmt.Sprintf("/locks/b?sequence=2&token=%v&", token))
}

// TestHoldIsLost checks that the client learns why it has lost its lock, and that a stopping node lets the session expire after its
// TTL.
func TestHoldIsLost(t *testing.T) {
	s, node := newNode(t)
	waits := follow(t, "POST", node+"/locks/a")
	waits.expect("granted")
	late := follow(t, "POST", node+"/locks/a?waitMs=50")
	late.expect("queued")
	if lost := late.expect("lost"); lost["code"] != "WAIT_TIMED_OUT" {
		t.Errorf("a wait that is over: %v", lost)
	}
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	watch := testenv.StartStopwatch(t)
	if err := s.Stop(ctx); err != nil {
		t.Error(err)
	}
	if lost := waits.expect("lost"); lost["code"] != "UNAVAILABLE" {
		t.Errorf("the node stops: %v", lost)
	}
	watch.AtMost(t, 5*time.Second, "stopping")
}

func TestRefusals(t *testing.T) {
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
			t.Errorf("%s %s: %d %v, want %d %q", x.method, x.path, status, e, x.status, x.text)
		}
	}
}

// TestNames checks that the node rejects an unknown Host header. With DNS rebinding, a website could otherwise make a browser read the
// responses to GET requests.
func TestNames(t *testing.T) {
	_, node := newNode(t)
	for host, want := range map[string]int{"127.0.0.1": 200, "localhost:1": 200, "site.example": 403} {
		q, err := http.NewRequestWithContext(t.Context(), "GET", node+"/locks", nil)
		if err != nil {
			t.Fatal(err)
		}
		q.Host = host
		r, err := http.DefaultClient.Do(q)
		if err != nil {
			t.Fatal(err)
		}
		_ = r.Body.Close()
		if r.StatusCode != want {
			t.Errorf("a request for %s: %d, want %d", host, r.StatusCode, want)
		}
	}
}
