package fence

import (
	"context"
	"database/sql"
	"strings"

	"github.com/conch-lock/conch/sdk"
)

// sqlite is the dialect of SQLite, where one connection cannot end the transaction of another.
type sqlite struct{}

func (sqlite) load(ctx context.Context, db *sql.DB, resource string) (sdk.Token, error) {
	return loadToken(ctx, db, resource)
}

func (sqlite) raise(ctx context.Context, db *sql.DB, resource string, token sdk.Token) error {
	_, err := db.ExecContext(ctx, upsertTokenSQL, resource, int64(token))
	return err
}

// isConflict matches SQLite's own messages, because its drivers share no error type.
func (sqlite) isConflict(err error) bool {
	return strings.Contains(err.Error(), "database is locked") || strings.Contains(err.Error(), "table is locked")
}
