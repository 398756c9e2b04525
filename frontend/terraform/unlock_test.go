package terraform

import (
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/frontend/frontendtest"
	"github.com/conch-lock/conch/testkit/testnet"
)

func TestUnlockWithoutIDFreesNoRunForAnHourAfterAForceUnlock(t *testing.T) {
	t.Parallel()
	const name = "terraform/a/prod"
	for how, forceUnlock := range map[string]func(*frontendtest.Node, client){
		"without an ID": func(_ *frontendtest.Node, c client) { c.expectResponse("UNLOCK", "", 200, "") },
		"with an ID":    func(_ *frontendtest.Node, c client) { c.expectResponse("UNLOCK", `{"ID":"crashed"}`, 200, "") },
		"by an operator": func(n *frontendtest.Node, _ client) {
			h := frontendtest.Request[*api.ShowLockResponse](n, &api.ShowLockRequest{Name: name}).GetLock().GetHolders()[0]
			frontendtest.Request[*api.BreakLockResponse](n, &api.BreakLockRequest{Name: name, ForceToken: h.GetToken(), Reason: "a test"})
		},
	} {
		t.Run(how, func(t *testing.T) {
			testnet.RunVirtual(t, func(t *testing.T) {
				n, c := startNode(t)
				c.expectResponse("LOCK", lockInfoJSON("finished"), 200, "")
				c.expectResponse("UNLOCK", lockInfoJSON("finished"), 200, "")
				c.expectResponse("LOCK", lockInfoJSON("crashed"), 200, "")
				forceUnlock(n, c)
				c.expectResponse("UNLOCK", "", 200, "") // The lock is free, so a second request does no harm.

				c.expectResponse("LOCK", lockInfoJSON("live"), 200, "")
				c.expectResponse("UNLOCK", "", 409, "conch locks break "+name+" --force")
				c.expectResponse("POST ?ID=live", `{"serial":1}`, 200, "")
				c.expectResponse("UNLOCK", lockInfoJSON("live"), 200, "")

				c.expectResponse("LOCK", lockInfoJSON("later"), 200, "")
				time.Sleep(staleUnlockWindow - time.Minute)
				c.expectResponse("UNLOCK", "", 409, "force-unlocked 59m")
				time.Sleep(61 * time.Second)
				c.expectResponse("UNLOCK", "", 200, "")
				c.expectResponse("POST ?ID=later", `{"serial":2}`, 409, "no longer holds lock")
			})
		})
	}
}

// An identity without the permission to break locks frees its own runs in another way.
func TestSecondUnlockWithoutIDFreesNoRunOfTheSameIdentity(t *testing.T) {
	t.Parallel()
	n, stranger := startNode(t)
	n.EnableAuth()
	n.Grant("ci", "client", "under terraform/a")
	c := stranger.withCredentials("ci", frontendtest.Password)
	c.expectResponse("LOCK", lockInfoJSON("crashed"), 200, "")
	c.expectResponse("UNLOCK", "", 200, "")
	c.expectResponse("LOCK", lockInfoJSON("live"), 200, "")
	c.expectResponse("UNLOCK", "", 409, "the current run live")
	c.expectResponse("POST ?ID=live", `{"serial":1}`, 200, "")
	c.expectResponse("UNLOCK", `{"ID":"live"}`, 200, "") // An ID says which run is meant.
	c.expectResponse("POST ?ID=live", `{"serial":2}`, 409, "no longer holds lock")
}
