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
		hold = ": the longest is " + Duration(b.LongestHold)
	}
	others := slices.DeleteFunc(slices.Clone(members), func(name string) bool { return name == r.Name })
	return p.Line("%s", strings.Join([]string{
		fmt.Sprintf("%s is now the only member, with %s, up to term %d, index %d", Text(r.Name), Count(r.Keys, "key"), b.Term, b.Index),
		"new tokens are above " + fmt.Sprint(r.Token),
		"",
		"Next:",
		"1. Stop " + strings.Join(others, ", ") + " for good: their data cannot take part any more.",
		"2. Wait for the TTL and lock delay of the old holders" + hold + ".",
		"3. Start " + Text(r.Name) + " with its usual settings. It serves alone.",
		"4. Start the others with empty directories, and add them: conch members add NAME HOST:PORT.",
		"   With --rejoin they are added by themselves.",
		"5. When all is well, remove " + Text(kept) + ", which has the data from before.",
	}, "\n"))
}

// RecoveredInPlace is Recovered for a node of a cluster whose other cells live on.
func (p *Printer) RecoveredInPlace(r coordinator.Restored, b *coordinator.Backup, dir string) error {
	if p.JSON {
		return p.Recovered(r, b, nil, dir)
	}
	return p.Line("%s", strings.Join([]string{
		fmt.Sprintf("%s is now the only voter of default, with %s, up to term %d, index %d", Text(r.Name), Count(r.Keys, "key"), b.Term, b.Index),
		"new tokens of default are above " + fmt.Sprint(r.Token) + "; the other cells are as they were",
		"",
		"Next:",
		"1. Make sure that the lost nodes stay off. Leave the others running, with their data.",
		"2. Wait for the TTL and lock delay of the old holders in default.",
		"3. Start " + Text(r.Name) + " with its usual settings. The others take its state of default, without a vote.",
		"4. Give nodes their votes: conch members promote NAME.",
		"5. Start the lost nodes with empty directories and run conch members replace NAME, or drain and remove them.",
		"6. conch cells ls names the cells that have lost their majority, too.",
		"7. When all is well, remove " + Text(filepath.Join(dir, coordinator.KeptDir)) + ", which has a backup of default from before.",
	}, "\n"))
}
