package jobindex

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/testkit/bubble"
	"github.com/conch-lock/conch/testkit/memcell"
)

const succeeded = `{"every_ms":1000,"runs":[{"end":"2026-03-14T00:00:00Z","exit":0}]}`

var everything = Query{ParseTime: time.Hour}

// newIndex returns an empty cell and its index.
func newIndex(t *testing.T) (*memcell.Node, *Index) {
	now := time.Date(2026, 3, 14, 0, 0, 0, 0, time.UTC)
	node := memcell.NewNode(t, now)
	var current *machine.Machine
	return node, New(Config{
		Do: func(_ context.Context, f func()) bool {
			node.Inspect(func(m *machine.Machine) {
				current = m
				f()
			})
			return true
		},
		Machine: func() *machine.Machine { return current },
		Clock:   func() (int64, int64) { return now.UnixMilli(), 0 },
	})
}

func TestJobIndexReparsesOnlyChangedRecords(t *testing.T) {
	node, x := newIndex(t)
	for _, name := range []string{"a", "b", "c"} {
		node.Put("once/"+name, succeeded, 0)
	}
	before := x.Read(t.Context(), everything).Jobs
	node.Delete("once/a")
	node.Put("once/c", succeeded, 0)
	after := x.Read(t.Context(), everything).Jobs
	if len(after) != 2 {
		t.Fatalf("after a was deleted, the jobs are %+v, want b and c", after)
	}
	if after[0].Summary != before[1].Summary {
		t.Error("the unchanged record of b was parsed again, want its summary to be reused")
	}
	if after[1].Summary == before[2].Summary {
		t.Error("the changed record of c still has its old summary, want it to be parsed again")
	}
}

func TestInvalidRecordHidesNoOtherJob(t *testing.T) {
	node, x := newIndex(t)
	node.Put("once/a", `{"every_ms":1000,"runs":[{}`+strings.Repeat(",{}", 1000)+"]}", 0)
	node.Put("once/b", succeeded, 0)
	s := x.Read(t.Context(), everything)
	var got []string
	for _, j := range s.Jobs {
		got = append(got, j.Name+": "+j.Problem(s.Now))
	}
	if want := []string{"a: has an invalid record (more than 100 runs or other entries in one list)", "b: "}; !slices.Equal(got, want) {
		t.Errorf("the jobs and their problems are %q, want %q", got, want)
	}
}

func TestReadDoesNotWaitForParsingOfOtherTeamsRecord(t *testing.T) {
	node, x := newIndex(t)
	node.Put("once/team-a/slow", succeeded, 0)
	node.Put("once/team-b/backup", succeeded, 0)
	scan, _ := x.scanKeys(t.Context(), 0)
	scan.entries[0].parseOnce.Do(func() { // Another reader is parsing the record of team-a.
		isVisible := func(name string) bool { return strings.HasPrefix(name, "team-b/") }
		s := x.Read(t.Context(), Query{ParseTime: time.Hour, IsVisible: isVisible})
		if len(s.Jobs) != 1 || s.IsIncomplete() {
			t.Errorf("team-b sees the jobs %+v with incomplete = %t, want its one job and false", s.Jobs, s.IsIncomplete())
		}
	})
}

func TestSlowToParseRecordsOfOneTeamDoNotStarveOtherTeams(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var tasks []parseTask
		for _, path := range []string{"slow/", "team-z/"} {
			for i := range 1000 {
				tasks = append(tasks, parseTask{entry: &entry{name: fmt.Sprint(path, i)}})
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		slow, fast := 0, 0
		runInTurns(ctx, groupByTeam(tasks), func(task parseTask) {
			if strings.HasPrefix(task.entry.name, "slow/") {
				slow++
				time.Sleep(20 * time.Millisecond)
				return
			}
			fast++
			time.Sleep(150 * time.Microsecond)
		})
		if fast != 1000 || slow > 50 {
			t.Errorf("parsed %d fast and %d slow records in a second, want 1000 and at most 50", fast, slow)
		}
	})
}

func TestReadReportsWhenJobListIsUnparsedTruncatedOrStale(t *testing.T) {
	node, x := newIndex(t)
	for first := 0; first < MaxJobs; first += 100 {
		txn := &api.TxnRequest{}
		for i := range 100 {
			put := &api.PutOp{Key: fmt.Append(nil, "once/", first+i), Value: []byte(succeeded)}
			txn.Success = append(txn.Success, &api.Op{Op: &api.Op_Put{Put: put}})
		}
		node.Ask(txn)
	}
	if s := x.Read(t.Context(), Query{}); s.Unparsed != MaxJobs {
		t.Errorf("Read without time for parsing reports %d unparsed jobs, want %d", s.Unparsed, MaxJobs)
	}
	if s := x.Read(t.Context(), everything); len(s.Jobs) != MaxJobs || s.IsIncomplete() {
		t.Errorf("with MaxJobs jobs, Read returned %d jobs and incomplete = %t, want %d and false", len(s.Jobs), s.IsIncomplete(), MaxJobs)
	}
	node.Put("once/z", succeeded, 0)
	if s := x.Read(t.Context(), everything); len(s.Jobs) != MaxJobs || !s.Truncated {
		t.Errorf("with MaxJobs+1 jobs, Read returned %d jobs and truncated = %t, want %d and true", len(s.Jobs), s.Truncated, MaxJobs)
	}
	x.cfg.Do = func(context.Context, func()) bool { return false }
	if s := x.Read(t.Context(), everything); len(s.Jobs) != MaxJobs || !s.Stale {
		t.Errorf("with a stalled event loop, Read returned %d jobs and stale = %t, want %d and true", len(s.Jobs), s.Stale, MaxJobs)
	}
}
