package e2e

import (
	"context"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conch-lock/conch/chaos/released"
	"github.com/conch-lock/conch/coordinator"
	"github.com/conch-lock/conch/coordinator/machine"
	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/testkit/cluster"
)

// TestCurrentBinaryOpensCrashedClusterAndBackupsOfEachRelease kills three nodes of each release while clients write, and starts the current
// binary on their data directories. Every cell must reach the newest feature level with all its data: permissions, jobs, history, held
// locks and acknowledged writes. Then the release's backups are restored.
func TestCurrentBinaryOpensCrashedClusterAndBackupsOfEachRelease(t *testing.T) {
	t.Parallel()
	for _, r := range released.All {
		t.Run(r.Commit, func(t *testing.T) {
			t.Parallel()
			old := r.NeedProgram(t)
			c, err := cluster.New(cluster.Config{Binary: old, Dir: t.TempDir()})
			must(t, err)
			closeAtCleanup(t, c)
			startAll(t, c)
			cells := createReleasedCells(t, c, r)
			crashDuringWrites(t, c, cells)

			for _, n := range c.Nodes() {
				n.Binary = binary
			}
			_, newest := coordinator.Levels()
			(&multiCellCluster{Cluster: c, t: t}).startNodes(c.Nodes()[:2]...)
			for _, cell := range cells {
				// A quorum is enough for the oldest level that nodes write.
				awaitCellLevel(t, c.Nodes()[1], cell.name, int(machine.Writable), anyReason)
			}
			startAll(t, c)
			for _, cell := range cells {
				awaitCellLevel(t, c.Nodes()[1], cell.name, newest, "")
				cell.checkAfterCrash()
			}
			if r.Level < newest {
				checkOldBinaryRejectsData(t, c.Nodes()[2], r, old)
			}

			if r.Level >= 3 { // The first release has no backups.
				must(t, c.KillAll())
				checkRestore(t, cells)
			}
		})
	}
}

// releasedCell is a cell that a release has filled.
type releasedCell struct {
	t       *testing.T
	cluster *cluster.Cluster
	name    string
	client  *sdk.Client
	level   int // of the release

	held     *sdk.Lock
	history  storedHistory
	reports  map[string][]any // what the release has printed, by command line
	backup   string           // the path of the release's backup
	acked    atomic.Int64     // the number of acknowledged keys under written/
	isSingle bool             // the cell has only one replica
}

// createReleasedCells fills the cell default. If the release has cells, it also fills a cell on all nodes, and a cell on n2 alone.
func createReleasedCells(t *testing.T, c *cluster.Cluster, r released.Release) []*releasedCell {
	cells := []*releasedCell{{name: "default"}}
	if r.Level >= 4 {
		n2 := c.Nodes()[1]
		mustRun(t, n2.Binary, n2, "cells create team")
		mustRun(t, n2.Binary, n2, "cells create single --on n2")
		awaitCellLevel(t, n2, "team", r.Level, "")
		awaitCellLevel(t, n2, "single", r.Level, "")
		cells = append(cells, &releasedCell{name: "team"}, &releasedCell{name: "single", isSingle: true})
	}
	for _, cell := range cells {
		cell.t, cell.cluster, cell.client = t, c, dialCell(t, c, cell.name)
		cell.level = r.Level
		cell.fill(r)
	}
	return cells
}

// run runs a command in the cell with the binary of n2, which hosts every cell, and returns the JSON output.
func (c *releasedCell) run(words string, more ...string) []any {
	c.t.Helper()
	if c.level >= 4 { // The first releases lack the flag. Without it, a backup of the latest releases covers all cells.
		words = "--cell " + c.name + " " + words
	}
	n2 := c.cluster.Nodes()[1]
	return parseJSONLines([]byte(mustRun(c.t, n2.Binary, n2, "-o json "+words, more...)))
}

func (c *releasedCell) fill(r released.Release) {
	var err error
	c.held, err = cluster.MustOpenSession(c.t, c.client).Lock(timeoutContext(c.t, time.Minute), "held")
	must(c.t, err)
	c.history = readHistory(c.t, c.client)
	reports := []string{"locks ls", "elections ls", "kv get --prefix past/", "locks history past", "elections history past"}
	if r.Level >= 7 {
		c.run("auth grant add on-call ann")
		c.breakLockOfRunningHolder()
		reports = append(reports, "locks show stopping")
	}
	if r.Level >= 3 {
		c.run("once job --every 24h -- true")
		c.run("settings --history-age 2h")
		c.run("auth role set deploys", "acquire locks under deploy")
		c.run("auth grant add deploys team-a/")
		c.run("auth quota set team-a/ --sessions 100")
		c.run("auth identity block mallory")
		c.run("auth credential create ann")
		c.backup = filepath.Join(c.t.TempDir(), "backup")
		c.run("snapshot save", c.backup)
		reports = append(reports, "once status job", "settings", "auth role ls", "auth grant ls",
			"auth quota ls", "auth identity ls", "auth credential ls", "audit")
	}
	c.reports = map[string][]any{}
	for _, words := range reports {
		c.reports[words] = c.run(words)
	}
}

