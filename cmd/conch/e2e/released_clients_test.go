//go:build unix

package e2e

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/conch-lock/conch/chaos/released"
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
// nodes at today's feature level. Each client must confirm its stop, because the TTL outlasts the test.
func TestReleasedClientsHandOverAfterTheirStop(t *testing.T) {
	tier.Require(t, tier.Upgrades, "builds a program with the released Go client")
	release := released.Newest()
	run := conformanceRun{clients: filepath.Join(release.NeedSource(t), "clients")}
	if includesJava(t) {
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
			loss := choose(p.client == "go", "Lost", row.loss)
			fmt.Fprintf(&cases, handoverCase, row.request, row.intervention, untimedTTL.Milliseconds(), loss)
		}
		single := *suite
		single.drivers = []*driverProcess{p}
		running.Go(func() { t.Run(p.client, func(t *testing.T) { single.runCases(t, cases.String()) }) })
	}
}
