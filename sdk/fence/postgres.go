package fence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/conch-lock/conch/sdk"
)

// Postgres is like [SQL], and also works with the tables that conch_fence_protect protects. The zero value is ready to use.
type Postgres struct{ SQL }

// Check is like [SQL.Check], and also adds the token to the setting conch.token, from which protected tables read it. The setting
// ends with the transaction, so it is safe on a pooled connection. To write under several locks, call Check for each lock.
func (Postgres) Check(ctx context.Context, tx *sql.Tx, resource string, token sdk.Token) error {
	return recordAndSetToken(ctx, sqlTransaction{tx}, resource, token)
}

// CheckPgx is [Postgres.Check] for a pgx.Tx, from which Go infers the type parameters. To call Advance or Create with a pgx pool,
// wrap the pool with OpenDBFromPool of pgx's package stdlib.
func (Postgres) CheckPgx[T commandTag, R row](ctx context.Context, tx pgxTx[T, R], resource string, token sdk.Token) error {
	return recordAndSetToken(ctx, pgxTransaction[T, R]{tx}, resource, token)
}

func recordAndSetToken(ctx context.Context, tx transaction, resource string, token sdk.Token) error {
	if err := recordToken(ctx, tx, resource, token); err != nil {
		return err
	}
	if _, err := tx.exec(ctx, postgresAddTokenSQL, strconv.FormatUint(uint64(token), 10)); err != nil {
		return fmt.Errorf("fence: %q: cannot set conch.token: %w", resource, err)
	}
	return nil
}

const (
	// The setting is a list with commas, which gets each token once.
	postgresAddTokenSQL = `SELECT set_config('conch.token', array_to_string(
	array_append(array_remove(string_to_array(current_setting('conch.token', true), ','), $1::text), $1::text), ','), true)`

	// One statement commits by itself, so a pause of the caller cannot leave the row locked. The timeout ends with the
	// statement, which makes it safe behind a connection pooler.
	postgresRaiseSQL = `INSERT INTO conch_fence (resource, token)
SELECT $1::text, $2::bigint FROM set_config('lock_timeout', '200ms', true)
ON CONFLICT (resource) DO UPDATE SET token = excluded.token WHERE conch_fence.token < excluded.token`

	// This statement ends the transactions that block a higher token.
	//   - SQL.Check updates the row, so the row's xmax names its transaction.
	//   - conch_fence_check holds an advisory lock on the hash of the resource and its token.
	//   - The first Check of a resource inserts a row that others cannot see. That transaction is known only if no other
	//     transaction uses the table.
	postgresTerminateSQL = `WITH held AS (
	SELECT * FROM pg_locks WHERE granted AND pid <> pg_backend_pid()
), users AS (
	SELECT DISTINCT pid FROM held
	WHERE relation = 'conch_fence'::regclass AND mode IN ('RowShareLock', 'RowExclusiveLock')
		AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
), fence AS (
	SELECT xmax AS locker, token FROM conch_fence WHERE resource = $1::text
), stale AS (
	SELECT pid FROM users JOIN held USING (pid), fence
	WHERE token < $2::bigint AND (transactionid = locker
		OR (locktype = 'advisory' AND ((classid::bigint << 32) | objid::bigint) = hashtextextended($1::text, token)))
	UNION
	SELECT pid FROM users WHERE NOT EXISTS (SELECT FROM fence) AND (SELECT count(*) FROM users) = 1
)
SELECT pg_terminate_backend(pid) FROM stale`

	// The procedure with three arguments announces a token before it waits. It needs the columns that come with the trigger,
	// which a table lacks if it was dropped and created again.
	postgresHasProcedureSQL = `SELECT to_regprocedure('conch_fence_advance(text, bigint, text)') IS NOT NULL
	AND EXISTS (SELECT FROM pg_trigger WHERE tgrelid = to_regclass('conch_fence') AND tgname = 'conch_fence_drain')`

	postgresCallSQL = `CALL conch_fence_advance($1::text, $2::bigint, NULL)`

	postgresSelectAnnouncedSQL = `SELECT greatest(token, next) FROM conch_fence WHERE resource = $1`
)

// The SQLSTATE codes that Advance handles.
const (
	lockNotAvailable      = "55P03"
	serializationFailure  = "40001"
	deadlockDetected      = "40P01"
	adminShutdown         = "57P01" // a concurrent Advance ended the connection
	insufficientPrivilege = "42501"
	staleToken            = "ZC001"
	fenceBlocked          = "ZC005"
	mayNotTerminate       = "ZC006"
)

// detectPostgresDialect prefers the procedure of conch fence sql, if the database has it.
func detectPostgresDialect(ctx context.Context, db *sql.DB) (dialect, error) {
	var hasProcedure bool
	if err := db.QueryRowContext(ctx, postgresHasProcedureSQL).Scan(&hasProcedure); err != nil {
		return nil, err
	}
	if hasProcedure {
		return postgresProcedure{}, nil
	}
	return postgres{}, nil
}

// postgres is the dialect of PostgreSQL that needs only the table.
type postgres struct{}

func (postgres) load(ctx context.Context, db *sql.DB, resource string) (sdk.Token, error) {
	return loadToken(ctx, db, resource)
}

// raise gives the transactions of the previous holder 200 ms to finish, and then ends them for the next attempt.
func (postgres) raise(ctx context.Context, db *sql.DB, resource string, token sdk.Token) error {
	_, raiseErr := db.ExecContext(ctx, postgresRaiseSQL, resource, int64(token))
	if sqlState(raiseErr) != lockNotAvailable {
		return raiseErr
	}
	_, err := db.ExecContext(ctx, postgresTerminateSQL, resource, int64(token))
	switch {
	case sqlState(err) == insufficientPrivilege:
		return terminateDeniedError(err)
	case err != nil:
		return fmt.Errorf("cannot end the transaction of the previous holder: %w", err)
	}
	return raiseErr
}

func (postgres) isConflict(err error) bool {
	return slices.Contains([]string{lockNotAvailable, serializationFailure, deadlockDetected, adminShutdown, fenceBlocked}, sqlState(err))
}

// postgresProcedure is the dialect of PostgreSQL that calls conch_fence_advance.
type postgresProcedure struct{ postgres }

func (postgresProcedure) raise(ctx context.Context, db *sql.DB, resource string, token sdk.Token) error {
	_, err := db.ExecContext(ctx, postgresCallSQL, resource, int64(token))
	switch sqlState(err) {
	case staleToken:
		// The higher token may only have been announced, and load does not return such a token.
		var seen int64
		if err := db.QueryRowContext(ctx, postgresSelectAnnouncedSQL, resource).Scan(&seen); err != nil {
			return err
		}
		return &StaleError{Resource: resource, Token: token, Seen: sdk.Token(seen)}
	case mayNotTerminate:
		return terminateDeniedError(err)
	}
	return err
}

func terminateDeniedError(err error) error {
	return fmt.Errorf("cannot end the transaction of the previous holder: "+
		"run all holders as one role, or grant pg_signal_backend to this role and run no holder as a superuser: %w", err)
}

// sqlState returns the SQLSTATE code of an error from pgx or lib/pq, or "" for any other error.
func sqlState(err error) string {
	var coded interface{ SQLState() string }
	if errors.As(err, &coded) {
		return coded.SQLState()
	}
	return ""
}
