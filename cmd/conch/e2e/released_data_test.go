//go:build linux

package e2e

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
	"github.com/conch-lock/conch/testkit/tier"
)

// storedCell is what a release has written to one cell of a cluster.
type storedCell struct {
	Name        string
	IsSingle    bool   // the cell has only one replica, on n2
	Backup      string // the name of the cell's backup; empty for the first release, which has no backups
	HeldSession sdk.SessionID
	HeldToken   sdk.Token // with which HeldSession holds the lock "held"
	Acked       int64     // the number of acknowledged keys under written/
	History     []any     // see readHistoryAsJSON
	Reports     storedReports
}

// recordCluster fills the cell default, a second cell on all three nodes, and a cell on n2 alone. It then kills the nodes while a client
// writes to each cell, so that the logs can end with uncommitted entries.
func recordCluster(r *recording) any {
	t, c := r.t, r.newCluster(3)
	startAll(t, c)
	n2 := c.Nodes()[1]
	cells := []*storedCell{{Name: "default"}, {Name: "team"}, {Name: "single", IsSingle: true}}
	mustRun(t, r.program, n2, "cells create team")
	mustRun(t, r.program, n2, "cells create single --on n2")
	for _, cell := range cells {
		awaitCellLevel(t, n2, cell.Name, r.release.Level, "")
		cell.fill(r, c)
	}

	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for _, cell := range cells {
		client := dialCell(t, c, cell.Name)
		var acked atomic.Int64
		writers.Go(func() {
			for cluster.Put(ctx, client, fmt.Sprint("written/", acked.Load()), nil) == nil {
				cell.Acked = acked.Add(1)
			}
		})
		waitFor(t, "20 writes to cell "+cell.Name, func() bool { return acked.Load() >= 20 })
	}
	must(t, c.KillAll())
	return cells
}

func (cell *storedCell) fill(r *recording, c *cluster.Cluster) {
	t, n2, client, flags := r.t, c.Nodes()[1], dialCell(r.t, c, cell.Name), "--cell "+cell.Name
	run := func(words string, more ...string) { mustRun(t, r.program, n2, flags+" "+words, more...) }
	session := openStoredSession(t, client)
	held, err := session.Lock(timeoutContext(t, time.Minute), "held")
	must(t, err)
	cell.HeldSession, cell.HeldToken, cell.History = session.ID(), held.Token(), readHistoryAsJSON(t, client)

	// This holder keeps its place, because it never confirms its stop.
	stopping, err := openStoredSession(t, client).Lock(timeoutContext(t, time.Minute), "stopping")
	must(t, err)
	run("locks break stopping --reason test --token", fmt.Sprint(stopping.Token()))

	run("once job --every 720h -- true")
	run("settings --history-age 2h")
	run("auth role set deploys", "acquire locks under deploy")
	run("auth grant add deploys team-a/")
	run("auth grant add on-call ann")
	run("auth quota set team-a/ --sessions 100")
	run("auth identity block mallory")
	run("auth credential create ann")
	cell.Backup = cell.Name + ".backup"
	run("snapshot save", r.path(cell.Backup))
	cell.Reports = recordReports(t, n2, flags, "locks ls", "elections ls", "kv get --prefix past/", "locks history past",
		"elections history past", "locks show stopping", "jobs status job", "settings", "auth role ls", "auth grant ls", "auth quota ls",
		"auth identity ls", "auth credential ls", "audit")
	cell.Reports.requireTexts(t, `"stopping":[{`)
}

// readHistoryAsJSON returns the result of readHistory in the form of a report.
func readHistoryAsJSON(t *testing.T, client *sdk.Client) []any {
	h := readHistory(t, client)
	text := fmt.Sprintf(`{"locks": %s, "elections": %s, "keys": %s}`,
		shiftTimes(string(toJSON(h.locks)), 0), shiftTimes(string(toJSON(h.elections)), 0), toJSON(h.keys))
	return parseJSONLines([]byte(text))
}

// TestCurrentBinaryOpensCrashedClusterAndBackupsOfEachRelease restores the backups of each release, and starts today's binary on the
// data directories of its three crashed nodes. Every cell must reach the newest feature level with all its data: permissions, jobs,
// history, held locks and acknowledged writes.
func TestCurrentBinaryOpensCrashedClusterAndBackupsOfEachRelease(t *testing.T) {
	tier.Require(t, tier.CI, "starts a cluster on the data of each release")
	t.Parallel()
	forEachStoredRelease(t, "cluster", func(s *storedData, cells []*storedCell) {
		if cells[0].Backup != "" {
			checkRestore(s, cells)
		}

		t, c := s.t, s.newCluster(3)
		(&multiCellCluster{Cluster: c, t: t}).startNodes(c.Nodes()[:2]...)
		for _, cell := range cells {
			awaitLevel(t, c, cell.Name, int(machine.Writable)) // A quorum is enough for the oldest level that nodes write.
		}
		startAll(t, c)
		for _, cell := range cells {
			cell.checkAfterCrash(s, c)
		}
	})
}

