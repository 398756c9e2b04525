package locking

import (
	"context"
	_ "embed" // for fence.sql
	"io"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
)

//go:embed fence.sql
var fenceSQL string

// FenceCommand returns the command conch fence.
func FenceCommand() *cobra.Command {
	const example = `  conch fence sql | psql -v ON_ERROR_STOP=1`
	script := &cobra.Command{
		Use: "sql", Short: "Print the SQL script that makes PostgreSQL reject stale writes",
		Long: `The script needs PostgreSQL 14 or newer, but no extension and no superuser. It can be run again, and
upgrades an earlier version in place. It creates the table conch_fence and these routines:

  CALL conch_fence_protect('orders', 'import');  once: guard the table orders with the lock import
  SELECT * FROM conch_fence_tables();            list the protected tables
  SELECT * FROM conch_fence_problems();          list the gaps in their protection
  CALL conch_fence_advance('import', 42);        each new holder, before it reads
  SELECT conch_fence_check('import', 42);        first in each transaction

A protected table accepts a write only with the newest fencing token. The flag --fence advances the
fence, and passes the token to most database drivers:

  conch lock import --fence -- ./import

Without that flag, call conch_fence_advance outside a transaction, and set conch.token in each
transaction. An advance ends the open transactions of the previous holder.`,
		Example: example,
		Args:    app.ExactArgs(),
		RunE: app.RunWithApp(func(_ context.Context, a *app.App, _ []string) error {
			out := a.StdoutPrinter()
			if out.JSON {
				return out.WriteJSON(map[string]string{"sql": fenceSQL})
			}
			_, err := io.WriteString(a.Out, fenceSQL)
			return err
		}),
	}
	group := app.CommandGroup("fence", "Set up fencing in a database", example, script)
	return app.WithScope(app.ScopeNone, group)
}
