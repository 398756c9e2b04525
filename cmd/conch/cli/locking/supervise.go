package locking

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/runopts"
	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/cmd/conch/supervisor"
	"github.com/conch-lock/conch/sdk"
)

// SuperviseCommand returns the command conch supervise.
func SuperviseCommand() *cobra.Command {
	var wrongSetting error
	return &cobra.Command{
		Use:         "supervise [flags] -- PROGRAM ARG…",
		Short:       "Run a program that uses a client library, and free its locks when it dies",
		Annotations: app.Traits{RunsProgram: true}.Annotations(),
		Long: `Runs PROGRAM, which uses the library for Go, Python, Node or Java and needs no change. If PROGRAM dies,
its locks and leaderships pass on at once, instead of after their TTL and lock delay. The next holder sees
the end as an expiry. A lock delay that PROGRAM has set is kept.

PROGRAM gets the signals, the terminal and the streams of conch, and conch exits as PROGRAM does. PROGRAM
also starts while the cluster is down. It must stay in the foreground: the processes that it leaves behind
get one second to exit, then SIGTERM, and SIGKILL 5s later. Its sessions end after that.

If one worker of PROGRAM dies, as under gunicorn or Celery, the worker's locks pass on after 5.5s. They
wait for their TTL if a process of PROGRAM has outlived its parent and still runs.

Conch needs the cluster and the identity that PROGRAM uses, so set CONCH_URL for both. Conch warns when the
first session opens if it could not end that session. On other systems than Linux, it only runs PROGRAM.`,
		Example: `  conch supervise -- python worker.py
  conch supervise -- gunicorn --workers 4 app:app`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return app.UsageErrorf("PROGRAM is missing")
			}
			return nil
		},
		// A setting that conch rejects prevents only the handover. The program may not need it.
		PersistentPreRun: func(cmd *cobra.Command, args []string) { wrongSetting = cmd.Root().PersistentPreRunE(cmd, args) },
		RunE: app.RunWithApp(func(ctx context.Context, a *app.App, args []string) error {
			program := runopts.NewProgram(a)
			if wrongSetting != nil {
				program.Connect = func(context.Context) (*sdk.Client, error) { return nil, wrongSetting }
				program.OwnEnvironment = nil
			}
			return supervisor.Run(ctx, program, args)
		}),
	}
}

// HandoverCommand returns the command that a guard becomes after conch has died. It is not part of the tree that users see.
func HandoverCommand() *cobra.Command {
	return &cobra.Command{
		Use: run.HandoverCommand, Args: app.ExactArgs("DEATHS"),
		RunE: app.RunWithApp(func(ctx context.Context, a *app.App, args []string) error {
			return run.ExecuteWill(ctx, runopts.NewProgram(a), args[0])
		}),
	}
}
