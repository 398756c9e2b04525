package locking

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/sdk"
)

// TokenCommand returns the command conch token.
func TokenCommand() *cobra.Command {
	check := &cobra.Command{
		Use: "check NAME TOKEN", Short: "Check that a fencing token is current (exit code 0) or stale (exit code 1)",
		Annotations: app.Traits{FirstArg: app.LockName}.Annotations(),
		Long: `Checks whether TOKEN belongs to a current holder of the lock NAME. Run the check in a script
immediately before writing to a resource that cannot check fencing tokens itself.

The check cannot prevent every stale write, because the lock can be lost between the check and the
write. For full protection, see docs/fencing.md.`,
		Example: `  conch token check backup "$CONCH_TOKEN" && mv out.tmp out`,
		Args:    app.NameAndArgs("TOKEN"),
		RunE: app.RunWithApp(func(ctx context.Context, a *app.App, args []string) error {
			token, err := app.ParseNumber("TOKEN", args[1])
			if err != nil {
				return err
			}
			return a.WithClient(ctx, func(ctx context.Context, c *sdk.Client) error {
				answer, err := c.CheckToken(ctx, args[0], sdk.Token(token))
				if err != nil {
					return err
				}
				if err := a.StdoutPrinter().Token(args[0], sdk.Token(token), answer); err != nil {
					return err
				}
				if !answer.Current {
					return app.ExitWith(app.ExitFailed, nil)
				}
				return nil
			})
		}),
	}
	return app.CommandGroup("token", "Check fencing tokens", `  conch token check backup "$CONCH_TOKEN"`, check)
}
