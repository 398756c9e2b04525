package warnings

import (
	"fmt"
	"strconv"
	"strings"
	"unicode"

	"github.com/conch-lock/conch/coordinator/internal/failedterms"
	"github.com/conch-lock/conch/internal/advice"
	"github.com/conch-lock/conch/internal/shardplan"
	"github.com/conch-lock/conch/internal/shellcmd"
)

// forFailingElections returns a warning for each election whose leaders keep failing. The shards of a group share one warning. After
// MaxPerKind warnings, one more warning counts the remaining elections.
func forFailingElections(cell string, r failedterms.Report, groups []ShardGroup) (list []Warning) {
	shardCounts := map[string]int{}
	for _, g := range groups {
		shardCounts[g.Name] = g.Shards
	}
	type subject struct {
		first failedterms.Election
		count int // the number of failing elections that the warning stands for
	}
	var subjects []*subject
	byGroup, omitted := map[string]*subject{}, 0
	for _, e := range r.Failing {
		group, shard, ok := shardplan.ParseElectionName(e.Name)
		switch isShard := ok && shard < shardCounts[group]; {
		case isShard && byGroup[group] != nil:
			byGroup[group].count++
		case len(subjects) == MaxPerKind:
			omitted++
		default:
			s := &subject{first: e, count: 1}
			subjects = append(subjects, s)
			if isShard {
				byGroup[group] = s
			}
		}
	}
	for _, s := range subjects {
		list = append(list, forFailingElection(cell, s.first, s.count))
	}
	if omitted > 0 {
		text := fmt.Sprintf("more elections keep failing (%d): see the metric conch_election_failing", omitted)
		list = append(list, Warning{Kind: "election", Text: text})
	}
	return list
}

// forFailingElection returns the warning for an election, or for the first of count shards.
func forFailingElection(cell string, e failedterms.Election, count int) Warning {
	text := fmt.Sprintf("the work of election %s has failed %d times in a row", quoteIfNeeded(e.Name), e.Failures)
	if count > 1 {
		text = fmt.Sprintf("%d shards keep failing; %s", count, text)
	}
	if e.Host != "" {
		text += ", last on " + quoteIfNeeded(e.Host)
	}
	text += fmt.Sprintf(" (%s): see the leaders' logs, and %s", quoteIfUnprintable(e.Cause),
		shellcmd.InCell(cell, shellcmd.Format("conch elections history %s", e.Name)))
	return Warning{Kind: "election", Name: e.Name, Host: e.Host, Since: e.Since, Text: text}
}

// forLeaderlessElection returns the warning for an election without a leader. If the election has no candidates, and the last
// leader has not said why it resigned, the viewer composes the text.
func forLeaderlessElection(cell string, e LeaderlessElection) Warning {
	w := Warning{Kind: "lost", Name: e.Name, Since: e.Since, Term: e.Term, Waiting: e.Waiting}
	switch {
	case e.Failure == failedterms.UnhealthyCause:
		w.Text = "election " + e.Name + " has no leader: its last leader failed its health check"
	case e.Waiting > 0:
		w.Text = "election " + quoteIfNeeded(e.Name) +
			" has no leader: a candidate takes over when the last leader has stopped and any lock delay has ended"
	case e.Failure != "":
		w.Text = fmt.Sprintf("election %s has no leader and no candidates: its last leader failed (%s); start a candidate, or %s",
			quoteIfNeeded(e.Name), quoteIfUnprintable(e.Failure), advice.RemoveElection(cell, e.Name))
	}
	return w
}

// quoteIfUnprintable makes a client's text safe for a terminal.
func quoteIfUnprintable(text string) string {
	if strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return strconv.Quote(text)
	}
	return text
}
