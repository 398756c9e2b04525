package cli

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/conch-lock/conch/api"
	"github.com/conch-lock/conch/cmd/conch/cli/clitest"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/memcell"
)

var update = flag.Bool("update", false, "write the golden files anew")

// checkGolden compares text with a file in testdata.
func checkGolden(t *testing.T, name, text string) {
	t.Helper()
	checkGoldenFile(t, filepath.Join("testdata", name), text)
}

// checkGoldenFile compares text with the file at path, or writes the file with -update.
func checkGoldenFile(t *testing.T, path, text string) {
	t.Helper()
	if *update {
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatalf("cannot read the golden file (go test -update writes it): %v", err)
	}
	if text != string(want) {
		t.Errorf("the output differs from %s (go test -update rewrites the file):\n%s\nwant:\n%s", path, text, want)
	}
}

// TestHelpOfEveryCommandHasExampleAndMatchesGoldenFile checks that every command has help with an example, and that there are no
// unexpected commands.
func TestHelpOfEveryCommandHasExampleAndMatchesGoldenFile(t *testing.T) {
	a, _, _ := newTestApp(nil, nil, nil)
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		if c.Name() == "help" || c.Hidden {
			return
		}
		words := strings.Fields(c.CommandPath())[1:]
		name := strings.Join(append([]string{"conch"}, words...), "-")
		t.Run(name, func(t *testing.T) {
			if !strings.Contains(c.Example, "conch ") {
				t.Errorf("the help of %s has the examples %q, want at least one conch command line", c.CommandPath(), c.Example)
			}
			got := execute(nil, append(words, "--help", "--long")...)
			if got.code != 0 || got.err != "" {
				t.Errorf("--help --long: got %v, want exit code 0 and empty stderr", got)
			}
			checkGolden(t, filepath.Join("help", name+".txt"), got.out)
		})
		for _, below := range c.Commands() {
			walk(below)
		}
	}
	walk(newRootCommand(a))
}

// recordEvent returns the watch event for a change of the record of a lock or an election.
func recordEvent(name string, revision uint64, at time.Time, record proto.Message) *api.WatchEvent {
	value, _ := proto.Marshal(record) // Marshal fails only for invalid UTF-8.
	return &api.WatchEvent{Kv: &api.KeyValue{Key: []byte(name), Value: value, ModRevision: revision}, UnixMs: at.UnixMilli()}
}

// millisBeforeNoon returns the time d before noon, in Unix milliseconds.
func millisBeforeNoon(d time.Duration) int64 { return clitest.Noon.Add(-d).UnixMilli() }

