package sqltest

import (
	"bufio"
	"context"
	"database/sql"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/fence"
	"github.com/conch-lock/conch/testkit/poll"
)

// fencingRule is the method by which a worker fences its writes.
type fencingRule string

const (
	goRule      fencingRule = "go"      // Advance and Check
	triggerRule fencingRule = "trigger" // conch_fence_advance and a protected table
	// checkOnlyRule is a planted bug: the worker checks every write, but does not advance the fence before it reads.
	checkOnlyRule fencingRule = "check-only"
)

// fencer is fence.SQL or fence.MySQL.
type fencer interface {
	Create(context.Context, fence.Execer) error
	Advance(context.Context, *sql.DB, string, sdk.Token) error
	Check(context.Context, *sql.Tx, string, sdk.Token) error
}

var fencers = map[string]fencer{"pgx": fence.SQL{}, "sqlite": fence.SQL{}, "mysql": fence.MySQL{}}

// runWorker is the main function of a worker process, which repeatedly adds 1 to the balance. The worker reports each
// step, and then waits for a line of input.
func runWorker(endpoints, driver, dsn string, r fencingRule, lockName string) error {
	ctx := context.Background()
	db, err := sql.Open(driver, dsn)
	if err != nil {
		return err
	}
	client, err := sdk.Dial(ctx, sdk.Config{Endpoints: strings.Split(endpoints, ",")})
	if err != nil {
		return err
	}
	in := bufio.NewScanner(os.Stdin)
	report := func(step string) {
		fmt.Println(step)
		if !in.Scan() {
			os.Exit(0)
		}
	}
	report("ready")
	for {
		session, err := client.NewSession(ctx, sdk.WithTTL(time.Second))
		if err != nil {
			continue // a busy machine can outlast the TTL
		}
		lock, err := session.Lock(ctx, lockName)
		if err != nil {
			continue
		}
		outcome := "committed"
		if err := addOne(ctx, db, fencers[driver], r, lock.Token(), report); err != nil {
			outcome = fmt.Sprintf("failed %q", err)
		}
		_ = session.Close(ctx) // fails if the session has expired
		report(outcome)
	}
}

func addOne(ctx context.Context, db *sql.DB, f fencer, r fencingRule, token sdk.Token, report func(string)) (err error) {
	switch r {
	case goRule:
		err = f.Advance(ctx, db, "balance", token)
	case triggerRule:
		_, err = db.Exec(fmt.Sprintf("CALL conch_fence_advance('balance', %d)", token))
	}
	if err != nil {
		return err
	}
	var balance int
	if err := db.QueryRow("SELECT balance FROM account").Scan(&balance); err != nil {
		return err
	}
	report("read")
	tx, err := db.Begin()
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()
	if r == triggerRule {
		_, err = tx.Exec(fmt.Sprintf("SET LOCAL conch.token = %d", token))
	} else {
		err = f.Check(ctx, tx, "balance", token)
	}
	if err != nil {
		return err
	}
	if _, err := tx.Exec(fmt.Sprintf("UPDATE account SET balance = %d", balance+1)); err != nil {
		return err
	}
	report("written")
	return tx.Commit()
}

// worker controls a process that executes runWorker.
type worker struct {
	t       *testing.T
	cmd     *exec.Cmd
	in      io.Writer
	out     *os.File
	lines   *bufio.Scanner
	commits int
}

func startWorker(t *testing.T, args ...string) *worker {
	w := &worker{t: t, cmd: exec.Command(os.Args[0], append([]string{"worker"}, args...)...)}
	var err error
	w.in, err = w.cmd.StdinPipe()
	requireNoError(t, err)
	out, err := w.cmd.StdoutPipe()
	requireNoError(t, err)
	w.out, w.lines, w.cmd.Stderr = out.(*os.File), bufio.NewScanner(out), os.Stderr
	startInBackground(t, w.cmd, nil)
	w.nextReport()
	return w
}

// allowNextStep lets the worker take its next step, even if the worker is paused.
func (w *worker) allowNextStep() {
	requireNoError(w.t, w.cmd.Process.Signal(syscall.SIGCONT))
	_, err := io.WriteString(w.in, "\n")
	requireNoError(w.t, err)
}

// nextReport returns the worker's next report.
func (w *worker) nextReport() string {
	requireNoError(w.t, w.out.SetReadDeadline(time.Now().Add(poll.Timeout)))
	if !w.lines.Scan() {
		w.t.Fatalf("a worker exited or timed out (read error %v), want it to report its next step", w.lines.Err())
	}
	if w.lines.Text() == "committed" {
		w.commits++
	}
	return w.lines.Text()
}