// breakLockOfRunningHolder leaves a holder that keeps its place, because it never confirms its stop.
func (c *releasedCell) breakLockOfRunningHolder() {
	lock, err := cluster.MustOpenSession(c.t, c.client).Lock(timeoutContext(c.t, time.Minute), "stopping")
	must(c.t, err)
	c.run("locks break stopping --reason test --token", fmt.Sprint(lock.Token()))
	if report := string(toJSON(c.run("locks show stopping"))); !strings.Contains(report, `"stopping":[{`) {
		c.t.Fatalf("the release reports the lock as %s, want a holder that is stopping", report)
	}
}

// crashDuringWrites kills all nodes while a client writes to each cell, so that the logs can end with uncommitted entries.
func crashDuringWrites(t *testing.T, c *cluster.Cluster, cells []*releasedCell) {
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for _, cell := range cells {
		writers.Go(func() {
			for cluster.Put(ctx, cell.client, fmt.Sprint("written/", cell.acked.Load()), nil) == nil {
				cell.acked.Add(1)
			}
		})
	}
	for _, cell := range cells {
		waitFor(t, "20 writes to cell "+cell.name, func() bool { return cell.acked.Load() >= 20 })
	}
	must(t, c.KillAll())
}

func (c *releasedCell) checkAfterCrash() {
	t := c.t
	for words, want := range c.reports {
		for _, d := range findDifferences("", want, c.withoutAddedRoles(c.run(words))) {
			t.Errorf("in cell %s, the output of conch %s differs from the release: %s", c.name, words, d)
		}
	}
	if now := readHistory(t, c.client); !reflect.DeepEqual(now, c.history) {
		t.Errorf("the history of cell %s after the upgrade is %+v, want %+v", c.name, now, c.history)
	}
	ctx := timeoutContext(t, time.Minute)
	written, err := c.client.Range(ctx, sdk.Prefix("written/"), sdk.CountOnly())
	must(t, err)
	if got, want := int64(written.Count), c.acked.Load(); got < want {
		t.Errorf("cell %s has %d of the keys that were written before the crash, want all %d acknowledged keys", c.name, got, want)
	}
	info, err := c.client.ShowLock(ctx, "held")
	must(t, err)
	if len(info.Holders) != 1 || info.Holders[0].Token != c.held.Token() {
		t.Errorf("the holders in cell %s after the upgrade are %+v, want one with token %d", c.name, info.Holders, c.held.Token())
	}
	must(t, c.held.Unlock(ctx))
	c.checkTokenRises(c.client)
	if !c.isSingle {
		checkSameState(t, c.cluster, c.client)
	}
}

// withoutAddedRoles removes the built-in roles that the release lacks from a report.
func (c *releasedCell) withoutAddedRoles(report []any) []any {
	fields, _ := report[0].(map[string]any)
	if roles, ok := fields["roles"].([]any); ok && c.level < 7 {
		fields["roles"] = slices.DeleteFunc(roles, func(role any) bool {
			name := role.(map[string]any)["name"]
			return name == "monitor" || name == "on-call"
		})
	}
	return report
}

func (c *releasedCell) checkTokenRises(client *sdk.Client) {
	c.t.Helper()
	lock, err := cluster.MustOpenSession(c.t, client).Lock(timeoutContext(c.t, time.Minute), "next")
	must(c.t, err)
	if lock.Token() <= c.held.Token() {
		c.t.Errorf("cell %s granted the token %d, want more than the release's token %d", c.name, lock.Token(), c.held.Token())
	}
}

// checkRestore restores the backup of default on a new node, and creates the other cells from their backups.
func checkRestore(t *testing.T, cells []*releasedCell) {
	c, err := cluster.New(cluster.Config{Binary: binary, Dir: t.TempDir(), Nodes: 1})
	must(t, err)
	closeAtCleanup(t, c)
	n := c.Nodes()[0]
	mustRun(t, binary, n, "snapshot restore --name n1 --peer "+n.Peer+" --data-dir", n.Data, cells[0].backup)
	startAll(t, c)
	_, newest := coordinator.Levels()
	for _, cell := range cells {
		if cell.name != "default" {
			mustRun(t, binary, n, "cells create "+cell.name+" --from", cell.backup)
		}
		awaitCellLevel(t, n, cell.name, newest, "")
		for _, words := range []string{"kv get --prefix past/", "once status job", "auth role ls", "auth grant ls", "auth identity ls"} {
			got := parseJSONLines([]byte(mustRun(t, binary, n, "-o json --cell "+cell.name+" "+words)))
			for _, d := range findDifferences("", cell.reports[words], cell.withoutAddedRoles(got)) {
				t.Errorf("after a restore of cell %s, the output of conch %s differs from the release: %s", cell.name, words, d)
			}
		}
		cell.checkTokenRises(dialCell(t, c, cell.name))
	}
}
