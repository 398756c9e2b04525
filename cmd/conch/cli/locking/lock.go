package locking

import (
	"context"
	"math"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/cmd/conch/cli/runopts"
	"github.com/conch-lock/conch/cmd/conch/run"
	"github.com/conch-lock/conch/internal/bounds"
	"github.com/conch-lock/conch/sdk"
)

// lockOptions holds the arguments and flags of conch lock.
type lockOptions struct {
	runopts.Options
	run.Claim
	and, or []string
}

// LockCommand returns the command conch lock.
func LockCommand() *cobra.Command {
	r := &lockOptions{}
	c := &cobra.Command{
		Use:         "lock NAME [flags] [-- CMD ARG…]",
		Short:       "Run a command while holding a lock",
		Annotations: app.Traits{FirstArg: app.LockName, RunsProgram: true}.Annotations(),
		Long: `Waits for the lock NAME, runs CMD, and releases the lock when CMD exits. During a long wait, conch
reports the holder and the queue position. Conch keeps waiting through a cluster outage, and rejoins
the queue if its session expires. --wait limits the wait for the lock. So does --timeout on the command
line, unless --wait or --try is set. CONCH_TIMEOUT limits only the wait for the cluster's first response.

Conch returns the exit code of CMD, or 128+n if signal n killed CMD. The exit code is 75 if the lock
was not acquired, 69 if the wait ended in an outage, and 70 if the lock was lost.

CMD gets these environment variables:

  CONCH_LOCK                the lock's name
  CONCH_TOKEN               the fencing token
  CONCH_SESSION             the holder's session ID
  CONCH_ENDPOINTS           the cluster's addresses, for conch commands that CMD runs
  CONCH_PREDECESSOR_ENDED   why the previous holder's lock ended: released, expired (session TTL),
                            closed (session, by its client), ended (session, by an operator) or
                            broken (by an operator); unset if there was no previous holder
  CONCH_PREDECESSOR_TOKEN   the previous holder's fencing token
  CONCH_PREDECESSOR_REASON  the reason, if an operator took the lock from the previous holder
  CONCH_PREDECESSOR_BY      the name of the operator who took the lock
  CONCH_PREDECESSOR_BY_IDENTITY
                            that operator's authenticated identity
  CONCH_PREDECESSOR_VALUE   the value that the previous holder left, if any

Connection settings are also passed on: CONCH_CELL, CONCH_CACERT, CONCH_CERT, CONCH_TLS_KEY (for
--key), CONCH_CREDENTIAL_FILE, and CONCH_URL without its token. That token is in the credential file,
which only the user of conch can read, and only until conch exits.

A paused holder can write after it has lost the lock. To prevent that, CMD first advances the protected
resource's fence to CONCH_TOKEN, then reads, and sends the token with every write. The resource rejects
a token that is lower than the highest it has seen.

` + fenceHelp + `

A nested conch lock that would deadlock fails with exit code 75, and lists the locks in the cycle.

A lock does not exclude the leader of an election with the same name. So conch lock fails with exit
code 75 if that election has a leader when conch starts, unless conch runs under that leader. To replace
the leader, use conch elect --preempt. The check is skipped without the permission to observe the election.

` + commandTerminationHelp + `

Without CMD, conch prints NAME and TOKEN, and holds the lock until it is interrupted or its parent
process exits. Under nohup (SIGHUP ignored), or if the parent is PID 1, conch keeps the lock after the
parent exits. Without CMD, conch never confirms a stop, so the lock delay always follows a loss.

To hold a lock across several commands or machines, use conch locks acquire.

For a cron job on several machines, use conch cron or conch once. With --try, a short job can finish
before another machine tries the lock, and then runs twice.`,
		Example: `  conch lock backup -- ./backup.sh /srv
  conch lock sync --try -E 0 --quiet -- ./sync.sh  # skip the run if another one is in progress
  conch lock report --wait 30s --ttl 5s -- make report
  conch lock import --fence -- ./import            # PostgreSQL rejects the writes of a stale holder
  conch lock index --shared -- ./query             # share the lock with other readers
  conch lock db --and cache -- ./rebuild           # acquire both locks atomically
  conch lock gpu0 --or gpu1 -- ./train             # acquire whichever lock is free first
  conch lock render --permits 1 --capacity 4 -- ./render frame.dat`,
		Args: runopts.CheckNameAndCommand,
		RunE: app.RunWithApp(func(ctx context.Context, a *app.App, args []string) error {
			if err := r.resolve(a, args); err != nil {
				return err
			}
			if err := r.CheckFenceNesting(a); err != nil {
				return err
			}
			cfg, err := a.ClientConfig()
			if err != nil {
				return err
			}
			program := runopts.NewProgram(a)
			program.HasCredential = cfg.CredentialFile != "" || cfg.GetCredential != nil || a.Global.Cert != ""
			// Connect at once, so that the lock request and the check for an election share the next round trip.
			program.Connect = func(ctx context.Context) (*sdk.Client, error) { return a.Dial(ctx, cfg) }
			return run.Lock(ctx, program, r.Request, r.Claim)
		}),
	}
	f := c.Flags()
	f.DurationVar(&r.TTL, "ttl", sdk.DefaultTTL, "session TTL: how long the lock stays held without contact to the cluster")
	r.addClaimFlags(c)
	f.DurationVar(&r.AtLeast, "at-least", 0, atLeastUsage)
	r.AddFlags(c, "lock")
	f.IntVarP(&r.ConflictExitCode, "conflict-exit-code", "E", app.ExitNotAcquired, "exit with code `N` if the lock was not acquired")
	f.SetInterspersed(true)
	app.DeclareAllVariables(c.Flags())
	return c
}

