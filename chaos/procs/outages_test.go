//go:build linux

package procs

import (
	"bytes"
	"encoding/json"
	"os"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/check"
	"github.com/conch-lock/conch/chaos/recorder"
)

func TestSessionLossIsAViolationUnlessAnOutageExplainsIt(t *testing.T) {
	lost := recorder.Loss{Client: "c", Session: 1, TTL: 5 * time.Second, At: 100 * time.Second}
	node := func(n string, from, to int) outage {
		return outage{nodes: []string{n}, from: time.Duration(from) * time.Second, to: time.Duration(to) * time.Second}
	}
	stall := func(n string, from, to int) outage {
		o := outage{hostStall: true, from: time.Duration(from) * time.Millisecond, to: time.Duration(to) * time.Millisecond}
		if n != "" {
			o.nodes = []string{n}
		}
		return o
	}
	for name, c := range map[string]struct {
		change  func(*recorder.Loss)
		outages []outage
		excused bool
	}{
		"nothing was wrong":               {nil, nil, false},
		"one node of three":               {nil, []outage{node("n1", 90, 99)}, false},
		"two nodes of three":              {nil, []outage{node("n1", 90, 99), node("n2", 98, 120)}, true},
		"two, one after the other":        {nil, []outage{node("n1", 80, 90), node("n2", 97, 99)}, false},
		"two, long ago":                   {nil, []outage{node("n1", 50, 60), node("n2", 50, 60)}, false},
		"two, of which one has not ended": {nil, []outage{node("n1", 50, 0), node("n2", 97, 99)}, true},
		"packets were lost, at the leader perhaps": {nil, []outage{
			{nodes: []string{"n1"}, delaysAllClients: true, from: 95 * time.Second, to: 99 * time.Second},
		}, true},
		"its client was stopped":              {nil, []outage{{client: "c", from: 95 * time.Second, to: 99 * time.Second}}, true},
		"another client was stopped":          {nil, []outage{{client: "d", from: 95 * time.Second, to: 99 * time.Second}}, false},
		"its pinned node was down":            {func(l *recorder.Loss) { l.Pinned = "n1" }, []outage{node("n1", 90, 99)}, true},
		"another node than its own was down":  {func(l *recorder.Loss) { l.Pinned = "n2" }, []outage{node("n1", 90, 99)}, false},
		"a short TTL, with one node of three": {func(l *recorder.Loss) { l.TTL = time.Second }, []outage{node("n1", 90, 99)}, true},
		"the link to its pinned node was cut": {func(l *recorder.Loss) { l.Pinned = "n2" }, []outage{
			{nodes: []string{"n1"}, cutPeer: "n2", from: 95 * time.Second, to: 97 * time.Second},
		}, true},
		"a cut link, and no pinned node": {nil, []outage{
			{nodes: []string{"n1"}, cutPeer: "n2", from: 95 * time.Second, to: 97 * time.Second},
		}, false},
		"a node that did not run for long counts": {nil, []outage{node("n1", 90, 99), stall("n2", 97000, 98100)}, true},
		"one node, and the machine for long": {nil, []outage{
			node("n1", 90, 99), stall("", 96000, 96500), stall("", 96400, 96700),
		}, true},
		"one node, and the machine for a moment": {nil, []outage{node("n1", 90, 99), stall("", 96000, 96500)}, false},
		"one node, and the machine before":       {nil, []outage{node("n1", 90, 99), stall("", 92000, 94900)}, false},
		"the machine alone, for a while":         {nil, []outage{stall("", 96000, 98000)}, false},
		"the machine alone, for all of its time": {nil, []outage{stall("", 96000, 99000)}, true},
		"four seconds, a node and a stall": {
			func(l *recorder.Loss) { l.TTL = 4 * time.Second }, []outage{node("n1", 90, 99), stall("", 97000, 97160)}, true,
		},
		"four seconds, and a node":            {func(l *recorder.Loss) { l.TTL = 4 * time.Second }, []outage{node("n1", 90, 99)}, false},
		"a short TTL, with all nodes healthy": {func(l *recorder.Loss) { l.TTL = time.Second }, []outage{node("n1", 80, 90)}, false},
	} {
		l := lost
		if c.change != nil {
			c.change(&l)
		}
		bad, excuses := checkLosses([]recorder.Loss{l}, c.outages, 3)
		if got := len(bad) == 0; got != c.excused || got != (excuses == 1) {
			t.Errorf("%s: checkLosses returned the violations %q and %d excused session losses, want %s", name, bad, excuses,
				map[bool]string{true: "no violation and 1 excused loss", false: "a violation and no excused loss"}[c.excused])
		}
	}
}

