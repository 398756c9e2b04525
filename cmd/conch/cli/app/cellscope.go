package app

import (
	"os"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/internal/textfile"
)

// CellScope says how a command treats the selected cell. The cell comes from --cell, CONCH_CELL or the configuration file. Only
// --cell is specific to one invocation, so commands that do not work in a cell ignore the other two sources.
type CellScope string

// These are the scopes that a command can declare.
const (
	ScopeCell     CellScope = "cell"      // the command works in the selected cell
	ScopeCluster  CellScope = "cluster"   // the command changes the whole cluster, and rejects --cell
	ScopeAllCells CellScope = "all-cells" // the command applies to every cell, and prints a note if --cell is set
	ScopeArgument CellScope = "argument"  // the command changes the cell that its first argument names, and rejects a different --cell
	ScopeListing  CellScope = "listing"   // the command reads the whole cluster, or only the cell of --cell
	ScopeNone     CellScope = "none"      // the command uses no cell, and warns about --cell
	ScopeServer   CellScope = "server"    // the command runs all cells; it rejects --cell and CONCH_CELL
)

// CommandPath returns the full name of a command without "conch", such as "members ls".
func CommandPath(cmd *cobra.Command) string {
	return strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
}

// SelectCell sets the cell that a command connects to, according to the command's scope.
func (a *App) SelectCell(cmd *cobra.Command, args []string) error {
	s, cell := ScopeOf(cmd), a.Global.Cell
	if s != ScopeServer && s != ScopeNone {
		if err := checkNamedConfigFile(a, cmd); err != nil {
			return err
		}
	}
	switch {
	case s == ScopeCell:
		return a.cellFromFile(cmd)
	case s == ScopeServer && cell != DefaultCell:
		return UsageErrorf("--cell %q cannot be used with a server, which always starts with the cell %q; add cells with conch cells create",
			cell, DefaultCell)
	case !IsOnCommandLine(cmd, "cell") || cell == DefaultCell:
	case s == ScopeListing:
		return nil
	case s == ScopeNone:
		a.Notify("--cell %s has no effect: conch %s does not work in a cell", cell, CommandPath(cmd))
	case s == ScopeAllCells:
		a.Notify("conch %s applies to all cells, not only to --cell %s", CommandPath(cmd), cell)
	case s == ScopeCluster:
		return UsageErrorf(
			"--cell %s is not allowed: conch %s applies to the whole cluster; to move, create or restore one cell, use conch cells",
			cell, CommandPath(cmd))
	case len(args) > 0 && args[0] != cell:
		return UsageErrorf("--cell %s conflicts with the argument %q, which names the cell for conch %s: omit --cell",
			cell, args[0], CommandPath(cmd))
	}
	a.Global.Cell = DefaultCell
	return nil
}

// cellKeyPattern matches the line of a configuration file that selects a cell.
var cellKeyPattern = regexp.MustCompile(`(?m)^\s*["']?cell["']?\s*=`)

// cellFromFile selects the cell of the configuration file, unless --cell or CONCH_CELL selects one.
func (a *App) cellFromFile(cmd *cobra.Command) error {
	file := configFilePath(a)
	serve, _, err := cmd.Root().Find([]string{"serve"})
	if err != nil || file == "" {
		return nil
	}
	values, err := config.ReadFile(file, ConfigFileSchema(serve))
	cell, ok := values["cell"]
	a.Global.cellInFile = ok
	switch {
	case IsFlagSet(cmd, "cell"):
	case err != nil && fileSelectsCell(file):
		return UsageErrorf("cannot select the cell: %v", err)
	case ok && cell == "":
		return UsageErrorf("configuration file %s: cell must not be empty", file)
	case ok:
		a.Global.Cell = cell
		SetSource(cmd.Flags().Lookup("cell"), "configuration file "+file+": cell")
	}
	return nil
}

// fileSelectsCell reports whether an invalid configuration file has a cell setting. Errors in files without that setting only
// concern conch serve.
func fileSelectsCell(file string) bool {
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() {
		return false
	}
	text, err := textfile.Read(file)
	return err == nil && cellKeyPattern.MatchString(string(text))
}
