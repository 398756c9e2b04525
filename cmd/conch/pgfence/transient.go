package pgfence

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// These SQLSTATE classes and codes belong to errors that can end without a change to the settings or the schema.
var (
	// outageStates mean that the database is unavailable.
	outageStates = []string{
		"08",    // connection exception
		"25006", // read-only transaction, as during a failover
		"53",    // insufficient resources
		"57",    // startup or shutdown
	}
	// blockedStates mean that the database works, and that another transaction is in the way.
	blockedStates = []string{
		"40",    // serialization failure or deadlock
		"55P03", // lock timeout
		"57014", // statement timeout
		"ZC005", // an unknown transaction blocks the fence
		"ZC006", // a transaction of another role blocks the fence
	}
)

// invalidAuthorization is the SQLSTATE class of a rejected credential.
const invalidAuthorization = "28"

var (
	// PgBouncer reports outages and wrong settings with the same code, so only the message tells them apart.
	poolerSetupError      = regexp.MustCompile(`(?i)no such database|unsupported startup parameter|SSL required`)
	poolerCredentialError = regexp.MustCompile(`(?i)authentication failed|no such user|login rejected`)
	// tlsRejection matches a certificate or a protocol version that either side has rejected.
	tlsRejection = regexp.MustCompile(`x509: |remote error: tls: `)
)

// transientError marks an error for IsTransient.
type transientError struct {
	error
	// isCredential marks a rejected credential. A later call may have a rotated one, but a wrong password must fail at once.
	isCredential bool
	isBlocked    bool // see blockedStates
}

// IsTransient reports whether another call of Advance may succeed soon after the given error.
func IsTransient(err error) bool { return errors.As(err, new(transientError)) }

// isRetryable reports whether Advance itself repeats an attempt after the given error.
func isRetryable(err error) bool {
	var transient transientError
	return errors.As(err, &transient) && !transient.isCredential
}

// isBlocked reports whether an attempt reached the database, and failed because of another transaction.
func isBlocked(err error) bool {
	var transient transientError
	return errors.As(err, &transient) && transient.isBlocked
}

// markIfTransient returns the explanation of an error of the driver, which is transient if that error is.
func markIfTransient(explanation, cause error) error {
	state := sqlState(cause)
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(state, prefix) }
	switch {
	case hasPrefix(invalidAuthorization), state == protocolViolation && poolerCredentialError.MatchString(cause.Error()):
		return transientError{error: explanation, isCredential: true}
	case state == protocolViolation && poolerSetupError.MatchString(cause.Error()):
		return explanation
	case slices.ContainsFunc(blockedStates, hasPrefix):
		return transientError{error: explanation, isBlocked: true}
	case slices.ContainsFunc(outageStates, hasPrefix), state == "" && isUnreachable(cause):
		return transientError{error: explanation}
	}
	return explanation
}

// isUnreachable reports whether an error without a SQLSTATE means that no primary server could be reached.
func isUnreachable(err error) bool {
	if errors.As(err, new(*tls.CertificateVerificationError)) || tlsRejection.MatchString(err.Error()) {
		return false
	}
	causes := []error{io.EOF, io.ErrUnexpectedEOF, pgconn.ErrConnClosed, pgconn.ErrReadOnlyConnection, pgconn.ErrStandbyConnection}
	return errors.As(err, new(net.Error)) || slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}