// TestHostStallTimeCountsOverlappingStallsOnce checks that overlapping stalls count once, and that only the time inside the interval
// counts.
func TestHostStallTimeCountsOverlappingStallsOnce(t *testing.T) {
	list := []outage{
		{hostStall: true, from: 50, to: 60}, {hostStall: true, from: 10, to: 30}, {hostStall: true, from: 20, to: 25},
		{hostStall: true, from: 25, to: 40},
		{from: 60, to: 90}, {hostStall: true, from: 0, to: 5}, {hostStall: true, from: 95, to: 200},
	}
	for _, c := range []struct{ from, to, want instant }{
		{0, 100, 50}, {4, 5, 1}, {5, 10, 0}, {15, 55, 30}, {100, 300, 100}, {60, 95, 0}, {300, 400, 0},
	} {
		if got := hostStallTime(list, c.from, c.to); got != c.want {
			t.Errorf("the stall time between %d and %d is %d, want %d", c.from, c.to, got, c.want)
		}
	}
}

// TestSchedulerWaitTimesAreReadForLiveProcessOnly checks that the kernel reports how long a thread waits for a CPU.
func TestSchedulerWaitTimesAreReadForLiveProcessOnly(t *testing.T) {
	if _, err := os.Stat("/proc/self/schedstat"); err != nil {
		t.Skip("/proc has no scheduler statistics: use a kernel with CONFIG_SCHED_INFO")
	}
	if waits := threadWaits(os.Getpid()); len(waits) == 0 {
		t.Error("threadWaits returned no threads for this process, want at least one")
	}
	if waits := threadWaits(0); len(waits) != 0 {
		t.Errorf("threadWaits of a nonexistent process = %v, want no threads", waits)
	}
}

// TestClientProcessReportOfUnrequestedLockBreakIsAViolation checks that the notices of a client process are checked.
func TestClientProcessReportOfUnrequestedLockBreakIsAViolation(t *testing.T) {
	j := recorder.NewJournal()
	p := &clientProcess{worker: newWorker(clientSpec{}, j)}
	var line bytes.Buffer
	(&pipeSink{out: json.NewEncoder(&line)}).Notice(check.Notice{Client: "a", Session: 7, Name: "x", Token: 4, Ended: "broken", At: 5})
	var m clientMessage
	if err := json.Unmarshal(line.Bytes(), &m); err != nil {
		t.Fatal(err)
	}
	p.recordMessage(m, map[int]int{})
	bad := check.RunAll(j.History()).Violations
	if len(bad) != 1 || bad[0].Checker != "interventions" {
		t.Errorf("a notice without an operator's request gives the violations %v, want one from the interventions checker", bad)
	}
}

// TestViolationInClientProcessIsRecordedInRunHistory checks that a violation in a client process is a violation of the run.
func TestViolationInClientProcessIsRecordedInRunHistory(t *testing.T) {
	j := recorder.NewJournal()
	p := &clientProcess{worker: newWorker(clientSpec{}, j)}
	var line bytes.Buffer
	(&pipeSink{out: json.NewEncoder(&line)}).Count(recorder.HolderRejectedCounter)
	p.readMessages(&line)
	if found := j.Violations(); len(found) != 1 || found[0] != recorder.HolderRejectedCounter {
		t.Errorf("the violations are %q, want only %q", found, recorder.HolderRejectedCounter)
	}
}
