package coordinator

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/testkit/testnet"
)

func TestLeaderReportsBrokenLinkBetweenItsFollowers(t *testing.T) {
	testnet.Run(t, func(t *testing.T) {
		c := newTestCluster(t, 3, nil)
		leader := c.waitForLeader()
		from, to := (leader+1)%3, (leader+2)%3
		restartFollower := func(change func(*Config)) {
			c.killNode(from)
			c.change = change
			waitReady(t, c.startNode(from, nil))
		}
		hasLinkProblem := func() bool {
			problems := c.nodes[leader].defaultCell.cfg.health.Warnings(t.Context(), DefaultCell, true, nil)
			return slices.ContainsFunc(problems, func(l *api.Look) bool {
				return l.GetWhat() == "link" && strings.Contains(l.GetName(), c.members[to].Name)
			})
		}
		dial := testnet.Dialer(t)
		restartFollower(func(cfg *Config) {
			cfg.DialPeer = func(ctx context.Context, address string) (net.Conn, error) {
				if address == c.members[to].Peer {
					return nil, errors.New("blocked by a firewall")
				}
				return dial(ctx, address)
			}
		})
		eventually(t, "a warning about the link", hasLinkProblem)
		restartFollower(nil)
		eventually(t, "the warning to end", func() bool { return !hasLinkProblem() })
	})
}
