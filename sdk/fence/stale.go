package fence

import (
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/conch-lock/conch/sdk"
)

var (
	// ErrStale means that the resource has seen a higher token, so the caller has lost the lock and must not write.
	ErrStale = errors.New("the token is stale")
	// ErrInvalid means that the token is zero or too large, or that the resource name is invalid.
	ErrInvalid = errors.New("invalid token or resource name")
	// ErrFull means that a Guard has reached its limit of resources.
	ErrFull = errors.New("the guard is full")
)

// StaleError reports a rejected token, and the higher token that made it stale.
type StaleError struct {
	Resource string
	Token    sdk.Token // the rejected token
	Seen     sdk.Token // the highest token seen
}

// Error names the resource and both tokens. A recreated cluster can issue lower tokens, so the message for a token that is less
// than half of the highest token also says how to reset the fence.
func (e *StaleError) Error() string {
	message := fmt.Sprintf("fence: %q: token %d is stale: %d has been seen; nothing was written", e.Resource, e.Token, e.Seen)
	if e.Token < e.Seen/2 {
		message += "; if the Conch cluster was recreated, stop all holders and reset the fence: " +
			"in a database, delete this resource's row from the table conch_fence"
	}
	return message
}

// Is reports whether target is ErrStale.
func (e *StaleError) Is(target error) bool { return target == ErrStale }

const (
	maxResourceNameBytes = 512
	maxToken             = 1<<63 - 1 // the largest value of an SQL BIGINT
)

func checkArguments(resource string, token sdk.Token) error {
	if resource == "" || len(resource) > maxResourceNameBytes || !utf8.ValidString(resource) {
		return fmt.Errorf("fence: %w: the resource name has %d bytes: must be 1 to %d bytes of UTF-8",
			ErrInvalid, len(resource), maxResourceNameBytes)
	}
	if token == 0 || token > maxToken {
		return fmt.Errorf("fence: %q: %w: token %d must be between 1 and %d", resource, ErrInvalid, token, int64(maxToken))
	}
	return nil
}