// addClaimFlags registers the flags that say which locks to request, in which mode, and how long to wait.
func (r *lockOptions) addClaimFlags(c *cobra.Command) {
	f := c.Flags()
	f.DurationVar(&r.Wait, "wait", 0, "give up if the lock is not acquired within this time (default: wait forever)")
	f.BoolVar(&r.Try, "try", false, "give up if the lock is not available immediately")
	f.BoolVar(&r.Shared, "shared", false, "acquire a shared (read) lock")
	f.IntVar(&r.Permits, "permits", 0, "acquire `N` permits of a semaphore; requires --capacity")
	f.IntVar(&r.Capacity, "capacity", 0, "total permits of the semaphore")
	f.StringArrayVar(&r.and, "and", nil, "also acquire the lock `NAME`, atomically with the others (repeatable)")
	f.StringArrayVar(&r.or, "or", nil, "alternative lock `NAME`; conch acquires whichever lock is free first (repeatable)")
}

// resolve completes the request from the arguments NAME [CMD ARG…] and the flags, and validates it.
func (r *lockOptions) resolve(a *app.App, args []string) error {
	r.Names, r.Any, r.Cmd = slices.Concat(args[:1], r.and, r.or), len(r.or) > 0, args[1:]
	r.Description = "lock " + strings.Join(r.Names, " "+r.extraNamesFlag()+" ")
	r.ResolveTryAndWait(a.Cmd)
	if !r.IsWaitExplicit && app.IsOnCommandLine(a.Cmd, "timeout") { // Users of flock and consul lock expect this limit.
		r.Wait, r.HasWait, r.WaitFlag = a.Global.Timeout, true, "--timeout"
	}
	return r.check(a.Cmd)
}

// extraNamesFlag returns "and" or "or": the flag that supplied the additional lock names.
func (r *lockOptions) extraNamesFlag() string {
	if len(r.or) > 0 {
		return "or"
	}
	return "and"
}

// check validates the arguments and flags without contacting the cluster.
func (r *lockOptions) check(cmd *cobra.Command) error {
	if len(r.and) > 0 && len(r.or) > 0 {
		return app.UsageErrorf("--and and --or cannot be used together")
	}
	flag := "--" + r.extraNamesFlag()
	if len(r.Names) > bounds.Locks {
		return app.UsageErrorf("too many locks with %s: got %d, and the limit is %d", flag, len(r.Names), bounds.Locks)
	}
	seen := make(map[string]bool)
	for i, n := range r.Names {
		what := "NAME"
		if i > 0 {
			what = flag
		}
		if err := app.CheckName(what, n); err != nil {
			return err
		}
		if seen[n] {
			return app.UsageErrorf("%s %s: the lock is listed twice", flag, app.Quote(n))
		}
		seen[n] = true
	}
	permits := cmd.Flags().Changed("permits") || cmd.Flags().Changed("capacity")
	switch {
	case r.AtLeast > 0 && (permits || r.Shared):
		return app.UsageErrorf("--at-least %v requires an exclusive lock: remove --shared or --permits", r.AtLeast)
	case r.Fence && (permits || r.Shared):
		return app.UsageErrorf("--fence requires an exclusive lock: remove --shared or --permits")
	case permits && r.Shared:
		return app.UsageErrorf("--shared and --permits %d cannot be used together", r.Permits)
	case permits && !cmd.Flags().Changed("capacity"):
		return app.UsageErrorf("--permits requires --capacity")
	case permits && !cmd.Flags().Changed("permits"):
		return app.UsageErrorf("--capacity requires --permits")
	case r.Capacity > math.MaxInt32:
		return app.UsageErrorf("--capacity must be at most %d, got %d", math.MaxInt32, r.Capacity)
	case permits && (r.Permits < 1 || r.Capacity < r.Permits):
		return app.UsageErrorf("--permits must be between 1 and --capacity (%d), got %d", r.Capacity, r.Permits)
	}
	return r.Options.Check()
}
