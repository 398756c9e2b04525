package report

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conch-lock/conch/internal/advice"
	"github.com/conch-lock/conch/sdk"
)

// Duration formats d as [advice.Duration] does.
func Duration(d time.Duration) string { return advice.Duration(d) }

// FormatTime formats t as a time of day, and adds the date unless t is today.
func (p *Printer) FormatTime(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	t = t.In(p.Zone)
	if t.Format(time.DateOnly) == p.Now().In(p.Zone).Format(time.DateOnly) {
		return t.Format(time.TimeOnly)
	}
	return t.Format(time.DateTime)
}

// Since formats t together with the time that has passed since then.
func (p *Printer) Since(t time.Time) string {
	if t.IsZero() {
		return ""
	}
	ago := p.Now().Sub(t)
	if ago < time.Second {
		return p.FormatTime(t) + " (just now)"
	}
	return fmt.Sprintf("%s (%s ago)", p.FormatTime(t), Duration(ago))
}

// Until formats the time remaining until t, such as "in 5s". It returns "now" if t has passed.
func (p *Printer) Until(t *time.Time) string {
	if t == nil {
		return ""
	}
	if d := t.Sub(p.Now()); d > 0 {
		return "in " + Duration(d)
	}
	return "now"
}

// Ordinal formats n as "1st", "2nd", "3rd", "4th" and so on.
func Ordinal(n int) string {
	suffix := "th"
	if n%100 < 11 || n%100 > 13 {
		switch n % 10 {
		case 1:
			suffix = "st"
		case 2:
			suffix = "nd"
		case 3:
			suffix = "rd"
		}
	}
	return strconv.Itoa(n) + suffix
}

// Count formats a number with a noun in the singular or plural, such as "1 waiter" or "2 waiters".
func Count[N int | uint64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// Bytes formats a size in binary units, such as "1.5 MiB".
func Bytes(n uint64) string {
	if n < 1024 {
		return fmt.Sprintf("%d B", n)
	}
	value, unit := float64(n), 0
	for value >= 1024 && unit < 6 {
		value /= 1024
		unit++
	}
	return fmt.Sprintf("%.1f %ciB", value, " KMGTPE"[unit])
}

// Labels formats labels as space-separated key=value pairs, sorted by key.
func Labels(labels map[string]string) string {
	parts := make([]string, 0, len(labels))
	for _, k := range slices.Sorted(maps.Keys(labels)) {
		v := Escape(labels[k])
		if strings.ContainsAny(v, " ") {
			v = `"` + v + `"`
		}
		parts = append(parts, Escape(k)+"="+v)
	}
	return strings.Join(parts, " ")
}

// describeSession formats a session's ID and labels, preceded by its owner's identity if that is known.
func describeSession(identity string, session sdk.SessionID, labels map[string]string) string {
	out := fmt.Sprintf("session %d", uint64(session))
	if identity != "" {
		out = Escape(identity) + ", " + out
	}
	if len(labels) > 0 {
		out += " (" + Labels(labels) + ")"
	}
	return out
}

// truncate shortens s to at most maxRunes characters, ending in an ellipsis.
func truncate(s string, maxRunes int) string {
	if len(s) <= maxRunes {
		return s
	}
	if r := []rune(s); len(r) > maxRunes {
		return string(r[:maxRunes-1]) + "…"
	}
	return s
}
