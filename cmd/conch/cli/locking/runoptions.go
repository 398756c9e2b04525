package locking

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/cmd/conch/pgfence"
	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/internal/shellcmd"
	"github.com/conch-lock/conch/sdk"
)

const atLeastUsage = "block other clients for at least this long after acquiring, even if CMD exits sooner (at most 1h)"

const defaultStale = 5 * time.Minute

// commandTerminationHelp is the help text about signals and stopping CMD.
const commandTerminationHelp = `Signals are forwarded to CMD's process group. In a terminal, CMD shares conch's process group, so
Ctrl-C, prompts and pagers work as usual. If the lock is lost, CMD and all its child processes get
SIGTERM immediately, and SIGKILL after --kill-after.

After a loss, conch confirms the stop to the cluster as soon as all processes are gone, and the next
holder starts. Without that confirmation, the cluster waits for the rest of --ttl and then for the lock
delay (--lock-delay), so a crashed holder is replaced after --ttl plus the lock delay. If --lock-delay
is shorter than --kill-after plus 0.5s, conch sends SIGKILL early, so that CMD is gone 0.5s before the
lock delay ends. With --lock-delay 0, failover is fastest, but CMD has no time to clean up.

For the cases in which two holders can still overlap, see docs/semantics.md.

Conch cannot stop processes that run as another user (sudo) or under a daemon (docker run,
systemd-run). If the lock is lost, conch reports the processes that it could not stop, until they
exit. If CMD starts a process through a daemon such as Docker, pass all CONCH_ environment variables
to that process, so that conch can find and report it.

Background processes that CMD leaves behind are stopped one second after CMD exits (see --leftovers),
and always if the lock is lost.

--on-contention signals only CMD, once it has a handler and has run for 1s. Without a handler, CMD and
its children get the signal after 10s. Other conch once calls for the same job do not count as waiters.`

// fenceHelp is the help text about --fence.
const fenceHelp = `--fence does this for PostgreSQL; conch fence sql --help shows the setup. Conch advances the fence of
each lock before CMD starts, and passes the token in PGOPTIONS and PGAPPNAME, which most drivers send
without a change (see docs/fencing.md). Conch connects to CONCH_FENCE_URL, or else to DATABASE_URL if
it is a PostgreSQL URL, or else with PGHOST and the other PG variables. If CMD uses a connection
pooler, conch must use it too. If the fence cannot be advanced within a minute, or the lock protects no
table, conch releases the lock and exits with code 126. --wait and --try also limit how long conch
retries an unavailable database. Nested --fence commands must use one cell.`

// leftoverPolicies maps the values of --leftovers to their policies.
var leftoverPolicies = map[string]child.Leftovers{
	"end": child.EndLeftovers, "wait": child.AwaitLeftovers, "leave": child.LeaveLeftovers,
}

// runOptions holds the flags that conch lock, elect and once share.
type runOptions struct {
	run.Request
	labels    []string // the values of --label
	showArgs  bool
	leftovers string

	isFenceInvalid bool // --fence has a value other than true or false
}

