//go:build unix

package e2e

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/cmd/conch/certificates"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/admin"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/testenv"
	"github.com/conch-lock/conch/testkit/tier"
)

// The libraries keep running after each request, so that their exit cannot hide a session.
func TestUngrantedRequestOfAnyClientLeavesNoSession(t *testing.T) {
	tier.Require(t, tier.CI, "runs the clients in other languages")
	t.Parallel()
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: t.TempDir(), Nodes: 1})
	must(t, err)
	closeAtCleanup(t, c)
	n, commands := c.Nodes()[0], secretRotation{t, c}
	n.Env = []string{"CONCH_SECRET=" + certificates.NewSecret()}
	must(t, n.Start())
	commands.onNode(n, "status", "--check")
	env := []string{"CONCH_URL=" + commands.onNode(n, "access", "team/app"), "CONCH_TIMEOUT=" + testenv.Timeout.String()}
	commands.onNode(n, "auth", "grant", "add", "reader", "team/app") // The drivers begin with a read.
	adminURL := commands.onNode(n, "access", "root", "--role", "admin")
	operator, err := sdk.Dial(t.Context(), sdk.Config{Endpoints: []string{adminURL}, DialTimeout: testenv.Timeout})
	must(t, err)
	defer operator.Close()
	holder, err := operator.NewSession(t.Context(), sdk.WithTTL(time.Hour))
	must(t, err)
	_, err = holder.Lock(t.Context(), "team/held")
	must(t, err)
	_, err = holder.Campaign(t.Context(), "team/held", nil)
	must(t, err)
	awaitNoSession := func(request string) {
		t.Helper()
		waitFor(t, "the session of "+request+" to close", func() bool {
			var sessions []admin.SessionInfo
			for page, err := range admin.New(operator).SessionPages(t.Context(), "") {
				must(t, err)
				sessions = append(sessions, page...)
			}
			sessions = slices.DeleteFunc(sessions, func(s admin.SessionInfo) bool { return s.ID == holder.ID() })
			if len(sessions) > 0 && sessions[0].RemainingMillis < sessions[0].TTLMillis/4 {
				t.Fatalf("%s has left the session %+v to expire, want it closed", request, sessions[0])
			}
			return len(sessions) == 0
		})
	}

	clients := filepath.Join(repository, "clients")
	for _, p := range startConnectedDrivers(t, availableDrivers(t, drivers, clients), clients, nil, env) {
		for _, x := range []struct {
			name       string
			waitMillis int
			want       string
		}{{"team/held", 0, "HELD"}, {"team/held", 50, "WAIT_TIMED_OUT"}, {"other/free", 0, "PERMISSION_DENIED"}} {
			for _, do := range []string{"lock", "elect"} {
				for _, ttl := range []time.Duration{sdk.DefaultTTL, time.Hour} { // Only a short session opens together with its claim.
					request := fmt.Sprintf("the %s client's %s of %s with TTL %v and waitMs=%d", p.client, do, x.name, ttl, x.waitMillis)
					claim := strings.ReplaceAll(request, " ", "-")
					must(t, p.sendRequest(claim, map[string]any{
						"do": do, "name": x.name, "waitMs": x.waitMillis, "ttlMs": ttl.Milliseconds(),
					}))
					response, err := p.readResponse(claim)
					must(t, err)
					if !strings.HasSuffix(response, x.want) {
						t.Fatalf("%s returned %q, want %s", request, response, x.want)
					}
					awaitNoSession(request)
				}
			}
		}
	}
	for command, want := range map[string]string{
		"locks acquire team/held --try": "held", "locks acquire team/held --wait 50ms": "held", "locks acquire other/free": "may not",
		"lock team/held --try -- true": "held", "lock team/held --wait 50ms -- true": "held", "lock other/free -- true": "may not",
		"elect team/held --wait 50ms -- true": "lead", "elect other/free -- true": "may not",
	} {
		got := runConch(t.Context(), "", env, strings.Fields(command)...)
		if got.code == 0 || !strings.Contains(got.errors, want) {
			t.Fatalf("conch %s gave %v, want a failure with %q", command, got, want)
		}
		awaitNoSession("conch " + command)
	}
}
