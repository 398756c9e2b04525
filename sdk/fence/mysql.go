package fence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"github.com/conch-lock/conch/sdk"
)

// MySQL is like [SQL] for MySQL and MariaDB. The protected tables must use a transactional engine, such as InnoDB.
//
//	CREATE TABLE conch_fence (resource VARBINARY(512) PRIMARY KEY, token BIGINT NOT NULL) ENGINE=InnoDB
//
// The zero value is ready to use.
type MySQL struct{}

const (
	// The column is binary, because the default collation would store the resources Report and report in one row.
	mysqlCreateTableSQL = `CREATE TABLE IF NOT EXISTS conch_fence (resource VARBINARY(512) PRIMARY KEY, token BIGINT NOT NULL) ENGINE=InnoDB`

	mysqlUpsertTokenSQL = `INSERT INTO conch_fence (resource, token) VALUES (?, ?) ON DUPLICATE KEY UPDATE token = GREATEST(token, ?)`

	mysqlSelectTokenSQL = `SELECT resource, token FROM conch_fence WHERE resource = ?`
)

// Create creates the table if it does not exist.
func (MySQL) Create(ctx context.Context, db Execer) error {
	return createTable(ctx, db, mysqlCreateTableSQL)
}

// Advance commits a new holder's token, like [SQL.Advance]. If a paused holder has an open transaction that called Check,
// Advance waits until that transaction or ctx ends. The server ends such a transaction after wait_timeout, or on MariaDB
// after idle_write_transaction_timeout.
func (MySQL) Advance(ctx context.Context, db *sql.DB, resource string, token sdk.Token) error {
	if err := checkArguments(resource, token); err != nil {
		return err
	}
	return advance(ctx, mysql{}, db, resource, token)
}

// Check records a token for a resource in the caller's transaction, like [SQL.Check]. It returns ErrStale if a higher token was
// committed before. After any error, roll the transaction back.
func (MySQL) Check(ctx context.Context, tx *sql.Tx, resource string, token sdk.Token) error {
	if err := checkArguments(resource, token); err != nil {
		return err
	}
	seen, err := upsertMySQLToken(ctx, tx, resource, token)
	if err != nil {
		return fmt.Errorf("fence: %q: cannot record token %d: %w", resource, token, err)
	}
	if seen > token {
		return &StaleError{Resource: resource, Token: token, Seen: seen}
	}
	return nil
}

// upsertMySQLToken locks a resource's row, raises its token, and returns the stored token.
func upsertMySQLToken(ctx context.Context, tx *sql.Tx, resource string, token sdk.Token) (sdk.Token, error) {
	if _, err := tx.ExecContext(ctx, mysqlUpsertTokenSQL, resource, int64(token), int64(token)); err != nil {
		return 0, err
	}
	// An equal and a stale token affect the same number of rows, and a plain SELECT can return an old snapshot.
	return scanMySQLToken(tx.QueryRowContext(ctx, mysqlSelectTokenSQL+" FOR UPDATE", resource), resource)
}

// scanMySQLToken returns the token in a row of conch_fence, unless the row belongs to another resource.
func scanMySQLToken(row *sql.Row, resource string) (sdk.Token, error) {
	var stored string
	var token int64
	if err := row.Scan(&stored, &token); err != nil {
		return 0, err
	}
	if stored != resource {
		return 0, fmt.Errorf("the table confuses this resource with %q: run ALTER TABLE conch_fence MODIFY resource VARBINARY(512)", stored)
	}
	return sdk.Token(token), nil
}

// mysql is the dialect of MySQL and MariaDB.
type mysql struct{}

func (mysql) load(ctx context.Context, db *sql.DB, resource string) (sdk.Token, error) {
	// With autocommit disabled, a query outside a transaction would leave its snapshot open for the holder's later reads.
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return 0, err
	}
	defer func() { _ = tx.Rollback() }()
	token, err := scanMySQLToken(tx.QueryRowContext(ctx, mysqlSelectTokenSQL, resource), resource)
	if errors.Is(err, sql.ErrNoRows) {
		return 0, nil
	}
	return token, err
}

func (mysql) raise(ctx context.Context, db *sql.DB, resource string, token sdk.Token) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // does nothing after a commit
	if _, err := upsertMySQLToken(ctx, tx, resource, token); err != nil {
		return err
	}
	return tx.Commit()
}

// isConflict matches the error numbers of a lock wait timeout and a deadlock, and MariaDB's for a snapshot conflict.
func (mysql) isConflict(err error) bool {
	text := err.Error()
	return strings.Contains(text, "Error 1205") || strings.Contains(text, "Error 1213") || strings.Contains(text, "Error 1020")
}
