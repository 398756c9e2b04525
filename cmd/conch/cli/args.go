package cli

import (
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/conch-lock/conch/bounds"
	"github.com/conch-lock/conch/cmd/conch/config"
	"github.com/conch-lock/conch/cmd/conch/report"
	"github.com/conch-lock/conch/sdk"
)

// checkName refuses what cannot be the name of a lock. what is the argument or
// flag that it came with.
func checkName(what, name string) error {
	if err := bounds.CheckName(name); err != nil {
		return usage("invalid %s %s: a name must be %v", what, quote(name), err)
	}
	return nil
}

// prefixOf returns the prefix in the arguments of a listing; empty: all names.
func prefixOf(args []string) (string, error) {
	if len(args) == 0 || args[0] == "" {
		return "", nil
	}
	return args[0], checkName("PREFIX", args[0])
}

// quote shows a value in a message: escaped, and cut when it is long.
func quote(s string) string {
	if len(s) > 64 {
		return strconv.Quote(s[:64]) + "…"
	}
	return strconv.Quote(s)
}

func checkTTL(ttl time.Duration) error {
	if ttl < sdk.MinTTL || ttl > sdk.MaxTTL {
		return durationOutOfRange("--ttl", ttl, sdk.MinTTL, sdk.MaxTTL)
	}
	if ttl%time.Millisecond != 0 {
		return usage("--ttl must be a whole number of milliseconds, got %v", ttl)
	}
	return nil
}

func checkReason(reason string) error {
	if reason == "" {
		return usage("--reason is required: it is recorded in the audit log")
	}
	if !bounds.Text(reason, bounds.Reason) {
		return usage("--reason must be at most %d bytes of UTF-8, got %d bytes: %s", bounds.Reason, len(reason), quote(reason))
	}
	return nil
}

// parseLabels reads k=v words into labels.
func parseLabels(into map[string]string, words []string) error {
	for _, w := range words {
		k, v, ok := strings.Cut(w, "=")
		switch {
		case !ok || k == "":
			return usage("--label must be KEY=VALUE, got %s", quote(w))
		case len(k) > bounds.LabelKey || len(v) > bounds.LabelValue || !utf8.ValidString(w):
			return usage("invalid --label %s: the key must be at most %d and the value at most %d bytes of UTF-8", quote(w), bounds.LabelKey, bounds.LabelValue)
		}
		into[k] = v
	}
	if len(into) > bounds.Labels {
		return usage("too many labels: got %d including host, pid, user and cmd, and the limit is %d; remove a --label", len(into), bounds.Labels)
	}
	return nil
}

// parseNumber reads an id or a token.
func parseNumber(what, text string) (uint64, error) {
	n, err := strconv.ParseUint(config.Bare(text), 10, 64)
	if err != nil || n == 0 {
		return 0, usage("%s must be a positive integer, got %s", what, quote(text))
	}
	return n, nil
}

// durationOutOfRange returns the usage error for a duration flag whose value is not between least and most.
func durationOutOfRange(flag string, got, least, most time.Duration) error {
	return usage("%s must be between %s and %s, got %s", flag, report.ExactDuration(least), report.ExactDuration(most), report.ExactDuration(got))
}
