//go:build unix

package e2e

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// handoverCase takes a grant from its holder. The next holder must still be queued after the loss, and get the grant after the release.
// The arguments are the request, the intervention, the TTL in milliseconds, and the response to the release.
const handoverCase = `
%[1]s old name=%[2]s ttlMs=%[3]d
----
granted

%[1]s next name=%[2]s waits
----
waits

%[2]s old
----
done

lost old
----
yes

queued next
----
1

release old
----
%[4]s

answer next
----
granted
`

// TestReleasedClientsHandOverAfterTheirStop runs a transfer, a break and a session end with each client of the newest release, against
// nodes at today's feature level. A client that closes its session hands over at once. The others hand over at their deadline.
func TestReleasedClientsHandOverAfterTheirStop(t *testing.T) {
	tier.Require(t, tier.Release, "builds a program with the released Go client, and waits for TTLs")
	testenv.RequireIdle(t, "the clients that do not confirm their stop have a short TTL")
	const shortTTL = 8 * time.Second
	release := released.Newest()
	run := conformanceRun{clients: filepath.Join(release.NeedSource(t), "clients")}
	if includesJava(t, tier.Quick) {
		run.clients = release.NeedJavaBuild(t, "client")
	}
	goDriver := clientDriver{client: "go", command: []string{release.NeedUserProgram(t, "testdata/released-go-driver/main.go")}}
	others := slices.DeleteFunc(slices.Clone(drivers), func(d clientDriver) bool { return d.client == "go" })
	run.drivers = append(availableDrivers(t, others, run.clients), goDriver)
	suite := run.startSuite(t, caseSection{}, true)
	var running sync.WaitGroup
	defer running.Wait()
	for _, p := range suite.drivers {
		var cases strings.Builder
		for _, row := range []struct{ request, intervention, loss string }{
			{"elect", "depose", "Lost CLAIM_TRANSFERRED"},
			{"lock", "break", "Lost CLAIM_BROKEN"},
			{"lock", "end", "Lost SESSION_OVER"},
		} {
			ttl := untimedTTL
			if p.client == "go" || (p.client == "java" && row.intervention == "end") {
				ttl = shortTTL
			}
			fmt.Fprintf(&cases, handoverCase, row.request, row.intervention, ttl.Milliseconds(), choose(p.client == "go", "Lost", row.loss))
		}
		single := *suite
		single.drivers = []*driverProcess{p}
		running.Go(func() { t.Run(p.client, func(t *testing.T) { single.runCases(t, cases.String()) }) })
	}
}
