package cli

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/sdk"
)

const atLeastUsage = "keep others out for this long after the grant, also when CMD ends sooner, at most 1h"

const defaultStale = 5 * time.Minute

// endOfCommand is the part of the help about how a command ends.
const endOfCommand = `Signals are sent on to CMD's process group. At a terminal that is the one of conch, so
that keys, questions and pagers work as without it. When the lock is lost, CMD and all that
it started get SIGTERM at once, and SIGKILL after --kill-after.

No two commands run at once: after a loss the cell waits for --lock-delay before the next
grant, by default for --kill-after and half a second more. A dead holder is replaced that much
later than --ttl. With a shorter --lock-delay SIGKILL comes half a second before the delay
ends. With 0 a dead holder is replaced soonest, but CMD gets no time to clean up, and the next
command may begin a moment before CMD has ended when an operator or a pre-emption ended the
grant. Two commands can still overlap when a machine was paused, when conch and its guard
process were stopped together, or when a holder had no connection while its lock was broken or
its session ended: CONCH_TOKEN is for those cases.

Conch cannot stop a process that it may not signal, such as one that sudo started, nor the
work of a daemon, such as that of docker run or systemd-run. It names them when the lock is
lost, and again until they have ended. A process that a daemon started is found by the
CONCH_ variables: hand on all of them.

What CMD leaves running is stopped a second after its end, unless --leftovers says otherwise.`

// leftovers are the values of --leftovers.
var leftovers = map[string]child.Leftovers{
	"end": child.EndLeftovers, "wait": child.AwaitLeftovers, "leave": child.LeaveLeftovers,
}

// request is what conch lock, elect and once have in common.
type request struct {
	run.Request
	labels    []string // --label
	showArgs  bool
	leftovers string
}

// flags adds those that both commands have. held is what the command runs under.
func (r *request) flags(c *cobra.Command, held string) {
	f := c.Flags()
	f.DurationVar(&r.AtMost, "at-most", 0, "lose the "+held+" after this time, at most 8760h (default: no limit)")
	f.StringArrayVar(&r.labels, "label", nil, "show `KEY=VALUE` to others, besides host, pid, user and cmd, the program's name; can be repeated")
	f.BoolVar(&r.showArgs, "show-args", false, "show the arguments of CMD to others, too")
	f.Bool("quiet", false, "write nothing about conch itself to standard error, and only set the exit status")
	f.DurationVar(&r.KillAfter, "kill-after", 5*time.Second, "time between SIGTERM and SIGKILL when the "+held+" is lost")
	f.StringVar(&r.leftovers, "leftovers", "end", "what becomes of processes that CMD leaves running, `end|wait|leave`: they are stopped after a second, waited for with the "+held+" held, or run on without it")
	f.Var(&r.Contention, "on-contention", "send CMD this `SIGNAL` once others wait for the "+held+", such as USR1 or TERM")
	f.StringVar(&r.WatchFile, "watch-file", "", "lose the "+held+" when `FILE` has not changed for --stale: CMD hangs")
	f.DurationVar(&r.Stale, "stale", defaultStale, "how long the file of --watch-file may stay as it is")
	f.Var(&r.LockDelay, "lock-delay", "time between the loss of the "+held+" and the next grant, at most 1h (default: --kill-after and 0.5s more; 0s without CMD)")
}

// check refuses what can be seen to be wrong without a cluster.
func (r *request) check() error {
	if err := checkTTL(r.TTL); err != nil {
		return err
	}
	switch {
	case r.Wait < 0:
		return usage("--wait %v: 0 or more is allowed", r.Wait)
	case r.Try && r.Bounded:
		return usage("--try and --wait %v: only one of them is allowed", r.Wait)
	case r.LockDelay.Duration < 0 || r.LockDelay.Duration > run.MaxLockDelay:
		return usage("--lock-delay %v: 0 to %v are allowed", r.LockDelay.Duration, run.MaxLockDelay)
	case r.KillAfter < 0:
		return usage("--kill-after %v: 0 or more is allowed", r.KillAfter)
	case r.Conflict < 0 || r.Conflict > 255:
		return usage("-E %d: 0 to 255 are allowed", r.Conflict)
	case r.AtLeast < 0 || r.AtLeast > sdk.MaxAtLeast:
		return usage("--at-least %v: 0 to %v are allowed; conch once is for longer periods", r.AtLeast, sdk.MaxAtLeast)
	case r.AtMost < 0 || r.AtMost > sdk.MaxAtMost:
		return usage("--at-most %v: 0 to %v are allowed", r.AtMost, sdk.MaxAtMost)
	}
	r.Labels = ownLabels(r.Cmd, r.showArgs)
	if err := parseLabels(r.Labels, r.labels); err != nil {
		return err
	}
	var known bool
	switch r.Leftovers, known = leftovers[r.leftovers]; {
	case !known:
		return usage("--leftovers %s: end, wait and leave are allowed", quote(r.leftovers))
	case len(r.Cmd) == 0 && r.Contention.Signal != 0:
		return usage("--on-contention %v: it is for a command, and there is none", &r.Contention)
	case len(r.Cmd) == 0 && r.WatchFile != "":
		return usage("--watch-file %s: it is for a command, and there is none", quote(r.WatchFile))
	case r.WatchFile == "" && r.Stale != defaultStale:
		return usage("--stale %v: it goes with --watch-file", r.Stale)
	case r.Stale <= 0:
		return usage("--stale %v: more than 0 is allowed", r.Stale)
	}
	return nil
}

// tryOrWait says whether not to wait, or for a bounded time. A flag beats the
// variable of the other one.
func (r *request) tryOrWait(cmd *cobra.Command) {
	r.Bounded = cmd.Flags().Changed("wait")
	if try, wait := typed(cmd, "try"), typed(cmd, "wait"); r.Try && r.Bounded && try != wait {
		r.Try, r.Bounded = try, wait
	}
}

// nameAndCommand is the rule for arguments like NAME [-- CMD ARG…].
func nameAndCommand(cmd *cobra.Command, args []string) error {
	own := len(args)
	if dash := cmd.ArgsLenAtDash(); dash >= 0 {
		own = dash
		if dash == len(args) {
			return usage("there is no command after --")
		}
	}
	if own == 0 {
		return usage("NAME is missing")
	}
	return nil
}

// program is what package run needs of the App.
func (a *App) program() *run.Program {
	return &run.Program{
		Connect: a.connect,
		Timeout: a.global.timeout, Cell: a.global.cell, Endpoints: a.endpointsVariable(),
		Results: a.results(), Messages: a.printer(a.Err), Insist: a.insist, SayHeld: a.sayHeld, Quiet: a.quiet, Terminal: a.ErrTerminal,
		Getenv: a.Getenv, Environment: a.environment,
	}
}

// sayHeld says at a terminal that a lock or candidacy without a command lasts until Ctrl-C, which
// otherwise looks as if conch hung. A name that is also a command is reported everywhere.
func (a *App) sayHeld(what, name string) {
	meant := lookalike(a.cmd, name)
	if meant == "" && !a.ErrTerminal {
		return
	}
	text := fmt.Sprintf("%s until you press Ctrl-C; %s %s -- CMD runs a command meanwhile", what, a.cmd.CommandPath(), shellWords([]string{name}))
	if meant != "" {
		text += "; did you mean " + meant + "?"
	}
	a.say("%s", text)
}
