package jobs

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/coordinator/rbac"
	"github.com/conch-lock/conch/internal/jobrecord"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/once"
)

// Command returns the command conch jobs.
func Command() *cobra.Command {
	return app.CommandGroup("jobs", "List, inspect, run, pause and remove scheduled jobs",
		"  conch jobs ls\n  conch jobs status backup\n  conch jobs pause backup --for 2h",
		jobsLs(), jobsStatus(), jobsPause(), jobsResume(), jobsRm(), jobsNotify(), jobsRun())
}

func jobsStatus() *cobra.Command {
	return &cobra.Command{
		Use: "status NAME", Short: "Show the recent runs, missed periods and live replicas of a job",
		Annotations: app.Traits{FirstArg: app.JobName}.Annotations(),
		Long: `Replicas of conch cron that have the same line for the job show the same LINE HASH. To see the replicas,
you need permission to read the keys under the job's path.`,
		Example: "  conch jobs status backup\n  conch jobs status backup -o json | jq '.runs[-1].exit'",
		Args:    app.NameAndArgs(),
		RunE: app.RunWithApp(func(ctx context.Context, a *app.App, args []string) error {
			return a.WithClient(ctx, func(ctx context.Context, c *sdk.Client) error {
				found, err := c.Range(ctx, sdk.One(once.Key(args[0])), sdk.WithClock())
				if err != nil {
					return err
				}
				j := report.Job{Name: args[0]}
				if len(found.KVs) > 0 {
					j, err = loadJob(ctx, a, c, found.KVs[0], run.ClockOf(found))
				}
				if err == nil {
					err = loadReplicas(ctx, c, &j)
				}
				if err != nil {
					return err
				}
				explainLosses(ctx, c, &j)
				return a.StdoutPrinter().Job(j)
			})
		}),
	}
}

func jobsLs() *cobra.Command {
	check := false
	c := &cobra.Command{
		Use: "ls [PREFIX]", Short: "List jobs with their last run, next period, failures and missed periods",
		Annotations: app.Traits{FirstArg: app.JobName}.Annotations(),
		Long: `Lists the jobs that have run, and the jobs that conch cron has loaded. FAILED counts runs that failed or
lost their lock, and MISSED counts periods without a run. FAILED and MISSED cover the last 50 periods.

--check is for monitoring. The check lists each job that has not succeeded since it failed or lost its
lock, that is late, or that has missed or skipped a run. A paused job's missing runs do not count. The
check also fails if a job's record is invalid, if conch cron cannot reload a crontab, if a job's
replicas are gone or disagree about its line, or if PREFIX matches no job. A check that a job runs
ignores that job's own earlier failure.`,
		Example: "  conch jobs ls\n  conch jobs ls --check >/dev/null || echo \"a job needs attention\"\n" +
			"  conch jobs ls -o json | jq -r '.jobs[] | select(.missed > 0).name'",
		Args: app.RangeArgs(0, "PREFIX"),
		RunE: app.RunWithApp(func(ctx context.Context, a *app.App, args []string) error {
			var problems []string
			prefix, found := strings.Join(args, ""), false
			err := a.WithListingClient(ctx, func(ctx context.Context, c *sdk.Client) error {
				return a.StdoutPrinter().Jobs(jobPages(ctx, a, c, rbac.Beginning(prefix), func(j report.Job) {
					found = found || jobrecord.IsJob(&j.Record) || j.Invalid != nil
					if problem := j.Problem(); check && problem != "" {
						problems = append(problems, "job "+j.Coverage.WithPosition(report.Escape(j.Name))+" "+problem)
					}
				}))
			})
			if prefix == "" && errors.Is(err, sdk.ErrPermissionDenied) {
				return fmt.Errorf("%w; a role that is limited to a prefix needs conch jobs ls PREFIX", err)
			}
			if err == nil && check && prefix != "" && !found {
				return fmt.Errorf("no job whose name starts with %s has ever run: check the name and the job's crontab line",
					app.Quote(prefix))
			}
			if err != nil || len(problems) == 0 {
				return err
			}
			if !a.StdoutPrinter().JSON { // The JSON form of a job includes its problem.
				for _, problem := range problems {
					a.Notify("%s", problem)
				}
			}
			return app.ExitWith(app.ExitFailed, nil)
		}),
	}
	c.Flags().BoolVar(&check, "check", false,
		"exit with code 1 if a job has failed, is late or has missed a period, or PREFIX matches no job")
	app.DeclareVariables(c.Flags(), "check")
	return c
}
