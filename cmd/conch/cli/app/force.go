package app

import (
	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/internal/shellcmd"
)

// ForceHelp is the help paragraph about --force, for the commands that take a lock or a leadership away from its holder.
const ForceHelp = `--force skips the wait for the holder, also if an earlier command has started that wait. Only the lock
delay of the holder's request remains. A holder that is merely cut off keeps working.`

// AddForceFlag registers --force.
func AddForceFlag(c *cobra.Command, force *bool) {
	c.Flags().BoolVar(force, "force", false, "do not wait for the holder to stop; use it only if the holder is down")
}

// InSelectedCell adds --cell to a suggested conch command, unless the default cell is selected. A token or session ID may exist in
// another cell too.
func InSelectedCell(a *App, command string) string { return shellcmd.InCell(a.Global.Cell, command) }
