package pgfence

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/conch-lock/conch/sdk"
)

const (
	// advanceTimeout limits all steps of Advance together.
	advanceTimeout = time.Minute
	// disconnectTimeout limits the wait for the server to cancel an interrupted statement.
	disconnectTimeout = time.Second
)

// The SQLSTATE codes that change the next step or the advice.
const (
	protocolViolation = "08P01" // PgBouncer's code for a startup parameter that it does not support
	undefinedObject   = "42704" // PostgreSQL's code for the same
	undefinedFunction = "42883"
	undefinedTable    = "42P01"
)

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

// Advance advances the holder's fences, and returns the NAME=VALUE entries to add to its command's environment. The command must not
// start after an error. warn receives the server's warnings.
//
// Each call reads the settings again and has its own connection, so calls for several holders may run concurrently. The error wraps
// no other error, so that a timeout of the database is never taken for an outage of the cluster.
func Advance(ctx context.Context, getenv Getenv, h Holder, warn func(text string)) (env []string, err error) {
	tokens, err := joinTokens(getenv, h)
	if err != nil {
		return nil, err
	}
	config, source, err := loadConfig(getenv)
	if err != nil {
		return nil, err
	}
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) {
		if n.SeverityUnlocalized == "WARNING" {
			warn(withHint(n.Message, n.Hint))
		}
	}
	ctx, cancel := context.WithTimeout(ctx, advanceTimeout)
	defer cancel()

	conn, acceptsOptions, err := connect(ctx, config, tokens)
	if err != nil {
		return nil, markIfTransient(explainConnectError(err, source), err)
	}
	defer disconnect(conn)
	if err := checkTokensArrive(ctx, conn, tokens); err != nil {
		return nil, err
	}
	for _, name := range h.Names {
		_, err := query(ctx, conn, "CALL conch_fence_advance($1, $2, $3)", name, h.Token.String(), string(h.Kind)+" of cell "+h.Cell)
		if err != nil {
			return nil, err
		}
	}
	if err := checkProtectsTable(ctx, conn, h.Names); err != nil {
		return nil, err
	}
	return commandEnv(getenv, h.Cell, tokens, acceptsOptions), nil
}

// connect opens a connection that carries the tokens. acceptsOptions is false if only the application name can carry them.
func connect(ctx context.Context, config *pgconn.Config, tokens string) (conn *pgconn.PgConn, acceptsOptions bool, err error) {
	params, options := config.RuntimeParams, withoutTokens(config.RuntimeParams["options"])
	params["application_name"] = applicationName(tokens)
	params["options"] = withTokens(options, tokens)
	conn, err = pgconn.ConnectConfig(ctx, config)
	if sqlState(err) != protocolViolation {
		return conn, true, err
	}
	params["options"] = options
	if options == "" {
		delete(params, "options")
	}
	conn, err = pgconn.ConnectConfig(ctx, config)
	return conn, false, err
}

// disconnect closes the connection. pgconn cancels an interrupted statement in the background, which the exit of conch would cut short.
func disconnect(conn *pgconn.PgConn) {
	ctx, cancel := context.WithTimeout(context.Background(), disconnectTimeout)
	defer cancel()
	_ = conn.Close(ctx) // The advance has been committed or has failed, whatever happens to the connection.
	select {
	case <-conn.CleanupDone():
	case <-ctx.Done():
	}
}

// checkTokensArrive returns an error unless the trigger of a protected table would see the tokens on this connection.
func checkTokensArrive(ctx context.Context, conn *pgconn.PgConn, tokens string) error {
	seen, err := query(ctx, conn, "SELECT conch_fence_tokens()")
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
func checkProtectsTable(ctx context.Context, conn *pgconn.PgConn, names []string) error {
	const statement = `SELECT EXISTS (SELECT FROM conch_fence WHERE resource = $1::text AND tables <> '{}')
		OR EXISTS (SELECT FROM conch_fence_tables() WHERE resource IN ($1::text, conch_fence_wildcard($1::text)))`
	for _, name := range names {
		protects, err := query(ctx, conn, statement, name)
		if err != nil || protects == "t" {
			return err
		}
	}
	database, err := query(ctx, conn, "SELECT current_database()")
	if err != nil {
		return err
	}
	return fmt.Errorf("no table of the database %s is protected by %s: check the name, or run: CALL conch_fence_protect('TABLE', '%s')",
		database, strings.Join(names, " or "), strings.ReplaceAll(names[0], "'", "''"))
}

// query runs a statement, and returns the first value of its result, or "" if that is missing or NULL.
func query(ctx context.Context, conn *pgconn.PgConn, statement string, args ...string) (string, error) {
	var values [][]byte
	for _, arg := range args {
		values = append(values, []byte(arg))
	}
	result := conn.ExecParams(ctx, statement, values, nil, nil, nil).Read()
	if result.Err != nil {
		return "", markIfTransient(explainQueryError(result.Err), result.Err)
	}
	if len(result.Rows) == 0 || len(result.Rows[0]) == 0 {
		return "", nil
	}
	return string(result.Rows[0][0]), nil
}

// explainConnectError says why the connection failed, and where its settings came from.
func explainConnectError(err error, source string) error {
	var failed *pgconn.ConnectError
	if errors.As(err, &failed) {
		err = failed.Unwrap()
	}
	// Each address is tried with and without TLS, which often fails in the same way.
	cause := strings.Join(slices.Compact(strings.Split(err.Error(), "\n")), "; ")
	switch {
	case sqlState(err) == undefinedObject && source == fallbackURLVariable:
		cause += "; set " + urlVariable + " to a URL without the parameters that only your driver knows"
	case source != urlVariable && source != fallbackURLVariable:
		cause += "; check PGHOST, PGUSER and PGDATABASE, or set " + urlVariable
	}
	return fmt.Errorf("cannot connect to PostgreSQL with %s: %s", source, cause)
}

// explainQueryError adds the remedy to the error of a statement.
func explainQueryError(err error) error {
	var rejection *pgconn.PgError
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("PostgreSQL did not advance the fence within %.0fs: look for a blocking transaction in pg_stat_activity",
			advanceTimeout.Seconds())
	case !errors.As(err, &rejection):
		return fmt.Errorf("lost the connection to PostgreSQL: %v", err)
	}
	hint := rejection.Hint
	if rejection.Code == undefinedFunction || rejection.Code == undefinedTable {
		hint = "Check the database and the search_path, or install the current routines: conch fence sql | psql -v ON_ERROR_STOP=1"
	}
	return errors.New(withHint(fmt.Sprintf("%s (SQLSTATE %s)", rejection.Message, rejection.Code), hint))
}

func withHint(message, hint string) string {
	if hint == "" {
		return message
	}
	return message + ". " + hint
}

// sqlState returns the code of an error that the server sent, or "" for any other error.
func sqlState(err error) string {
	var rejection *pgconn.PgError
	if errors.As(err, &rejection) {
		return rejection.Code
	}
	return ""
}
