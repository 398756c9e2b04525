package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	_ "github.com/jackc/pgx/v5/stdlib" // registers the "pgx" driver
	_ "modernc.org/sqlite"             // registers the "sqlite" driver

	"github.com/conch-lock/conch/sdk"
	"github.com/conch-lock/conch/sdk/fence"
)

const createAccountsTable = `CREATE TABLE IF NOT EXISTS conch_example_account (name VARCHAR(64) PRIMARY KEY, cents BIGINT NOT NULL)`

// openDatabase opens an SQLite file or a PostgreSQL database.
func openDatabase(ctx context.Context, dsn string) (*sql.DB, error) {
	driver, source := "sqlite", "file:"+dsn+"?_pragma=busy_timeout(10000)&_txlock=immediate"
	if strings.HasPrefix(dsn, "postgres://") || strings.HasPrefix(dsn, "postgresql://") {
		driver, source = "pgx", dsn
	}
	db, err := sql.Open(driver, source)
	if err != nil {
		return nil, fmt.Errorf("open the database: %w", err)
	}
	if err := db.PingContext(ctx); err != nil {
		db.Close()
		return nil, fmt.Errorf("open the database: %w", err)
	}
	return db, nil
}

// prepareAccount creates the tables, and the account with its opening balance.
func prepareAccount(ctx context.Context, s settings, cents int64) error {
	db, err := openDatabase(ctx, s.dsn)
	if err != nil {
		return err
	}
	defer db.Close()
	if _, err := db.ExecContext(ctx, createAccountsTable); err != nil {
		return fmt.Errorf("create the accounts table: %w", err)
	}
	if err := (fence.SQL{}).Create(ctx, db); err != nil {
		return err
	}
	_, err = db.ExecContext(ctx, `INSERT INTO conch_example_account (name, cents) VALUES ($1, $2)
ON CONFLICT (name) DO UPDATE SET cents = excluded.cents`, s.account, cents)
	if err != nil {
		return fmt.Errorf("create the account %q: %w", s.account, err)
	}
	return nil
}

// readBalance returns an account's balance.
func readBalance(ctx context.Context, db *sql.DB, account string) (cents int64, err error) {
	err = db.QueryRowContext(ctx, `SELECT cents FROM conch_example_account WHERE name = $1`, account).Scan(&cents)
	if errors.Is(err, sql.ErrNoRows) {
		return 0, fmt.Errorf("account %q not found: create it with fencedwriter prepare", account)
	}
	if err != nil {
		return 0, fmt.Errorf("read the account %q (fencedwriter prepare creates it): %w", account, err)
	}
	return cents, nil
}

// writeBalance sets an account's balance. If fenced is true, the same transaction checks the fencing token: if the database has seen a
// higher token, writeBalance changes nothing and returns fence.ErrStale.
func writeBalance(ctx context.Context, db *sql.DB, account string, cents int64, token sdk.Token, fenced bool) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return fmt.Errorf("begin: %w", err)
	}
	defer func() { _ = tx.Rollback() }() // does nothing after a commit
	if fenced {
		if err := (fence.SQL{}).Check(ctx, tx, accountLockName(account), token); err != nil {
			return err
		}
	}
	if _, err := tx.ExecContext(ctx, `UPDATE conch_example_account SET cents = $1 WHERE name = $2`, cents, account); err != nil {
		return fmt.Errorf("write the account %q: %w", account, err)
	}
	if err := tx.Commit(); err != nil {
		return fmt.Errorf("commit: %w", err)
	}
	return nil
}

// accountLockName returns the name of an account's lock. The database stores the lock's highest token under the same name.
func accountLockName(account string) string { return "account/" + account }