// addSampleData gives a cell keys, and fixed responses for all other requests. The responses include states that need
// several nodes or days, and values that no node should send.
func addSampleData(c *memcell.Node) {
	const later = 25_000 // milliseconds
	labels, b := map[string]string{"host": "a", "pid": "123", "user": "ann", "cmd": "./backup.sh /srv"}, map[string]string{"host": "b"}
	since, began, ended := millisBeforeNoon(252*time.Second), millisBeforeNoon(3*time.Hour), millisBeforeNoon(time.Hour)
	locks := []*api.LockInfo{
		{
			Name: "backup", Token: 91, Revision: 402, WaiterCount: 3,
			Holders: []*api.LockHolder{{Session: 17, Token: 91, SinceUnixMs: since, SinceRevision: 402, Labels: labels, AtMostMs: later}},
			Waiters: []*api.LockWaiter{
				{Session: 18, Position: 1, SinceUnixMs: millisBeforeNoon(90 * time.Second), Labels: b},
				{Session: 21, Position: 2, SinceUnixMs: millisBeforeNoon(3 * time.Second), DeadlineMs: later, Mode: api.Mode_SHARED},
			},
		},
		{Name: "empty", Token: 7, Revision: 12, DelayedMs: later},
		{
			Name: "render", Mode: api.Mode_PERMITS, Capacity: 4, Token: 88, Revision: 399,
			Holders: []*api.LockHolder{
				{
					Session:     5,
					Token:       80,
					SinceUnixMs: millisBeforeNoon(26 * time.Hour),
					Permits:     1,
					Labels:      map[string]string{"job": "nightly run"},
				},
				{Session: 6, Token: 88, SinceUnixMs: millisBeforeNoon(time.Second), Permits: 2, Waits: []*api.HolderWait{
					{Names: []string{"gpu0", ""}, Any: true, Session: 6, SinceUnixMs: millisBeforeNoon(time.Second), Under: true},
				}},
			},
		},
		{
			Name:     "tricky\x1b[31m",
			Mode:     api.Mode_SHARED,
			Token:    90,
			Revision: 400,
			Holders:  []*api.LockHolder{{Session: 9, Token: 90, SinceUnixMs: millisBeforeNoon(0), Kept: true}},
		},
	}
	elections := []*api.ElectionInfo{
		{
			Name: "primary", Term: 3, Token: 91, Revision: 402, CreateRevision: 120, CandidateCount: 3, AgingMs: 60000, PreemptMs: later,
			Leader: &api.Leader{
				Session:       17,
				Token:         91,
				Value:         []byte("10.0.0.7:5432"),
				SinceUnixMs:   since,
				SinceRevision: 402,
				Labels:        labels,
			},
			Candidates: []*api.Candidate{
				{
					Session:     18,
					Position:    1,
					Priority:    10,
					Effective:   11,
					Preempt:     true,
					SinceUnixMs: millisBeforeNoon(90 * time.Second),
					Value:       []byte("10.0.0.8:5432"),
					Labels:      b,
				},
				{Session: 21, Position: 2, SinceUnixMs: millisBeforeNoon(3 * time.Second), DeadlineMs: later, Value: []byte("two\nlines")},
			},
			Last: &api.Predecessor{Token: 60, Session: 3, Ended: api.EndReason_END_EXPIRED, Value: []byte("10.0.0.6:5432")},
		},
		{
			Name:           "delayed",
			Term:           2,
			Token:          9,
			Revision:       14,
			CreateRevision: 13,
			DelayedMs:      later,
			Last:           &api.Predecessor{Token: 9, Session: 2, Ended: api.EndReason_END_EXPIRED},
		},
		{
			Name:           "vacant",
			Term:           1,
			Token:          7,
			Revision:       12,
			CreateRevision: 10,
			Last:           &api.Predecessor{Token: 7, Session: 2, Ended: api.EndReason_END_RELEASED},
		},
	}
	sessions := []*api.SessionInfo{
		{
			Id:              17,
			TtlMs:           10000,
			RemainingMs:     7345,
			Labels:          labels,
			Locks:           []string{"backup"},
			Keys:            [][]byte{[]byte("k1"), []byte("k2")},
			CreatedRevision: 401,
		},
		{Id: 18, TtlMs: 86400000, RemainingMs: 500, CreatedRevision: 401},
	}
	memcell.On(c, func(q *api.ShowLockRequest) memcell.Fault {
		if i := slices.IndexFunc(locks, func(l *api.LockInfo) bool { return l.Name == q.Name }); i >= 0 {
			return memcell.Answer(&api.ShowLockResponse{Lock: locks[i], UsualHoldMs: map[string]uint64{"backup": 95_000}[q.Name]})
		}
		return memcell.Fault{}
	})
	memcell.On(c, func(q *api.ListLocksRequest) memcell.Fault { // Each page has one lock.
		i := slices.IndexFunc(locks, func(l *api.LockInfo) bool { return l.Name > q.After })
		return memcell.Answer(&api.ListLocksResponse{Locks: locks[i : i+1], More: i+1 < len(locks)})
	})
	memcell.On(c, func(q *api.ShowElectionRequest) memcell.Fault {
		if i := slices.IndexFunc(elections, func(e *api.ElectionInfo) bool { return e.Name == q.Name }); i >= 0 {
			return memcell.Answer(&api.ShowElectionResponse{Election: elections[i]})
		}
		return memcell.Fault{}
	})
	c.Set(
		&api.ListElectionsResponse{Elections: elections}, &api.ListSessionsResponse{Sessions: sessions},
		&api.ShowSessionResponse{Session: sessions[0]},
		&api.BreakLockResponse{}, &api.ProclaimResponse{}, &api.ResignResponse{}, &api.TransferResponse{Token: 92},
		&api.EndSessionResponse{},
		&api.CheckTokenResponse{CurrentToken: 91, Revision: 402}, &api.TransferLeaderResponse{Leader: "n2"},
		&api.LockHistoryResponse{Complete: true, CompactedRevision: 100, Revision: 402, Tenures: []*api.LockTenure{
			{
				Name:         "backup",
				Token:        60,
				Session:      3,
				Labels:       b,
				FromRevision: 120,
				ToRevision:   200,
				FromUnixMs:   began,
				ToUnixMs:     ended,
				Ended:        api.EndReason_END_EXPIRED,
				LastToken:    72,
				Value:        []byte("row 7"),
			},
			{Name: "backup", Token: 91, Session: 17, Labels: labels, FromRevision: 402, FromUnixMs: since},
		}},
		&api.ElectionHistoryResponse{Complete: true, CompactedRevision: 100, Revision: 402, Tenures: []*api.LeaderTenure{
			{Name: "primary", Term: 1, Token: 5, Session: 2, ToRevision: 120, ToUnixMs: began, Ended: api.EndReason_END_CLOSED},
			{
				Name:         "primary",
				Term:         2,
				Token:        60,
				Session:      3,
				Labels:       b,
				Value:        []byte("10.0.0.6:5432"),
				FromRevision: 120,
				ToRevision:   402,
				FromUnixMs:   began,
				ToUnixMs:     ended,
				Ended:        api.EndReason_END_EXPIRED,
			},
			{
				Name:         "primary",
				Term:         3,
				Token:        91,
				Session:      17,
				Labels:       labels,
				Value:        []byte("10.0.0.7:5432"),
				FromRevision: 402,
				FromUnixMs:   ended,
			},
		}},
		&api.StatusResponse{
			Cell:             "default",
			Revision:         402,
			Leader:           "n1",
			Sessions:         12,
			Locks:            1,
			Waiters:          2,
			StateBytes:       1_300_000,
			QuotaBytes:       2 << 30,
			Node:             "n2",
			HistoryAgeMs:     3_600_000,
			HistoryRevisions: 500_000,
			Nodes: []*api.NodeStatus{
				{
					Name:     "n1",
					Id:       "00f3a1b2c3d4e5f6",
					Endpoint: "127.0.0.1:7654",
					Peer:     "127.0.0.1:7754",
					Role:     "leader",
					Term:     3,
					Applied:  812,
					Version:  "v0.1.0",
					Healthy:  true,
					State:    "serving",
				},
				{
					Name:     "n2",
					Id:       "10f3a1b2c3d4e5f6",
					Endpoint: "127.0.0.1:7655",
					Peer:     "127.0.0.1:7755",
					Role:     "follower",
					Term:     3,
					Applied:  812,
					Version:  "v0.1.0",
					Healthy:  true,
				},
				{Name: "n3", Id: "20f3a1b2c3d4e5f6", Peer: "127.0.0.1:7756", Role: "unknown"},
				{
					Name:     "n4",
					Id:       "30f3a1b2c3d4e5f6",
					Endpoint: "127.0.0.1:7657",
					Peer:     "127.0.0.1:7757",
					Role:     "unknown",
					Term:     3,
					Applied:  700,
					Version:  "v0.1.0",
					HeardMs:  2300,
				},
				{
					Name:     "n5",
					Id:       "40f3a1b2c3d4e5f6",
					Endpoint: "127.0.0.1:7658",
					Peer:     "127.0.0.1:7758",
					Role:     "follower",
					Term:     3,
					Applied:  12,
					Version:  "v0.1.0",
					HeardMs:  100,
					State:    "catching-up",
				},
				{
					Name:     "n6",
					Id:       "50f3a1b2c3d4e5f6",
					Endpoint: "127.0.0.1:7659",
					Peer:     "127.0.0.1:7759",
					Role:     "follower",
					Term:     3,
					Applied:  812,
					Version:  "v0.1.0",
					HeardMs:  100,
					Healthy:  true,
					State:    "read-only",
				},
			},
			Looked: true,
			Looks: []*api.Look{
				{What: "node", Name: "n3"}, {What: "held", Name: "backup", Host: "a", SinceUnixMs: ended, UsualMs: 95_000, Waiting: 2},
			},
		},
		&api.HashResponse{Nodes: []*api.NodeHash{
			{Name: "n1", Id: "00f3a1b2c3d4e5f6", Index: 812, Revision: 402, Hash: "5f2c9b"},
			{Name: "n3", Id: "20f3a1b2c3d4e5f6", Error: "it does not answer"},
		}},
	)
	c.Put("config/limit", "11", 0)
	c.Put("config/motd", "two\nlines\n", c.Session(nil))
	c.Put("config/raw", "\xff\x00", 0)
	c.Put("config/x", "", 0)
	c.Put("config/y", "", 0)
	c.Put("config/limit", "12", 0)
}

