package report

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/internal/shellcmd"
)

// SurvivorState prints the Raft position and key count of a node that survived a loss of quorum.
func (p *Printer) SurvivorState(s *coordinator.Survivor) error {
	if p.JSON {
		return p.WriteJSON(s)
	}
	in := ""
	if s.Cell != coordinator.DefaultCell {
		in = " in cell " + Escape(s.Cell)
	}
	return p.Line("%s of %s has %s%s, up to term %d, index %d",
		Escape(s.Node), strings.Join(s.Members, ", "), Count(s.Keys, "key"), in, s.Term, s.Index)
}

// Recovered prints the state of a node that was recovered as a single-node cluster, and the operator's next steps.
func (p *Printer) Recovered(r coordinator.Restored, b *coordinator.Backup, members []string, dir string) error {
	kept := filepath.Join(dir, coordinator.PreRecoveryDir)
	if p.JSON {
		return p.recoveredJSON(r, b, nil, dir)
	}
	others := slices.DeleteFunc(slices.Clone(members), func(name string) bool { return name == r.Name })
	next := stepList{lines: []string{
		fmt.Sprintf("%s is now the only member, with %s, up to term %d, index %d", Escape(r.Name), Count(r.Keys, "key"), b.Term, b.Index),
		"new tokens are above " + fmt.Sprint(r.Token),
		"",
		"Next:",
	}}
	if len(others) > 0 {
		next.add("Stop " + strings.Join(others, ", ") + " permanently: they cannot rejoin with their old data.")
	}
	wait := holdersStep("This node", b.LongestHold)
	next.add(wait[0], wait[1:]...)
	next.add("Start " + Escape(r.Name) + " with its usual settings. It runs as a single-node cluster.")
	if len(others) > 0 {
		next.add("Start the other nodes with empty data directories, and add each: conch members add NAME HOST:PORT.",
			"Nodes from conch init or conch join, and others that run with --rejoin, are added automatically.")
	}
	next.add("Once the cluster is healthy, remove " + Escape(kept) + ", which contains the data from before the recovery.")
	return p.Line("%s", strings.Join(next.lines, "\n")+dueJobsWarning(skipJobCommands(b.Cell, r.DueJobs)))
}

// stepList is a text that ends with numbered steps.
type stepList struct {
	lines []string
	count int // of the steps
}

func (l *stepList) add(text string, details ...string) {
	l.count++
	l.lines = append(l.lines, fmt.Sprintf("%d. %s", l.count, text))
	for _, detail := range details {
		l.lines = append(l.lines, "   "+detail)
	}
}

func (p *Printer) recoveredJSON(r coordinator.Restored, b *coordinator.Backup, hosted []coordinator.HostedCell, dir string) error {
	return p.WriteJSON(struct {
		coordinator.Restored
		Cell              string                   `json:"cell"`
		Term              uint64                   `json:"term"`
		Index             uint64                   `json:"index"`
		DataDir           string                   `json:"data_dir"`
		Kept              string                   `json:"kept"`
		LongestHoldMillis int64                    `json:"longest_hold_ms"`
		Hosted            []coordinator.HostedCell `json:"hosted,omitempty"`
	}{r, b.Cell, b.Term, b.Index, dir, filepath.Join(dir, coordinator.PreRecoveryDir), b.LongestHold.Milliseconds(), hosted})
}

// RecoveredInPlace is Recovered for one cell of a cluster whose other cells are unchanged. b is the state before the recovery.
func (p *Printer) RecoveredInPlace(r coordinator.Restored, b *coordinator.Backup, s *coordinator.Survivor, dir string) error {
	if p.JSON {
		return p.recoveredJSON(r, b, s.Hosted, dir)
	}
	node, cell, isDefault := Escape(r.Name), Escape(b.Cell), b.Cell == coordinator.DefaultCell
	command := shellcmd.Format("conch members recover --data-dir=%s", dir)
	if r.Cluster != "conch" {
		command += " --cluster " + shellcmd.Quote(r.Cluster)
	}
	next := stepList{lines: []string{
		fmt.Sprintf("%s is now the only voter of %s, with %s, up to term %d, index %d", node, cell, Count(r.Keys, "key"), b.Term, b.Index),
		fmt.Sprintf("new tokens of %s are above %d; the other cells are unchanged", cell, r.Token),
		"",
		"Next:",
	}}
	next.add("Make sure that the lost nodes stay stopped. Keep the other nodes running, with their data.")
	var hosted []string
	for _, c := range s.Hosted {
		hosted = append(hosted, command+" --cell "+shellcmd.Quote(c.Name)+"    # runs on "+Escape(strings.Join(c.Nodes, ",")))
	}
	switch {
	case !isDefault:
		next.add("If default has also lost its quorum, and is not recovered yet:", command+" --cell default")
	case len(hosted) > 0:
		next.add("Recover each other cell that has lost half of its nodes or more:", hosted...)
	}
	wait := holdersStep("Cell "+cell, b.LongestHold)
	next.add(wait[0], wait[1:]...)
	next.add("Start " + node + " with its usual settings. Run conch cells ls, and recover any cell that still has no leader.")
	next.add("Start each lost node with an empty data directory, and run: conch members replace NAME",
		"The replicas of all cells on that node are rebuilt. For a node that never returns, use conch members drain and remove.")
	former := slices.DeleteFunc(slices.Clone(s.Voters), func(name string) bool { return name == r.Name })
	switch {
	case !isDefault || len(former) == 0:
	case s.RestoresVotes:
		next.lines = append(next.lines, fmt.Sprintf("   The former voters (%s) regain their votes once they have caught up.",
			Escape(strings.Join(former, ","))))
	default:
		var commands []string
		for _, name := range former {
			commands = append(commands, shellcmd.Format("conch members promote %s", name))
		}
		next.add("Give the former voters their votes again:", commands...)
	}
	next.add("Once conch status --check passes, remove " + Escape(filepath.Join(dir, coordinator.PreRecoveryFile(b.Cell))) +
		", a backup from before the recovery.")
	return p.Line("%s", strings.Join(next.lines, "\n")+dueJobsWarning(skipJobCommands(b.Cell, r.DueJobs)))
}
