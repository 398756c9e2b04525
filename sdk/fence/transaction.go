package fence

import (
	"context"
	"database/sql"
)

// transaction is the caller's transaction, whatever its driver.
type transaction interface {
	// exec runs a statement, and returns the number of rows that the statement has affected.
	exec(ctx context.Context, query string, args ...any) (int64, error)
	queryRow(ctx context.Context, query string, args ...any) row
}

// row matches *sql.Row and pgx.Row.
type row interface{ Scan(dest ...any) error }

// sqlTransaction adapts a transaction of database/sql.
type sqlTransaction struct{ tx *sql.Tx }

func (t sqlTransaction) exec(ctx context.Context, query string, args ...any) (int64, error) {
	result, err := t.tx.ExecContext(ctx, query, args...)
	if err != nil {
		return 0, err
	}
	return result.RowsAffected()
}

func (t sqlTransaction) queryRow(ctx context.Context, query string, args ...any) row {
	return t.tx.QueryRowContext(ctx, query, args...)
}

// commandTag matches pgconn.CommandTag.
type commandTag interface{ RowsAffected() int64 }

// pgxTx matches pgx.Tx. Its type parameters stand for pgx's own types, so that this package need not import pgx.
type pgxTx[T commandTag, R row] interface {
	Exec(ctx context.Context, query string, args ...any) (T, error)
	QueryRow(ctx context.Context, query string, args ...any) R
	// Commit is never called. It keeps out pools and connections, on which a check would protect no write.
	Commit(ctx context.Context) error
}

// pgxTransaction adapts a transaction of pgx.
type pgxTransaction[T commandTag, R row] struct{ tx pgxTx[T, R] }

func (t pgxTransaction[T, R]) exec(ctx context.Context, query string, args ...any) (int64, error) {
	tag, err := t.tx.Exec(ctx, query, args...)
	if err != nil {
		return 0, err
	}
	return tag.RowsAffected(), nil
}

func (t pgxTransaction[T, R]) queryRow(ctx context.Context, query string, args ...any) row {
	return t.tx.QueryRow(ctx, query, args...)
}
