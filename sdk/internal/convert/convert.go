// Package convert has the conversions from wire values and contexts that the packages sdk and admin share.
package convert

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/conch-lock/conch/api"
)

// Cause returns the cause of a done context, as an error that also matches ctx.Err().
func Cause(ctx context.Context) error {
	err, cause := ctx.Err(), context.Cause(ctx)
	if errors.Is(cause, err) {
		return cause
	}
	return fmt.Errorf("%w: %w", err, cause)
}

// Duration converts milliseconds to a duration, and saturates instead of overflowing.
func Duration(ms uint64) time.Duration {
	const maxMillis = uint64(1<<63-1) / uint64(time.Millisecond)
	return time.Duration(min(ms, maxMillis)) * time.Millisecond
}

// OptionalTime converts Unix milliseconds to a time, and 0 to nil.
func OptionalTime(unixMs int64) *time.Time {
	if unixMs == 0 {
		return nil
	}
	t := time.UnixMilli(unixMs)
	return &t
}

// Labels replaces a nil map with an empty map, so that it is encoded in JSON as {} instead of null.
func Labels(m map[string]string) map[string]string {
	if m == nil {
		return map[string]string{}
	}
	return m
}

// Slice converts each element of a list. The result is never nil.
func Slice[From, To any](list []From, convert func(From) To) []To {
	out := make([]To, len(list))
	for i, x := range list {
		out[i] = convert(x)
	}
	return out
}

// EndReason returns the sdk.EndReason for its wire form, and "" for a tenure that has not ended or an unknown reason.
func EndReason[R ~string](r api.EndReason) R {
	switch r {
	case api.EndReason_END_RELEASED:
		return "released"
	case api.EndReason_END_EXPIRED:
		return "expired"
	case api.EndReason_END_CLOSED:
		return "closed"
	case api.EndReason_END_ENDED:
		return "ended"
	case api.EndReason_END_BROKEN:
		return "broken"
	case api.EndReason_END_TRANSFERRED:
		return "transferred"
	default:
		return ""
	}
}
