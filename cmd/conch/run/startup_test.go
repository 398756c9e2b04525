package run

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/memcell"
)

func TestCandidateWaitsForClusterThatStartsAfterIt(t *testing.T) {
	for waits, want := range map[bool]error{true: nil, false: sdk.ErrUnreachable} {
		bubble.Test(t, func(t *testing.T) {
			var said strings.Builder
			c := memcell.NewNode(t, time.Now())
			c.Down(true)
			time.AfterFunc(80*time.Second, func() { c.Down(false) })
			p := &waiter{
				program: newTestProgram(c, func(line string) { said.WriteString(line + "\n") }),
				request: &Request{Description: "leadership of x", TTL: 10 * time.Second, WaitsForCluster: waits, path: "true"},
			}
			defer p.close()
			if err := p.connect(t.Context()); !errors.Is(err, want) {
				t.Fatalf("with WaitsForCluster=%t, connect returned %v, want %v", waits, err, want)
			}
			if !waits {
				return
			}
			l, err := p.session.Campaign(t.Context(), "x", nil)
			if err != nil {
				t.Fatal(err)
			}
			(&electRun{waiter: p, election: &Candidacy{Name: "x"}}).reportElected(l)
			got := said.String()
			if strings.Count(got, "waiting for the cluster") != 3 || !strings.Contains(got, "elected as the leader of x") {
				t.Errorf("the messages are %q, want three warnings, and then the election", got)
			}
		})
	}
}

func TestRejectedCredentialEndsCandidateAtItsStart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := memcell.NewNode(t, time.Now())
		c.FailAll(memcell.Reject(api.Code_UNAUTHENTICATED, "the token is revoked"))
		p := &waiter{program: newTestProgram(c, func(string) {}), request: &Request{TTL: 10 * time.Second, WaitsForCluster: true}}
		defer p.close()
		if err := p.connect(t.Context()); !errors.Is(err, sdk.ErrUnauthenticated) {
			t.Errorf("connect returned %v, want ErrUnauthenticated", err)
		}
	})
}
