package terraform

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/internal/frontend"
	"github.com/conch-lock/conch/internal/frontend/frontendtest"
	"github.com/conch-lock/conch/internal/testing/cachedlock"
	"github.com/conch-lock/conch/internal/testing/poll"
)

// client sends requests for one state.
type client struct {
	t   *testing.T
	url string
}

func start(t *testing.T) (*frontendtest.Node, client) {
	t.Parallel()
	n := frontendtest.Start(t, Front())
	return n, client{t, "http://" + n.ClientAddress() + "/terraform/a/prod"}
}

func (c client) as(name, password string) client {
	c.url = strings.Replace(c.url, "//", "//"+name+":"+strings.ReplaceAll(password, " ", "%20")+"@", 1)
	return c
}

// send takes a method with what follows the address, such as "POST ?ID=1", and headers as names and values in turn.
func (c client) send(request, body string, headers ...string) (int, string, error) {
	method, rest, _ := strings.Cut(request, " ")
	q, err := http.NewRequestWithContext(c.t.Context(), method, c.url+rest, strings.NewReader(body))
	if err != nil {
		return 0, "", err
	}
	for pair := range slices.Chunk(headers, 2) {
		q.Header.Set(pair[0], pair[1])
	}
	r, err := http.DefaultClient.Do(q)
	if err != nil {
		return 0, "", err
	}
	defer r.Body.Close()
	if (r.StatusCode == http.StatusUnauthorized) != strings.HasPrefix(r.Header.Get("WWW-Authenticate"), "Basic ") {
		c.t.Errorf("%s: %s with the challenge %q", request, r.Status, r.Header.Get("WWW-Authenticate"))
	}
	answer, err := io.ReadAll(r.Body)
	return r.StatusCode, string(answer), err
}

func (c client) expect(request, body string, status int, part string, headers ...string) {
	c.t.Helper()
	if got, answer, err := c.send(request, body, headers...); err != nil || got != status || !strings.Contains(answer, part) {
		c.t.Fatalf("%s %.60s: %d %.300s, %v; want %d %.60s", request, body, got, answer, err, status, part)
	}
}

func run(id string) string {
	return fmt.Sprintf(`{"ID":%q,"Operation":"OperationTypeApply","Who":"ann@desk","Version":"1.11.5","Created":"2026-01-02T03:04:05Z"}`, id)
}

// large returns a state that takes about so many parts.
func large(seed byte, parts int) string {
	noise := make([]byte, parts*chunkBytes)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(noise)
	return `{"noise":"` + base64.StdEncoding.EncodeToString(noise) + `"}`
}

func TestRuns(t *testing.T) {
	n, c := start(t)
	c.expect("GET", "", 404, "")
	c.expect("LOCK", run("one"), 200, "")
	c.expect("LOCK", run("one"), 200, "") // a retry after a lost response
	c.expect("LOCK", run("two"), 423, `"ID":"one","Operation":"OperationTypeApply","Info":"","Who":"ann@desk"`)
	c.expect("POST ?ID=one", `{"serial":1}`, 200, "")
	c.expect("POST ?ID=two", `{"serial":9}`, 409, "no longer holds lock")
	c.expect("POST", `{"serial":9}`, 423, `"ID":"one"`)
	c.expect("DELETE", "", 423, `"ID":"one"`)
	c.expect("UNLOCK", run("two"), 423, `"ID":"one"`)
	c.expect("UNLOCK", run("one"), 200, "")
	c.expect("UNLOCK", run("one"), 200, "")
	c.expect("POST ?ID=one", `{"serial":9}`, 409, "no longer holds lock")
	if got := n.Value("terraform/a/prod"); got != `{"serial":1}` {
		t.Errorf("the key has %s", got)
	}

	c.expect("PUT", `{"serial":2}`, 200, "") // with -lock=false
	c.expect("POST ?lock", run("three"), 200, "")
	c.expect("DELETE ?lock", run("three"), 200, "")
	c.expect("GET", "", 200, `{"serial":2}`)
	if broken := n.Audited("break"); len(broken) > 0 {
		t.Errorf("broken: %v", broken)
	}
	for _, forced := range []string{"", `{"ID":"dead","Who":"","Created":"0001-01-01T00:00:00Z"}`} { // by Terraform, and by OpenTofu
		c.expect("LOCK", run("dead"), 200, "")
		c.expect("UNLOCK", forced, 200, "")
		c.expect("POST ?ID=dead", `{"serial":9}`, 409, "")
	}
	c.expect("DELETE", "", 200, "")
	c.expect("GET", "", 404, "")
	if broken, deleted, left := n.Audited("break"), n.Audited("delete"), n.Sessions(); len(broken) != 2 || len(deleted) != 1 || len(left) > 0 {
		t.Errorf("in the audit: %v and %v; sessions: %v", broken, deleted, left)
	}
}

