package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

// glance is how long a command waits for a cluster that it can do without, unless --timeout is given.
const glance = time.Second

// What conch without a command suggests.
const (
	nextWithCluster = `  conch lock NAME -- COMMAND    run a command while holding a lock
  conch locks ls                list the locks and their holders
  conch status                  show cluster health
  conch ui                      open the web UI
`
	nextWithoutCluster = `  conch dev                           start a local development cluster
  export CONCH_ENDPOINTS=HOST:7654    connect to an existing cluster
  conch serve --help                  learn how to run a node
  conch status                        retry, and show the connection error
`
	nextWithoutRights = `  conch login NAME                       log in with a password
  export CONCH_CREDENTIAL_FILE=FILE      use an access token
  conch auth whoami                      show your identity and permissions
`
)

// briefly asks the cell something within a glance.
func (a *App) briefly(ctx context.Context, f func(ctx context.Context, c *sdk.Client) error) error {
	if !given(a.cmd, "timeout") {
		a.global.timeout = glance
	}
	return a.ask(ctx, f)
}

// welcome says whether a cluster answers, and what to do next. It succeeds in either case.
func (a *App) welcome(ctx context.Context) error {
	var s sdk.Status
	err := a.briefly(ctx, func(ctx context.Context, c *sdk.Client) (err error) {
		s, err = c.Status(ctx)
		return err
	})
	where := report.Line(strings.Join(a.global.endpoints, ","))
	state, next := "", nextWithCluster
	switch {
	case err == nil && len(s.Nodes) == 0:
		state = "A node is running at " + where + ", and is waiting for its cluster to bootstrap"
	case err == nil:
		healthy := 0
		for _, n := range s.Nodes {
			if n.Healthy {
				healthy++
			}
		}
		state = fmt.Sprintf("Connected to the cluster at %s: %d of %d nodes healthy", where, healthy, len(s.Nodes))
		if s.Leader == "" {
			state += ", and no leader"
		}
	case errors.Is(err, sdk.ErrUnauthenticated) || errors.Is(err, sdk.ErrPermissionDenied):
		state, next = "The cluster at "+where+" requires authentication", nextWithoutRights
	case errors.Is(err, sdk.ErrNoLeader):
		state = "The cluster at " + where + " has no leader"
	case errors.Is(err, sdk.ErrUnreachable) || errors.Is(err, context.DeadlineExceeded):
		state, next = "No cluster is reachable at "+where, nextWithoutCluster
	default:
		state, next = "Cannot connect to a cluster: "+report.Line(a.explain(err)), nextWithoutCluster
	}
	_, err = fmt.Fprintf(a.Out, "Conch is a lock and leader-election service. %s.\n\n%s\nconch --help lists all commands.\n", state, next)
	return err
}