// addSampleLeaders responds to observers with a leader, followed by three changes.
func addSampleLeaders(c *memcell.Node) {
	began, ended := clitest.Noon.Add(-3*time.Hour), clitest.Noon.Add(-time.Hour)
	second := func(value string) *api.ElectionInfo {
		return &api.ElectionInfo{
			Term:   2,
			Token:  60,
			Leader: &api.Leader{Session: 3, Token: 60, Value: []byte(value), SinceUnixMs: began.UnixMilli(), SinceRevision: 120},
		}
	}
	c.Set(&api.RangeResponse{Revision: 120, Kvs: []*api.KeyValue{recordEvent("primary", 120, began, second("")).Kv}})
	memcell.Fail[*api.WatchRequest](c,
		memcell.Answer(&api.WatchResponse{Started: true, Revision: 120}, &api.WatchResponse{Revision: 402, Events: []*api.WatchEvent{
			recordEvent("primary", 130, began, second("10.0.0.6:5432")),
			recordEvent("primary", 140, ended, &api.ElectionInfo{
				Term:  2,
				Token: 60,
				Last:  &api.Predecessor{Token: 60, Session: 3, Ended: api.EndReason_END_EXPIRED, Value: []byte("10.0.0.6:5432")},
			}),
			recordEvent("primary", 402, ended, &api.ElectionInfo{Term: 3, Token: 91, Leader: &api.Leader{
				Session: 17, Token: 91, Value: []byte("10.0.0.7:5432"), SinceUnixMs: ended.UnixMilli(), SinceRevision: 402,
				Labels: map[string]string{"host": "a", "pid": "123", "user": "ann", "cmd": "./backup.sh /srv"},
			}}),
		}}))
}

