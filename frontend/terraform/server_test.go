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
	"github.com/conch-lock/conch/frontend"
	"github.com/conch-lock/conch/frontend/frontendtest"
	"github.com/conch-lock/conch/testkit/cachedlock"
	"github.com/conch-lock/conch/testkit/poll"
	"github.com/conch-lock/conch/testkit/testnet"
	"github.com/conch-lock/conch/testkit/tier"
)

// client sends requests for one Terraform state.
type client struct {
	t   *testing.T
	url string
}

func startNode(t *testing.T) (*frontendtest.Node, client) {
	n := frontendtest.Start(t, Frontend())
	return n, client{t, "http://" + n.ClientAddress() + "/terraform/a/prod"}
}

func (c client) withCredentials(name, password string) client {
	c.url = strings.Replace(c.url, "//", "//"+name+":"+strings.ReplaceAll(password, " ", "%20")+"@", 1)
	return c
}

// sendRequest sends a request, given as a method and a URL suffix such as "POST ?ID=1". headers holds alternating names
// and values.
func (c client) sendRequest(request, body string, headers ...string) (int, string, error) {
	method, rest, _ := strings.Cut(request, " ")
	q, err := http.NewRequestWithContext(c.t.Context(), method, c.url+rest, strings.NewReader(body))
	if err != nil {
		return 0, "", err
	}
	for pair := range slices.Chunk(headers, 2) {
		q.Header.Set(pair[0], pair[1])
	}
	r, err := testnet.HTTPClient(c.t).Do(q)
	if err != nil {
		return 0, "", err
	}
	defer r.Body.Close()
	if (r.StatusCode == http.StatusUnauthorized) != strings.HasPrefix(r.Header.Get("WWW-Authenticate"), "Basic ") {
		c.t.Errorf("%s returned %s with WWW-Authenticate %q, want a Basic challenge if and only if the status is 401",
			request, r.Status, r.Header.Get("WWW-Authenticate"))
	}
	answer, err := io.ReadAll(r.Body)
	return r.StatusCode, string(answer), err
}

func (c client) expectResponse(request, body string, status int, part string, headers ...string) {
	c.t.Helper()
	got, answer, err := c.sendRequest(request, body, headers...)
	if err != nil {
		c.t.Fatalf("%s %.60s failed: %v", request, body, err)
	}
	if got != status || !strings.Contains(answer, part) {
		c.t.Fatalf("%s %.60s returned %d %.300s, want %d and a body that contains %.60q", request, body, got, answer, status, part)
	}
}

func lockInfoJSON(id string) string {
	return fmt.Sprintf(`{"ID":%q,"Operation":"OperationTypeApply","Who":"ann@desk","Version":"1.11.5","Created":"2026-01-02T03:04:05Z"}`,
		id)
}

// largeState returns a Terraform state that is stored in about the given number of parts.
func largeState(seed byte, parts int) string {
	noise := make([]byte, parts*chunkBytes)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(noise)
	return `{"noise":"` + base64.StdEncoding.EncodeToString(noise) + `"}`
}

