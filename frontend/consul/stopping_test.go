package consul

import (
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend/frontendtest"
)

// A native break or session end waits for the holder. Consul's own requests end that wait, whichever identity sends them.
func TestDestroyAndDeleteEndWaitForHolderThatLostItsLock(t *testing.T) {
	t.Parallel()
	n, admin := startNode(t)
	n.EnableAuth()
	n.Grant("ann", "client", "under consul")
	ann := admin
	ann.token, admin.token = n.Token("ann"), n.Token("admin")
	for _, c := range []client{ann, admin} {
		for _, request := range []string{"PUT session/destroy/ID", "DELETE kv/k", "DELETE kv/k?recurse"} {
			for _, loss := range []string{"break", "release", "delete"} { // a break, or a session end with that behavior
				behavior := strings.Replace(loss, "break", "release", 1)
				lost := ann.createSession(`{"TTL":"1h","LockDelay":"0s","Behavior":"` + behavior + `"}`)
				next := ann.createSession(`{"TTL":"1h","LockDelay":"0s"}`)
				ann.expectResponse("PUT kv/k?acquire="+lost, "", "200 true")
				h := frontendtest.Request[*api.ShowLockResponse](n, &api.ShowLockRequest{Name: "consul/k"}).GetLock().GetHolders()[0]
				if loss == "break" {
					frontendtest.Request[*api.BreakLockResponse](n,
						&api.BreakLockRequest{Name: "consul/k", Token: h.GetToken(), Reason: "a test"})
				} else {
					frontendtest.Request[*api.EndSessionResponse](n, &api.EndSessionRequest{Session: h.GetSession(), Reason: "a test"})
				}
				ann.expectResponse("PUT kv/k?acquire="+next, "", "200 false")
				c.expectResponse(strings.Replace(request, "ID", lost, 1), "", "200 true")
				if got, _ := ann.sendRequest("PUT kv/k?acquire="+next, ""); !strings.HasPrefix(got, "200 true") {
					t.Fatalf("after the loss %q and %s, the next acquire returned %s, want true", loss, request, got)
				}
				ann.expectResponse("PUT session/destroy/"+next, "", "200 true")
			}
		}
	}
}