// TestCommandOutputMatchesGoldenFile runs the commands in testdata/reports.txt against the sample cell, and compares their output with
// that file.
func TestCommandOutputMatchesGoldenFile(t *testing.T) {
	var script strings.Builder
	commands := []string{
		"locks ls", "locks ls -o json", "locks ls --host a", "locks ls --sort held --limit 2", "locks ls --sort waiting",
		"locks ls --limit 1", "locks ls --sort size", "locks top", "locks top --limit 1 -o json",
		"locks top --limit 0", "locks show backup", "locks show backup -o json", "locks show render", "locks show empty",
		"locks show nobody", "locks show nobody -o json", "locks history backup", "locks history backup -o json",
		"locks break backup --token 91 --reason gone", "locks break backup --token 91 --reason gone -o json",
		"elections ls", "elections ls -o json", "elections show primary", "elections show primary -o json",
		"elections show vacant", "elections show delayed", "elections show nobody",
		"elections history primary", "elections history primary -o json",
		"elections observe primary", "elections observe primary -o json", "elections observe p --prefix",
		"elections proclaim primary v2", "elections proclaim primary v2 -o json", "elections proclaim vacant v2",
		"elections resign primary", "elections resign primary --token 91 -o json",
		"elections transfer primary --to 18", "elections transfer primary --to 10.0.0.8:5432 -o json",
		"elections transfer primary --to nobody",
		"token check backup 90", "token check backup 90 -o json",
		"sessions ls", "sessions ls -o json", "sessions show 17", "sessions show 17 -o json", "sessions end 17 --reason gone",
		"status", "status -o json", "status --check", "settings", "settings --quota 4GiB --history-age 2h -o json", "settings --quota 5",
		"settings --history-age 0", "settings --history-revisions 0", "hash", "hash -o json", "leader transfer n2",
		"leader transfer n2 -o json",
		"kv get config/limit", "kv get config/limit -o json", "kv get config/ --prefix --limit 3",
		"kv get config/ --prefix --limit 3 -o json", "kv get config/ --prefix --keys-only --limit 3",
		"kv get config/ --prefix --count-only", "kv get config/ --prefix --count-only -o json",
		"kv put config/limit 13", "kv put config/limit 13 -o json", "kv del config/limit",
		"kv del config/limit -o json", "kv compact", "kv compact 4 -o json",
	}
	for _, line := range commands {
		if args := strings.Fields(line); slices.Contains(args, "observe") {
			c := clitest.NewCell(t)
			addSampleData(c)
			addSampleLeaders(c)
			script.WriteString(formatTranscript(line, executeAndFollow(c, 4, args...)))
		} else {
			clitest.AtNoon(t, func(_ *testing.T, c *memcell.Node) {
				addSampleData(c)
				script.WriteString(formatTranscript(line, execute(c, args...)))
			})
		}
	}
	checkGolden(t, "reports.txt", script.String())
}