func TestOtherClientsKeepRunsOut(t *testing.T) {
	n, c := start(t)
	s := frontendtest.Ask[*api.OpenSessionResponse](n, &api.OpenSessionRequest{Nonce: []byte("0123456789abcdef"), TtlMs: 3_600_000}).GetSession()
	frontendtest.Ask[*api.AcquireResponse](n, &api.AcquireRequest{
		Session: s, Sequence: 1, Items: []*api.ClaimItem{{Name: "terraform/a/prod"}}, Labels: map[string]string{"user": "bob", "host": "ops"},
	})
	c.expect("LOCK", run("token-1"), 423, `"Who":"bob@ops"`)
	c.expect("POST ?ID=token-1", "{}", 409, "")
	c.expect("UNLOCK", `{"ID":"token-1"}`, 200, "")
	if len(n.Sessions()) != 1 {
		t.Error("the session of another client was closed")
	}
}

func TestBadRequests(t *testing.T) {
	_, c := start(t)
	c.expect("POST", `{"serial":1}`, 200, "")
	for _, body := range []string{"", "[]", `{"serial":`, "conch: gzip"} {
		c.expect("POST", body, 400, "is not a valid state")
	}
	c.expect("POST", "{}", 400, "Content-MD5", "Content-MD5", "AAAAAAAAAAAAAAAAAAAAAA==")
	c.expect("LOCK", "", 400, "invalid lock info")
	c.expect("LOCK", `{"ID":"a\n"}`, 400, "invalid lock ID")
	c.expect("LOCK", strings.Repeat(" ", maxLockInfoBytes+1), 400, "limit")
	c.expect("PATCH", "", 400, "no route")
	c.expect("GET ?cell=other", "", 400, "CELL_NOT_FOUND") // 404 would mean that there are no resources
	c.expect("GET ?Cell=other", "", 400, "unknown parameter")
	c.expect("LOCK ?lock?cell=other", run("1"), 400, "unknown parameter")
	c.expect("GET ?cell=other;lock", "", 400, "invalid query parameters")
	c.expect("GET ?cell=&cell=other", "", 400, "2 times")
	c.expect("GET /", "", 400, "empty segment")
	c.expect("GET %2F%2Fx", "", 400, "empty segment")
	c.expect("GET "+strings.Repeat("x", 600), "", 400, "name")
	c.expect("GET", "", 200, `{"serial":1}`)
	long := strings.Repeat("ä", 1000)
	c.expect("LOCK", fmt.Sprintf(`{"ID":%q,"Operation":%[2]q,"Info":%[2]q,"Who":"%[2]s@%[2]s","Version":%[2]q}`, strings.Repeat("i", maxLockIDBytes), long), 200, "")
}

