package fence

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/conch-lock/conch/sdk"
)

// retryDelay is the pause before Advance retries a blocked attempt.
const retryDelay = 10 * time.Millisecond

// errBlocked is the reason for an Advance that ran out of time behind another transaction.
var errBlocked = errors.New(
	"another transaction has locked the fence, probably that of a paused holder: end that transaction in the database")

// dialect is the part of Advance that depends on the database.
type dialect interface {
	// load returns the committed token of a resource, or 0 if there is none.
	load(ctx context.Context, db *sql.DB, resource string) (sdk.Token, error)
	// raise tries once to commit a token. It never lowers the stored token.
	raise(ctx context.Context, db *sql.DB, resource string, token sdk.Token) error
	// isConflict reports whether an error was caused by another transaction, so that a retry can succeed.
	isConflict(err error) bool
}

// advance raises the stored token until it has read that token, or a higher one, back from the database. Reading comes first
// and locks no row, so a stale or repeated call does not disturb the transactions of the current holder.
func advance(ctx context.Context, d dialect, db *sql.DB, resource string, token sdk.Token) error {
	blocked := false
	for {
		seen, err := d.load(ctx, db, resource)
		switch {
		case err != nil:
		case seen > token:
			return &StaleError{Resource: resource, Token: token, Seen: seen}
		case seen == token:
			return nil
		default:
			err = d.raise(ctx, db, resource, token)
			blocked = err != nil
		}
		switch {
		case err == nil:
		case errors.Is(err, ErrStale):
			return err
		case ctx.Err() != nil && blocked:
			return advanceError(resource, token, fmt.Errorf("%w: %w", ctx.Err(), errBlocked))
		case ctx.Err() != nil:
			return advanceError(resource, token, ctx.Err())
		case d.isConflict(err):
			blocked = true
			select {
			case <-time.After(retryDelay):
			case <-ctx.Done():
			}
		default:
			return advanceError(resource, token, err)
		}
	}
}

func advanceError(resource string, token sdk.Token, err error) error {
	return fmt.Errorf("fence: %q: cannot advance to token %d: %w", resource, token, err)
}
