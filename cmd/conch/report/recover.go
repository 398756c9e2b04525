package report

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conch-lock/conch/coordinator"
)

// Survivor shows what a node of a lost majority has.
func (p *Printer) Survivor(s *coordinator.Survivor) error {
	if p.JSON {
		return p.Object(s)
	}
	return p.Line("%s of %s has %s, up to term %d, index %d", Text(s.Node), strings.Join(s.Members, ", "), Count(s.Keys, "key"), s.Term, s.Index)
}

// Recovered says what a node goes on with alone, and what to do next.
func (p *Printer) Recovered(r coordinator.Restored, b *coordinator.Backup, members []string, dir string) error {
	kept := filepath.Join(dir, coordinator.KeptDir)
	if p.JSON {
		return p.Object(struct {
			coordinator.Restored
			Term              uint64 `json:"term"`
			Index             uint64 `json:"index"`
			DataDir           string `json:"data_dir"`
			Kept              string `json:"kept"`
			LongestHoldMillis int64  `json:"longest_hold_ms"`
		}{r, b.Term, b.Index, dir, kept, b.LongestHold.Milliseconds()})
	}
	hold := ""
	if b.LongestHold > 0 {
		hold = " (at most " + Duration(b.LongestHold) + ")"
	}
	others := slices.DeleteFunc(slices.Clone(members), func(name string) bool { return name == r.Name })
	return p.Line("%s", strings.Join([]string{
		fmt.Sprintf("%s is now the only member, with %s, up to term %d, index %d", Text(r.Name), Count(r.Keys, "key"), b.Term, b.Index),
		"new tokens are above " + fmt.Sprint(r.Token),
		"",
		"Next:",
		"1. Stop " + strings.Join(others, ", ") + " permanently: they cannot rejoin with their old data.",
		"2. Wait for the TTL plus the lock delay of the previous lock holders" + hold + ".",
		"3. Start " + Text(r.Name) + " with its usual settings. It runs as a single-node cluster.",
		"4. Start the other nodes with empty data directories, and add each: conch members add NAME HOST:PORT.",
		"   Nodes that run with --rejoin are added automatically.",
		"5. Once the cluster is healthy, remove " + Text(kept) + ", which contains the data from before the recovery.",
	}, "\n"))
}

// RecoveredInPlace is Recovered for a node of a cluster whose other cells live on.
func (p *Printer) RecoveredInPlace(r coordinator.Restored, b *coordinator.Backup, dir string) error {
	if p.JSON {
		return p.Recovered(r, b, nil, dir)
	}
	return p.Line("%s", strings.Join([]string{
		fmt.Sprintf("%s is now the only voter of default, with %s, up to term %d, index %d", Text(r.Name), Count(r.Keys, "key"), b.Term, b.Index),
		"new tokens of default are above " + fmt.Sprint(r.Token) + "; the other cells are unchanged",
		"",
		"Next:",
		"1. Make sure that the lost nodes stay stopped. Keep the other nodes running, with their data.",
		"2. Wait for the TTL plus the lock delay of the previous lock holders in the default cell.",
		"3. Start " + Text(r.Name) + " with its usual settings. The other nodes copy its default cell, as learners.",
		"4. Promote the learners to voters: conch members promote NAME.",
		"5. Start the lost nodes with empty data directories and run conch members replace NAME, or drain and remove them.",
		"6. Run conch cells ls to find other cells that have lost quorum.",
		"7. Once the cluster is healthy, remove " + Text(filepath.Join(dir, coordinator.KeptDir)) + ", which contains a backup of the default cell from before the recovery.",
	}, "\n"))
}