// addFlags registers the shared flags. held is the noun for their help texts: "lock" or "leadership".
func (r *runOptions) addFlags(c *cobra.Command, held string) {
	f := c.Flags()
	f.DurationVar(&r.AtMost, "at-most", 0, "give up the "+held+" and stop CMD after this time, at most 8760h (default: no limit)")
	f.StringArrayVar(&r.labels, "label", nil,
		"add a `KEY=VALUE` label that other clients can see (repeatable); host, pid, user and cmd are set automatically")
	f.BoolVar(&r.showArgs, "show-args", false, "include the arguments of CMD in the cmd label")
	f.Bool("quiet", false,
		"print only unexpected errors: no progress, and no message if the lock is held or revoked, or the run is skipped")
	f.DurationVar(&r.KillAfter, "kill-after", 5*time.Second, "time between SIGTERM and SIGKILL when the "+held+" is lost")
	f.StringVar(&r.leftovers, "leftovers", "end",
		"`ACTION` for processes that outlive CMD: end (stop them after 1s), wait (keep the "+held+" until they exit) or leave")
	app.NormalizeWith(f, app.NormalizeKeyword, "leftovers")
	f.BoolVar(&r.Fence, "fence", false,
		"make PostgreSQL reject the writes of CMD once the "+held+" has a new holder (see conch fence sql --help)")
	app.NormalizeWith(f, r.normalizeFence, "fence")
	f.Var(&r.Contention, "on-contention", "send this `SIGNAL` (such as USR1 or TERM) to CMD when another client waits for the "+held)
	f.StringVar(&r.WatchFile, "watch-file", "", "treat CMD as hung, and stop it, if `FILE` is not modified within --stale")
	f.DurationVar(&r.StaleAfter, "stale", defaultStale, "maximum time between modifications of --watch-file")
	f.Var(&r.LockDelay, "lock-delay",
		"how long the cluster waits before it reassigns a lost "+held+", at most 1h (default: --kill-after plus 0.5s)")
}

// normalizeFence reads the value of --fence. It leaves the error to check, because the flag parser would quote the value, which may be
// a URL with a password.
func (r *runOptions) normalizeFence(text string) (string, error) {
	isOn, err := config.ParseBool(text)
	r.isFenceInvalid = err != nil
	return strconv.FormatBool(isOn), nil
}

// postgresConnectionString matches a PostgreSQL URL, and keyword settings with a password.
var postgresConnectionString = regexp.MustCompile(`postgres(ql)?(\+\w+)?://|\bpassword\s*=`)

// CheckFenceArgument rejects a connection string that follows --fence. The flag takes no value, so the string and its password would
// otherwise be quoted in a usage error, or become the name of the lock.
func CheckFenceArgument(args []string) error {
	if dash := slices.Index(args, "--"); dash >= 0 {
		args = args[:dash]
	}
	if i := slices.Index(args, "--fence"); i >= 0 && i+1 < len(args) && postgresConnectionString.MatchString(args[i+1]) {
		return app.UsageErrorf("--fence takes no URL: put the database's URL into CONCH_FENCE_URL")
	}
	return nil
}

// check validates the shared flags without contacting the cluster.
func (r *runOptions) check() error {
	if err := app.CheckTTL(r.TTL); err != nil {
		return err
	}
	switch {
	case r.isFenceInvalid:
		return app.UsageErrorf("--fence and CONCH_FENCE must be true or false: put the database's URL into CONCH_FENCE_URL")
	case r.Wait < 0:
		return app.UsageErrorf("--wait must not be negative, got %v", r.Wait)
	case r.Try && r.HasWait:
		return app.UsageErrorf("--try and --wait %v cannot be used together", r.Wait)
	case r.LockDelay.Duration < 0 || r.LockDelay.Duration > run.MaxLockDelay:
		return app.DurationOutOfRange("--lock-delay", r.LockDelay.Duration, 0, run.MaxLockDelay)
	case r.KillAfter < 0:
		return app.UsageErrorf("--kill-after must not be negative, got %v", r.KillAfter)
	case r.ConflictExitCode < 0 || r.ConflictExitCode > 255:
		return app.UsageErrorf("-E must be between 0 and 255, got %d", r.ConflictExitCode)
	case r.AtLeast < 0 || r.AtLeast > sdk.MaxAtLeast:
		return app.UsageErrorf("%v; use conch once for longer periods", app.DurationOutOfRange("--at-least", r.AtLeast, 0, sdk.MaxAtLeast))
	case r.AtMost < 0 || r.AtMost > sdk.MaxAtMost:
		return app.DurationOutOfRange("--at-most", r.AtMost, 0, sdk.MaxAtMost)
	}
	r.Labels = app.ProcessLabels(r.Cmd, r.showArgs)
	if err := app.ParseLabels(r.Labels, r.labels); err != nil {
		return err
	}
	var known bool
	r.Leftovers, known = leftoverPolicies[r.leftovers]
	switch {
	case !known:
		return app.UsageErrorf("--leftovers must be end, wait or leave, got %s", app.Quote(r.leftovers))
	case len(r.Cmd) == 0 && r.Contention.Signal != 0:
		return app.UsageErrorf("--on-contention %v requires a command after -- to send the signal to", &r.Contention)
	case len(r.Cmd) == 0 && r.Fence:
		return app.UsageErrorf("--fence requires a command after -- to pass the token to; to check the setup, use --fence -- true")
	case len(r.Cmd) == 0 && r.WatchFile != "":
		return app.UsageErrorf("--watch-file %s requires a command after -- that updates the file", app.Quote(r.WatchFile))
	case r.WatchFile == "" && r.StaleAfter != defaultStale:
		return app.UsageErrorf("--stale %v requires --watch-file", r.StaleAfter)
	case r.StaleAfter <= 0:
		return app.UsageErrorf("--stale must be positive, got %v", r.StaleAfter)
	}
	return nil
}