func TestEmptyListingsPrintExplicitEmptyResult(t *testing.T) {
	c := clitest.NewCell(t)
	c.Set(&api.LockHistoryResponse{Complete: true}, &api.ElectionHistoryResponse{Complete: true}) // The histories are empty.
	for command, want := range map[string]string{
		"locks ls":                  "no locks\n",
		"locks ls -o json":          `{"locks":[]}` + "\n",
		"sessions ls":               "no sessions\n",
		"sessions ls -o json":       `{"sessions":[]}` + "\n",
		"kv get k --prefix":         "no keys\n",
		"kv get k --prefix -o json": `{"keys":[],"more":false,"count":0,"revision":1}` + "\n",
		"locks history x":           "no recorded holder of x\n",
		"elections ls":              "no elections\n",
		"elections ls -o json":      `{"elections":[]}` + "\n",
		"elections history x":       "no recorded leader of x\n",
	} {
		if got := execute(c, strings.Fields(command)...); got.code != 0 || got.out != want {
			t.Errorf("conch %s: got %v, want exit code 0 and stdout %q", command, got, want)
		}
	}
	if got := execute(clitest.NewCell(t), "kv", "get", "k"); got.code != 1 || !strings.Contains(got.err, `get "k": no such key`) {
		t.Errorf("kv get of a missing key: got %v, want exit code 1 and %q in stderr", got, `get "k": no such key`)
	}
}

func TestKVPutWithFailedConditionWritesNothing(t *testing.T) {
	c := clitest.NewCell(t)
	first, last := c.Put("k", "1", 0), c.Put("k", "2", 0)
	got := execute(c, "kv", "put", "k", "v", "--if-mod-revision", fmt.Sprint(first))
	wantStderr := fmt.Sprintf(
		`conch: put "k": condition failed, nothing was written: the key was last modified at revision %d and has version 2`+"\n", last)
	if got.code != 1 || got.err != wantStderr {
		t.Errorf("kv put with an old revision: got %v, want exit code 1 and stderr %q", got, wantStderr)
	}
	if got := execute(c, "kv", "get", "k"); got.out != "2\n" {
		t.Errorf("kv get after the failed put: got %v, want stdout %q", got, "2\n")
	}
	if got := execute(c, "kv", "del", "other", "--if-value", ""); got.code != 1 || !strings.Contains(got.err, "the key does not exist") {
		t.Errorf("kv del --if-value of a missing key: got %v, want exit code 1 and %q in stderr", got, "the key does not exist")
	}
}

func TestLocksWatchOutputMatchesGoldenFile(t *testing.T) {
	c, at := clitest.NewCell(t), clitest.Noon.Add(-time.Minute)
	c.Set(&api.WatchResponse{Revision: 12, Events: []*api.WatchEvent{
		{Deleted: true, Kv: &api.KeyValue{Key: []byte("backup"), ModRevision: 7}},
		recordEvent("backup", 8, at, &api.LockInfo{
			Name:    "backup",
			Token:   1,
			Holders: []*api.LockHolder{{Session: 17, Token: 1, SinceRevision: 8, Labels: map[string]string{"host": "a"}}},
		}),
		recordEvent("backup", 10, at.Add(time.Second), &api.LockInfo{
			Name: "backup", Token: 3, Mode: api.Mode_SHARED,
			Holders: []*api.LockHolder{{Session: 18, Token: 2, SinceRevision: 9}, {Session: 19, Token: 3, SinceRevision: 10}},
			Ended:   []*api.Predecessor{{Token: 1, Session: 17, Ended: api.EndReason_END_EXPIRED}},
		}),
		recordEvent("backup", 11, at.Add(2*time.Second), &api.LockInfo{Name: "backup", Token: 3, Ended: []*api.Predecessor{
			{Token: 2, Session: 18, Ended: api.EndReason_END_RELEASED}, {Token: 3, Session: 19, Ended: api.EndReason_END_BROKEN},
		}}),
	}})
	got := executeAndFollow(c, 5, "locks", "watch")
	checkGolden(t, "watch.txt", got.out+got.err+executeAndFollow(c, 5, "locks", "watch", "backup", "-o", "json").out)
}

