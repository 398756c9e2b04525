package report

import (
	"fmt"
	"time"

	"github.com/conch-lock/conch/internal/advice"
)

// This file describes holders, waiters and sessions whose clients are disconnected.

// formatDisconnected returns "disconnected for 4s", or "" if the client is connected or has only just left.
func formatDisconnected(ms int64) string {
	return advice.Disconnected(time.Duration(ms) * time.Millisecond)
}

// disconnectedSuffix is like formatDisconnected, for the end of a phrase that names the client.
func disconnectedSuffix(ms int64) string {
	if text := formatDisconnected(ms); text != "" {
		return ", " + text
	}
	return ""
}

// formatWaiterState returns the state of a waiter or candidate, or "" if there is nothing to say.
func formatWaiterState(disconnectedMillis int64) string {
	if text := formatDisconnected(disconnectedMillis); text != "" {
		return text + ", passed over"
	}
	return ""
}

// formatWaiting returns the number of connected waiters or candidates, followed by the number of the disconnected ones.
func formatWaiting(total, disconnected int) string {
	if disconnected == 0 {
		return intOrBlank(total)
	}
	return fmt.Sprintf("%d (+%d disconnected)", total-disconnected, disconnected)
}
