package webui

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/locks"
	"github.com/conch-lock/conch/sessions"
)

func TestShardNamesSortTogetherByNumber(t *testing.T) {
	sorted := []string{"7", "a", "a/", "a/0", "a/2", "a/10", "a/01", "a/1/3", "a/1x", "a/9999", "b/1"}
	for i, a := range sorted {
		for _, b := range sorted[i+1:] {
			if compareShardNames(a, b) >= 0 || compareShardNames(b, a) <= 0 {
				t.Errorf("%q does not sort before %q", a, b)
			}
		}
	}
}

func TestOverviewMergesShardsAndCountsOmittedElections(t *testing.T) {
	s := newPageHarness(t)
	s.applyOps(permitOp(1, sessions.Labels{{Key: "shards", Value: "17"}}))
	for i := range 16 {
		shard, plain := shardOp(1, i+2, i), shardOp(2, i+1, 0)
		shard.Labels, plain.Name = sessions.Labels{{Key: "host", Value: fmt.Sprint("h", min(i, 4))}}, locks.Name(fmt.Sprint("plain/", i))
		s.applyOps(shard, plain)
	}
	expectGroup := func(want shardGroupRow) {
		t.Helper()
		if got := s.nextFrame(Request{View: "overview"}).tables["leaders"].rows[0]; !reflect.DeepEqual(got, want) {
			t.Errorf("the first row is %+v, want %+v", got, want)
		}
	}
	expectGroup(shardGroupRow{"orders", 17, 1, []ownerShare{{"h4", 12}, {"h0", 1}, {"h1", 1}, {"h2", 1}}, 1})
	tables := s.nextFrame(Request{View: "overview"}).tables
	if got := tables["leaders"]; got.total != 17 || slices.Index(got.keys, "plain/13") != len(got.keys)-1 {
		t.Errorf("the overview has the rows %q of %d, want the rows up to plain/13 of 17", got.keys, got.total)
	}
	if got := tables["elections"].keys[2]; got != "orders/10" {
		t.Errorf("the third row of the released table is %s, want orders/10", got)
	}

	some := Among{Has: func(name string) bool { return name == "orders/workers" || name == "orders/1" }}
	s.part = &Part{Locks: some, Elections: some, Sessions: some}
	expectGroup(shardGroupRow{Name: "orders", Shards: 1, Owners: []ownerShare{{"h1", 1}}})

	s.part = nil
	s.applyOps(&machine.EndSession{Session: 1, Why: locks.Ended})
	expectGroup(shardGroupRow{Name: "orders", Shards: 16, Ownerless: 16})
}
