package pgfence

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// This file adds remedies to the errors of the driver.

const installCommand = "conch fence sql | psql -v ON_ERROR_STOP=1"

// The SQLSTATE codes that change the next step or the advice.
const (
	protocolViolation = "08P01" // PgBouncer's code for a startup parameter that it does not support
	undefinedObject   = "42704" // PostgreSQL's code for the same
	undefinedFunction = "42883"
	undefinedTable    = "42P01"
	permissionDenied  = "42501"
)

// explainConnectError says why the connection failed, and where its settings came from.
func explainConnectError(err error, source string) error {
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

// explainQueryError adds the remedy to the error of a statement that uses the routines in a schema.
func explainQueryError(err error, schema string) error {
	var rejection *pgconn.PgError
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return errors.New("PostgreSQL did not respond in time: look for a blocking transaction in pg_stat_activity")
	case !errors.As(err, &rejection):
		return fmt.Errorf("lost the connection to PostgreSQL: %v", err)
	}
	hint := rejection.Hint
	switch rejection.Code {
	case undefinedFunction, undefinedTable:
		hint = fmt.Sprintf("Upgrade the routines, with the schema %s first in the search_path: %s", schema, installCommand)
	case permissionDenied:
		hint = fmt.Sprintf("A holder needs USAGE on the schema %s, EXECUTE on its routines, and SELECT, INSERT and UPDATE on conch_fence",
			schema)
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
	if rejection, ok := errors.AsType[*pgconn.PgError](err); ok {
		return rejection.Code
	}
	return ""
}
