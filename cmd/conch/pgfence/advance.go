package pgfence

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/conch-lock/conch/sdk"
)

// maxConcurrentAdvances limits the connections that one process opens for new holders.
const maxConcurrentAdvances = 4

// Kind says what a holder holds. A lock and an election of one name do not exclude each other, so a fence accepts only one kind.
type Kind string

// The kinds of holders.
const (
	Lock     Kind = "lock"
	Election Kind = "election"
)

// Holder describes one grant of locks, or one leadership.
type Holder struct {
	Kind  Kind
	Cell  string
	Names []string // the locks that share the token, or the election
	Token sdk.Token
}

// Fencer advances and monitors the fences of all holders in one process. It is safe for concurrent use.
type Fencer struct {
	getenv   Getenv
	warnings warningFilter
	advances chan struct{} // has an element for each running call of Advance
	monitor  monitor
}

// New returns a Fencer that passes its warnings, and those of the server, to warn.
func New(getenv Getenv, warn func(text string)) *Fencer {
	f := &Fencer{getenv: getenv, warnings: warningFilter{print: warn}, advances: make(chan struct{}, maxConcurrentAdvances)}
	f.monitor = monitor{check: f.repeatLostAdvances, warn: f.warnings.warn, holders: map[*watchedHolder]bool{}}
	return f
}

// Advance advances the holder's fences, and returns the NAME=VALUE entries to add to its command's environment. The command must not
// start after an error. An unavailable database is retried for outageTimeout, and at most for AdvanceTimeout.
//
// The error wraps no other error, so that a timeout of the database is never taken for an outage of the cluster.
func (f *Fencer) Advance(ctx context.Context, h Holder, outageTimeout time.Duration) (env []string, err error) {
	tokens, err := joinTokens(f.getenv, h)
	if err != nil {
		return nil, err
	}
	select {
	case f.advances <- struct{}{}:
		defer func() { <-f.advances }()
	case <-ctx.Done():
		return nil, errors.New("the advance was canceled")
	}
	err = retry(ctx, outageTimeout, f.warnings.warn, func(ctx, connectCtx context.Context) error {
		db, err := openDatabase(connectCtx, f.getenv, tokens, f.warnings.warn)
		if err != nil {
			return err
		}
		defer db.close()
		env, err = f.tryAdvance(ctx, db, h, tokens)
		return err
	})
	return env, err
}

// tryAdvance takes the steps of Advance once.
func (f *Fencer) tryAdvance(ctx context.Context, db *database, h Holder, tokens string) (env []string, err error) {
	if err := db.checkTokensArrive(ctx, tokens); err != nil {
		return nil, err
	}
	if err := db.checkRestored(ctx); err != nil {
		return nil, err
	}
	for _, name := range h.Names {
		if err := db.advance(ctx, h, name); err != nil {
			return nil, err
		}
		if err := db.reportProblems(ctx, name, f.warnings.warn); err != nil {
			return nil, err
		}
	}
	if err := db.checkProtectsTable(ctx, h.Names); err != nil {
		return nil, err
	}
	return commandEnv(f.getenv, h.Cell, tokens, db.acceptsOptions), nil
}

// advance raises one fence to the holder's token. The procedure rejects a token that would lower the fence.
func (db *database) advance(ctx context.Context, h Holder, name string) error {
	_, err := db.query(ctx, "CALL @schema@.conch_fence_advance($1, $2, $3)", name, h.Token.String(), string(h.Kind)+" of cell "+h.Cell)
	return err
}

// reportProblems warns of the tables of a name that would accept a stale write. Problems with one remedy share a warning.
func (db *database) reportProblems(ctx context.Context, name string, warn func(string)) error {
	if !db.listsProblems {
		return nil
	}
	const statement = `SELECT DISTINCT ON (remedy)
			format('fence: the table %s does not stop stale writes: %s. As its owner, run: %s', name, problem, remedy)
		FROM @schema@.conch_fence_problems() WHERE resource IS NULL OR resource IN ($1::text, @schema@.conch_fence_wildcard($1::text))
		ORDER BY remedy, name LIMIT 10`
	rows, err := db.queryRows(ctx, statement, name)
	for _, row := range rows {
		warn(string(row[0]))
	}
	return err
}

// checkRestored returns a transient error while a dump is being restored, which creates keys and triggers last. An advance before
// then would insert a duplicate of its fence, and the restore would fail to create the primary key.
func (db *database) checkRestored(ctx context.Context) error {
	// A table without the column next needs an upgrade instead, which the advance reports.
	const statement = `SELECT EXISTS (SELECT FROM pg_attribute WHERE attrelid = to_regclass($1) AND attname = 'next'
		AND NOT (EXISTS (SELECT FROM pg_index WHERE indrelid = attrelid AND indisunique)
			AND EXISTS (SELECT FROM pg_trigger WHERE tgrelid = attrelid AND tgname = 'conch_fence_drain')))`
	isIncomplete, err := db.query(ctx, statement, db.schema+".conch_fence")
	if isIncomplete != "t" {
		return err
	}
	return transientError{error: errors.New("the table conch_fence lacks its primary key or its trigger: " +
		"wait for the restore to finish, or add a missing key and run: " + installCommand)}
}

// checkTokensArrive returns an error unless the trigger of a protected table would see the tokens on this connection.
func (db *database) checkTokensArrive(ctx context.Context, tokens string) error {
	seen, err := db.query(ctx, "SELECT @schema@.conch_fence_tokens()")
	switch {
	case err != nil:
		return err
	case seen == "":
		return errors.New("the fencing token does not reach PostgreSQL through the connection pooler: " +
			"in PgBouncer, set application_name_add_host = 1")
	case seen != tokens:
		return fmt.Errorf("PostgreSQL sees the fencing token %q instead of %s: remove the setting conch.token from the URL, the role and "+
			"the database, and never set it for a session behind a connection pooler", seen, tokens)
	}
	return nil
}

// checkProtectsTable returns an error unless one of the names protects a table. A recorded table counts even if it has been dropped,
// because the command may be about to create it again.
func (db *database) checkProtectsTable(ctx context.Context, names []string) error {
	const statement = `SELECT EXISTS (SELECT FROM @schema@.conch_fence WHERE resource = $1::text AND tables <> '{}')
		OR EXISTS (SELECT FROM @schema@.conch_fence_tables() WHERE resource IN ($1::text, @schema@.conch_fence_wildcard($1::text)))`
	for _, name := range names {
		protects, err := db.query(ctx, statement, name)
		if err != nil || protects == "t" {
			return err
		}
	}
	current, err := db.query(ctx, "SELECT current_database()")
	if err != nil {
		return err
	}
	return fmt.Errorf("no table of the database %s is protected by %s: check the name, or run: CALL conch_fence_protect('TABLE', '%s')",
		current, strings.Join(names, " or "), strings.ReplaceAll(names[0], "'", "''"))
}