// checkFenceNesting rejects a --fence that conflicts with the --fence of an enclosing command.
func (r *runOptions) checkFenceNesting(a *app.App) error {
	if !r.Fence {
		return nil
	}
	if err := pgfence.CheckNesting(a.Getenv, a.Global.Cell); err != nil {
		return app.UsageErrorf("%v", err)
	}
	return nil
}

// resolveTryAndWait decides between --try and --wait. If both are set, a flag on the command line overrides an environment
// variable.
func (r *runOptions) resolveTryAndWait(cmd *cobra.Command) {
	r.HasWait = cmd.Flags().Changed("wait")
	if try, wait := app.IsOnCommandLine(cmd, "try"), app.IsOnCommandLine(cmd, "wait"); r.Try && r.HasWait && try != wait {
		r.Try, r.HasWait = try, wait
	}
	r.IsWaitExplicit = r.Try || r.HasWait
}

// checkNameAndCommand validates arguments of the form NAME [-- CMD ARG…].
func checkNameAndCommand(cmd *cobra.Command, args []string) error {
	own := len(args)
	if dash := cmd.ArgsLenAtDash(); dash >= 0 {
		own = dash
		if dash == len(args) {
			return app.UsageErrorf("missing command after --")
		}
	}
	if own == 0 {
		return app.UsageErrorf("NAME is missing")
	}
	return nil
}

// newProgram returns the connection settings and output functions that package run needs.
func newProgram(a *app.App) *run.Program {
	return &run.Program{
		Connect: a.ConnectOnFirstUse,
		Timeout: a.Global.Timeout, Cell: a.Global.Cell, Endpoints: app.EndpointsVariable(a),
		Results: a.StdoutPrinter(), Messages: a.Printer(a.Err), PrintAlways: a.NotifyAlways, Inform: a.Notify,
		Quiet: a.Quiet, Terminal: a.ErrTerminal,
		PrintHeld: func(what, name string) { explainIdleHold(a, what, name) },
		Getenv:    a.Getenv, Environment: a.ChildEnvironment,
	}
}

// explainIdleHold tells a terminal user that a lock or candidacy without a command lasts until Ctrl-C, so that conch does not
// appear to hang. If the name matches a subcommand, the hint is also printed without a terminal.
func explainIdleHold(a *app.App, what, name string) {
	meant := app.SimilarPluralCommand(a.Cmd, name)
	if meant == "" && !a.ErrTerminal {
		return
	}
	text := fmt.Sprintf("%s until you press Ctrl-C; to run a command instead, use %s %s -- CMD",
		what, a.Cmd.CommandPath(), shellcmd.Quote(name))
	if meant != "" {
		text += "; did you mean " + meant + "?"
	}
	a.Notify("%s", text)
}