func TestKVHistoryAndWatchReportPutsAndDeletes(t *testing.T) {
	var old, put, deleted uint64
	versions := func(c *memcell.Node) {
		old = c.Put("k", "old", 0)
		c.Ask(&api.CompactRequest{Revision: c.Put("other", "", 0)})
		put, deleted = c.Put("k", "new", 0), c.Delete("k")
	}
	clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
		versions(c)
		memcell.On(c, func(*api.WatchRequest) memcell.Fault {
			c.Put("k", "later than the command", 0)
			return memcell.Fault{}
		})
		got := execute(c, "kv", "history", "k")
		want := fmt.Sprintf("%d  put k = old\n12:00:00  %d  put k = new\n12:00:00  %d  delete k\n", old, put, deleted)
		if got.out != want || got.code != 0 {
			t.Errorf("kv history: got %v, want stdout %q and exit code 0", got, want)
		}
	})
	c := clitest.NewCell(t)
	versions(c)
	c.Put("k", "later", 0)
	from := fmt.Sprintf("--from-revision=%d", put)
	for prev, before := range map[string][2]string{"--prev": {"old", "new"}, "--prev=false": {"none", "none"}} {
		file := filepath.Join(t.TempDir(), "seen")
		got := executeWith(c, map[string]string{"CONCH_VALUE": "of an outer command"}, "kv", "watch", "k", from, prev, "--",
			"sh", "-c", `echo "$CONCH_EVENT $CONCH_KEY $CONCH_REVISION ${CONCH_VALUE-none} ${CONCH_PREV_VALUE-none} $CONCH_ENDPOINTS" >> "$0"; test "$CONCH_EVENT" = put || exit 4`,
			file)
		seen, _ := os.ReadFile(file)
		want := fmt.Sprintf("put k %d new %s %s\ndelete k %d none %s %s\n",
			put, before[0], processEndpoint, deleted, before[1], processEndpoint)
		checkExit(t, "kv watch "+prev, got, 4)
		if string(seen) != want {
			t.Errorf("kv watch %s: the command saw %q, want %q", prev, seen, want)
		}
		if want := fmt.Sprintf("conch: sh failed with exit code 4 at revision %d\n", deleted); got.err != want {
			t.Errorf("kv watch %s: stderr is %q, want %q", prev, got.err, want)
		}
	}
	got := executeAndFollow(c, 1, "kv", "watch", "k", from, "--prev", "-o", "json")
	head, tail := fmt.Sprintf(`{"event":"put","revision":%d,"time":"2026-03-14T12:`, put),
		fmt.Sprintf(`Z","key":"k","value":"new","create_revision":%d,"mod_revision":%d,"version":2,"session":0,`+
			`"prev":{"key":"k","value":"old","create_revision":%[1]d,"mod_revision":%[1]d,"version":1,"session":0}}`, old, put)
	if first, _, _ := strings.Cut(got.out, "\n"); !strings.HasPrefix(first, head) || !strings.HasSuffix(first, tail) {
		t.Errorf("the first line of kv watch -o json is %s, want %s…%s", first, head, tail)
	}
}

// TestWatchResumesAfterFallingBehind checks that a watch that has fallen behind continues, and that any other error ends the watch.
func TestWatchResumesAfterFallingBehind(t *testing.T) {
	c := clitest.NewCell(t)
	put := c.Put("k", "v", 0)
	memcell.On(c, func(q *api.WatchRequest) memcell.Fault {
		if q.FromRevision == 0 {
			return memcell.Answer(&api.Error{Code: api.Code_LAGGING, Definite: true, Revision: put})
		}
		return memcell.Fault{}
	})
	got := executeAndFollow(c, 1, "kv", "watch", "k")
	checkExit(t, "kv watch", got, 0)
	if want := fmt.Sprintf("  %d  put k = v\n", put); !strings.HasSuffix(got.out, want) {
		t.Errorf("kv watch: stdout is %q, want the suffix %q", got.out, want)
	}
	if want := fmt.Sprintf("conch: the watch fell behind; resuming at revision %d\n", put); got.err != want {
		t.Errorf("kv watch: stderr is %q, want %q", got.err, want)
	}
	c.Ask(&api.CompactRequest{Revision: c.Put("k", "w", 0)})
	if got := execute(c, "kv", "watch", "k", "--from-revision", "1"); got.code != 1 || !strings.Contains(got.err, "compacted") {
		t.Errorf("kv watch from a compacted revision: got %v, want exit code 1 and %q in stderr", got, "compacted")
	}
}

