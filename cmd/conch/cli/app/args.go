package app

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/internal/bounds"
	"github.com/conch-lock/conch/sdk"
)

// CheckName returns a usage error if name is not a valid lock name. what is the argument or flag to mention in the error.
func CheckName(what, name string) error {
	if err := bounds.CheckName(name); err != nil {
		return UsageErrorf("invalid %s %s: a name must be %v", what, Quote(name), err)
	}
	return nil
}

// PrefixArg returns the optional PREFIX argument of a list command. An empty prefix matches all names.
func PrefixArg(args []string) (string, error) {
	if len(args) == 0 || args[0] == "" {
		return "", nil
	}
	return args[0], CheckName("PREFIX", args[0])
}

// Quote escapes a value for a message, and truncates a long value.
func Quote(s string) string {
	if len(s) > 64 {
		return strconv.Quote(s[:64]) + "…"
	}
	return strconv.Quote(s)
}

// CheckTTL returns a usage error if ttl is not a valid --ttl.
func CheckTTL(ttl time.Duration) error {
	if ttl < sdk.MinTTL || ttl > sdk.MaxTTL {
		return DurationOutOfRange("--ttl", ttl, sdk.MinTTL, sdk.MaxTTL)
	}
	if ttl%time.Millisecond != 0 {
		return UsageErrorf("--ttl must be a whole number of milliseconds, got %v", ttl)
	}
	return nil
}

// CheckReason returns a usage error if reason is not a valid --reason.
func CheckReason(reason string) error {
	if reason == "" {
		return UsageErrorf("--reason is required: it is recorded in the audit log")
	}
	if !bounds.Text(reason, bounds.Reason) {
		return UsageErrorf("--reason must be at most %d bytes of UTF-8, got %d bytes: %s", bounds.Reason, len(reason), Quote(reason))
	}
	return nil
}

// ParseLabels parses KEY=VALUE arguments and adds them to the map.
func ParseLabels(into map[string]string, words []string) error {
	for _, w := range words {
		k, v, ok := strings.Cut(w, "=")
		switch {
		case !ok || k == "":
			return UsageErrorf("--label must be KEY=VALUE, got %s", Quote(w))
		case len(k) > bounds.LabelKey || len(v) > bounds.LabelValue || !utf8.ValidString(w):
			return UsageErrorf("invalid --label %s: the key must be at most %d and the value at most %d bytes of UTF-8",
				Quote(w), bounds.LabelKey, bounds.LabelValue)
		}
		into[k] = v
	}
	if len(into) > bounds.Labels {
		return UsageErrorf("too many labels: got %d including host, pid, user and cmd, and the limit is %d; remove a --label",
			len(into), bounds.Labels)
	}
	return nil
}

// ParseNumber parses a positive ID or fencing token.
func ParseNumber(what, text string) (uint64, error) {
	n, err := strconv.ParseUint(config.TrimQuotes(text), 10, 64)
	if err != nil || n == 0 {
		return 0, UsageErrorf("%s must be a positive integer, got %s", what, Quote(text))
	}
	return n, nil
}

// DurationOutOfRange returns the usage error for a duration flag whose value is outside the allowed range.
func DurationOutOfRange(flag string, got, minValue, maxValue time.Duration) error {
	return UsageErrorf("%s must be between %s and %s, got %s",
		flag, report.ExactDuration(minValue), report.ExactDuration(maxValue), report.ExactDuration(got))
}

// ReadValueArg returns a VALUE argument, or reads standard input if the argument is "-". It rejects values longer than maxBytes.
func ReadValueArg(a *App, arg string, maxBytes int) ([]byte, error) {
	value := []byte(arg)
	if arg == "-" {
		var err error
		value, err = io.ReadAll(io.LimitReader(a.In, int64(maxBytes)+1))
		if err != nil {
			return nil, fmt.Errorf("cannot read the value from standard input: %w", err)
		}
	}
	if len(value) > maxBytes {
		return nil, UsageErrorf("VALUE must be at most %d bytes", maxBytes)
	}
	return value, nil
}

// NameAndArgs returns an argument check that requires a valid lock or election name, followed by the arguments named in more.
func NameAndArgs(more ...string) cobra.PositionalArgs {
	all := ExactArgs(append([]string{"NAME"}, more...)...)
	return func(cmd *cobra.Command, args []string) error {
		if err := all(cmd, args); err != nil {
			return err
		}
		return CheckName("NAME", args[0])
	}
}
