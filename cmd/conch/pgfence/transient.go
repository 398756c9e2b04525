package pgfence

import (
	"crypto/tls"
	"errors"
	"slices"
	"strings"
)

// transientStates lists the SQLSTATE classes and codes of errors that can end without a change to the settings or the schema.
var transientStates = []string{
	"08",    // connection exception
	"25006", // read-only transaction, as during a failover
	"28",    // rejected credential, as during a rotation
	"40",    // serialization failure or deadlock
	"53",    // insufficient resources
	"55P03", // lock timeout
	"57",    // canceled statement, startup or shutdown
}

// transientError marks an error for IsTransient.
type transientError struct{ error }

// IsTransient reports whether another call of Advance may succeed soon after the given error.
func IsTransient(err error) bool { return errors.As(err, new(transientError)) }

// markIfTransient returns the explanation of an error of the driver, which is transient if that error is.
func markIfTransient(explanation, cause error) error {
	state := sqlState(cause)
	isNetworkError := state == "" && !errors.As(cause, new(*tls.CertificateVerificationError))
	if isNetworkError || slices.ContainsFunc(transientStates, func(prefix string) bool { return strings.HasPrefix(state, prefix) }) {
		return transientError{explanation}
	}
	return explanation
}
