package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"time"

	_ "modernc.org/sqlite" // registers the "sqlite" driver

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/fence"
)

// The table deliberately allows duplicate ticks, so that checkRuns can detect them.
const createTicksTable = `CREATE TABLE IF NOT EXISTS ticks (
	id INTEGER PRIMARY KEY AUTOINCREMENT,
	due_ms INTEGER NOT NULL, -- the tick: when it was due
	ran_ms INTEGER NOT NULL,
	worker TEXT NOT NULL,
	token INTEGER NOT NULL   -- 0: none
)`

// tickRun is one run of a tick.
type tickRun struct {
	due, ran time.Time
	worker   string
	token    sdk.Token
}

// openDatabase opens the database and creates any missing tables.
func openDatabase(ctx context.Context, file string) (*sql.DB, error) {
	db, err := sql.Open("sqlite", "file:"+file+"?_pragma=busy_timeout(10000)&_txlock=immediate")
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", file, err)
	}
	if _, err := db.ExecContext(ctx, createTicksTable); err != nil {
		db.Close()
		return nil, fmt.Errorf("open %s: %w", file, err)
	}
	if err := (fence.SQL{}).Create(ctx, db); err != nil {
		db.Close()
		return nil, err
	}
	return db, nil
}

// recordRun inserts a run of a tick. If the database has seen a higher fencing token, recordRun writes nothing and returns
// fence.ErrStale.
func recordRun(ctx context.Context, db *sql.DB, r tickRun) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return fmt.Errorf("begin: %w", err)
	}
	defer func() { _ = tx.Rollback() }() // does nothing after a commit
	if r.token != 0 {
		if err := (fence.SQL{}).Check(ctx, tx, "ticks", r.token); err != nil {
			return err
		}
	}
	if _, err := tx.ExecContext(ctx, `INSERT INTO ticks (due_ms, ran_ms, worker, token) VALUES ($1, $2, $3, $4)`,
		r.due.UnixMilli(), r.ran.UnixMilli(), r.worker, int64(r.token)); err != nil {
		return fmt.Errorf("write the tick of %v: %w", r.due, err)
	}
	if err := tx.Commit(); err != nil {
		return fmt.Errorf("commit the tick of %v: %w", r.due, err)
	}
	return nil
}

// readRuns returns all runs in the order in which they were written.
func readRuns(ctx context.Context, db *sql.DB) ([]tickRun, error) {
	found, err := db.QueryContext(ctx, `SELECT due_ms, ran_ms, worker, token FROM ticks ORDER BY id`)
	if err != nil {
		return nil, fmt.Errorf("read the ticks: %w", err)
	}
	defer found.Close()
	var out []tickRun
	for found.Next() {
		var r tickRun
		var due, ran, token int64
		if err := found.Scan(&due, &ran, &r.worker, &token); err != nil {
			return nil, fmt.Errorf("read the ticks: %w", err)
		}
		r.due, r.ran, r.token = time.UnixMilli(due), time.UnixMilli(ran), sdk.Token(token)
		out = append(out, r)
	}
	return out, found.Err()
}

// checkRuns verifies the recorded runs.
func checkRuns(ctx context.Context, s settings, gap time.Duration, out io.Writer) error {
	db, err := openDatabase(ctx, s.db)
	if err != nil {
		return err
	}
	defer db.Close()
	all, err := readRuns(ctx, db)
	if err != nil {
		return err
	}
	var problems []error
	report := func(format string, args ...any) { problems = append(problems, fmt.Errorf(format, args...)) }
	ran := make(map[int64][]string)
	workerByToken := make(map[sdk.Token]string)
	longest := time.Duration(0)
	for i, r := range all {
		// 1. Each tick ran only once.
		due := r.due.UnixMilli()
		ran[due] = append(ran[due], r.worker)
		if len(ran[due]) == 2 {
			report("the tick of %s ran in %s and in %s", formatTick(r.due), ran[due][0], ran[due][1])
		}
		// 2. The fencing tokens never decrease, and each token belongs to one worker.
		if w, known := workerByToken[r.token]; known && w != r.worker && r.token != 0 {
			report("token %d was used by both %s and %s", r.token, w, r.worker)
		}
		workerByToken[r.token] = r.worker
		if i == 0 {
			continue
		}
		before := all[i-1]
		if r.token < before.token {
			report("%s wrote with token %d after %s wrote with token %d", r.worker, r.token, before.worker, before.token)
		}
		// 3. No gap between runs exceeds the limit.
		longest = max(longest, r.due.Sub(before.due))
		if gap > 0 && r.due.Sub(before.due) > gap {
			report("%v passed between the ticks of %s and %s; the limit is %v",
				r.due.Sub(before.due), formatTick(before.due), formatTick(r.due), gap)
		}
	}
	if len(all) == 0 {
		report("no tick ran")
	}
	if err := errors.Join(problems...); err != nil {
		return fmt.Errorf("the ticks are WRONG:\n%w", err)
	}
	fmt.Fprintf(out, "the ticks are correct: %d ran once each, with %d increasing tokens; the longest gap was %v\n",
		len(ran), len(workerByToken), longest)
	return nil
}

// formatTick formats the time of a tick.
func formatTick(t time.Time) string { return t.UTC().Format("15:04:05.000") }