func TestOnlyLockHolderCanWriteLockedState(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n, c := startNode(t)
		c.expectResponse("GET", "", 404, "")
		c.expectResponse("LOCK", lockInfoJSON("one"), 200, "")
		c.expectResponse("LOCK", lockInfoJSON("one"), 200, "") // a retry after a lost response
		c.expectResponse("LOCK", lockInfoJSON("two"), 423, `"ID":"one","Operation":"OperationTypeApply","Info":"","Who":"ann@desk"`)
		c.expectResponse("POST ?ID=one", `{"serial":1}`, 200, "")
		c.expectResponse("POST ?ID=two", `{"serial":9}`, 409, "no longer holds lock")
		c.expectResponse("POST", `{"serial":9}`, 423, `"ID":"one"`)
		c.expectResponse("DELETE", "", 423, `"ID":"one"`)
		c.expectResponse("UNLOCK", lockInfoJSON("two"), 423, `"ID":"one"`)
		c.expectResponse("UNLOCK", lockInfoJSON("one"), 200, "")
		c.expectResponse("UNLOCK", lockInfoJSON("one"), 200, "")
		c.expectResponse("POST ?ID=one", `{"serial":9}`, 409, "no longer holds lock")
		if got := n.Value("terraform/a/prod"); got != `{"serial":1}` {
			t.Errorf(`the stored state is %s, want {"serial":1}`, got)
		}

		c.expectResponse("PUT", `{"serial":2}`, 200, "") // a write with -lock=false
		c.expectResponse("POST ?lock", lockInfoJSON("three"), 200, "")
		c.expectResponse("DELETE ?lock", lockInfoJSON("three"), 200, "")
		c.expectResponse("GET", "", 200, `{"serial":2}`)
		if broken := append(n.Audited("break"), n.Audited("force-break")...); len(broken) > 0 {
			t.Errorf("the audit log has the lock breaks %v before any force-unlock, want none", broken)
		}
		// the force-unlock bodies of Terraform and of OpenTofu
		for _, forced := range []string{"", `{"ID":"dead","Who":"","Created":"0001-01-01T00:00:00Z"}`} {
			c.expectResponse("LOCK", lockInfoJSON("dead"), 200, "")
			c.expectResponse("UNLOCK", forced, 200, "")
			c.expectResponse("POST ?ID=dead", `{"serial":9}`, 409, "")
		}
		c.expectResponse("DELETE", "", 200, "")
		c.expectResponse("GET", "", 404, "")
		broken, deleted, left := n.Audited("force-break"), n.Audited("delete"), n.Sessions()
		if len(broken) != 2 {
			t.Errorf("the audit log has %d lock breaks after two force-unlocks, want 2: %v", len(broken), broken)
		}
		if len(deleted) != 1 {
			t.Errorf("the audit log has %d state deletions, want 1: %v", len(deleted), deleted)
		}
		if len(left) > 0 {
			t.Errorf("the sessions that remain are %v, want none", left)
		}
	})
}

func TestLockHeldThroughConchAPIBlocksTerraformLockAndWrite(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n, c := startNode(t)
		s := frontendtest.Request[*api.OpenSessionResponse](n, &api.OpenSessionRequest{
			Nonce: []byte("0123456789abcdef"), TtlMs: 3_600_000,
		}).GetSession()
		frontendtest.Request[*api.AcquireResponse](n, &api.AcquireRequest{
			Session:  s,
			Sequence: 1,
			Items:    []*api.ClaimItem{{Name: "terraform/a/prod"}},
			Labels:   map[string]string{"user": "bob", "host": "ops"},
		})
		c.expectResponse("LOCK", lockInfoJSON("token-1"), 423, `"Who":"bob@ops"`)
		c.expectResponse("POST ?ID=token-1", "{}", 409, "")
		c.expectResponse("UNLOCK", `{"ID":"token-1"}`, 200, "")
		if len(n.Sessions()) != 1 {
			t.Errorf("the sessions after UNLOCK are %v, want the other client's session to remain", n.Sessions())
		}
	})
}

func TestInvalidRequestsAreRejected(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		_, c := startNode(t)
		c.expectResponse("POST", `{"serial":1}`, 200, "")
		for _, body := range []string{"", "[]", `{"serial":`, "conch: gzip"} {
			c.expectResponse("POST", body, 400, "is not a valid state")
		}
		c.expectResponse("POST", "{}", 400, "Content-MD5", "Content-MD5", "AAAAAAAAAAAAAAAAAAAAAA==")
		c.expectResponse("LOCK", "", 400, "invalid lock info")
		c.expectResponse("LOCK", `{"ID":"a\n"}`, 400, "invalid lock ID")
		c.expectResponse("LOCK", strings.Repeat(" ", maxLockInfoBytes+1), 400, "limit")
		c.expectResponse("PATCH", "", 400, "no route")
		// Terraform would take a 404 to mean that there are no resources.
		c.expectResponse("GET ?cell=other", "", 400, "CELL_NOT_FOUND")
		c.expectResponse("GET ?Cell=other", "", 400, "unknown parameter")
		c.expectResponse("LOCK ?lock?cell=other", lockInfoJSON("1"), 400, "unknown parameter")
		c.expectResponse("GET ?cell=other;lock", "", 400, "invalid query parameters")
		c.expectResponse("GET ?cell=&cell=other", "", 400, "2 times")
		c.expectResponse("GET /", "", 400, "empty segment")
		c.expectResponse("GET %2F%2Fx", "", 400, "empty segment")
		c.expectResponse("GET "+strings.Repeat("x", 600), "", 400, "name")
		c.expectResponse("GET", "", 200, `{"serial":1}`)
		long := strings.Repeat("ä", 1000)
		c.expectResponse("LOCK", fmt.Sprintf(`{"ID":%q,"Operation":%[2]q,"Info":%[2]q,"Who":"%[2]s@%[2]s","Version":%[2]q}`,
			strings.Repeat("i", maxLockIDBytes), long), 200, "")
	})
}

