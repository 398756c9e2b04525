package advice

import (
	"fmt"
	"strconv"
	"time"
)

// Duration rounds d to what a person wants to read: "850ms", "4.2s", "4m12s",
// "3h05m", "2d4h".
func Duration(d time.Duration) string {
	switch {
	case d < 0:
		return "-" + Duration(-max(d, -1<<63+1))
	case d < time.Millisecond:
		return fmt.Sprintf("%dµs", d.Microseconds())
	case d < time.Second:
		return fmt.Sprintf("%dms", d.Milliseconds())
	case d < 10*time.Second:
		return strconv.FormatFloat(d.Truncate(100*time.Millisecond).Seconds(), 'f', -1, 64) + "s"
	case d < time.Minute:
		return fmt.Sprintf("%ds", int(d.Seconds()))
	case d < time.Hour:
		return fmt.Sprintf("%dm%02ds", int(d.Minutes()), int(d.Seconds())%60)
	case d < 24*time.Hour:
		return fmt.Sprintf("%dh%02dm", int(d.Hours()), int(d.Minutes())%60)
	default:
		return fmt.Sprintf("%dd%dh", int(d.Hours())/24, int(d.Hours())%24)
	}
}

// ShowsDisconnect reports whether a client that has been disconnected for d is shown as disconnected. A client that only moves to another
// node is back sooner.
func ShowsDisconnect(d time.Duration) bool { return d >= time.Second }

// Disconnected returns "disconnected for 4s", or "" unless [ShowsDisconnect].
func Disconnected(d time.Duration) string {
	if !ShowsDisconnect(d) {
		return ""
	}
	return "disconnected for " + Duration(d.Truncate(time.Second))
}
