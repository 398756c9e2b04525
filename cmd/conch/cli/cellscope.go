package cli

import (
	"os"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/config"
)

// cellScope says how a command treats the selected cell. The cell comes from --cell, CONCH_CELL or the configuration file. Only
// --cell is specific to one invocation, so commands that do not work in a cell ignore the other two sources.
type cellScope string

// These are the scopes that a command can declare.
const (
	scopeCell     cellScope = "cell"      // the command works in the selected cell
	scopeCluster  cellScope = "cluster"   // the command changes the whole cluster, and rejects --cell
	scopeAllCells cellScope = "all-cells" // the command applies to every cell, and prints a note if --cell is set
	scopeArgument cellScope = "argument"  // the command changes the cell that its first argument names, and rejects a different --cell
	scopeListing  cellScope = "listing"   // the command lists the whole cluster, or only the cell of --cell
	scopeNone     cellScope = "none"      // the command uses no cell, and warns about --cell
	scopeServer   cellScope = "server"    // the command runs all cells; it rejects --cell and CONCH_CELL
)

// commandPath returns the full name of a command without "conch", such as "members ls".
func commandPath(cmd *cobra.Command) string {
	return strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
}

// selectCell sets the cell that a command connects to, according to the command's scope.
func (a *App) selectCell(cmd *cobra.Command, args []string) error {
	s, cell := scopeOf(cmd), a.global.cell
	switch {
	case s == scopeCell:
		return a.cellFromFile(cmd)
	case s == scopeServer:
		return nil
	case !isOnCommandLine(cmd, "cell") || cell == defaultCell:
	case s == scopeListing:
		return nil
	case s == scopeNone:
		a.notify("--cell %s has no effect: conch %s does not work in a cell", cell, commandPath(cmd))
	case s == scopeAllCells:
		a.notify("conch %s applies to all cells, not only to --cell %s", commandPath(cmd), cell)
	case s == scopeCluster:
		return usageErrorf("--cell %s is not allowed: conch %s applies to the whole cluster; to move, create or restore one cell, use conch cells", cell, commandPath(cmd))
	case len(args) > 0 && args[0] != cell:
		return usageErrorf("--cell %s conflicts with the argument %q, which names the cell for conch %s: omit --cell", cell, args[0], commandPath(cmd))
	}
	a.global.cell = defaultCell
	return nil
}

// cellKeyPattern matches the line of a configuration file that selects a cell.
var cellKeyPattern = regexp.MustCompile(`(?m)^\s*["']?cell["']?\s*=`)

// cellFromFile selects the cell of the configuration file, unless --cell or CONCH_CELL selects one.
func (a *App) cellFromFile(cmd *cobra.Command) error {
	file := a.configFilePath()
	serve, _, err := cmd.Root().Find([]string{"serve"})
	if err != nil || file == "" {
		return nil
	}
	values, err := config.ReadFile(file, configFileKeys(serve))
	cell, ok := values["cell"]
	a.global.cellInFile = ok
	switch {
	case isFlagSet(cmd, "cell"):
	case err != nil && fileSelectsCell(file):
		return usageErrorf("cannot select the cell: %v", err)
	case ok && cell == "":
		return usageErrorf("configuration file %s: cell must not be empty", file)
	case ok:
		a.global.cell = cell
		setSource(cmd.Flags().Lookup("cell"), "configuration file "+file+": cell")
	}
	return nil
}

// fileSelectsCell reports whether an invalid configuration file has a cell setting. Errors in files without that setting only
// concern conch serve.
func fileSelectsCell(file string) bool {
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() {
		return false
	}
	text, err := config.ReadText(file)
	return err == nil && cellKeyPattern.MatchString(string(text))
}