func (cell *storedCell) checkAfterCrash(s *storedData, c *cluster.Cluster) {
	t, n2, client := s.t, c.Nodes()[1], awaitNewestLevel(s.t, c, cell.Name)
	cell.Reports.moveJobsToPresent(t, client)
	cell.checkReports(s, "after a crash", n2, cell.Reports.commands()...)
	for _, d := range findDifferencesExcept(readPosition, "", cell.History, readHistoryAsJSON(t, client)) {
		t.Errorf("the history of cell %s differs from the release: %s", cell.Name, d)
	}
	ctx := timeoutContext(t, time.Minute)
	written, err := client.Range(ctx, sdk.Prefix("written/"), sdk.CountOnly())
	must(t, err)
	if got := int64(written.Count); got < cell.Acked {
		t.Errorf("cell %s has %d of the keys that were written before the crash, want all %d acknowledged keys", cell.Name, got, cell.Acked)
	}
	info, err := client.ShowLock(ctx, "held")
	must(t, err)
	if len(info.Holders) != 1 || info.Holders[0].Token != cell.HeldToken {
		t.Errorf("the holders in cell %s after the upgrade are %+v, want one with token %d", cell.Name, info.Holders, cell.HeldToken)
	}

	// The holder's session continues with its next request.
	holder := &scriptUser{t: t, endpoint: n2.Endpoint}
	response := holder.postJSON("Release?cell="+cell.Name, `{"session": "%d", "sequence": 2, "name": "held", "token": "%d"}`,
		cell.HeldSession, cell.HeldToken)
	if holder.results[0].code != http.StatusOK {
		t.Fatalf("the release of the lock in cell %s returned %v, want a success", cell.Name, response)
	}
	cell.checkTokenRises(t, client, "held")
	if !cell.IsSingle {
		checkSameState(t, c, client)
	}
}

func (cell *storedCell) checkReports(s *storedData, when string, n *cluster.Node, commands ...string) {
	for _, words := range commands {
		got := readReport(s.t, n, "--cell "+cell.Name+" "+words)
		fields, _ := got[0].(map[string]any)
		if roles, ok := fields["roles"].([]any); ok && s.release.Level < 7 { // Level 7 added two built-in roles.
			fields["roles"] = slices.DeleteFunc(roles, func(role any) bool {
				name := role.(map[string]any)["name"]
				return name == "monitor" || name == "on-call"
			})
		}
		want := cell.Reports.Output[words]
		if fields, ok := want[0].(map[string]any); ok {
			delete(fields, "usual_hold_ms") // Only recent holders count.
		}
		for _, d := range findDifferences("", want, got) {
			s.t.Errorf("%s, the output of conch %s in cell %s differs from the release: %s", when, words, cell.Name, d)
		}
	}
}

func (cell *storedCell) checkTokenRises(t *testing.T, client *sdk.Client, name string) {
	t.Helper()
	session := cluster.MustOpenSession(t, client)
	lock, err := session.Lock(timeoutContext(t, time.Minute), name)
	must(t, err)
	if lock.Token() <= cell.HeldToken {
		t.Errorf("cell %s granted the token %d, want more than the release's token %d", cell.Name, lock.Token(), cell.HeldToken)
	}
}

// checkRestore restores the backup of default on a new node, and creates the other cells from their backups.
func checkRestore(s *storedData, cells []*storedCell) {
	t, c := s.t, s.newCluster(1)
	n := c.Nodes()[0]
	s.restore(n, cells[0].Backup)
	startAll(t, c)
	for _, cell := range cells[1:] {
		createCellFromBackup(t, n, cell.Name, s.path(cell.Backup))
	}
	for _, cell := range cells {
		client := awaitNewestLevel(t, c, cell.Name)
		cell.checkReports(s, "after a restore", n, "kv get --prefix past/", "auth role ls", "auth grant ls", "auth identity ls")
		cell.Reports.checkRestoredJob(t, n, "--cell "+cell.Name, "jobs status job")
		cell.checkTokenRises(t, client, "next")
	}
}
