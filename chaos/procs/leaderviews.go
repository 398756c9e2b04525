//go:build linux

package procs

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"time"

	"github.com/conch-lock/conch/internal/testing/cluster"
)

// leaderView is an interval in which a node knew one leader of the default cell, or none.
type leaderView struct {
	leader   string // Empty if the node knew no leader.
	term     uint64
	from, to instant
}

// readLeaderViews returns the views of each node by the node's name.
// The source is the logs, because the probes and metrics of a node without a leader take seconds to respond.
func readLeaderViews(nodes []*cluster.Node) (map[string][]leaderView, error) {
	views := map[string][]leaderView{}
	for _, n := range nodes {
		log, err := os.ReadFile(n.LogFile)
		if err != nil {
			return nil, fmt.Errorf("node %s: %w", n.Name, err)
		}
		views[n.Name] = parseLeaderViews(log)
	}
	return views, nil
}

// parseLeaderViews returns the views in a node's log, in order. The last view never ends.
func parseLeaderViews(log []byte) []leaderView {
	var views []leaderView
	for line := range bytes.Lines(log) {
		var entry struct {
			Message string    `json:"message"`
			Cell    string    `json:"cell"`
			Leader  string    `json:"leader_name"`
			Term    uint64    `json:"term"`
			Time    time.Time `json:"time"`
		}
		if json.Unmarshal(line, &entry) != nil || entry.Message != "leader changed" || entry.Cell != "default" {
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
