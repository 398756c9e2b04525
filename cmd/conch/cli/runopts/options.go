// Package runopts has the flags and checks that conch lock, elect and once share, and connects them to package run.
package runopts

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

const defaultStale = 5 * time.Minute

// leftoverPolicies maps the values of --leftovers to their policies.
var leftoverPolicies = map[string]child.Leftovers{
	"end": child.EndLeftovers, "wait": child.AwaitLeftovers, "leave": child.LeaveLeftovers,
}

// Options holds the flags that conch lock, elect and once share.
type Options struct {
	run.Request
	LabelArgs []string // the values of --label
	showArgs  bool
	leftovers string

	isFenceInvalid bool // --fence has a value other than true or false
}

// WithoutCommand returns the options of a command that runs no program, and therefore does not call AddFlags.
func WithoutCommand() Options {
	return Options{leftovers: "end", StaleAfter: defaultStale}
}

// AddFlags registers the shared flags. held is the noun for their help texts: "lock" or "leadership".
func (r *Options) AddFlags(c *cobra.Command, held string) {
	f := c.Flags()
	f.DurationVar(&r.AtMost, "at-most", 0, "give up the "+held+" and stop CMD after this time, at most 8760h (default: no limit)")
	f.StringArrayVar(&r.LabelArgs, "label", nil,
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

// normalizeFence reads the value of --fence. It leaves the error to Check, because the flag parser would quote the value, which may be
// a URL with a password.
func (r *Options) normalizeFence(text string) (string, error) {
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

// Check validates the shared flags without contacting the cluster.
func (r *Options) Check() error {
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
	if err := app.ParseLabels(r.Labels, r.LabelArgs); err != nil {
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

// CheckFenceNesting rejects a --fence that conflicts with the --fence of an enclosing command.
func (r *Options) CheckFenceNesting(a *app.App) error {
	if !r.Fence {
		return nil
	}
	if err := pgfence.CheckNesting(a.Getenv, a.Global.Cell); err != nil {
		return app.UsageErrorf("%v", err)
	}
	return nil
}

// ResolveTryAndWait decides between --try and --wait. If both are set, a flag on the command line overrides an environment
// variable.
func (r *Options) ResolveTryAndWait(cmd *cobra.Command) {
	r.HasWait = cmd.Flags().Changed("wait")
	if try, wait := app.IsOnCommandLine(cmd, "try"), app.IsOnCommandLine(cmd, "wait"); r.Try && r.HasWait && try != wait {
		r.Try, r.HasWait = try, wait
	}
	r.IsWaitExplicit = r.Try || r.HasWait
}

// CheckNameAndCommand validates arguments of the form NAME [-- CMD ARG…].
func CheckNameAndCommand(cmd *cobra.Command, args []string) error {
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

// NewProgram returns the connection settings and output functions that package run needs.
func NewProgram(a *app.App) *run.Program {
	program := &run.Program{
		Connect: a.ConnectOnFirstUse,
		Timeout: a.Global.Timeout, Cell: a.Global.Cell, Endpoints: app.EndpointsVariable(a),
		Results: a.StdoutPrinter(), Messages: a.Printer(a.Err), PrintAlways: a.NotifyAlways, Inform: a.Notify,
		Quiet: a.Quiet, Terminal: a.ErrTerminal,
		PrintHeld: func(what, name string) { explainIdleHold(a, what, name) },
		Getenv:    a.Getenv, Environment: a.ChildEnvironment,
	}
	if a.ExitBySignal != nil { // In a test, the guard would become the test binary instead of conch.
		program.OwnEnvironment = func() []string { return app.CallEnvironment(a) }
	}
	return program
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
