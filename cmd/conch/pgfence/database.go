package pgfence

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

const (
	// disconnectTimeout limits the wait for the server to cancel an interrupted statement.
	disconnectTimeout = time.Second
	// monitorApplicationName is the name of a connection without tokens.
	monitorApplicationName = "conch fence monitor"
)

// database is a connection to a database that has the routines.
type database struct {
	conn           *pgconn.PgConn
	acceptsOptions bool   // false if only the application name can carry the tokens
	schema         string // the quoted schema of the routines
	listsProblems  bool   // false for the routines of version 1.3.0, which lack conch_fence_problems
}

// openDatabase reads the settings, connects to the first host that accepts, and finds the routines. tokens may be empty.
func openDatabase(ctx context.Context, getenv Getenv, tokens string, warn func(string)) (*database, error) {
	hosts, source, err := loadConfig(getenv)
	if err != nil {
		return nil, err
	}
	var failures error
	for _, config := range hosts {
		config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) {
			if n.SeverityUnlocalized == "WARNING" {
				warn(withHint(n.Message, n.Hint))
			}
		}
		conn, acceptsOptions, err := connect(ctx, config, tokens)
		if err != nil {
			failures = errors.Join(failures, cmp.Or(errors.Unwrap(err), err)) // The outer error only adds the user and the database.
			continue
		}
		db := &database{conn: conn, acceptsOptions: acceptsOptions}
		if err := db.findRoutines(ctx); err != nil {
			db.close()
			return nil, err
		}
		return db, nil
	}
	return nil, markIfTransient(explainConnectError(failures, source), failures)
}

// connect opens a connection that carries the tokens. acceptsOptions is false if only the application name can carry them.
func connect(ctx context.Context, config *pgconn.Config, tokens string) (conn *pgconn.PgConn, acceptsOptions bool, err error) {
	params, options := config.RuntimeParams, withoutTokens(config.RuntimeParams["options"])
	params["application_name"] = monitorApplicationName
	if tokens != "" {
		params["application_name"] = applicationName(tokens)
		params["options"] = withTokens(options, tokens)
		conn, err = pgconn.ConnectConfig(ctx, config)
		if sqlState(err) != protocolViolation {
			return conn, true, err
		}
	}
	params["options"] = options
	if options == "" {
		delete(params, "options")
	}
	conn, err = pgconn.ConnectConfig(ctx, config)
	return conn, false, err
}

// findRoutines chooses the first installation in the search_path, or else the database's only installation.
func (db *database) findRoutines(ctx context.Context) error {
	rows, err := db.queryRows(ctx, `SELECT pronamespace::regnamespace, pg_function_is_visible(oid) AS visible,
			EXISTS (SELECT FROM pg_proc WHERE proname = 'conch_fence_problems' AND pronamespace = p.pronamespace
				AND has_function_privilege(oid, 'EXECUTE'))
		FROM pg_proc p WHERE proname = 'conch_fence_check' ORDER BY visible DESC LIMIT 2`)
	switch {
	case err != nil:
		return err
	case len(rows) == 0:
		return errors.New("the database lacks the fence routines: check its name, or install them: " + installCommand)
	case len(rows) > 1 && string(rows[0][1]) != "t":
		return fmt.Errorf("the schemas %s and %s both have the fence routines: add one of them to the search_path", rows[0][0], rows[1][0])
	}
	db.schema, db.listsProblems = string(rows[0][0]), string(rows[0][2]) == "t"
	return nil
}

// close closes the connection. pgconn cancels an interrupted statement in the background, which the exit of conch would cut short.
func (db *database) close() {
	ctx, cancel := context.WithTimeout(context.Background(), disconnectTimeout)
	defer cancel()
	_ = db.conn.Close(ctx) // The advance has been committed or has failed, whatever happens to the connection.
	select {
	case <-db.conn.CleanupDone():
	case <-ctx.Done():
	}
}

// queryRows runs a statement, with the schema of the routines in place of @schema@.
func (db *database) queryRows(ctx context.Context, statement string, args ...string) ([][][]byte, error) {
	var values [][]byte
	for _, arg := range args {
		values = append(values, []byte(arg))
	}
	result := db.conn.ExecParams(ctx, strings.ReplaceAll(statement, "@schema@", db.schema), values, nil, nil, nil).Read()
	if result.Err != nil {
		return nil, markIfTransient(explainQueryError(result.Err, db.schema), result.Err)
	}
	return result.Rows, nil
}

// query is like queryRows, and returns the first value of the result, or "" if that is missing or NULL.
func (db *database) query(ctx context.Context, statement string, args ...string) (string, error) {
	rows, err := db.queryRows(ctx, statement, args...)
	if len(rows) == 0 || len(rows[0]) == 0 {
		return "", err
	}
	return string(rows[0][0]), nil
}
