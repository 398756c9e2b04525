package cli

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

func membersCommand() *cobra.Command {
	return ofCluster(group("members", "List and change the nodes of the cluster", "  conch members ls\n  conch members replace n3",
		membersLsCommand(), membersAddCommand(), membersRemoveCommand(), membersPromoteCommand(), membersReplaceCommand(), membersDrainCommand(), membersRecoverCommand()))
}

func membersLsCommand() *cobra.Command {
	return &cobra.Command{
		Use: "ls", Short: "List the nodes, their addresses and whether they have a vote",
		Example: "  conch members ls\n  conch members ls -o json | jq -r .name",
		Args:    exactly(),
		RunE:    prints((*sdk.Client).Status, (*report.Printer).Members),
	}
}

const growHelp = `
The node must run, with an empty directory: it waits until it is added. It receives the
state while the cluster serves, and gets its vote when it has caught up. The command waits
for that; when it is interrupted, the rest happens all the same.`

func membersAddCommand() *cobra.Command {
	var learner bool
	c := &cobra.Command{
		Use: "add NAME HOST:PORT", Short: "Add a node, which runs at this peer address",
		Long: "Add makes the node NAME a member of the cluster.\n" + growHelp,
		Example: `  conch serve --name n4 --join --data-dir /var/lib/conch \
    --listen-client 10.0.0.4:7654 --listen-peer 10.0.0.4:7754      # on the new machine
  conch members add n4 10.0.0.4:7754`,
		Args: exactly("NAME", "HOST:PORT"),
		RunE: action(func(ctx context.Context, a *App, args []string) error {
			var opts []sdk.MemberOption
			if learner {
				opts = append(opts, sdk.AsLearner())
			}
			return memberChange{"added", !learner, func(ctx context.Context, c *sdk.Client) (sdk.Member, error) {
				return c.AddMember(ctx, args[0], config.Address(args[1]), opts...)
			}}.make(ctx, a)
		}),
	}
	c.Flags().BoolVar(&learner, "learner", false, "give it no vote until conch members promote: it keeps a copy of default, and can carry other cells")
	return c
}

func membersReplaceCommand() *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use: "replace NAME [HOST:PORT]", Short: "Replace a node that lost its data",
		Long: "Replace lets a node that was started anew take the place of the old node NAME, whose data is\nlost. " +
			"HOST:PORT is its peer address, if that has changed.\n" + growHelp,
		Example: "  conch members replace n3",
		Args:    between(1, "NAME", "HOST:PORT"),
		RunE: action(func(ctx context.Context, a *App, args []string) error {
			peer := ""
			if len(args) == 2 {
				peer = config.Address(args[1])
			}
			return memberChange{"replaced", true, func(ctx context.Context, c *sdk.Client) (sdk.Member, error) {
				return c.ReplaceMember(ctx, args[0], peer, byForce(force)...)
			}}.make(ctx, a)
		}),
	}
	c.Flags().BoolVar(&force, "force", false, "do not wait until the old node was silent for 10 seconds")
	return c
}

func membersRemoveCommand() *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use: "remove NAME", Short: "Remove a node for good",
		Long: `Remove takes the node NAME out of the cluster. The node stops by itself with status 78, and its
data directory is of no more use. It comes back with an empty one: conch members add.

A removal after which the nodes that answer could decide nothing is refused. So is that of a node
which a cell names: first conch members drain.`,
		Example: "  conch members remove n4",
		Args:    exactly("NAME"),
		RunE: action(func(ctx context.Context, a *App, args []string) error {
			return memberChange{"removed", false, func(ctx context.Context, c *sdk.Client) (sdk.Member, error) {
				return c.RemoveMember(ctx, args[0], byForce(force)...)
			}}.make(ctx, a)
		}),
	}
	c.Flags().BoolVar(&force, "force", false, "also when the cluster stops with the next failure afterwards")
	return c
}

func membersPromoteCommand() *cobra.Command {
	return &cobra.Command{
		Use: "promote NAME", Short: "Give a node that was added with --learner its vote",
		Example: "  conch members promote n4",
		Args:    exactly("NAME"),
		RunE: action(func(ctx context.Context, a *App, args []string) error {
			return memberChange{"promoted", false, func(ctx context.Context, c *sdk.Client) (sdk.Member, error) {
				return c.PromoteMember(ctx, args[0])
			}}.make(ctx, a)
		}),
	}
}

func byForce(force bool) []sdk.MemberOption {
	if force {
		return []sdk.MemberOption{sdk.ByForce()}
	}
	return nil
}
