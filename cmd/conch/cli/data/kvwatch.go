package data

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/sdk"
)

func kvWatch() *cobra.Command {
	var prefix, prev, noPut, noDelete bool
	var from uint64
	c := &cobra.Command{
		Use: "watch KEY [flags] [-- CMD ARG…]", Short: "Watch a key, and print each change or run a command for it",
		Annotations: app.Traits{FirstArg: app.KeyName, RunsProgram: true}.Annotations(),
		Long: `Prints one line per change of KEY, in order. No change is skipped or repeated, even after a reconnect.
With CMD, conch instead runs CMD once per change, one at a time, with these environment variables:

  CONCH_EVENT       put or delete
  CONCH_KEY         the changed key; unset if it has a NUL byte (--key is passed as CONCH_TLS_KEY)
  CONCH_VALUE       the new value of a put; unset if it has a NUL byte or exceeds 64 KiB
  CONCH_PREV_VALUE  with --prev, the previous value, if there was one; same limits as CONCH_VALUE
  CONCH_REVISION    the revision of the change
  CONCH_ENDPOINTS   the cluster's addresses, for conch commands that CMD runs

If CMD fails, conch prints the revision that CMD was handling, and exits with the exit code of CMD. To
resume the watch after a failure of CMD, pass the printed revision as --from-revision. Signals are
forwarded to CMD while it runs.`,
		Example: `  conch kv watch config/ --prefix
  conch kv watch config/limit -- sh -c 'echo "limit is now $CONCH_VALUE"'
  conch kv watch jobs/ --prefix --no-delete --from-revision 4711 -- ./handle.sh`,
		Args: func(cmd *cobra.Command, args []string) error {
			own := len(args)
			if dash := cmd.ArgsLenAtDash(); dash >= 0 {
				own = dash
				if dash == len(args) {
					return app.UsageErrorf("missing command after --")
				}
			}
			return app.ExactArgs("KEY")(cmd, args[:own])
		},
		RunE: app.RunWithApp(func(ctx context.Context, a *app.App, args []string) error {
			keys, err := keyRange(args[0], prefix)
			if err != nil {
				return err
			}
			if noPut && noDelete {
				return app.UsageErrorf("--no-put and --no-delete cannot be used together")
			}
			opts := []sdk.WatchOption{sdk.FromRevision(from)}
			if prev {
				opts = append(opts, sdk.WithPrev())
			}
			if noPut {
				opts = append(opts, sdk.NoPuts())
			}
			if noDelete {
				opts = append(opts, sdk.NoDeletes())
			}
			if len(args) == 1 {
				return a.Watch(ctx, keys, opts, func(e sdk.Event) error { return printKeyEvent(a.StdoutPrinter(), e) })
			}
			path, err := child.Lookup(args[1])
			if err != nil {
				return run.WithStartExitCode(err)
			}
			signals, stop := child.Listen()
			defer stop()
			return a.Watch(ctx, keys, opts, func(e sdk.Event) error {
				result, err := child.Run(child.Spec{
					Path:    path,
					Args:    args[1:],
					Env:     a.ChildEnvironment(app.EventVariables(), eventEnv(e)...),
					Signals: signals,
				})
				if err != nil {
					return run.WithStartExitCode(err)
				}
				if result.Code != 0 {
					return app.ExitWith(result.Code,
						fmt.Errorf("%s failed with exit code %d at revision %d", args[1], result.Code, e.KV.ModRevision))
				}
				return nil
			})
		}),
	}
	f := c.Flags()
	f.BoolVar(&prefix, "prefix", false, "watch all keys that start with KEY")
	f.Uint64Var(&from, "from-revision", 0, "start at revision `R` (default: now)")
	f.BoolVar(&prev, "prev", false, "include the previous value of each change")
	f.BoolVar(&noPut, "no-put", false, "skip put events")
	f.BoolVar(&noDelete, "no-delete", false, "skip delete events")
	return c
}

func printKeyEvent(out *report.Printer, e sdk.Event) error {
	return out.KeyEvent(report.KeyEvent{Deleted: e.Deleted, KV: e.KV, Prev: e.Prev, Revision: e.KV.ModRevision, Time: e.Time})
}

// eventEnv returns the environment variables that describe one key change to a command.
func eventEnv(e sdk.Event) []string {
	event := "put"
	if e.Deleted {
		event = "delete"
	}
	own := []string{
		app.EventVariable + "=" + event, "CONCH_REVISION=" + strconv.FormatUint(e.KV.ModRevision, 10),
	}
	if strings.IndexByte(e.KV.Key, 0) < 0 {
		own = append(own, "CONCH_KEY="+e.KV.Key)
	}
	if !e.Deleted && child.FitsEnv(e.KV.Value) {
		own = append(own, "CONCH_VALUE="+string(e.KV.Value))
	}
	if e.Prev != nil && child.FitsEnv(e.Prev.Value) {
		own = append(own, "CONCH_PREV_VALUE="+string(e.Prev.Value))
	}
	return own
}
