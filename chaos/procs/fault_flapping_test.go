//go:build linux

package procs

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/recorder"
	"github.com/conch-lock/conch/testkit/cluster"
)

// TestCheckerAllowsSessionLossOnFollowerCutOffByFlappingLink checks whether a 4 s session may be lost at second 6, while the link of n1
// flaps. The first case is modelled on a run of "chaos procs -nodes 5 -power -seed 1798557640001". A seed does not repeat the timing.
func TestCheckerAllowsSessionLossOnFollowerCutOffByFlappingLink(t *testing.T) {
	began, from := time.Now(), now()
	change := func(second time.Duration, cell, leader string, term int) string {
		return fmt.Sprintf(`{"cell":%q,"leader_name":%q,"term":%d,"time":%q,"message":"leader changed"}`+"\n",
			cell, leader, term, began.Add(second*time.Second).Format(time.RFC3339Nano))
	}
	sees := func(second time.Duration, leader string, term int) string {
		return change(second, "default", leader, term)
	}
	steady := sees(-9, "n1", 7)
	cutOff := steady + sees(3, "", 7) + "conch: not JSON\n" + sees(6, "n1", 7)
	flap := []outage{{nodes: []string{"n1"}, flapping: true, from: from, to: from + 7*time.Second}}
	shortFlap := []outage{{nodes: []string{"n1"}, flapping: true, from: from, to: from + 4*time.Second}}
	otherFault := outage{nodes: []string{"n1"}, from: from + time.Second, to: from + 7*time.Second}
	for name, c := range map[string]struct {
		n1, n2  string // the logs
		outages []outage
		excused bool // for a client that is pinned to n2
	}{
		"the follower is cut off":       {steady, cutOff, flap, true},
		"the leader is replaced later":  {steady + sees(7, "n3", 8), steady + sees(3, "", 7) + sees(7, "n3", 8), flap, true},
		"the follower keeps its leader": {steady, steady, flap, false},
		"the leader steps down":         {steady + sees(4, "", 7), cutOff, flap, false},
		"the leader has another fault":  {steady, cutOff, append(flap, otherFault), false},
		"no link flaps":                 {steady, cutOff, []outage{otherFault}, false},
		"the flapping ends early":       {steady, cutOff, shortFlap, false},
		"another node leads":            {sees(-9, "n3", 7), sees(-9, "n3", 7) + sees(3, "", 7), flap, false},
		"the follower has a newer term": {steady, steady + sees(3, "", 8), flap, false},
		"the cut is short":              {steady, steady + sees(3, "", 7) + sees(4, "n1", 7), flap, false},
		"the cut is too early":          {steady, steady + sees(0, "", 7) + sees(2, "n1", 7), flap, false},
		"the cut is too late":           {steady, steady + sees(5, "", 7), flap, false},
		"the cut is in another cell":    {steady, steady + change(3, "cron", "", 7), flap, false},
	} {
		views := map[string][]leaderView{
			"n1": parseLeaderViews([]byte(c.n1), defaultCell),
			"n2": parseLeaderViews([]byte(c.n2), defaultCell),
			"n3": parseLeaderViews([]byte(steady), defaultCell),
		}
		for _, pinned := range []string{"", "n2", "n3"} {
			loss := recorder.Loss{Client: "c", TTL: 4 * time.Second, At: from + 6*time.Second, Pinned: pinned}
			if got, want := isCutOffByFlapping(loss, views, c.outages), c.excused && pinned == "n2"; got != want {
				t.Errorf("%s, client pinned to %q: isCutOffByFlapping = %t, want %t", name, pinned, got, want)
			}
		}
	}
}

// TestNodeLogsWithoutParsableLeaderChangeAreAnError checks that a run fails if the checker no longer understands the nodes' logs.
func TestNodeLogsWithoutParsableLeaderChangeAreAnError(t *testing.T) {
	for log, understood := range map[string]bool{
		`{"cell":"default","leader_name":"n1","term":2,"message":"leader changed"}`: true,
		`{"cell":"default","leader_name":"n1","term":2,"message":"new leader"}`:     false,
		`{"cell":"default","leader":"n1","term":2,"message":"leader changed"}`:      false,
	} {
		node := &cluster.Node{Name: "n1", LogFile: t.TempDir() + "/log"}
		if err := os.WriteFile(node.LogFile, []byte(log), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := readLeaderViews([]*cluster.Node{node}); (err == nil) != understood {
			t.Errorf("readLeaderViews of the log %s returned the error %v, want %s",
				log, err, map[bool]string{true: "no error", false: "an error"}[understood])
		}
	}
}
