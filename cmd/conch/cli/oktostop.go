package cli

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/sdk"
)

const (
	// electionSettleTimeout is how long ok-to-stop waits for an election or a change of voters to end.
	electionSettleTimeout = 2 * time.Second
	// directCheckTimeout limits a direct request to a node that the other nodes cannot reach.
	directCheckTimeout = 2 * time.Second
)

func membersOKToStopCommand() *cobra.Command {
	return &cobra.Command{
		Use: "ok-to-stop NODE", Short: "Check that all cells keep their quorum if a node stops",
		Long: `Exits with code 1 if a cell with three or more voters would lose its quorum when NODE stops, and with
code 0 otherwise. Cells with fewer voters, and cells that have already lost quorum, are listed but do
not change the exit code.

Check and stop one node at a time: two nodes can each pass the check although stopping both would lose
quorum. Before you erase a node's data, also run conch status --check.`,
		Example: "  conch members ok-to-stop n2\n  until conch members ok-to-stop n2; do sleep 1; done",
		Args:    exactArgs("NODE"),
		RunE: runWithApp(func(ctx context.Context, a *App, args []string) error {
			node := args[0]
			check, endpoint, err := a.checkStop(ctx, node)
			if err != nil {
				return err
			}
			// The responding node may be the one that is cut off, while NODE belongs to a quorum.
			if len(check.Blocking) == 0 && len(check.NoQuorum) > 0 && !check.Reachable && endpoint != "" {
				a.global.endpoints, a.global.timeout = []string{endpoint}, min(a.global.timeout, directCheckTimeout)
				if own, _, err := a.checkStop(ctx, node); err == nil && own.Reachable {
					check = own
				}
			}
			if err := a.stdoutPrinter().StopCheck(node, check); err != nil || len(check.Blocking) == 0 {
				return err
			}
			return exitWith(exitFailed, nil)
		}),
	}
}

// checkStop returns the effect of stopping a member, and the member's client address if it is known.
func (a *App) checkStop(ctx context.Context, node string) (check sdk.StopCheck, endpoint string, err error) {
	err = a.withClient(ctx, func(ctx context.Context, c *sdk.Client) error {
		began := time.Now()
		s, err := c.Status(ctx)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(s.Nodes, func(n sdk.NodeStatus) bool { return n.Name == node })
		if len(s.Nodes) == 0 {
			return exitWith(exitNoCluster, fmt.Errorf("the responding node %s has not joined a cluster yet: connect to another node", s.Node))
		} else if i < 0 {
			return fmt.Errorf("the cluster has no node %s: see conch members ls", quote(node))
		}
		endpoint = s.Nodes[i].Endpoint
		check, err = c.CheckStop(ctx, node)
		for err == nil && check.InTransition && time.Since(began) < electionSettleTimeout && sleepContext(ctx, statusPollInterval) {
			if next, err := c.CheckStop(ctx, node); err == nil {
				check = next
			}
		}
		return err
	})
	return check, endpoint, err
}
