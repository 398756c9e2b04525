package locking

import (
	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/child"
	"github.com/conch-lock/conch/cmd/conch/cli/app"
	"github.com/conch-lock/conch/internal/shardplan"
	"github.com/conch-lock/conch/internal/shardworker"
)

// shardsHelp is the help text about --shards.
const shardsHelp = `--shards N spreads the elections NAME/0 to NAME/N-1 evenly over all workers that run this command.
A worker runs one CMD for each shard that it leads, with CONCH_SHARD (0 to N-1) and CONCH_SHARDS (N).
To move a shard, conch sends SIGTERM, and SIGKILL after --kill-after; the next owner starts when CMD
has exited. If CMD exits by itself, the shard is started again, possibly on another worker. SIGTERM,
SIGINT, SIGHUP and SIGQUIT stop all commands, and conch then exits with code 0. --health-cmd runs once
for the worker, without CONCH_ELECTION and CONCH_TOKEN, and an unhealthy worker leaves the group. A
worker waits while workers with another N are running.`

// checkShards validates --shards, and rejects the flags that make sense only for a single election.
func (r *electOptions) checkShards(cmd *cobra.Command) error {
	switch {
	case r.shards < 1 || r.shards > shardplan.MaxShards:
		return app.UsageErrorf("--shards must be between 1 and %d, got %d", shardplan.MaxShards, r.shards)
	case len(r.Cmd) == 0:
		return app.UsageErrorf("--shards requires a command after -- to run for each shard")
	case r.Leftovers == child.LeaveLeftovers:
		return app.UsageErrorf("--shards and --leftovers leave cannot be used together: a shard moves only after all its processes have exited")
	}
	for _, name := range []string{
		"try", "wait", "once", "at-least", "at-most", "priority", "preempt", "tenure", "aging", "listen-health", "on-contention",
		"watch-file", "conflict-exit-code",
	} {
		if f := cmd.Flags().Lookup(name); f.Changed {
			return app.UsageErrorf("--shards and --%s cannot be used together: --%[1]s applies only to a single election", name)
		}
	}
	if err := (&shardworker.Config{Name: r.Name, Shards: r.shards}).Check(); err != nil {
		return app.UsageErrorf("%v", err)
	}
	return nil
}