// runTo runs the worker to a step or to the end of its attempt, and returns its last report.
func (w *worker) runTo(step string) string {
	for {
		w.allowNextStep()
		if report := w.nextReport(); report == step || report == "committed" || strings.HasPrefix(report, "failed") {
			return report
		}
	}
}

func (w *worker) mustRunTo(step string) {
	w.t.Helper()
	if report := w.runTo(step); report != step {
		w.t.Fatalf("the newest lock holder reported the step %q, want %q", report, step)
	}
}

func (w *worker) pauseAt(step string) {
	w.mustRunTo(step)
	requireNoError(w.t, w.cmd.Process.Signal(syscall.SIGSTOP))
}

// testBalance pauses three workers past their TTL at the worst moments, and compares the balance with the number of commits.
func testBalance(t *testing.T, endpoints, driver, dsn string, db *sql.DB, r fencingRule) {
	t.Parallel()
	start := func() *worker { return startWorker(t, endpoints, driver, dsn, string(r), t.Name()) }
	a, b, c := start(), start(), start()

	// 1. A is paused after its read, and resumes after B has committed.
	a.pauseAt("read")
	b.mustRunTo("committed")
	a.runTo("committed")

	// 2. A and B are paused after their reads, and resume between C's read and write.
	a.pauseAt("read")
	b.pauseAt("read")
	c.mustRunTo("read")
	a.runTo("committed")
	b.runTo("committed")
	c.mustRunTo("committed")

	// 3. B is paused before its commit. On PostgreSQL, C reads during the pause. On MySQL, C has to wait for B.
	b.pauseAt("written")
	if driver == "mysql" && r != checkOnlyRule {
		c.allowNextStep()
		poll.Eventually(t, "worker C to block behind worker B", func() bool {
			return queryInt(t, db, "SELECT count(*) FROM information_schema.processlist WHERE info LIKE 'INSERT INTO conch_fence%'") > 0
		})
		b.mustRunTo("committed")
		c.nextReport()
	} else {
		c.mustRunTo("read")
		b.runTo("committed")
	}
	c.mustRunTo("committed")

	// 4. Every worker recovers. The first attempt can fail on a connection that was ended.
	for _, w := range []*worker{a, b, c} {
		w.runTo("committed")
		w.mustRunTo("committed")
	}

	commits, balance := a.commits+b.commits+c.commits, queryInt(t, db, "SELECT balance FROM account")
	t.Logf("%d commits, balance %d", commits, balance)
	wantLost := 0
	if r == checkOnlyRule {
		wantLost = 3 // both writes of round 2, and the write of round 3
	}
	if commits-balance != wantLost {
		t.Errorf("%d of %d updates were lost, want %d", commits-balance, commits, wantLost)
	}
}

func TestPausedWorkersLoseNoUpdateIfFenceIsAdvancedBeforeRead(t *testing.T) {
	t.Parallel()
	server := startPostgres(t)
	endpoints := startConch(t, server.conch)
	account := []string{"CREATE TABLE account (balance INTEGER)", "INSERT INTO account VALUES (0)"}
	for _, r := range []fencingRule{goRule, triggerRule, checkOnlyRule} {
		for _, route := range []string{"postgres", "pgbouncer"} {
			t.Run(route+"/"+string(r), func(t *testing.T) {
				name := server.newDatabase(t)
				dsn := server.DSN("app", name)
				if route == "pgbouncer" {
					dsn = server.startPgBouncer(t, name)
				}
				db := openDB(t, "pgx", dsn)
				execAll(t, db, account...)
				requireNoError(t, fence.SQL{}.Create(t.Context(), db))
				if r == triggerRule {
					server.installFence(t, openDB(t, "pgx", server.DSN("app", name)))
					execAll(t, db, "CALL conch_fence_protect('account', 'balance')")
				}
				testBalance(t, endpoints, "pgx", dsn, db, r)
			})
		}
	}
	for _, r := range []fencingRule{goRule, checkOnlyRule} {
		t.Run("mariadb/"+string(r), func(t *testing.T) {
			_, dsn := startMariaDB(t)
			db := openDB(t, "mysql", dsn)
			execAll(t, db, account...)
			requireNoError(t, fence.MySQL{}.Create(t.Context(), db))
			testBalance(t, endpoints, "mysql", dsn, db, r)
		})
	}
}