func TestLargeStates(t *testing.T) {
	n, c := start(t)
	const parts = "terraform/a/prod//"
	states := []string{large(1, 2), large(2, 1), `{"serial":3}`}
	c.expect("POST", states[0], 200, "")

	// A reader sees whole states while they are replaced.
	done, read := make(chan struct{}), make(chan error, 1)
	go func() {
		for {
			status, got, err := c.send("GET", "")
			if err != nil || !slices.Contains(states, got) {
				read <- fmt.Errorf("%d with %d bytes: %v", status, len(got), err)
				return
			}
			select {
			case <-done:
				read <- nil
				return
			default:
			}
		}
	}()
	for _, i := range []int{1, 2, 0} {
		c.expect("POST", states[i], 200, "")
		c.expect("GET", "", 200, states[i])
		if got, want := len(n.Keys(parts)), []int{3, 2, 0}[i]; got != want {
			t.Errorf("state %d has %d parts, want %d", i, got, want)
		}
	}
	close(done)
	if err := <-read; err != nil {
		t.Errorf("a reader has seen something else than a state: %v", err)
	}

	// A write that ends half way leaves the old state, and the next one removes what a dead node has left.
	frontendtest.Ask[*api.TxnResponse](n, &api.TxnRequest{Success: []*api.Op{frontend.Put(parts+"dead/000", []byte("x"), 0)}})
	n.EnableRights()
	c = c.as("admin", frontendtest.Password)
	n.Limit("terraform/", &api.RightsAmounts{KeyBytes: 7 * chunkBytes / 2})
	poll.Eventually(t, "the count of the quota", func() bool {
		quotas := frontendtest.Ask[*api.ListRightsResponse](n, &api.ListRightsRequest{Items: api.RightsItems_RIGHTS_QUOTAS}).GetItems()
		return slices.ContainsFunc(quotas, func(q *api.RightsItem) bool { return q.GetQuota().GetUsed().GetKeyBytes() > 2*chunkBytes })
	})
	c.expect("POST", large(3, 2), 507, "LIMIT_REACHED")
	c.expect("GET", "", 200, states[0])
	keys := n.Keys(parts)
	if len(keys) != 3 {
		t.Fatalf("%d parts, want 3", len(keys))
	}

	// A state that another client has damaged is never sent as if it were whole.
	last := string(keys[2].GetKey())
	value := []byte(n.Value(last))
	value[len(value)-5]++ // in the checksum
	frontendtest.Ask[*api.TxnResponse](n, &api.TxnRequest{Success: []*api.Op{frontend.Put(last, value, 0)}})
	if _, _, err := c.send("GET", ""); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("a damaged state: got the error %v", err)
	}
	c.expect("DELETE", "", 200, "")
	if left := n.Keys(keyPrefix); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
}

func TestRights(t *testing.T) {
	n, stranger := start(t)
	n.EnableRights()
	n.Grant("ann", "client", "under terraform/a")
	n.Grant("bob", "client", "under terraform/a")
	n.Grant("eve", "client", "under terraform/e")
	ann, bob := stranger.as("ann", frontendtest.Password), stranger.as("any", n.Token("bob"))
	ann.expect("LOCK", run("one"), 200, "")
	ann.expect("POST ?ID=one", large(1, 1), 200, "")
	for _, request := range []string{"GET", "POST ?ID=one", "DELETE", "LOCK", "UNLOCK"} {
		stranger.expect(request, run("one"), 401, "")
		stranger.as("eve", frontendtest.Password).expect(request, run("one"), 403, "")
	}
	stranger.expect("POST", large(1, 1), 401, "")
	stranger.as("ann", "wrong").expect("GET", "", 401, "")
	stranger.expect("GET", "", 200, "noise", "Authorization", "Bearer "+n.Token("bob"))

	bob.expect("LOCK", run("two"), 423, `"ID":"one"`)
	bob.expect("UNLOCK", "", 403, "break")
	bob.expect("UNLOCK", run("one"), 403, "break")
	ann.expect("UNLOCK", "", 200, "") // its own
	bob.expect("LOCK", run("two"), 200, "")
	stranger.as("admin", frontendtest.Password).expect("UNLOCK", `{"ID":"two"}`, 200, "")
	if got, left := n.Audited("break"), n.Sessions(); !slices.Equal(got, []string{"admin terraform/a/prod"}) || len(left) > 0 {
		t.Errorf("in the audit: %v; sessions: %v", got, left)
	}
}

// TestCachedLocks checks that a run gets a lock which a Go client caches exactly while it is idle.
func TestCachedLocks(t *testing.T) {
	n, c := start(t)
	used := cachedlock.Hold(t, n.ClientAddress(), "terraform/a/prod")
	c.expect("LOCK", run("one"), 423, `"ID":"token-`)
	if err := used.Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := cachedlock.Hold(t, n.ClientAddress(), "terraform/a/prod").Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.expect("LOCK", run("two"), 200, "")
}
