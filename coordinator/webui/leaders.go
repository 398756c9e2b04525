package webui

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conch-lock/conch/internal/shardplan"
)

// This file has the overview's table of leaders, in which a group of shards is one row.

// maxListedOwners is how many hosts the row of a group names.
const maxListedOwners = 4

// shardGroupRow is a group of shards.
type shardGroupRow struct {
	Name       string       `json:"name"`
	Shards     int          `json:"shards"`
	Ownerless  int          `json:"ownerless,omitempty"`
	Owners     []ownerShare `json:"owners,omitempty"` // the largest shares first
	OtherHosts int          `json:"others,omitempty"` // how many hosts Owners omits
}

// ownerShare is how many shards of a group the workers on one host own.
type ownerShare struct {
	Host   string `json:"host"`
	Shards int    `json:"shards"`
}

// splitShard splits the name of a shard after its last slash. It returns any other name unchanged, with the number -1.
func splitShard(name string) (prefix string, shard int) {
	digits := len(name)
	for digits > 0 && name[digits-1] >= '0' && name[digits-1] <= '9' {
		digits--
	}
	if strings.HasSuffix(name[:digits], "/") { // Sorting calls this function often, and a failed parse is slow.
		if _, shard, ok := shardplan.ParseElectionName(name); ok {
			return name[:digits], shard
		}
	}
	return name, -1
}

// compareShardNames sorts by name, but keeps the shards of a group together and sorts them by number.
func compareShardNames(a, b string) int {
	prefixA, shardA := splitShard(a)
	prefixB, shardB := splitShard(b)
	return cmp.Or(strings.Compare(prefixA, prefixB), cmp.Compare(shardA, shardB))
}

// siblingsAt returns the election at an index of a list in the order byShard, and the following shards of the same group.
func (l *List) siblingsAt(index int) (siblings []*Entry) {
	first, _ := l.tree.GetAt(index)
	group, shard := splitShard(first.Name)
	if shard < 0 {
		return []*Entry{first}
	}
	l.tree.Ascend(first, func(e *Entry) bool {
		prefix, _ := splitShard(e.Name)
		if prefix == group {
			siblings = append(siblings, e)
		}
		return prefix == group
	})
	return siblings
}

// leaderTable returns the first elections and groups of shards. The table's total counts the rows, and each election that no row covers.
func (c *catalog) leaderTable(part *Part) *table {
	list := c.elections.list(part.list(kindElections, Key{Order: byShard}).key)
	result, covered := &table{}, 0
	for covered < list.Len() && len(result.keys) < overviewElectionRows {
		siblings := list.siblingsAt(covered)
		if row, ok := c.shardGroupRow(siblings, part); ok {
			result.add(shardplan.ElectionName(row.Name, 0), row)
			covered += len(siblings)
			continue
		}
		for _, e := range siblings[:min(len(siblings), overviewElectionRows-len(result.keys))] {
			if row, ok := c.electionRow(e.Name); ok {
				result.add(e.Name, row)
				covered++
			} else { // The store has dropped the election without a notification.
				c.elections.Remove(e.Name)
			}
		}
	}
	result.total = len(result.keys) + list.Len() - covered
	return result
}

// shardGroupRow summarizes elections whose names differ only in their number. They are a group if they have workers, or if all of them have
// no leader, as after the last worker has stopped.
func (c *catalog) shardGroupRow(siblings []*Entry, part *Part) (row shardGroupRow, ok bool) {
	row.Name, _, ok = shardplan.ParseElectionName(siblings[0].Name)
	if !ok {
		return row, false
	}
	shares, owned := map[string]int{}, 0
	for _, e := range siblings {
		if e.Since != 0 {
			shares[e.Host]++
			owned++
		}
	}
	semaphore := shardplan.SemaphoreName(row.Name)
	group, hasWorkers := c.shardGroupOf(semaphore)
	if !hasWorkers || (part != nil && !part.Locks.Has(semaphore)) {
		row.Shards, row.Ownerless = len(siblings), len(siblings)
		return row, owned == 0 && len(siblings) > 1
	}
	for i := range group.Shards {
		if part == nil || part.Elections.Has(shardplan.ElectionName(row.Name, i)) {
			row.Shards++
		}
	}
	for host, shards := range shares {
		row.Owners = append(row.Owners, ownerShare{truncateText(host), shards})
	}
	slices.SortFunc(row.Owners, func(a, b ownerShare) int { return cmp.Or(b.Shards-a.Shards, strings.Compare(a.Host, b.Host)) })
	row.Owners = row.Owners[:min(len(shares), maxListedOwners)]
	row.Ownerless, row.OtherHosts = max(0, row.Shards-owned), len(shares)-len(row.Owners)
	return row, true
}