func TestLargeStatesAreReplacedAtomically(t *testing.T) {
	tier.Require(t, tier.CI, "writes large states")
	t.Parallel()
	n, c := startNode(t)
	const parts = "terraform/a/prod//"
	states := []string{largeState(1, 2), largeState(2, 1), `{"serial":3}`}
	c.expectResponse("POST", states[0], 200, "")

	// A reader sees only complete states while the state is being replaced.
	done, read := make(chan struct{}), make(chan error, 1)
	go func() {
		for {
			status, got, err := c.sendRequest("GET", "")
			if err != nil || !slices.Contains(states, got) {
				read <- fmt.Errorf("it returned status %d and %d bytes, error %v", status, len(got), err)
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
		c.expectResponse("POST", states[i], 200, "")
		c.expectResponse("GET", "", 200, states[i])
		if got, want := len(n.Keys(parts)), []int{3, 2, 0}[i]; got != want {
			t.Errorf("Terraform state %d is stored in %d chunk keys, want %d", i, got, want)
		}
	}
	close(done)
	if err := <-read; err != nil {
		t.Errorf("a concurrent GET did not return a complete state: %v", err)
	}

	// An interrupted write leaves the old state, and the next write removes the parts that a dead node has left behind.
	frontendtest.Request[*api.TxnResponse](n, &api.TxnRequest{Success: []*api.Op{frontend.Put(parts+"dead/000", []byte("x"), 0)}})
	n.EnableAuth()
	c = c.withCredentials("admin", frontendtest.Password)
	n.Limit("terraform/", &api.RightsAmounts{KeyBytes: 7 * chunkBytes / 2})
	poll.Eventually(t, "the quota to count the stored state", func() bool {
		quotas := frontendtest.Request[*api.ListRightsResponse](n, &api.ListRightsRequest{Items: api.RightsItems_RIGHTS_QUOTAS}).GetItems()
		return slices.ContainsFunc(quotas, func(q *api.RightsItem) bool { return q.GetQuota().GetUsed().GetKeyBytes() > 2*chunkBytes })
	})
	c.expectResponse("POST", largeState(3, 2), 507, "LIMIT_REACHED")
	c.expectResponse("GET", "", 200, states[0])
	keys := n.Keys(parts)
	if len(keys) != 3 {
		t.Fatalf("%d chunk keys are stored after the rejected write, want the 3 of the old state", len(keys))
	}

	// A state that another client has corrupted is never sent as if it were intact.
	last := string(keys[2].GetKey())
	value := []byte(n.Value(last))
	value[len(value)-5]++ // Corrupt the checksum.
	frontendtest.Request[*api.TxnResponse](n, &api.TxnRequest{Success: []*api.Op{frontend.Put(last, value, 0)}})
	if _, _, err := c.sendRequest("GET", ""); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("reading a corrupt state returned the error %v, want %v", err, io.ErrUnexpectedEOF)
	}
	c.expectResponse("DELETE", "", 200, "")
	if left := n.Keys(keyPrefix); len(left) > 0 {
		t.Errorf("the keys that remain after DELETE are %v, want none", left)
	}
}

func TestRequestsNeedCredentialsAndPermissionWhenAuthIsOn(t *testing.T) {
	t.Parallel()
	n, stranger := startNode(t)
	n.EnableAuth()
	n.Grant("ann", "client", "under terraform/a")
	n.Grant("bob", "client", "under terraform/a")
	n.Grant("eve", "client", "under terraform/e")
	ann, bob := stranger.withCredentials("ann", frontendtest.Password), stranger.withCredentials("any", n.Token("bob"))
	ann.expectResponse("LOCK", lockInfoJSON("one"), 200, "")
	ann.expectResponse("POST ?ID=one", largeState(1, 1), 200, "")
	for _, request := range []string{"GET", "POST ?ID=one", "DELETE", "LOCK", "UNLOCK"} {
		stranger.expectResponse(request, lockInfoJSON("one"), 401, "")
		stranger.withCredentials("eve", frontendtest.Password).expectResponse(request, lockInfoJSON("one"), 403, "")
	}
	stranger.expectResponse("POST", largeState(1, 1), 401, "")
	stranger.withCredentials("ann", "wrong").expectResponse("GET", "", 401, "")
	stranger.expectResponse("GET", "", 200, "noise", "Authorization", "Bearer "+n.Token("bob"))

	bob.expectResponse("LOCK", lockInfoJSON("two"), 423, `"ID":"one"`)
	bob.expectResponse("UNLOCK", "", 403, "break")
	bob.expectResponse("UNLOCK", lockInfoJSON("one"), 403, "break")
	ann.expectResponse("UNLOCK", "", 200, "") // Ann can force-unlock her own lock.
	bob.expectResponse("LOCK", lockInfoJSON("two"), 200, "")
	stranger.withCredentials("admin", frontendtest.Password).expectResponse("UNLOCK", `{"ID":"two"}`, 200, "")
	if got, left := n.Audited("force-break"), n.Sessions(); !slices.Equal(got, []string{"admin terraform/a/prod"}) || len(left) > 0 {
		t.Errorf("the audit log has the breaks %v and the sessions are %v, want only admin's break and no session", got, left)
	}
}

// TestTerraformAcquiresLockCachedByGoClientOnlyIfIdle checks that a run gets a lock that a Go client has cached if and only if it is idle.
func TestTerraformAcquiresLockCachedByGoClientOnlyIfIdle(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n, c := startNode(t)
		used := cachedlock.Hold(t, n.ClientAddress(), "terraform/a/prod")
		c.expectResponse("LOCK", lockInfoJSON("one"), 423, `"ID":"token-`)
		if err := used.Unlock(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := cachedlock.Hold(t, n.ClientAddress(), "terraform/a/prod").Unlock(t.Context()); err != nil {
			t.Fatal(err)
		}
		c.expectResponse("LOCK", lockInfoJSON("two"), 200, "")
	})
}

