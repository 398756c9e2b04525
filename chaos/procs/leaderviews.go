//go:build linux

package procs

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"time"

	"github.com/conch-lock/conch/testkit/cluster"
)

// defaultCell is the cell of the recorded clients.
const defaultCell = "default"

// leaderView is an interval in which a node knew one leader of a cell, or none.
type leaderView struct {
	leader   string // Empty if the node knew no leader.
	term     uint64
	from, to instant
}

// readLeaderViews returns the views of the default cell on each node, by the node's name.
// The source is the logs, because the probes and metrics of a node without a leader take seconds to respond.
// Every run elects a leader, so logs without one mean that their format has changed.
func readLeaderViews(nodes []*cluster.Node) (map[string][]leaderView, error) {
	views, sawLeader := map[string][]leaderView{}, false
	for _, n := range nodes {
		log, err := os.ReadFile(n.LogFile)
		if err != nil {
			return nil, fmt.Errorf("node %s: %w", n.Name, err)
		}
		views[n.Name] = parseLeaderViews(log, defaultCell)
		sawLeader = sawLeader || slices.ContainsFunc(views[n.Name], func(v leaderView) bool { return v.leader != "" && v.term != 0 })
	}
	if !sawLeader {
		return nil, errors.New("no node has logged a leader: adapt parseLeaderViews to the format of the log")
	}
	return views, nil
}

// parseLeaderViews returns the views of a cell in a node's log, in order. The last view never ends.
func parseLeaderViews(log []byte, cell string) []leaderView {
	var views []leaderView
	for line := range bytes.Lines(log) {
		var entry struct {
			Message string    `json:"message"`
			Cell    string    `json:"cell"`
			Leader  string    `json:"leader_name"`
			Term    uint64    `json:"term"`
			Time    time.Time `json:"time"`
		}
		if json.Unmarshal(line, &entry) != nil || entry.Message != "leader changed" || entry.Cell != cell {
			continue
		}
		at := now() - time.Since(entry.Time)
		if len(views) > 0 {
			views[len(views)-1].to = at
		}
		views = append(views, leaderView{leader: entry.Leader, term: entry.Term, from: at, to: math.MaxInt64})
	}
	return views
}
