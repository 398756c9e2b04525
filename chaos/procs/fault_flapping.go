//go:build linux

package procs

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/conch-lock/conch/internal/testing/cluster"
)

// flapLink returns a fault that blocks and unblocks a node's link in quick succession.
func (fs *faultFactory) flapLink() *fault {
	i := fs.pickNode()
	length := fs.randomDuration(time.Second, 6*time.Second)
	step := fs.randomDuration(50*time.Millisecond, 300*time.Millisecond)
	return &fault{nodes: []int{i}, target: targetNetwork, flapping: true,
		begin: func() error {
			for since := time.Now(); time.Since(since) < length && fs.ctx.Err() == nil; {
				for _, blocked := range []bool{true, false} {
					if err := fs.net.setPortBlocked(i, blocked); err != nil {
						return err
					}
					time.Sleep(step)
				}
			}
			return nil
		}}
}

// findCutLinks returns an outage for each time that a follower lost a flapping leader which stayed in office.
// TCP doubles its delay after each lost retransmission, so flapping can silence a single connection for seconds.
// The source is the nodes' logs, because the probes and metrics of a node without a leader take seconds to respond.
func findCutLinks(nodes []*cluster.Node, outages []outage) ([]outage, error) {
	var cuts []outage
	for _, n := range nodes {
		log, err := os.ReadFile(n.LogFile)
		if err != nil {
			return nil, fmt.Errorf("node %s: %w", n.Name, err)
		}
		for _, gap := range parseLeaderGaps(log) {
			for _, o := range outages {
				if o.flapping && o.nodes[0] == gap.leader && o.from <= gap.from && gap.from < o.to {
					cuts = append(cuts, outage{nodes: o.nodes, cutPeer: n.Name, from: gap.from, to: min(gap.to, o.to)})
				}
			}
		}
	}
	return cuts, nil
}

// leaderGap is an interval in which a follower had lost a leader that stayed in office.
type leaderGap struct {
	leader   string
	from, to instant
}

// leaderChange is a log entry with the message "leader changed".
type leaderChange struct {
	Message string    `json:"message"`
	Cell    string    `json:"cell"`
	Leader  string    `json:"leader_name"` // Empty if the node knows no leader.
	Term    uint64    `json:"term"`
	Time    time.Time `json:"time"`
}

// parseLeaderGaps returns the intervals after which a node followed the same leader of the default cell again, in the same term.
// A leader that steps down needs a new term to lead again, so this leader stayed in office.
func parseLeaderGaps(log []byte) []leaderGap {
	var gaps []leaderGap
	var followed leaderChange
	var lostAt time.Time // Zero while the node knows a leader.
	for line := range bytes.Lines(log) {
		var c leaderChange
		if json.Unmarshal(line, &c) != nil || c.Message != "leader changed" || c.Cell != "default" {
			continue
		}
		if c.Leader == "" {
			if lostAt.IsZero() {
				lostAt = c.Time
			}
			continue
		}
		if !lostAt.IsZero() && c.Term == followed.Term {
			gaps = append(gaps, leaderGap{leader: c.Leader, from: now() - time.Since(lostAt), to: now() - time.Since(c.Time)})
		}
		followed, lostAt = c, time.Time{}
	}
	return gaps
}