func TestUnlockEndsWaitForRunThatLostItsLock(t *testing.T) {
	t.Parallel()
	testnet.Run(t, func(t *testing.T) {
		n, c := startNode(t)
		const name = "terraform/a/prod"
		// the body of the run's own unlock, and the force-unlock bodies of Terraform and of OpenTofu
		for _, unlock := range []string{lockInfoJSON("lost"), "", `{"ID":"lost"}`} {
			for _, endsSession := range []bool{false, true} {
				c.expectResponse("LOCK", lockInfoJSON("lost"), 200, "")
				h := frontendtest.Request[*api.ShowLockResponse](n, &api.ShowLockRequest{Name: name}).GetLock().GetHolders()[0]
				if endsSession {
					frontendtest.Request[*api.EndSessionResponse](n, &api.EndSessionRequest{Session: h.GetSession(), Reason: "a test"})
				} else {
					frontendtest.Request[*api.BreakLockResponse](n, &api.BreakLockRequest{
						Name: name, Token: h.GetToken(), Reason: "a test",
					})
				}
				c.expectResponse("LOCK", lockInfoJSON("next"), 423, `"ID":"lost"`)
				c.expectResponse("LOCK", lockInfoJSON("lost"), 423, "this holder has lost the lock")
				c.expectResponse("POST ?ID=lost", `{"serial":9}`, 409, "no longer holds lock")
				c.expectResponse("UNLOCK", unlock, 200, "")
				c.expectResponse("LOCK", lockInfoJSON("next"), 200, "")
				c.expectResponse("UNLOCK", lockInfoJSON("next"), 200, "")
			}
		}
	})
}
