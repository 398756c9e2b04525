package fence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"

	"github.com/conch-lock/conch/sdk"
)

const (
	// One statement commits by itself, so a pause of the caller cannot leave the row locked. The timeout ends with the
	// statement, which makes it safe behind a connection pooler.
	postgresRaiseSQL = `INSERT INTO conch_fence (resource, token)
SELECT $1::text, $2::bigint FROM set_config('lock_timeout', '200ms', true)
ON CONFLICT (resource) DO UPDATE SET token = excluded.token WHERE conch_fence.token < excluded.token`

	// This statement ends the transactions that block a higher token. The script of conch fence sql has the same statement.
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
)

// The SQLSTATE codes that Advance handles.
const (
	lockNotAvailable      = "55P03"
	serializationFailure  = "40001"
	deadlockDetected      = "40P01"
	adminShutdown         = "57P01" // a concurrent Advance ended the connection
	insufficientPrivilege = "42501"
)

// postgres is the dialect of PostgreSQL.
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
		return fmt.Errorf("cannot end the transaction of the previous holder: "+
			"run all holders as one role, or grant pg_signal_backend to this role and run no holder as a superuser: %w", err)
	case err != nil:
		return fmt.Errorf("cannot end the transaction of the previous holder: %w", err)
	}
	return raiseErr
}

func (postgres) isConflict(err error) bool {
	return slices.Contains([]string{lockNotAvailable, serializationFailure, deadlockDetected, adminShutdown}, sqlState(err))
}

// sqlState returns the SQLSTATE code of an error from pgx or lib/pq, or "" for any other error.
func sqlState(err error) string {
	var coded interface{ SQLState() string }
	if errors.As(err, &coded) {
		return coded.SQLState()
	}
	return ""
}