func TestClusterErrorsArePrintedAsJSONWithJSONOutputFlag(t *testing.T) {
	for _, tt := range []struct {
		refusal *api.Error
		dialErr error // used if refusal is nil
		code    int
		json    string
	}{
		{&api.Error{Code: api.Code_UNKNOWN_OUTCOME, Message: "the connection broke"}, nil, 1,
			`{"code":"UNKNOWN_OUTCOME","message":"break lock \"x\": the connection broke","definite":false}`},
		{&api.Error{Code: api.Code_TOKEN_MISMATCH, Message: "token 5 is not current", Definite: true, Holder: 17, Token: 91}, nil, 1,
			`{"code":"TOKEN_MISMATCH","message":"x: token 5 is not current: held by session 17, token 91","definite":true,"holder":17,"token":91}`},
		{nil, fmt.Errorf("x: %w", sdk.ErrNoLeader), 69, `{"code":"NO_LEADER","message":"x: the cluster has no leader","definite":false}`},
		{nil, errors.New("odd"), 1, `{"code":"FAILED","message":"odd","definite":false}`},
	} {
		var c *memcell.Node
		if tt.refusal != nil {
			c = clitest.NewCell(t)
			memcell.Fail[*api.BreakLockRequest](c, memcell.Answer(tt.refusal))
		}
		a, _, errs := newTestApp(c, tt.dialErr, nil)
		code := runCommandLine(a, strings.Fields("locks break x --token 5 --reason r -o json"))
		if code != tt.code || errs.String() != tt.json+"\n" {
			t.Errorf("locks break: got exit code %d and stderr %q, want exit code %d and stderr %q", code, errs, tt.code, tt.json+"\n")
		}
	}
}

func TestBenchPrintsResultsCleansUpAndReportsErrors(t *testing.T) {
	clitest.AtNoon(t, func(t *testing.T, c *memcell.Node) {
		c.FailAll(memcell.Fault{Delay: time.Millisecond}) // Without a delay, no time would pass.
		for _, load := range []string{"own", "contended", "kv"} {
			got := execute(c, "bench", load, "--clients", "2", "--duration", "20500us", "-o", "json")
			checkExit(t, "bench "+load, got, 0)
			for _, want := range []string{`"load":"` + load + `","clients":2,`, `"p99":`} {
				if !strings.Contains(got.out, want) {
					t.Errorf("bench %s: stdout is %q, want %q in it", load, got.out, want)
				}
			}
		}
		if keys := execute(c, "kv", "get", "conch-bench/", "--prefix"); keys.out != "no keys\n" || len(c.Sessions()) > 0 {
			t.Errorf("bench left the sessions %v and the keys %q, want none", c.Sessions(), keys.out)
		}
		memcell.Fail[*api.TxnRequest](c, memcell.Reject(api.Code_INTERNAL, "out of order"))
		got := execute(c, "bench", "kv", "--clients", "2", "--duration", "10s")
		if got.code != 1 || !strings.Contains(got.err, "out of order") {
			t.Errorf("bench with failing transactions: got %v, want exit code 1 and %q in stderr", got, "out of order")
		}
	})
}

func TestCompletionPrintsScriptForEachShell(t *testing.T) {
	for _, shell := range []string{"bash", "zsh", "fish", "powershell"} {
		if got := execute(nil, "completion", shell); got.code != 0 || !strings.Contains(got.out, "conch") {
			t.Errorf("completion %s: got %v, want exit code 0 and %q in stdout", shell, got, "conch")
		}
	}
}

func TestVersionFlagMatchesVersionCommand(t *testing.T) {
	for _, format := range []string{"text", "json"} {
		want := execute(nil, "version", "-o", format)
		a, out, errs := newTestApp(nil, nil, map[string]string{"CONCH_VERSION": "2.1"}) // Container images often set such a variable.
		code := runCommandLine(a, []string{"--version", "-o", format})
		if code != 0 {
			t.Errorf("--version -o %s: got exit code %d, want 0; stderr: %s", format, code, errs)
		}
		if out.String() != want.out {
			t.Errorf("--version -o %s: stdout is %q, want %q", format, out, want.out)
		}
		if !strings.Contains(want.out, "conch ") && format == "text" {
			t.Errorf("conch version -o %s printed %q, want \"conch \" in it", format, want.out)
		}
	}
}
