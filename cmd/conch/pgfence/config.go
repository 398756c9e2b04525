package pgfence

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// This file finds the database, and keeps its password out of messages.

const (
	urlVariable         = "CONCH_FENCE_URL"
	fallbackURLVariable = "DATABASE_URL"
)

var (
	// urlScheme matches the start of a PostgreSQL URL. SQLAlchemy adds the name of a driver to the scheme.
	urlScheme = regexp.MustCompile(`^postgres(ql)?(\+\w+)?://`)
	// misplacedAt matches the rest of a URL with an @ that may not end the credentials. pgconn would take a part of the password for
	// the host or the database, and print that part in its errors.
	misplacedAt = regexp.MustCompile(`(?s)(@|/|\?.*=).*@`)
	// parseErrorPrefix matches the part of a pgconn.ParseConfigError that quotes the URL.
	parseErrorPrefix = regexp.MustCompile("^cannot parse `[^`]*`: ")
	// printableCause matches the causes of a pgconn.ParseConfigError that never quote the credentials.
	printableCause = regexp.MustCompile("^cannot parse ``: ((failed to configure TLS|failed to read service|invalid connect_timeout).*)")
)

// Getenv looks up an environment variable, as os.LookupEnv does.
type Getenv func(name string) (string, bool)

func (g Getenv) value(name string) string {
	value, _ := g(name)
	return strings.TrimSpace(value)
}

// CheckConfig returns an error if the connection settings are invalid. It does not contact the database.
func CheckConfig(getenv Getenv) error {
	_, _, err := loadConfig(getenv)
	return err
}

// loadConfig returns the connection settings of each host, and the name of their source for messages. pgconn itself reads the PG variables
// of this process, and the files of passwords and certificates.
func loadConfig(getenv Getenv) (hosts []*pgconn.Config, source string, err error) {
	switch {
	case getenv.value(urlVariable) != "":
		source = urlVariable
	case urlScheme.MatchString(getenv.value(fallbackURLVariable)):
		source = fallbackURLVariable
	default:
		hosts, err = parseHosts(getenv, "postgresql://", pgconn.ParseConfig)
		if err != nil {
			return nil, "", fmt.Errorf("the PG variables are invalid: %s", parseErrorPrefix.ReplaceAllString(err.Error(), ""))
		}
		return hosts, "the PG variables", nil
	}
	hosts, err = parseHosts(getenv, getenv.value(source), parseURL)
	if err != nil {
		return nil, "", fmt.Errorf("%s is invalid: %w", source, err)
	}
	return hosts, source, nil
}

// parseURL parses a PostgreSQL URL. The error quotes no part of the credentials, even if the URL is malformed.
func parseURL(url string) (*pgconn.Config, error) {
	const form = "must be postgresql://USER:PASSWORD@HOST:PORT/DATABASE, with special characters percent-encoded (%40 for @, %2F for /)"
	scheme := urlScheme.FindString(url)
	rest := url[len(scheme):]
	if scheme == "" || misplacedAt.MatchString(rest) {
		return nil, errors.New(form)
	}
	config, err := pgconn.ParseConfig("postgresql://" + rest)
	if err == nil {
		return config, nil
	}
	if invalid, ok := errors.AsType[*pgconn.ParseConfigError](err); ok {
		invalid.ConnString = "" // pgconn cannot always find the password in a malformed URL.
		if cause := printableCause.FindStringSubmatch(invalid.Error()); cause != nil {
			return nil, errors.New(cause[1])
		}
	}
	return nil, errors.New(form + ", and valid parameters")
}
