package warnings

import (
	"fmt"
	"time"

	"github.com/conch-lock/conch/internal/shardplan"
	"github.com/conch-lock/conch/internal/shellcmd"
)

// MinOwnerlessTime is how long a shard may lack an owner without a warning. Other workers rescue a shard within two seconds.
// A leader that lasts for less than this time is no owner, because a shard that fails on every worker has a new leader every second.
const MinOwnerlessTime = 3 * time.Second

// ShardGroup is a group of sharded elections that has workers.
type ShardGroup struct {
	Name      string
	Shards    int
	Ownerless []OwnerlessShard // in ascending order
}

// OwnerlessShard is a shard whose election has no leader.
type OwnerlessShard struct {
	Index int
	Since int64 // in Unix milliseconds
}

// forShardGroups returns one warning for each group in which a shard lacks an owner, up to MaxPerKind.
func forShardGroups(cell string, groups []ShardGroup, nowMillis int64) (list []Warning) {
	for _, g := range groups {
		var overdue []OwnerlessShard
		for _, s := range g.Ownerless {
			if nowMillis-s.Since >= MinOwnerlessTime.Milliseconds() {
				overdue = append(overdue, s)
			}
		}
		if len(overdue) == 0 || len(list) == MaxPerKind {
			continue
		}
		first := shardplan.ElectionName(g.Name, overdue[0].Index)
		text := fmt.Sprintf("shard %s has no owner", quoteIfNeeded(first))
		if len(overdue) > 1 {
			text = fmt.Sprintf("%d of %d shards have no owner, such as %s", len(overdue), g.Shards, quoteIfNeeded(first))
		}
		text += ": see the workers' logs, and " + shellcmd.InCell(cell, shellcmd.Format("conch elections ls %s", g.Name+"/"))
		list = append(list, Warning{Kind: "lost", Name: first, Since: overdue[0].Since, Text: text})
	}
	return list
}

// IsShardOf reports whether an election is a shard of one of the groups.
func IsShardOf(groups []ShardGroup, election string) bool {
	name, shard, ok := shardplan.ParseElectionName(election)
	for _, g := range groups {
		if ok && g.Name == name && shard < g.Shards {
			return true
		}
	}
	return false
}
